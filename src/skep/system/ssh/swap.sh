# shellcheck shell=sh
# Carries out one action of a restore's swap on a host, as root. swapper.py sets `action` and the arguments:
#
#     VOLUME:SOURCE:ASIDE:MAY_DISCARD...
#
# It prints "STATE TEXT". TEXT is the reason for the state, or the volumes whose old data a clean-up has kept.
#
# Data only moves by the rename of a volume's folder `_data`. The files in the aside's folder tell how far that has come:
#
#     ready  new  _data
#       -     ?     ?     The volume is untouched.
#       x     x     -     The volume is untouched, or has its old data again. `new` has the restored data.
#       x     x     x     Between the two renames. The volume has no folder, so no container starts on it.
#       x     -     x     Swapped. `_data` has the old data.
#
# `closed` refuses a swap that arrives late, as from a former leader.
: "${action:?}" "${INCOMING_PREFIX:?}" "${HELPER_LABEL:?}"
entries=$*

finish() {
  echo "$*"
  exit
}

# Runs a function for each volume.
each() {
  for entry in $entries; do
    IFS=: read -r volume source_name aside_name may_discard <<END
$entry
END
    live=$root/$volume/_data source=$root/$source_name/_data aside=$root/$aside_name
    "$1"
  done
}

# Puts the renames so far on the disk, and none of the later ones. Without -d, uutils' sync flushes every disk.
flush_folders() {
  for folder in "$aside" "${live%/*}" "${source%/*}"; do [ ! -d "$folder" ] || sync -d "$folder"; done
}

has_old_data() {
  [ -e "$aside/ready" ] && [ -d "$aside/_data" ]
}

# --- check and prepare

check() {
  plain=$(docker volume inspect --format '{{and (eq .Driver "local") (not .Options)}}' "$volume")
  if [ "$plain" != true ] || [ -L "$live" ] || [ -L "${live%/*}" ] || [ "$(stat -c %d "$live")" != "$device" ]; then
    finish failed "volume $volume is not a plain folder on Docker's disk"
  fi
  # A mount would go on showing the old folder.
  if echo "$mounts" | grep -qF "/$volume/_data"; then finish failed "the folder of volume $volume is mounted by its path"; fi
}

check_all() {
  device=$(stat -c %d "$root")
  binds='{{range .Mounts}}{{if eq .Type "bind"}}{{println .Source}}{{end}}{{end}}'
  mounts=$(cat /proc/self/mountinfo; docker ps --quiet | xargs -r docker container inspect --format "$binds" 2>/dev/null || true)
  each check
}

require_source() {
  [ -d "$source" ] || finish failed "the restored copy of volume $volume is gone"
  case $source_name in
    "$INCOMING_PREFIX"*) ;; # a snapshot may be empty, and a loaded database may not
    *) [ -n "$(ls -A "$source")" ] || finish failed "the loaded copy of volume $volume is empty" ;;
  esac
}

create_aside() {
  docker volume create "$aside_name" >/dev/null
}

# --- swap and swap-back

# Fails if any container but a job of restic runs on a volume, or on its new data.
require_unused() {
  set --
  for entry in $entries; do
    rest=${entry#*:}
    set -- "$@" --filter "volume=${entry%%:*}" --filter "volume=${rest%%:*}"
  done
  users=$(docker ps "$@" --format "{{if not (.Label \"$HELPER_LABEL\")}}{{.Names}}{{end}}" | xargs)
  [ -z "$users" ] || finish failed "the volumes are in use by $users"
}

take_new_data() {
  if [ ! -d "$aside" ] || [ -e "$aside/closed" ]; then finish failed "the swap of volume $volume was called off"; fi
  [ ! -e "$aside/ready" ] || return 0
  if [ ! -e "$aside/new" ]; then
    require_source
    mv -T "$source" "$aside/new"
  fi
  mkdir -p "$source"
  [ ! -e "$aside/_data" ] || rmdir "$aside/_data"
}

mark_ready() {
  touch "$aside/ready"
}

swap() {
  [ -e "$aside/new" ] || return 0
  has_old_data || mv -T "$live" "$aside/_data"
  mv -T "$aside/new" "$live"
}

close() {
  [ ! -d "$aside" ] || [ -e "$aside/closed" ] || touch "$aside/closed"
}

note_old_data() {
  if has_old_data; then has_work=yes; fi
}

swap_back() {
  [ -d "$aside" ] || finish failed "volume $aside_name with the old data is gone"
  has_old_data || return 0
  [ -e "$aside/new" ] || mv -T "$live" "$aside/new"
  mv -T "$aside/_data" "$live"
}

# --- clean

# Gives a volume its old data back, if a swap has broken off between the two renames.
mend() {
  if has_old_data && [ -e "$aside/new" ] && [ -d "${live%/*}" ] && [ ! -e "$live" ]; then mv -T "$aside/_data" "$live"; fi
}

# Docker would keep all volumes locked while it deletes the files, and an ended job may hold the volume for a moment.
remove_volume() {
  [ -d "$root/$1" ] || return 0
  find "$root/$1" -mindepth 1 -maxdepth 1 -type d -exec rm -rf --one-file-system {} +
  docker volume rm "$1" >/dev/null 2>&1 || held=$1
}

# An aside that was copied from another host has only its `_data`.
has_other_data() {
  [ -d "$aside/_data" ] && [ -n "$(ls -A "$aside/_data")" ]
}

clean() {
  case $source_name in "$INCOMING_PREFIX"*) remove_volume "$source_name" ;; esac
  if { has_old_data || has_other_data; } && [ "$may_discard" != yes ]; then
    kept="$kept $volume"
    return
  fi
  if has_old_data; then mv -T "$aside/_data" "$aside/discarded"; fi # half of it must not pass for the old data
  remove_volume "$aside_name"
}

folders=$(docker volume ls --filter driver=local --format '{{.Mountpoint}}' 2>&1) || finish pending "$folders"
root=$(echo "$folders" | sed -n 's|/[^/]*/_data$||p' | head -n 1)
if [ -z "$root" ] && [ "$action" = clean ]; then finish "done"; fi
[ -n "$root" ] || finish failed "it has no volumes"
if [ "$action" != check ]; then
  exec 8<"$root"
  flock -w 5 8 || finish pending "another swap is at work"
fi
has_work='' kept='' held=''
case $action in
  check) check_all ;;
  prepare)
    check_all
    each require_source
    each create_aside
    sync -f "$root"
    ;;
  swap)
    require_unused
    for step in take_new_data flush_folders mark_ready flush_folders swap flush_folders; do each $step; done
    ;;
  swap-back)
    each close
    each note_old_data
    [ -z "$has_work" ] || require_unused
    for step in swap_back flush_folders; do each $step; done
    ;;
  clean)
    for step in close mend flush_folders; do each $step; done
    exec 8<&- # a long deletion must not hold up the swap of another restore
    each clean
    [ -z "$held" ] || finish pending "volume $held is in use"
    ;;
esac
echo "done$kept"
