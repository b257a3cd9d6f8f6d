#!/usr/bin/env bash
# The `sh` blocks of a page run in one shell, and each command must succeed. A comment such as <!-- test: prints "5 new" --> before
# a block names one of these functions, which gets the block as its last argument.
set -Eeuo pipefail
trap 'echo "FAILED: $BASH_COMMAND" >&2' ERR

# skip REASON: the block cannot run in a test. test_text.py still checks its flags.
skip() { :; }

# save FILE: writes the block to FILE.
save() { printf %s "$2" > "$1"; }

# prints TEXT: runs the block, and checks that its output contains TEXT.
prints() {
    eval "$2" > output.log
    cat output.log
    grep -qF -- "$1" output.log || { echo "FAILED: the output does not contain: $1" >&2 && exit 1; }
}

# background TEXT: starts the block in the background, and continues once it has printed TEXT.
background() {
    eval "$2" &> background.log &
    await "$1" background.log
}

# on_each_machine TEXT: like `background`, once for each of the three machines in docs/operations/cluster.md.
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
    # Allow time to download a model.
    [ -z "${CHECK_REAL_MODELS:-}" ] || deadline=$((SECONDS + 1200))
    until grep -qsF -- "$1" "$2"; do
        if [ "$SECONDS" -gt "$deadline" ] || ! kill -0 $!; then
            cat "$2"
            echo "FAILED: the output does not contain: $1" >&2
            exit 1
        fi
        sleep 0.1
    done
}
