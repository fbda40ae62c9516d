"""The part of a job's script that shortens the read of a snapshot, by restoring files into the job's container.

A small snapshot is restored whole. That takes a request for each pack, whereas `restic dump` needs one for each file.

Of a snapshot whose base was read before, only the changed files are restored. `restic diff` names them, by their
content and not by their times. On any doubt either function fails, and its caller in `restic_requests.py` reads the
whole snapshot with `dump`. So only that read ever reports damage.

- `diff` skips a tree that it cannot load, and exits with 0. So if it prints any error, `stats` loads all trees.
- `restore` takes patterns, not names. Each character that JSON escapes, that is no UTF-8, or that has a meaning in a
  file of patterns becomes `?`, which can only match more. A final `/` keeps restic from trimming white space.
- `diff` does not list the files of a folder that has replaced a file. The folder's pattern matches them.
- A pattern that matches nothing is no error, so the restored entries are counted.
"""

FILES_MAX = 20_000
"""The most files that are restored for a read. Each takes an inode, and restic compares each with each pattern."""

SMALL_BYTES = 2 * 10**9
"""The largest snapshot that is read whole in this way. Its writes compete with the services for the disk."""

SPACE_DIVISOR = 4
"""The restored files may take the free space divided by this. Services and other volumes' jobs share the disk."""

READ_FOLDER = "$SKEP_ROOT/tmp/read"

SHORT_READS = rf"""
fits() {{ [ "$1" -le $(($(stat -f -c '%a * %S' "$work") / ${{SKEP_SPACE_DIVISOR:-{SPACE_DIVISOR}}})) ]; }}
read_small() {{
    work={READ_FOLDER}
    [ -n "$SKEP_BYTES" ] && [ "$SKEP_BYTES" -le {SMALL_BYTES} ] && mkdir -p "$work" && fits "$SKEP_BYTES" || return
    call stats --no-lock "$1" >"$work/stats" || return
    count=$(sed -nE 's/.*"total_file_count":([0-9]+).*/\1/p' "$work/stats")
    [ -n "$count" ] && [ "$count" -le {FILES_MAX} ] && fits $((SKEP_BYTES + count * 4096)) || return
    call restore "$1" --no-lock --quiet --target="$work/files" --exclude-xattr='*'
}}
read_changes() {{
    work={READ_FOLDER}
    mkdir -p "$work/files" || return
    mkfifo "$work/stderr" || return
    tee "$work/errors" <"$work/stderr" >&2 & copier=$!
    call diff --no-lock "$2" "$1" >"$work/diff" 2>"$work/stderr" && wait $copier || return
    [ ! -s "$work/errors" ] || call stats --no-lock --mode=raw-data "$1" "$2" || return
    tail -n 1 "$work/diff" | grep -q '"message_type":"statistics"' || return
    sed -e '$d' -e '/,"modifier":"-"}}$/d' "$work/diff" >"$work/changed" || return
    count=$(wc -l <"$work/changed")
    [ $count != 0 ] || return 0
    [ $count -le {FILES_MAX} ] || return
    sed -nE 's/^."message_type":"change","path":"(.*)","modifier":"[^"]*".$/\1\//p' "$work/changed" |
        sed -E 's/\\u....|\\.|[][*$]/?/g' >"$work/patterns" || return
    [ $(wc -l <"$work/patterns") = $count ] || return
    set -- restore "$1" --no-lock --quiet --target="$work/files" --include-file="$work/patterns" --exclude-xattr='*'
    if [ -z "$SKEP_BYTES" ] || ! fits "$SKEP_BYTES"; then
        call "$@" --dry-run >"$work/summary" && grep -q '"message_type":"summary"' "$work/summary" || return
        size=$(sed -nE '$s/.*"total_bytes":([0-9]+).*/\1/p' "$work/summary")
        fits "${{size:-0}}" || return
    fi
    call "$@" && [ "$(find "$work/files" -mindepth 3 -print0 | tr -dc '\0' | wc -c)" -ge $count ]
}}
"""
"""The shell functions `read_small SNAPSHOT` and `read_changes SNAPSHOT BASE`. They leave READ_FOLDER behind.

SKEP_BYTES is the size of the whole snapshot, if known. If that fits on the disk, the changes need no measuring.
"""
