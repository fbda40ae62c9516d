#!/usr/bin/env bash
# Carries out one action of a frozen backup on a host, as root. freezer.py starts it in the backup's own folder.
#
#     freeze.sh ACTION ATTEMPT VOLUME...
#
# Its last line is "STATE FROZEN_MS TEXT". TEXT has the staged volumes, or else the reason for the state.
#
# A staged copy has real copies of the *hot* files, which have changed since the watch began, and hard links to the
# *cold* ones. Links are live data, so nothing may write to a file in a staged copy.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C
: "${STAGED_PREFIX:?}" "${STAGES_ALL:?}" "${LIMIT_S:?}"

readonly action=$1 attempt=$2 volumes=("${@:3}") work=$PWD
readonly UNIT=skep-freeze.service
readonly LABEL=skep.staged
readonly STAGING_S=$((LIMIT_S - 1)) # the thaw takes time too
readonly INTERRUPTED=75             # the exit code of `stage` if a writer did not stay frozen

# The speeds of a small server, from which a freeze is estimated.
readonly LINKS_PER_MS=50 FILES_PER_MS=5 KIB_PER_MS=100
readonly RESERVE_KIB=65536
readonly EXTRAS_UNTIL_MS=5000 # optional work must not bring a freeze near its limit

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
    docker volume rm "$name" >/dev/null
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

# Prints the milliseconds and KiB that staging takes with links, and then those of a full copy.
estimate() {
  { find "$1/live/" '(' -type d -o "${HOT[@]}" ')' -printf 'hot %k\n' -o -printf 'cold %k\n' 2>/dev/null || true; } |
    awk -v links=$LINKS_PER_MS -v files=$FILES_PER_MS -v speed=$KIB_PER_MS '
      { count[$1]++; kib[$1] += $2; total += $2 }
      END {
        printf "%.0f %.0f ", NR / links + count["hot"] / files + kib["hot"] / speed, kib["hot"]
        printf "%.0f %.0f\n", NR / files + total / speed, total
      }'
}

# Prints the ID, state and start time of each container that may write any of these volumes.
list_writers() {
  local volume ids format
  for volume; do
    ids=$(docker ps --all --quiet --filter "volume=$volume") || return
    format="{{range .Mounts}}{{if and .RW (eq .Name \"$volume\")}}"
    format+='{{println $.ID $.State.Status $.State.StartedAt}}{{end}}{{end}}'
    xargs -r docker container inspect --format "$format" <<<"$ids" || return
  done | sed '/^$/d' | sort -u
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
  local volume folder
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
  finish "done"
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
  local volume entry ms kib full_ms full_kib
  for volume in "${volumes[@]}"; do
    entry=volumes/$volume
    [[ -e $entry/changed ]] || continue
    estimate "$entry" >"$entry/estimate"
    read -r ms kib full_ms full_kib <"$entry/estimate"
    if shows_changes "$entry"; then
      plan_work "$ms" "$kib"
    else
      touch "$entry/full"
      plan_work "$full_ms" "$full_kib"
    fi
    staged+=("$volume")
    has_room "$volume" 0 || finish failed "the disk is too full to stage $((total_kib / 1024))MiB"
  done
  if ((total_ms > STAGING_S * 1000)); then
    finish failed "staging ${staged[*]} would take about $((total_ms / 1000 + 1))s, with $((total_kib / 1024))MiB to copy"
  fi
}

# Spends spare time on work that avoids another attempt: full copies, and from the second attempt on, unchanged volumes.
plan_extras() {
  local volume entry ms kib full_ms full_kib limit_ms=$((total_ms + (attempt == 1 ? 500 : 3000)))
  ((limit_ms <= EXTRAS_UNTIL_MS)) || limit_ms=$EXTRAS_UNTIL_MS
  for volume in "${volumes[@]}"; do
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

# Runs `stage` in a unit, so that systemd runs `thaw` in time, whatever becomes of this script and of skep.
run_unit() {
  local code=0
  rm -f frozen.ms thawed.ms unit.result
  systemd-run --quiet --wait --collect --unit "$UNIT" --description "skep: freeze for a backup" \
    --property "WorkingDirectory=$work" --property "StandardError=append:$work/unit.errors" \
    --property "RuntimeMaxSec=$STAGING_S" --property KillSignal=SIGKILL --property TimeoutStopSec=infinity \
    --property "ExecStopPost=$BASH $work/freeze.sh thaw $attempt" \
    --setenv "PATH=$PATH" --setenv "DOCKER_HOST=$DOCKER_HOST" --setenv "LIMIT_S=$LIMIT_S" \
    --setenv "STAGED_PREFIX=$STAGED_PREFIX" --setenv "STAGES_ALL=$STAGES_ALL" \
    "$BASH" "$work/freeze.sh" stage "$attempt" "$@" 2>>unit.errors || code=$?
  if [[ -s running && -s frozen.ms && -s thawed.ms ]]; then frozen_ms=$(($(<thawed.ms) - $(<frozen.ms))); fi
  # systemd takes a death by SIGTERM for a success, so only the unit's last act is proof.
  [[ ! -e $attempt.staged ]] || return 0
  remove_staged --filter "label=$LABEL" # they may have filled the disk
  ! grep -qsx timeout unit.result || finish failed "staging $* did not end within ${STAGING_S}s"
  ((code != INTERRUPTED)) || finish disturbed "a writer was stopped or thawed during the freeze"
  finish disturbed "staging broke off$(tail -n 1 unit.errors | sed 's/^/: /')"
}

freeze() {
  local volume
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
  run_unit "${staged[@]}"

  writers_of "${staged[@]}" >writers.after
  [[ -z $(comm -13 writers.before writers.after) ]] || finish disturbed "a writer started or ended during the freeze"
  for volume in "${skipped[@]}"; do
    is_unchanged "volumes/$volume" || finish disturbed "volume $volume changed during the freeze of the others"
  done
  finish "done" "${staged[*]}"
}

# --- Inside the unit

readonly IDENTITY='%i %s %T@ %p\0'

stage_volume() (
  local entry=$work/volumes/$1
  cd "$entry/live"
  if [[ -e $entry/full ]]; then
    cp --archive --reflink=auto . "$entry/staged/"
    return
  fi
  find . -type f '(' "${HOT[@]}" -fprint0 "$entry/hot" -o -fprintf "$entry/cold" "$IDENTITY" ')'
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

# --- compare and clean

# Prints something for each linked file that was written after the freeze.
#
# A program may set the old mtime again. The ctime shows that, unless a rename or deletion explains its change.
written_links() (
  local entry=$work/$1 file
  cd "$entry/staged"
  sort -z -o "$entry/cold" "$entry/cold"
  find . -type f -printf "$IDENTITY" | sort -z | comm -z -23 "$entry/cold" - | tr -cd '\0' | tr '\0' x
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
    [[ -z $written ]] || finish disturbed "idle files of volume $volume were written while their copy was saved"
  done
  finish "done"
}

clean() {
  remove_staged --filter "label=$LABEL"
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
  stage | thaw) ;;
  *) take_turn ;;
esac
"$action"
