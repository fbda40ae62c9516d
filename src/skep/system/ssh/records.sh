# shellcheck shell=bash
# Keeps the *records* by which a host vouches for a parent: an earlier snapshot that spares restic the unchanged files.
# freeze.sh includes this file.
#
# Links change ctimes, so restic must ignore them. It takes a file from the parent if its path and its *identity* are
# the same: inode, size and mtime. A program can write a file and keep all that. So the host looks at the ctimes, and
# excuses only those of its own links.
#
# A record is the folder RECORDS/VOLUME/BACKUP, with these files:
#
#     files       a sorted line for each file of the backup's snapshot
#     doubted     those lines whose identity was seen with a newer ctime, under any path
#     since       the marker: no ctime up to its mtime needs another look
#     epoch       the boot, the clock and the folder for which all this holds
#     repository  the name of the snapshot's repository
#
# A record that cannot be kept up, as on a full disk, is dropped. That fails no backup, and costs a full read.
: "${work:?}" "${LABEL:?}" "${LINE:?}"

readonly RECORDS=${work%/*/*}/records
readonly RECORD_DAYS=14 # longer than any parent is used

# list_files FOLDER OUTPUT [TEST...] writes the sorted lines of a folder's files. A scan fails if a folder vanishes.
list_files() {
  for _ in 1 2 3; do
    (cd "$1" && find . -ignore_readdir_race -type f "${@:3}" -printf "$LINE") | sort -z >"$2" && return
  done
  : >"$2"
  return 1
}

# Whether two sorted lists have no line in common.
are_disjoint() {
  local common
  common=$(comm -z -12 "$1" "$2" | wc -c) && ((common == 0))
}

epoch_of() {
  epoch && stat --format '%d %i' "$1/"
}

records_of() {
  compgen -G "$RECORDS/$1/*" || true
}

drop_record() {
  rm -f "$1/files" # first, since only this makes it count
  rm -rf "$1"
}

# write_record VOLUME LIST MARKER writes the record of this backup's snapshot.
write_record() {
  local record=$RECORDS/$1/${work##*/}
  drop_record "$record"
  shows_changes "volumes/$1" || return 0
  (
    umask 077 # the names of files may be private
    mkdir -p "$record" &&
      epoch_of "volumes/$1/live" >"$record/epoch" &&
      echo "${REPOSITORY-}" >"$record/repository" &&
      touch --reference "$3" "$record/since" "$record/doubted" &&
      cat "$2" >"$record/files.new" &&
      mv "$record/files.new" "$record/files"
  ) || drop_record "$record"
}

# doubt RECORD LIST doubts the lines with the identity of any listed file.
#
# The path does not count yet: the rename of a folder can bring a file back to its old path, and leaves its ctime alone.
doubt() {
  {
    cut -z -d ' ' -f 1 "$2" | sort -zu >"$1/identities" &&
      join -z -t ' ' "$1/identities" "$1/files" | sort -zu - "$1/doubted" >"$1/doubted.new" &&
      mv "$1/doubted.new" "$1/doubted"
  } || drop_record "$1"
}

# audit VOLUME FOLDER has each record of a volume doubt the files that have changed since its marker.
audit() {
  local record
  for record in $(records_of "$1"); do
    if list_files "$2" "$record/changed" -cnewer "$record/since"; then
      doubt "$record" "$record/changed"
    else
      drop_record "$record"
    fi
  done
}

# excuse_new_links VOLUME HOT MARKER renews the markers after a freeze.
#
# The watch has audited, and HOT lists the files that changed between that and the links. So the freeze needs no scan.
excuse_new_links() {
  local record
  for record in $(records_of "$1"); do
    doubt "$record" "$2"
    touch --no-create --reference "$3" "$record/since"
  done
}

# Removes a staged copy, and excuses the ctimes that this changes. A write that keeps its identity goes unseen meanwhile.
remove_copy() {
  local volume live record
  volume=$(docker volume inspect --format "{{index .Labels \"$LABEL\"}}" "$1")
  live=$(folder_of "$volume") || true
  if [[ ! -d $live || -z $(find "$(folder_of "$1")" -type f -links +1 -print -quit) ]]; then
    docker volume rm "$1" >/dev/null
    return
  fi
  audit "$volume" "$live"
  docker volume rm "$1" >/dev/null
  for record in $(records_of "$volume"); do touch --no-create "$record/since"; done
}

# Prints the path of the record of a volume's parent, if the order names one.
parent_record() {
  local pair
  for pair in ${PARENTS-}; do
    if [[ ${pair%=*} == "$1" ]]; then echo "$RECORDS/$1/${pair#*=}"; fi
  done
}

# Prints a volume's word of the report, with the size of the files whose lines are on the input.
report_changes() {
  cut -z -d : -f 2 | tr '\0' '\n' | awk -v volume="$1" '{ bytes += $1 } END { printf "%s=%.0f ", volume, bytes }'
}

# Audits a volume at the watch, after the flush. Reports its changes if the draft may take the rest from the parent.
#
# It leaves two lists in the volume's entry: `watched` with all files, and `doubted` with the lines of the parent that
# have no file now, and must not get one before the snapshot. If it vouches, `vouched` has all lines of the parent.
vouch_for_parent() {
  local entry=volumes/$1 parent record
  parent=$(parent_record "$1")
  for record in $(records_of "$1"); do
    if [[ $record != "$parent" ]] && grep -qsFx -- "${REPOSITORY-}" "$record/repository"; then drop_record "$record"; fi
  done
  audit "$1" "$entry/live"
  : >"$entry/doubted"
  list_files "$entry/live" "$entry/watched" || return 0
  write_record "$1" "$entry/watched" watch.time # it holds if the volume does not change

  [[ $parent && -e $parent/files ]] || return 0
  if [[ $(epoch_of "$entry/live") == "$(<"$parent/epoch")" ]] && are_disjoint "$parent/doubted" "$entry/watched"; then
    ln --force "$parent/doubted" "$entry/doubted"
    ln --force "$parent/files" "$entry/vouched"
    comm -z -23 "$entry/watched" "$parent/files" | report_changes "$1"
  else
    drop_record "$parent"
  fi
}

# Reports the changes of a staged copy, if restic may take the rest straight from the parent, without a draft.
#
# A copied file can get the inode that its copy in the parent had. A write through mmap would then go unseen.
vouch_for_staged() {
  local entry=volumes/$1
  [[ -e $entry/vouched ]] && are_disjoint "$entry/copied" "$entry/vouched" || return 0
  comm -z -23 "$entry/saved" "$entry/vouched" | report_changes "$1"
}

drop_old_records() {
  local record
  [[ -d $RECORDS ]] || return 0
  for record in "$RECORDS"/*/*; do
    [[ $(find "$record/files" -mtime -$RECORD_DAYS 2>/dev/null) ]] || drop_record "$record"
  done
  find "$RECORDS" -mindepth 1 -maxdepth 1 -empty -delete
}
