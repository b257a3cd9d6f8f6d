#!/bin/sh
# A load generator that runs in the toolbox. It searches and writes twice per second, and records the results.
#
# Usage: load.sh start PREFIX   starts the load; the IDs of new images start with PREFIX
#        load.sh stop           stops it, and prints five counts: successful searches, failed searches, acknowledged
#                               writes, failed writes and lost writes. Error messages go to stderr.
set -eu
folder=${LOAD_FOLDER:-/tmp/load} images=${IMAGES:-/tmp/images}

searches() {
    while [ ! -e "$folder/stop" ]; do
        if omma --timeout 5s search "$1" --collection try --consistency any > "$folder/search.log" 2>&1
        then echo found; else echo "failed: $(tail -1 "$folder/search.log")"; fi >> "$folder/searches"
        sleep 0.5
    done
    touch "$folder/searches.end"
}

writes() {
    number=0
    while [ ! -e "$folder/stop" ]; do
        number=$((number + 1))
        id=$2-$number.${1##*.}
        cp "$1" "$folder/new/$id"
        if omma index "$folder/new" --collection try-writes > "$folder/write.log" 2>&1
        then echo "$id" >> "$folder/acknowledged"; else echo "failed: $(tail -1 "$folder/write.log")" >> "$folder/failed-writes"; fi
        rm "$folder/new/$id"
        sleep 0.5
    done
    touch "$folder/writes.end"
}

case $1 in
    start)
        rm -rf "$folder"
        mkdir -p "$folder/new"
        touch "$folder/searches" "$folder/acknowledged" "$folder/failed-writes"
        image=$(find "$images/" -name '*.jpg' -o -name '*.jpeg' -o -name '*.png' -o -name '*.webp' | sort | head -1)
        [ -n "$image" ] || { echo "no image in $images" >&2; exit 1; }
        # Use subshells, because a background function would keep the streams open and block `kubectl exec`.
        (searches "$image") > /dev/null 2>&1 &
        (writes "$image" "$2") > /dev/null 2>&1 &
        ;;
    stop)
        touch "$folder/stop"
        for _ in $(seq 60); do
            if [ -e "$folder/searches.end" ] && [ -e "$folder/writes.end" ]; then break; fi
            sleep 1
        done
        grep -h '^failed' "$folder/searches" "$folder/failed-writes" | sort | uniq -c | sort -rn | head -5 >&2 || true
        # Look up the IDs in batches. The images of a failed request count as lost.
        xargs -r -n 100 omma --json get --collection try-writes < "$folder/acknowledged" > "$folder/stored" || true
        stored=$(jq -s '[.[].images[].id] | unique | length' "$folder/stored")
        acknowledged=$(wc -l < "$folder/acknowledged")
        echo "$(grep -c '^found' "$folder/searches") $(grep -c '^failed' "$folder/searches")" \
            "$acknowledged $(wc -l < "$folder/failed-writes") $((acknowledged - stored))"
        ;;
esac
