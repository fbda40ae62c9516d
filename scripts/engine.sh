# shellcheck shell=bash
# shellcheck disable=SC2154 # lib.sh sets os_release
# Finds the local Docker Engine, or starts a private one for skep. Source this after lib.sh.

if [[ -z ${SKEP_STATE_DIR-} ]]; then
  if ((EUID == 0)); then SKEP_STATE_DIR=/var/lib/skep; else SKEP_STATE_DIR=${XDG_STATE_HOME:-$HOME/.local/state}/skep; fi
fi
export SKEP_STATE_DIR
# Engine data lives beside the state directory, so machines survive its deletion. Older installs keep it inside.
own=$SKEP_STATE_DIR-engine
if [[ -d $SKEP_STATE_DIR/engine ]]; then own=$SKEP_STATE_DIR/engine; fi
# dockerd, ip and iptables are in sbin, which a normal user's PATH lacks.
PATH=$PATH:/usr/sbin:/sbin
own_host=unix://$own/docker.sock
python=$(find_python)

# --- processes that left a pid file -----------------------------------------------------------------------------

# alive PIDFILE WORD: whether the process in the file runs and has the word in its command line.
# The command line is empty during exec. For a process that was just started, use `gone`.
alive() {
  local pid
  [[ -f $1 ]] && pid=$(<"$1") && [[ -n $pid && -r /proc/$pid/cmdline ]] && tr '\0' ' ' <"/proc/$pid/cmdline" | grep -qF -- "$2"
}

# stop PIDFILE WORD SECONDS: sends SIGTERM and waits; sends SIGKILL after the timeout.
stop() {
  local pid
  if alive "$1" "$2"; then
    pid=$(<"$1")
    kill "$pid" 2>/dev/null || true
    wait_for "$3" gone "$pid" || { kill -KILL "$pid" 2>/dev/null || true; wait_for 5 gone "$pid"; }
  fi
  rm -f "$1"
}

# Stops the server of scripts/up if its pid file and log were deleted with the state directory.
stop_server_without_log() {
  local pid
  pid=$(sed -nE 's/.*"pid": ([0-9]+).*/\1/p' "$SKEP_STATE_DIR/lock" 2>/dev/null) || return 0
  [[ $(readlink "/proc/$pid/fd/1") == "$(realpath "$SKEP_STATE_DIR")/serve.log (deleted)" ]] || return 0
  echo "$pid" >"$SKEP_STATE_DIR/serve.pid"
  stop "$SKEP_STATE_DIR/serve.pid" serve 10
}

# --- the Engine of this host ------------------------------------------------------------------------------------

# ask_engine HOST FIELD: a field of the Engine's /info.
ask_engine() { "$python" scripts/ask_engine.py "${1#unix://}" /info "$2"; }
answers() { [[ -n $(ask_engine "$1" ID) ]]; }

# Prints the endpoint of the current Docker context, or the default socket.
usual_host() {
  local host=
  if has docker; then host=$(docker context inspect --format '{{.Endpoints.docker.Host}}' 2>/dev/null || true); fi
  echo "${host:-unix:///var/run/docker.sock}"
}

# Prints the endpoint from DOCKER_HOST or from an earlier scripts/up, if any.
chosen_host() {
  if [[ -n ${DOCKER_HOST-} ]]; then
    echo "$DOCKER_HOST"
  elif [[ -f $SKEP_STATE_DIR/docker_host ]]; then
    cat "$SKEP_STATE_DIR/docker_host"
  elif [[ -d $own ]]; then
    echo "$own_host"
  fi
}

refuse_remote() {
  [[ $1 == unix://* ]] ||
    die "The Docker Engine at $1 is not on this host. Machines need a local engine: unset DOCKER_HOST or switch the Docker context."
}

refuse_desktop() {
  [[ $(ask_engine "$1" OperatingSystem) != "Docker Desktop" ]] ||
    die "The Docker Engine at $1 is Docker Desktop, which cannot run machines. Use a Linux host with Docker Engine."
}

# --- skep's own Engine ------------------------------------------------------------------------------------------

bridges=(docker0 docker_gwbridge)
bridge_exists() { ip link show dev "$1" >/dev/null 2>&1; }

# Records the host's network state, so that scripts/down can restore it.
note_network() {
  local bridge
  for bridge in "${bridges[@]}"; do
    bridge_exists "$bridge" || echo "$bridge"
  done >"$own/bridges"
  iptables -S FORWARD 2>/dev/null | head -n 1 >"$own/forward" || true
}

other_engine_runs() {
  local process
  for process in /proc/[0-9]*; do
    [[ $(cat "$process/comm" 2>/dev/null) == dockerd ]] || continue
    if [[ $(readlink "$process/ns/net") == "$(readlink /proc/self/ns/net)" ]]; then return 0; fi
  done
  return 1
}

# Removes the bridges that dockerd created, and restores the FORWARD policy.
give_back_network() {
  local bridge
  if other_engine_runs; then
    say "Keeping the network bridges, because another Docker Engine is running."
    return
  fi
  while read -r bridge; do
    if bridge_exists "$bridge"; then ip link delete "$bridge"; fi
  done <"$own/bridges"
  if grep -qx -- '-P FORWARD ACCEPT' "$own/forward"; then iptables -P FORWARD ACCEPT; fi
}

start_own_engine() {
  ((EUID == 0)) || die "Only root can start a Docker Engine: run this as root, or start Docker and run it again."
  if alive "$own/pid" "$own" && answers "$own_host"; then return; fi
  ((${#own} + 12 <= 107)) || die "The socket path $own/docker.sock exceeds 107 bytes. Choose a shorter SKEP_STATE_DIR."
  mkdir -p "$own"
  chmod 700 "$own"
  if [[ ! -f $own/bridges ]]; then note_network; fi
  rm -f "$own/pid"
  say "Starting a private Docker Engine in $own"
  # Try twice: after a kill, the first dockerd may exit because of a stale containerd.
  launch_own_engine || launch_own_engine || { tail -n 5 "$own/log" >&2; die "dockerd did not start; its log is $own/log."; }
}

launch_own_engine() {
  # Files in images must be world-readable, regardless of this script's umask.
  (
    umask 022
    exec setsid nohup dockerd --data-root "$own/data" --exec-root "$own/exec" --pidfile "$own/pid" \
      -H "$own_host" >>"$own/log" 2>&1 </dev/null
  ) &
  wait_for 30 answers_or_gone "$own_host" "$!" && answers "$own_host"
}

answers_or_gone() { answers "$1" || gone "$2"; }

# Stops the private engine and its containers, and deletes its data.
remove_own_engine() {
  local mounted
  [[ -d $own ]] || return 0
  say "Stopping the private Docker Engine"
  stop "$own/pid" "$own" 30
  if [[ -f $own/bridges ]]; then give_back_network; fi
  while read -r mounted; do umount "$mounted"; done < <(awk -v own="$own/" 'index($2, own) == 1 { print $2 }' /proc/mounts | sort -r)
  rm -rf "$own"
}

# --- discovery --------------------------------------------------------------------------------------------------

# Starts the installed Docker service through systemd, if available.
start_service() {
  [[ -d /run/systemd/system ]] || return 1
  systemctl start docker >/dev/null 2>&1 || return 1
  wait_for 20 answers unix:///var/run/docker.sock
}

install_engine() {
  ((EUID == 0)) || die "No Docker Engine is running. Start Docker and try again, or run this script as root to install it."
  grep -qsE '^ID(_LIKE)?=.*(debian|ubuntu)' "$os_release" ||
    die "No Docker Engine is running. Install Docker and try again; this script installs it only on Debian and Ubuntu."
  need_missing missing_engine_packages
}

# use_engine: exports DOCKER_HOST for a running local engine.
use_engine() {
  local host status=0
  host=$(chosen_host)
  if [[ $host == "$own_host" ]]; then
    install_engine
    start_own_engine
  elif [[ -n $host ]]; then
    refuse_remote "$host"
    answers "$host" || die "The Docker Engine at $host is unreachable. Start it. To detect another engine, unset DOCKER_HOST and delete $SKEP_STATE_DIR/docker_host."
  else
    host=$(usual_host)
    refuse_remote "$host"
    ask_engine "$host" ID >/dev/null || status=$?
    ((status != 3)) || die "Permission denied for the Docker Engine at $host. Run this script as root, or join the docker group."
    if ((status)); then
      install_engine
      if start_service; then
        host=unix:///var/run/docker.sock
      else
        host=$own_host
        start_own_engine
      fi
    fi
  fi
  refuse_desktop "$host"
  export DOCKER_HOST=$host
}
