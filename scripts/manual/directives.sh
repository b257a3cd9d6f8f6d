#!/usr/bin/env bash
# The `sh` blocks of a page run in one shell, and each command must succeed. A comment such as <!-- test: prints "5 new" --> before
# a block names one of these functions, which gets the block as its last argument.
set -Eeuo pipefail
trap 'echo "FAILED: $BASH_COMMAND" >&2' ERR

# skip REASON: the block cannot run in a test. test_text.py still checks its flags.
skip() { :; }

# save FILE: the block is the content of a file.
save() { printf %s "$2" > "$1"; }

# prints TEXT: the block's output must have this text.
prints() {
    eval "$2" > output.log
    cat output.log
    grep -qF -- "$1" output.log || { echo "FAILED: the output lacks: $1" >&2 && exit 1; }
}

# background TEXT: the block runs until Ctrl-C. The page goes on once it has printed this text.
background() {
    eval "$2" &> background.log &
    await "$1" background.log
}

# on_each_machine TEXT: the same, on the three machines of docs/operations/cluster.md.
on_each_machine() {
    for ME in "${A:?}" "${B:?}" "${C:?}"; do
        eval "$2" &> "$ME.log" &
    done
    for ME in "$A" "$B" "$C"; do
        await "$1" "$ME.log"
    done
}

await() {
    local deadline=$((SECONDS + 120))
    until grep -qsF -- "$1" "$2"; do
        if [ "$SECONDS" -gt "$deadline" ] || ! kill -0 $!; then
            cat "$2"
            echo "FAILED: the output lacks: $1" >&2
            exit 1
        fi
        sleep 0.1
    done
}
