# shellcheck shell=bash
# Shared functions for the scripts. Source this file; do not run it.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck disable=SC2034 # used by the scripts that source this file
venv=$root/.venv
cd "$root"

say() { printf '%s\n' "$*"; }
warn() { printf '%s: %s\n' "${0##*/}" "$*" >&2; }
die() {
  warn "$*"
  exit 1
}

# wait_for SECONDS COMMAND…: retries the command until it succeeds. Fails on timeout.
wait_for() {
  local deadline=$((SECONDS + $1))
  shift
  until "$@"; do
    ((SECONDS < deadline)) || return 1
    sleep 0.1
  done
}

# gone PID: whether the process has ended.
gone() { ! kill -0 "$1" 2>/dev/null; }

# start_aside LOG COMMAND…: starts a command that gets only the CPU time that others leave.
# Linux divides the CPU between sessions and containers first, so the command needs a session with a low weight.
start_aside() {
  local log=$1
  shift
  setsid bash -c '{ echo 19 >/proc/self/autogroup; } 2>/dev/null; exec nice -n 19 "$@"' - "$@" >"$log" 2>&1 &
  aside_pid=$! aside_log=$log
}

# await_aside: waits for that command, prints its output, and returns its status.
# It first gets the usual weight, or other programs on a busy host would starve it. Only root may raise a weight.
await_aside() {
  local status=0
  { echo 0 >"/proc/$aside_pid/autogroup"; } 2>/dev/null || true
  renice 0 -g "$aside_pid" >/dev/null 2>&1 || true
  wait "$aside_pid" || status=$?
  aside_pid=
  cat "$aside_log"
  return "$status"
}

# stop_aside: for the script's EXIT trap. Ctrl-C does not reach another session.
stop_aside() { [[ -z ${aside_pid-} ]] || kill -- "-$aside_pid" 2>/dev/null || true; }

# --- Python -----------------------------------------------------------------------------------------------------

# python_version COMMAND: prints a version such as 3.13. Prints nothing for a missing command or a broken shim.
python_version() { "$1" -c 'import sys; print("%d.%d" % sys.version_info[:2])' 2>/dev/null || true; }

# Prints the path of Python 3.11 or newer. An existing .venv keeps its Python, because a server may be running on it.
# The distribution's comes next: most users run it, and it needs a third less CPU time than a default build such as
# pyenv's. FIRST_PYTHON names another one.
find_python() {
  local name
  for name in "$venv/bin/python" "${FIRST_PYTHON:-/usr/bin/python3}" python3 python3.{14..11}; do
    "$name" -c 'import os, sys; sys.version_info < (3, 11) and sys.exit(1); print(os.path.realpath(sys.executable))' \
      2>/dev/null && return
  done
  die "Python 3.11 or newer was not found as python3. Install it (apt-get install python3), and run this again."
}

# need_ensurepip PYTHON: Debian ships this part of venv as a package of its own.
need_ensurepip() { "$1" -c 'import ensurepip' 2>/dev/null || need_packages "python$(python_version "$1")-venv"; }

# make_venv PYTHON FOLDER LOCK: installs the locked dependencies and skep (editable), unless they are up to date.
# Compiles bytecode, which makes the server's imports three times faster.
make_venv() {
  local python=$1 folder=$2 lock=$3 stamp
  stamp=$("$python" -c 'import sys; print(sys.version, sys.base_prefix)'
    sha256sum "$lock" requirements-uv.lock pyproject.toml scripts/lib.sh)
  if [[ -x $folder/bin/skep && -f $folder/stamp && $(<"$folder/stamp") == "$stamp" ]]; then
    return
  fi
  say "Installing $lock into ${folder#"$root"/}"
  rm -f "$folder/stamp"
  need_ensurepip "$python"
  # After an upgrade of the system, the folder's python may be a newer one that finds none of its packages.
  "$folder/bin/pip" --version >/dev/null 2>&1 || "$python" -m venv --clear "$folder"
  "$folder/bin/pip" install -qq --disable-pip-version-check --require-hashes -r requirements-uv.lock ||
    die "uv could not be installed from the package index; pip's reason is above."
  install_locked "$folder" "$lock" || die "$lock could not be installed from the package index; uv's reason is above."
  "$folder/bin/python" -m compileall -q src
  printf '%s' "$stamp" >"$folder/stamp"
}

# uv ignores pip's settings, so pass pip's index URL on.
# Up to 0.3 the distribution was called skep. It owns the same programs as skep-swarm, so it must go first.
install_locked() {
  local folder=$1 lock=$2 index
  index=$("$folder/bin/pip" config get global.index-url 2>/dev/null || true)
  index=${PIP_INDEX_URL:-$index}
  if [[ -n $index ]]; then export UV_DEFAULT_INDEX=${UV_DEFAULT_INDEX:-$index}; fi
  VIRTUAL_ENV=$folder "$folder/bin/uv" pip install --quiet --no-config --require-hashes --compile-bytecode -r "$lock" &&
    VIRTUAL_ENV=$folder "$folder/bin/uv" pip uninstall --quiet --no-config skep &&
    VIRTUAL_ENV=$folder "$folder/bin/uv" pip install --quiet --no-config --no-deps --no-build-isolation --editable .
}

# link_binaries: links InfraKit's programs into build/, where its tutorials expect them. Removes stale links.
link_binaries() {
  local program
  mkdir -p build
  find build -maxdepth 1 -name 'infrakit*' -type l -delete
  for program in "$venv"/bin/infrakit*; do
    ln -s "../${venv##*/}/bin/${program##*/}" "build/${program##*/}"
  done
  say "InfraKit's programs: $(cd build && echo infrakit*), in build/."
  has vagrant || say "infrakit-instance-vagrant needs Vagrant. Install it with: apt-get install vagrant"
}

# --- Node.js ----------------------------------------------------------------------------------------------------

# install_web_tools: installs the locked tools that check the web page, unless they are up to date.
install_web_tools() {
  local stamp
  stamp=$(sha256sum package.json package-lock.json)
  if [[ -f node_modules/.stamp && $(<node_modules/.stamp) == "$stamp" ]]; then return; fi
  say "Installing package-lock.json into node_modules"
  npm ci --include=dev --loglevel=error >/dev/null || die "package-lock.json could not be installed; npm's reason is above."
  printf '%s' "$stamp" >node_modules/.stamp
}

# --- Debian packages --------------------------------------------------------------------------------------------

os_release=/etc/os-release
apt_updated=
apt_wait_s=600

# run_apt LOG ARGUMENT…: runs apt-get, and waits while another program holds one of its locks, as in a cloud machine's
# first minutes. DPkg::Lock::Timeout would not cover the locks of the package lists and the downloads.
run_apt() {
  local log=$1 deadline=$((SECONDS + apt_wait_s)) told=
  shift
  until LC_ALL=C DEBIAN_FRONTEND=noninteractive apt-get -q "$@" >"$log" 2>&1; do
    if ! grep -q 'Could not get lock' "$log" || ((SECONDS >= deadline)); then return 1; fi
    [[ -n $told ]] || say "Waiting up to $apt_wait_s s for another program to finish with apt"
    told=yes
    sleep 2
  done
}

# need_packages PACKAGE…: installs the packages as root. For other users, prints the command and exits.
need_packages() {
  command -v apt-get >/dev/null || die "Please install the equivalents of these Debian packages, and try again: $*"
  ((EUID == 0)) || die "Please run 'sudo apt-get install -y $*', and run this again."
  say "Installing the packages $*"
  local log
  log=$(mktemp)
  if [[ -z $apt_updated ]]; then
    run_apt "$log" update || { cat "$log" >&2; die "apt-get update failed; its output is above."; }
    apt_updated=yes
  fi
  run_apt "$log" install -y --no-install-recommends "$@" ||
    { cat "$log" >&2; die "The packages $* could not be installed; apt-get's output is above."; }
  rm -f "$log"
}

# has COMMAND: checks for the command on the PATH and in sbin.
has() { PATH=$PATH:/usr/sbin:/sbin command -v "$1" >/dev/null; }

busybox_is_static() { has busybox && ! ldd "$(command -v busybox)" >/dev/null 2>&1; }

# Prints the missing packages for the node and example images, one per line.
missing_image_packages() {
  has iptables || echo iptables
  has ip || echo iproute2
  busybox_is_static || echo busybox-static
}

missing_engine_packages() {
  has dockerd || echo docker.io
  has docker || docker_client_package
}

# Since Debian 13 the client is a package of its own. apt cannot tell, because a new host has no package lists yet.
docker_client_package() {
  if grep -qsx ID=debian "$os_release" && ! grep -qsxE 'VERSION_ID="1[012]"' "$os_release"; then
    echo docker-cli
  else
    echo docker.io
  fi
}

# For scripts/test without a part.
missing_test_packages() {
  missing_engine_packages
  missing_image_packages
  has age || echo age
  has curl || echo curl
  has git || echo git
  has openssl || echo openssl
  has sshd || echo openssh-server
}

missing_check_packages() {
  has git || echo git
  has shellcheck || echo shellcheck
  has npm || echo npm
}

# For the checks, and for all parts of the tests but the virtual machine.
missing_dev_packages() {
  missing_test_packages
  missing_check_packages
  has etcd || echo etcd-server
  has mmdebstrap || echo mmdebstrap
  has vagrant || echo vagrant
  has chromium || printf '%s\n' chromium fonts-inter fonts-dejavu-core
  has pk12util || echo libnss3-tools
  has pebble || echo pebble
  has pipx || echo pipx
  has mkfs.xfs || echo xfsprogs
  has mkfs.btrfs || echo btrfs-progs
  has docker-registry || echo docker-registry
  compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || echo postgresql
}

missing_vm_packages() {
  has qemu-system-x86_64 || echo qemu-system-x86
  missing_disk_packages
}

missing_disk_packages() {
  has mke2fs || echo e2fsprogs
}

# without_services COMMAND…: runs the command with a policy-rc.d that keeps new services from starting.
without_services() {
  local policy=/usr/sbin/policy-rc.d
  if ((EUID != 0)) || [[ -e $policy ]]; then
    "$@"
    return
  fi
  (
    trap 'rm -f "$policy"' EXIT
    printf '#!/bin/sh\nexit 101\n' >"$policy"
    chmod 755 "$policy"
    "$@"
  )
}

# need_missing FUNCTION: installs the packages that the function prints.
need_missing() {
  local missing
  mapfile -t missing < <("$1" | awk '!seen[$0]++')
  if ((${#missing[@]})); then need_packages "${missing[@]}"; fi
}
