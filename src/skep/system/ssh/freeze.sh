#!/usr/bin/env bash
# Carries out one action of a frozen backup on a host, as root. freezer.py starts it in the backup's own folder.
#
#     freeze.sh ACTION ATTEMPT VOLUME...
#
# Its last line is "STATE FROZEN_MS TEXT". TEXT has the staged volumes, or else the reason for the state. It also has
# VOLUME=BYTES for each volume of which restic needs to read only so much. After `watch`, +VOLUME names a busy one.
# Before that, a freeze prints a line for each changed volume:
#
#     estimate MS VOLUME COPIED_FILES COPIED_KIB FILES FOLDERS LARGEST_KIB LARGEST_FILE
#
# A staged copy has real copies of the *hot* files, which have changed since the watch began, and hard links to the
# *cold* ones. Links are live data, so nothing may write to a file in a staged copy.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C
: "${STAGED_PREFIX:?}" "${STAGES_ALL:?}" "${LIMIT_S:?}" "${STAGING_MS:=9000}" "${IS_LAST:=no}"

readonly action=$1 attempt=$2 volumes=("${@:3}") work=$PWD
readonly UNIT=skep-freeze.service
readonly LABEL=skep.staged
readonly LINE='%i:%s:%T@ %p\0' # a file in a list: its identity, and its path
readonly INTERRUPTED=75 # the exit code of `stage` if a writer did not stay frozen

readonly UNIT_SETTINGS=(
  --setenv "PATH=$PATH" --setenv "DOCKER_HOST=$DOCKER_HOST" --setenv "LIMIT_S=$LIMIT_S" --setenv "IS_LAST=$IS_LAST"
  --setenv "STAGED_PREFIX=$STAGED_PREFIX" --setenv "STAGES_ALL=$STAGES_ALL" --setenv "STAGING_MS=$STAGING_MS"
)

# The speeds of a small server, from which a freeze is estimated.
readonly LINKS_PER_MS=50 FOLDERS_PER_MS=9 FILES_PER_MS=5 KIB_PER_MS=100
readonly RESERVE_KIB=65536
readonly EXTRAS_UNTIL_MS=$((LIMIT_S * 500)) # optional work must not bring a freeze near its limit

frozen_ms=0

finish() {
  echo "$1 $frozen_ms ${2-}"
  exit
}

uptime_ms() {
  local seconds
  read -r seconds _ </proc/uptime
  echo $((10#${seconds/./} * 10))
}

# --- Volumes

# Prints the folder of a volume. A volume with options has its data elsewhere, and gets no output.
folder_of() {
  docker volume inspect --format '{{if and (eq .Driver "local") (not .Options)}}{{.Mountpoint}}{{end}}' "$1"
}

# Removes the volumes that match these filters. The container of the job that read one may hold it for a moment.
remove_staged() {
  local name
  for name in $(docker volume ls --quiet --filter 'name=^skep-scratch-' "$@"); do
    [[ $action == watch || $name == "$STAGED_PREFIX"* ]] || continue
    for _ in {1..240}; do
      [[ $(docker ps --all --quiet --filter "volume=$name") ]] || break
      sleep 0.25
    done
    remove_copy "$name"
  done
}

# Whether each write after a flush changes its file's ctime, also through mmap. On tmpfs, for example, it does not.
shows_changes() {
  [[ $(stat --file-system --format %T "$1/live/") =~ ^(ext2/ext3|xfs|btrfs)$ ]]
}

# Whether a volume is as it was at the watch. A rename can hide a file from one scan, but it changes a folder.
is_unchanged() {
  local found
  shows_changes "$1" &&
    found=$(find "$1/live/" -cnewer watch.time -print -quit 2>/dev/null) && [[ -z $found ]] &&
    found=$(find "$1/live/" -type d -cnewer watch.time -print -quit 2>/dev/null) && [[ -z $found ]]
}

# The test of `find` for a hot file. Links change all ctimes, so only mtimes tell of the earlier attempts.
readonly HOT=('(' -cnewer "$work/watch.time" -o -newer "$work/first.time" ! -newer "$work/watch.time" ')')

# Prints the milliseconds and the KiB of disk that staging takes with links, and then those of a full copy.
# A second line has the number and KiB of the files that the former copies, and then those of the latter.
# A third line has the number of folders, and the KiB and path of the largest hot file.
#
# Folders cannot be linked, so each is created anew. It takes room, but has no data to copy.
estimate() {
  local kinds=(-type d -printf 'folder %k\0' -o "${HOT[@]}" -printf 'hot %k %P\0' -o -printf 'cold %k\0')
  { find "$1/live/" "${kinds[@]}" 2>/dev/null || true; } |
    tr '\n\0' '?\n' |
    awk -v links=$LINKS_PER_MS -v folders=$FOLDERS_PER_MS -v files=$FILES_PER_MS -v speed=$KIB_PER_MS '
      BEGIN { largest = 0 }
      { count[$1]++; kib[$1] += $2 }
      $1 == "hot" && $2 >= most { most = $2; largest = substr($0, 5) }
      END {
        all = count["hot"] + count["cold"]
        all_kib = kib["hot"] + kib["cold"]
        folders_ms = count["folder"] / folders
        linked_ms = folders_ms + all / links + count["hot"] / files + kib["hot"] / speed
        full_ms = folders_ms + all / files + all_kib / speed
        printf "%.0f %.0f %.0f %.0f\n", linked_ms, kib["folder"] + kib["hot"], full_ms, kib["folder"] + all_kib
        printf "%.0f %.0f %.0f %.0f\n", count["hot"], kib["hot"], all, all_kib
        printf "%.0f %s\n", count["folder"], largest
      }'
}

# Prints the ID, state and start time of each container that may write any of these volumes.
list_writers() {
  local ids format
  ids=$(docker ps --all --quiet "${@/#/--filter=volume=}") || return
  format="{{range .Mounts}}{{if and .RW (eq .Name$(printf ' "%s"' "$@"))}}"
  format+='{{println $.ID $.State.Status $.State.StartedAt}}{{end}}{{end}}'
  xargs -r docker container inspect --format "$format" <<<"$ids" | sed '/^$/d' | sort -u
}

# Like `list_writers`, which fails if a container is removed just then.
writers_of() {
  local found
  found=$(list_writers "$@" 2>/dev/null) || found=$(list_writers "$@" 2>/dev/null) || found=$(list_writers "$@")
  echo "$found"
}

# --- watch

# Prints lines that change with a reboot, which may tear a staged copy, and with a step of the clock.
epoch() {
  cat /proc/sys/kernel/random/boot_id
  grep ^btime /proc/stat
}

require_same_epoch() {
  [[ $(epoch) == "$(<watch.epoch)" ]] || finish disturbed "the host rebooted, or its clock was set"
}

watch() {
  local volume folder changes=
  rm -rf volumes
  for volume in "${volumes[@]}"; do
    remove_staged --filter "label=$LABEL=$volume" # this changes ctimes, so it comes first
    folder=$(folder_of "$volume")
    [[ -d $folder ]] || finish failed "volume $volume is not a plain folder of the host"
    mkdir -p "volumes/$volume"
    ln -s "$folder" "volumes/$volume/live"
  done
  epoch >watch.epoch
  touch watch.time
  [[ -e first.time ]] || touch --reference watch.time first.time
  sleep 1 # some file systems have whole seconds
  # A write through mmap changes the ctime only if its page is clean. So the flush must follow the time stamp.
  sync --file-system volumes/*/live/
  for volume in "${volumes[@]}"; do changes+=$(vouch_for_parent "$volume"); done
  for volume in "${volumes[@]}"; do
    [[ -e volumes/$volume/vouched ]] || continue
    is_unchanged "volumes/$volume" && continue
    touch "volumes/$volume/changed" # so the freeze is certain to stage it
    changes+="+$volume "
  done
  finish "done" "$changes"
}

# --- freeze

# The plan of the freeze, and its estimate.
staged=()
skipped=()
total_ms=0
total_kib=0

# Whether a volume's disk has room for so many KiB beyond the plan. The services need room too.
has_room() {
  (($(df -k --output=avail "volumes/$1/live/" | tail -n 1) >= 2 * (total_kib + $2) + RESERVE_KIB))
}

plan_work() {
  total_ms=$((total_ms + $1))
  total_kib=$((total_kib + $2))
}

# Plans to stage the changed volumes. Ends the action if they cannot fit.
plan_changed() {
  local volume entry ms kib full_ms full_kib copied copied_kib files files_kib folders largest
  for volume in "${volumes[@]}"; do
    entry=volumes/$volume
    [[ -e $entry/changed ]] || continue
    estimate "$entry" >"$entry/estimate"
    {
      read -r ms kib full_ms full_kib
      read -r copied copied_kib files files_kib
      read -r folders largest
    } <"$entry/estimate"
    if ! shows_changes "$entry"; then
      touch "$entry/full"
      ms=$full_ms
      kib=$full_kib
      copied=$files
      copied_kib=$files_kib
    fi
    plan_work "$ms" "$kib"
    echo "estimate $ms $volume $copied $copied_kib $files $folders $largest"
    staged+=("$volume")
    has_room "$volume" 0 || finish failed "the disk is too full to stage $((total_kib / 1024))MiB"
  done
  if ((total_ms > STAGING_MS)); then
    finish failed "staging ${staged[*]} would take about $((total_ms / 1000 + 1))s, with $((total_kib / 1024))MiB to copy"
  fi
}

# Prints the estimate up to which optional work is added. The last attempt may use all its time, since a stop is worse.
extras_limit_ms() {
  local wanted_ms=$((total_ms + (attempt == 1 ? 500 : 3000)))
  if [[ $IS_LAST == yes ]]; then
    echo "$STAGING_MS"
  elif has_timed_out; then
    echo 0
  else
    echo $((wanted_ms < EXTRAS_UNTIL_MS ? wanted_ms : EXTRAS_UNTIL_MS))
  fi
}

has_timed_out() {
  grep -qsx timeout unit.result
}

# Prints the volumes. Those whose links have spoiled an attempt come first.
neediest_first() {
  local volume
  for volume in "${volumes[@]}"; do [[ ! -e spoiled.$volume ]] || echo "$volume"; done
  for volume in "${volumes[@]}"; do [[ -e spoiled.$volume ]] || echo "$volume"; done
}

# Spends spare time on work that avoids another attempt: full copies, and from the second attempt on, unchanged volumes.
plan_extras() {
  local volume entry ms kib full_ms full_kib limit_ms
  limit_ms=$(extras_limit_ms)
  for volume in $(neediest_first); do
    entry=volumes/$volume
    [[ -e $entry/changed ]] || estimate "$entry" >"$entry/estimate"
    read -r ms kib full_ms full_kib <"$entry/estimate"
    if [[ ! -e $entry/changed ]]; then
      if ((attempt == 1 || total_ms + ms > limit_ms)) || ! has_room "$volume" "$kib"; then
        skipped+=("$volume")
        continue
      fi
      plan_work "$ms" "$kib"
      staged+=("$volume")
    fi
    if [[ ! -e $entry/full ]] && ((total_ms + full_ms - ms <= limit_ms)) && has_room "$volume" $((full_kib - kib)); then
      touch "$entry/full"
      plan_work $((full_ms - ms)) $((full_kib - kib))
    fi
  done
}

# Excuses the links of a freeze, even if it broke off. Otherwise they would cost the next backup its parent.
excuse_links() {
  local volume marker=thawed.ms
  [[ ! -e $attempt.staged ]] || marker=staged.time
  for volume; do
    [[ -e volumes/$volume/linked && -e $marker ]] || continue
    excuse_new_links "$volume" "volumes/$volume/hot.lines" $marker
  done
}

# Runs `stage` in a unit, so that systemd runs `thaw` in time, whatever becomes of this script and of skep.
run_unit() {
  local code=0
  rm -f frozen.ms thawed.ms unit.result
  systemd-run --quiet --wait --collect --unit "$UNIT" --description "skep: freeze for a backup" \
    --property "WorkingDirectory=$work" --property "StandardError=append:$work/unit.errors" \
    --property "RuntimeMaxSec=${STAGING_MS}ms" --property KillSignal=SIGKILL --property TimeoutStopSec=infinity \
    --property "ExecStopPost=$BASH $work/freeze.sh end_freeze $attempt" "${UNIT_SETTINGS[@]}" \
    "$BASH" "$work/freeze.sh" stage "$attempt" "$@" 2>>unit.errors || code=$?
  if [[ -s running && -s frozen.ms && -s thawed.ms ]]; then frozen_ms=$(($(<thawed.ms) - $(<frozen.ms))); fi
  excuse_links "$@"
  # systemd takes a death by SIGTERM for a success, so only the unit's last act is proof.
  [[ ! -e $attempt.staged ]] || return 0
  remove_staged --filter "label=$LABEL" # they may have filled the disk
  local seconds=$((STAGING_MS / 1000)).$((STAGING_MS % 1000 / 100))
  ! has_timed_out || finish timed-out "staging $* did not end within ${seconds%.0}s"
  ((code != INTERRUPTED)) || finish disturbed "a writer was stopped or thawed during the freeze"
  finish disturbed "staging broke off$(tail -n 1 unit.errors | sed 's/^/: /')"
}

# Records a staged copy. Ends the action if restic would take the wrong content of any of its files from the draft.
record_staged() {
  local entry=volumes/$1
  list_files "$entry/staged" "$entry/saved"
  are_disjoint "$entry/saved" "$entry/doubted" || finish disturbed "a folder of volume $1 got its old name back"
  # A copy can get the inode of a deleted file that had its size and mtime.
  { [[ ! -e $entry/cold ]] || sort -z "$entry/cold"; } | comm -z -23 "$entry/saved" - >"$entry/copied"
  are_disjoint "$entry/copied" "$entry/watched" || finish disturbed "a file of volume $1 was replaced by its like"
  write_record "$1" "$entry/saved" staged.time
}

freeze() {
  local volume changes=
  for volume in "${volumes[@]}"; do
    if [[ $STAGES_ALL == yes ]] || ! is_unchanged "volumes/$volume"; then touch "volumes/$volume/changed"; fi
  done
  require_same_epoch
  compgen -G 'volumes/*/changed' >/dev/null || finish "done"

  plan_changed
  plan_extras
  for volume in "${staged[@]}"; do
    docker volume create --label "$LABEL=$volume" "$STAGED_PREFIX$volume" >/dev/null
    ln -s "$(folder_of "$STAGED_PREFIX$volume")" "volumes/$volume/staged"
  done
  writers_of "${staged[@]}" >writers.before
  awk '$2 == "running" { print $1 }' writers.before >running
  checked_tasks <running >health.before
  run_unit "${staged[@]}"

  writers_of "${staged[@]}" >writers.after
  [[ -z $(comm -13 writers.before writers.after) ]] || finish disturbed "a writer started or ended during the freeze"
  for volume in "${skipped[@]}"; do
    is_unchanged "volumes/$volume" || finish disturbed "volume $volume changed during the freeze of the others"
  done
  for volume in "${staged[@]}"; do record_staged "$volume"; done
  for volume in "${staged[@]}"; do changes+=$(vouch_for_staged "$volume"); done
  finish "done" "$changes${staged[*]}"
}

# --- Inside the unit

stage_volume() (
  local entry=$work/volumes/$1
  cd "$entry/live"
  if [[ -e $entry/full ]]; then
    cp --archive --reflink=auto . "$entry/staged/"
    return
  fi
  find . -type f '(' "${HOT[@]}" -fprint0 "$entry/hot" -fprintf "$entry/hot.lines" "$LINE" \
    -o -fprintf "$entry/cold" "$LINE" ')'
  touch "$entry/linked"
  cp --archive --link . "$entry/staged/"
  xargs -0r cp --archive --reflink=auto --parents --remove-destination -t "$entry/staged/" <"$entry/hot"
  # That has changed the times of their folders.
  sed -z 's|/[^/]*$||' "$entry/hot" | sort -zu | tar --create --format posix --no-recursion --null --files-from - |
    tar --extract --numeric-owner --directory "$entry/staged/"
)

stage() {
  local volume
  uptime_ms >frozen.ms
  xargs -r docker pause <running >/dev/null || exit $INTERRUPTED
  for volume in "${volumes[@]}"; do stage_volume "$volume"; done
  touch staged.time
  # Docker thaws a container in order to stop it. This call then fails, and the copy may have its last writes.
  xargs -r docker unpause <running >/dev/null || exit $INTERRUPTED
  uptime_ms >thawed.ms
  touch "$attempt.staged"
}

# Thaws the writers after `stage` has broken off. It must work on a full disk, and while Docker restarts.
thaw() {
  local paused
  set +e
  [[ ! -e $attempt.staged ]] || return 0
  exec 2>/dev/null
  xargs -r docker unpause <running >/dev/null
  uptime_ms >thawed.ms
  echo "${SERVICE_RESULT-}" >unit.result
  for _ in {1..600}; do
    sleep 1 # a stalled Docker may carry out the pause only now
    paused=$(docker ps --quiet --no-trunc --filter status=paused) || continue
    echo "$paused" | grep -Fxf running >/dev/null || return 0
    xargs -r docker unpause <running >/dev/null
  done
}

# Runs after `stage`, however that has ended.
end_freeze() {
  thaw
  start_health_watches
}

# --- Health after a thaw, which thawed.sh watches

# Reads IDs of containers, and prints the ID and health of each that is a Swarm's task with a health check.
checked_tasks() {
  local format='{{if and .State.Health (index .Config.Labels "com.docker.swarm.task.id")}}'
  format+='{{.ID}} {{.State.Health.Status}}{{end}}'
  xargs -r docker container inspect --format "$format" | sed '/^$/d'
}

# A container that is still watched keeps its unit. A unit gets its script as its input, because `clean` removes it.
start_health_watches() {
  local id health
  while read -r id health; do
    systemd-run --quiet --collect --unit "skep-thawed-${id:0:12}" --description "skep: health after a freeze" \
      --property Type=exec --property PartOf=docker.service --property "StandardInput=file:$work/thawed.sh" \
      --setenv "PATH=$PATH" --setenv "DOCKER_HOST=$DOCKER_HOST" \
      "$BASH" -s "$id" "$health" 2>/dev/null || true
  done <health.before
}

# --- settle

# Gives the changed files of a stopped volume a new ctime, and reports them. A write through mmap to a dirty page has
# left the ctime that the draft has seen.
settle_volume() {
  local entry=$work/volumes/$1
  shows_changes "$entry" || return 0
  list_files "$entry/live" "$entry/saved"
  list_files "$entry/live" "$entry/hot.lines" -cnewer "$work/watch.time"
  comm -z -23 "$entry/saved" "$entry/hot.lines" >"$entry/idle"
  are_disjoint "$entry/idle" "$entry/doubted" || return 0
  cut -z -d ' ' -f 2- "$entry/hot.lines" | (cd "$entry/live" && xargs -0r touch -a -c)
  touch settled.time
  write_record "$1" "$entry/saved" settled.time
  report_changes "$1" <"$entry/hot.lines"
}

settle() {
  local volume changes=
  for volume in "${volumes[@]}"; do changes+=$(settle_volume "$volume"); done
  sync --file-system volumes/*/live/ # or else a power cut would bring the old ctimes back
  require_same_epoch
  finish "done" "$changes"
}

# --- compare and clean

# Prints something for each linked file that was written after the freeze.
#
# A program may set the old mtime again. The ctime shows that, unless a rename or deletion explains its change.
written_links() (
  local entry=$work/$1 file
  cd "$entry/staged"
  sort -z -o "$entry/cold" "$entry/cold"
  find . -type f -printf "$LINE" | sort -z | comm -z -23 "$entry/cold" - | tr -cd '\0' | tr '\0' x
  find . -type f -cnewer "$work/staged.time" -print0 | while IFS= read -rd '' file; do
    if [[ $file -ef $entry/live/$file ]]; then echo x; fi
  done
)

compare() {
  local volume written
  require_same_epoch
  for volume in "${volumes[@]}"; do
    [[ -e volumes/$volume/cold ]] || continue
    written=$(written_links "volumes/$volume")
    [[ $written ]] || continue
    touch "spoiled.$volume"
    finish disturbed "idle files of volume $volume were written while their copy was saved"
  done
  finish "done"
}

clean() {
  remove_staged --filter "label=$LABEL"
  drop_old_records
  rm -rf "$work"
  find "${work%/*}" -mindepth 1 -maxdepth 1 -type d -mtime +30 -exec rm -rf {} + # of backups that skep has forgotten
}

# Backups take turns on a host, since two may have the same writer. A unit can outlive the script that started it.
take_turn() {
  exec 8>../turn.lock
  flock 8
  while [[ $(systemctl is-active "$UNIT") =~ ^(active|activating|deactivating)$ ]]; do sleep 0.2; done
}

case $action in
  stage | end_freeze) ;;
  *)
    # shellcheck source=records.sh
    source "$work/records.sh"
    take_turn
    ;;
esac
"$action"
