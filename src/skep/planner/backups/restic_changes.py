"""The part of a job's script that reads only the files in which a snapshot differs from one that was read before.

`restic diff` names them, by their content and not by their times. restic has no command that only reads chosen files,
so they are restored into the job's container, and deleted. On any doubt the function fails, and its caller in
`restic_requests.py` reads the whole snapshot. So only that read ever reports damage.

- `diff` skips a tree that it cannot load, and exits with 0. So if it prints any error, `stats` loads all trees.
- `restore` takes patterns, not names. Each character that JSON escapes, that is no UTF-8, or that has a meaning in a
  file of patterns becomes `?`, which can only match more. A final `/` keeps restic from trimming white space.
- `diff` does not list the files of a folder that has replaced a file. The folder's pattern matches them.
- A pattern that matches nothing is no error, so the restored entries are counted.
"""

CHANGES_MAX = 20_000
"""The most changes that are read singly. restic compares each file of a folder with each pattern."""

SPACE_DIVISOR = 4
"""The changed files may take the free space divided by this. Services and other volumes' jobs share the disk."""

CHANGES_FOLDER = "$SKEP_ROOT/tmp/changes"

READ_CHANGES = rf"""
fits() {{ [ "$1" -le $(($(stat -f -c '%a * %S' "$work") / ${{SKEP_SPACE_DIVISOR:-{SPACE_DIVISOR}}})) ]; }}
read_changes() {{
    work={CHANGES_FOLDER}
    mkdir -p "$work/files" || return
    mkfifo "$work/stderr" || return
    tee "$work/errors" <"$work/stderr" >&2 & copier=$!
    call diff --no-lock "$2" "$1" >"$work/diff" 2>"$work/stderr" && wait $copier || return
    [ ! -s "$work/errors" ] || call stats --no-lock --mode=raw-data "$1" "$2" || return
    tail -n 1 "$work/diff" | grep -q '"message_type":"statistics"' || return
    sed -e '$d' -e '/,"modifier":"-"}}$/d' "$work/diff" >"$work/changed" || return
    count=$(wc -l <"$work/changed")
    [ $count != 0 ] || return 0
    [ $count -le {CHANGES_MAX} ] || return
    sed -nE 's/^."message_type":"change","path":"(.*)","modifier":"[^"]*".$/\1\//p' "$work/changed" |
        sed -E 's/\\u....|\\.|[][*$]/?/g' >"$work/patterns" || return
    [ $(wc -l <"$work/patterns") = $count ] || return
    set -- restore "$1" --no-lock --quiet --target="$work/files" --include-file="$work/patterns" --exclude-xattr='*'
    if [ -z "$SKEP_BYTES" ] || ! fits "$SKEP_BYTES"; then
        call "$@" --dry-run >"$work/summary" && grep -q '"message_type":"summary"' "$work/summary" || return
        size=$(sed -nE '$s/.*"total_bytes":([0-9]+).*/\1/p' "$work/summary")
        fits "${{size:-0}}" || return
    fi
    call "$@" && [ $(find "$work/files" -mindepth 3 -print0 | tr -dc '\0' | wc -c) -ge $count ]
}}
"""
"""The shell function `read_changes SNAPSHOT BASE`. It leaves CHANGES_FOLDER behind.

SKEP_BYTES is the size of the whole snapshot, if known. If that fits on the disk, the changes need no measuring.
"""
