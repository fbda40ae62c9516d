"""The shell scripts that examine and change a host, as root. Values reach them only as quoted variables.

/opt/skep/builds/BUILD-python3.N/   A virtual environment. It counts once it has the file `complete`.
/opt/skep/setups/NAME/              A build's launcher `skep`, its unit, and `settings/`. It never changes.
/opt/skep/current, last-up          Links to setups. Replacing `current` switches program and settings at once.
/opt/skep/ssh/                      The server's key, ssh config and known_hosts
/opt/skep/adopted/                  Root's own unit, until the server that replaces it has come up
"""

import base64
import shlex
from collections.abc import Mapping

from skep.model.installation.installation import SOURCE_CACHE
from skep.plugins.ssh import scripts as docker_scripts
from skep.settings.installed import AGE_KEY_FILE

REFUSED = 75
"""The exit code of a script that has changed nothing, because that would do harm."""

KEY_MARK = "skep-install-manager"
"""The comment of skep's lines in authorized_keys."""

SERVE = "/opt/skep/current/skep serve"
BACKUPS_KEPT = 5

_LIBRARY = rf"""{docker_scripts.COMMON}
top=/opt/skep data=/var/lib/skep run=/run/skep-install unit=/etc/systemd/system/skep.service python=/usr/bin/python3
mark={KEY_MARK} serve='{SERVE}' refused={REFUSED} age_key=settings/{AGE_KEY_FILE} source_cache=$data/{SOURCE_CACHE}
""" + (
    r"""
cd /
umask 077
unset SKEP_CONFIG SKEP_STATE_DIR DOCKER_CONTEXT
export DOCKER_HOST=unix:///var/run/docker.sock
fail() { printf '%s\n' "$*" >&2; exit 1; }
refuse() { printf '%s\n' "$*" >&2; exit $refused; }
tell() { printf '%s=' "$1"; shift; "$@" 2>/dev/null | base64 -w0; echo; }
yes_if() { ! "$@" >/dev/null || echo yes; }
put() { cat >"$1.new" && chmod "${2:-600}" "$1.new" && sync -d "$1.new" && mv -T "$1.new" "$1" && sync -d "${1%/*}"; }
link() { ln -sfn "$1" "$2.new" && mv -T "$2.new" "$2" && sync -d "${2%/*}"; }
property() { systemctl show skep.service --value --property "$1"; }

python_version() { $python -IS -c 'import sys; print("%d.%d" % sys.version_info[:2])'; }
build_folder() { echo "$top/builds/$1-python$(python_version)"; }
can_run() { [ -e "$1/program/complete" ] && [ "$(readlink "$1/program")" = "$(build_folder "$(cat "$1/build")")" ]; }
is_unedited() { (cd "$1" && sha256sum --check --status sums); }
store_of() { cat "$1/store" 2>/dev/null; }
has_git() {
    command -v git && command -v ssh && { [ -s /etc/ssl/certs/ca-certificates.crt ] || ! command -v apt-get; }
}
has_own_unit() { grep -qsxF "ExecStart=$serve" $unit; }
has_other_unit() { [ -s $unit ] && ! has_own_unit; }
setup() {
    [ -e "$1/sums" ] && ! has_other_unit &&
        echo "$(can_run "$1" && cat "$1/build"),$(is_unedited "$1" && cat "$1/digest"),$(store_of "$1")"
}
is_running() {
    has_own_unit && [ "$(property ActiveState)" = active ] &&
        grep -qszxF "SKEP_CONFIG=$(readlink $top/current)/settings/skep.toml" "/proc/$(property MainPID)/environ"
}

database() {
    [ -e $data/skep.db ] || { echo absent; return; }
    $python -IS - $data/skep.db 2>/dev/null <<'END' || echo unreadable
import sqlite3, sys
store = sqlite3.connect("file:%s?mode=ro" % sys.argv[1], uri=True)
print("closed" if store.execute("SELECT 1 FROM document WHERE key = 'closed'").fetchall() else "open")
END
}

view() {
    [ -S $data/skep.sock ] && $python -IS - $data/skep.sock <<'END'
import socket, sys
server = socket.socket(socket.AF_UNIX)
server.settimeout(10)
server.connect(sys.argv[1])
server.sendall(b"GET /v1/leader HTTP/1.0\r\nHost: localhost\r\n\r\n")
sys.stdout.buffer.write(server.makefile("rb").read().partition(b"\r\n\r\n")[2])
END
}
"""
)


def script(body: str, **variables: object) -> str:
    """A whole script, with the shared functions."""
    return _LIBRARY + "".join(f"{name}={shlex.quote(str(value))}\n" for name, value in variables.items()) + body


def writer_of(files: Mapping[str, bytes]) -> str:
    """Shell code that defines `write_files FOLDER`, which writes these files below FOLDER.

    printf is built into the shell, so no content reaches a command line.
    """
    lines = (
        f'file="$1"/{shlex.quote(name)}; mkdir -p "${{file%/*}}"; '
        f"printf %s '{base64.b64encode(content).decode()}' | base64 -d | put \"$file\"\n"
        for name, content in files.items()
    )
    return f"write_files() {{\n{''.join(lines)}}}\n"


# --- The lock

HOLD_LOCK = (
    "umask 077; mkdir -p /run/skep-install && cd /run/skep-install && exec 9>lock || exit; "
    f"flock -w 5 9 || {{ echo >&2; cat holder >&2; exit {REFUSED}; }}; "
    'printf %s "$1" >holder && printf %s "$2" >token || exit; '
    'if flock -n step true; then echo "$2 idle"; else echo "$2 busy"; fi; while read -r -t "$3"; do :; done'
)
"""Takes the host's lock, prints the token, and keeps the lock while lines keep arriving on stdin.

The token is followed by `busy` if a script of an earlier holder still runs, and otherwise by `idle`. No such script can
start later, because it would find the new token.

It is for bash. Its arguments are the holder, the token, and the seconds of silence that end the lock.
"""


def locked(body: str) -> str:
    """Wrap `body` so that it starts only while `$token` holds the lock.

    Once started, it runs to its end, even if the connection breaks.
    """
    return f"act() {{\n{body}\n}}\n" + (
        r"""
trap '' HUP
mkdir -p $run
exec 8>$run/step
flock 8
if [ "$(cat $run/token 2>/dev/null)" != "$token" ] || flock -n $run/lock true; then
    refuse "this command has lost its lock, for example while your computer slept. Run it again"
fi
(set -e; act) >$run/output 2>$run/errors
code=$?
cat $run/output
cat $run/errors >&2
rm $run/output $run/errors
exit $code
"""
    )


# --- Examining

LOGIN = 'echo; echo "user=$(id -un)"; echo "connection=${SSH_CONNECTION-}"'
"""Prints the login's user and connection. It runs without sudo, which hides both."""

AS_USER = docker_scripts.IDENTIFY + LOGIN
"""Also prints the host's names and addresses, and why sudo fails."""

EXAMINE_BRIEFLY = r"""
engine() { timeout 30 docker info --format '{{json .Swarm}}' 2>&1 | grep . || echo docker info did not respond; }
{ ! has_docker || tell engine engine; } | {
    tell architecture uname -m
    tell bits getconf LONG_BIT
    tell stamp cat $top/stamp.json
    tell setup setup $top/current </dev/null
    cat
}
"""
"""Prints those facts of `EXAMINE` that a deploy needs."""

KEYS_FILE = r"""
# Since OpenSSH 10.4, the names are in mixed case.
sshd_setting() { sshd -T -C "user=$user,host=${2:-$address},addr=${2:-$address}" 2>/dev/null | sed -n "s/^$1 //Ip"; }
keys_file() {
    home=$(getent passwd "$user" | cut -d: -f6) name=$(sshd_setting authorizedkeysfile | cut -d' ' -f1)
    [ "$name" != none ] || fail "its sshd reads no authorized_keys: set AuthorizedKeysFile"
    rest=${name:-.ssh/authorized_keys} name=
    while [ "${rest#*%?}" != "$rest" ]; do
        name=$name${rest%%\%*} rest=${rest#*%}
        case $rest in
        h*) name=$name$home ;; u*) name=$name$user ;; U*) name=$name$(id -u "$user") ;; *) name=$name% ;;
        esac
        rest=${rest#?}
    done
    case $name$rest in /*) readlink -m "$name$rest" ;; *) readlink -m "$home/$name$rest" ;; esac
}
"""
"""Defines `keys_file`, which prints the path of the authorized_keys that sshd reads for `$user`."""

OFFERED = r"""
offered() {
    package=$1
    candidate() { apt-cache "$@" policy "$package" | grep 'Candidate: [0-9]'; }
    candidate && return
    # A new machine has no package lists yet. These temporary ones leave it as it is.
    lists=$(mktemp -d) && chmod 755 "$lists" || return
    set -- -o Dir::State::Lists="$lists" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=
    log=$(timeout 90 apt-get -qq "$@" update 2>&1)
    [ $? != 124 ] || log='apt-get update did not end within 90 s'
    candidate "$@" || ! command -v apt-get >/dev/null || printf 'apt: %s\n' "$log"
    rm -rf "$lists"
}
"""
"""Defines `offered`, which prints the version of a package that apt would install, or else apt's errors."""

EXAMINE = (
    KEYS_FILE
    + OFFERED
    + r"""
host_keys() {
    { sshd_setting hostkey | grep . || ls /etc/ssh/ssh_host_*_key; } |
        while read -r file; do ssh-keygen -y -P '' -f "$file" || cat "${file%.pub}.pub"; done
}
builds() { for file in $top/builds/*-python"$(python_version)"/complete; do ls "$file"; done; }
stores() {
    timeout 30 docker config ls --filter label=skep.store --format 'store {{.Label "skep.store"}}' 2>&1 &&
        services=$(timeout 30 docker service ls --quiet --filter label=skep.controller)
    code=$?
    format='controller {{index .Spec.Labels "skep.controller"}}{{println}}endpoint {{json .Spec.EndpointSpec}}'
    format=$format'{{range .Spec.TaskTemplate.Networks}}{{println}}joined {{.Target}}{{end}}'
    format=$format'{{range .Endpoint.VirtualIPs}}{{println}}joined {{.NetworkID}}{{end}}'
    # A job's service or network may be gone by now.
    [ -z "${services-}" ] || timeout 30 docker service inspect --format "$format" $services
    [ -z "${services-}" ] || timeout 30 docker network ls --quiet --filter driver=overlay |
        xargs -r timeout 30 docker network inspect --format 'overlay {{.ID}} {{.Name}} {{json .Options}}'
    echo $code
}
other_servers() {
    for file in $(grep -lszx serve /proc/[0-9]*/cmdline); do
        process=${file%/*}
        tr '\0' ' ' <"$file" | grep -Eq '(^|[/ ])skep(\.cli\.main)? serve ' || continue
        # A process that has just ended has no cgroup to read.
        grep -q 'system\.slice/skep\.service$' "$process/cgroup"
        [ $? != 1 ] || echo "process ${process##*/} of $(stat -c %U "$process")"
    done
    ls /root/.config/systemd/user/*.wants/skep.service /home/*/.config/systemd/user/*.wants/skep.service
}
# The unit's own program knows best what its flags, variables and file amount to.
unit_settings() {
    timeout 60 bash -s "/proc/$(property MainPID)" <<'END'
mapfile -d '' words <"$1/cmdline" && mapfile -d '' variables <"$1/environ" && cd "$1/cwd" || exit
export "${variables[@]}" >/dev/null
for i in "${!words[@]}"; do
    [ "${words[i]}" != serve ] || exec "${words[@]:0:i}" config check -o json "${words[@]:i+1}"
done
END
}
node_addresses() {
    timeout 30 docker node inspect --format '{{.Status.Addr}} {{with .ManagerStatus}}{{.Addr}}{{end}}' \
        $(timeout 30 docker node ls --quiet)
}
engine_facts() {
    root=
    if has_docker; then
        info=$(timeout 30 docker info --format '{{println .DockerRootDir}}{{json .Swarm}}' 2>&1)
        root=$(printf '%s\n' "$info" | grep -m1 ^/)
        tell engine printf %s "${info:-docker info did not respond}"
        case $info in *'"ControlAvailable":true'*) tell stores stores ;; esac
        # Only a manager with a quorum counts the nodes.
        case $info in *'"Nodes":'[1-9]*) [ -z "${peers-}" ] || tell nodes node_addresses ;; esac
    fi
    tell certificate cat "${root:-/var/lib/docker}/swarm/certificates/swarm-node.crt"
    tell autolock yes_if grep -q ENCRYPTED "${root:-/var/lib/docker}/swarm/certificates/swarm-node.key"
    tell node_state cat "${root:-/var/lib/docker}/swarm/docker-state.json"
}
host_facts() {
    tell architecture uname -m
    tell bits getconf LONG_BIT
    tell glibc getconf GNU_LIBC_VERSION
    tell python python_version
    [ -x $python ] || tell offered_python offered python3
    tell systemd yes_if test -d /run/systemd/system
    tell git yes_if has_git
    tell source ls -d $top/setups/*/$age_key* $source_cache
    tell host_keys host_keys
    tell authorized grep -a " $mark\$" "$(keys_file)"
    tell key ssh-keygen -y -P '' -f $top/ssh/key
    [ ! -s $top/ssh/config ] || [ ! -s $top/ssh/known_hosts ] || tell logins cat $top/ssh/logins.json
    tell stamp cat $top/stamp.json
    tell builds builds
    tell setup setup $top/current
    tell last_up setup $top/last-up
    tell running yes_if is_running
    tell enabled property UnitFileState
    tell view view
    tell database database
    tell moving yes_if test -e $top/moving
    case $(readlink $top/current) in $top/setups/*) ;; *) tell taken yes_if test -e $top/current ;; esac
    tell other_servers other_servers
    tell controller grep -E '^\s*controller\s*=' $data/skep.toml
    if ! has_own_unit && [ -s "$(property FragmentPath 2>/dev/null)" ] || has_other_unit; then
        tell unit systemctl show skep.service --property User,MainPID,FragmentPath
        case $(property User) in "" | root | 0) tell unit_settings unit_settings ;; esac
    fi
}

# Several facts need Python's version, and each start of Python takes longer than most facts.
known_python=$(python_version 2>/dev/null)
python_version() { printf %s "$known_python"; }
# Both parts run at once. The pipe keeps their lines apart.
engine_facts | { host_facts </dev/null; cat; }
"""
)
"""Prints the facts that `facts.host_state` reads, as lines of NAME=BASE64."""

OBSTACLES = (
    docker_scripts.REFUSED_SETTINGS
    + OFFERED
    + r"""
sockets=$(ss -Hlntup 2>/dev/null)
cgroups() {
    printf %s "$sockets" | grep -o 'pid=[0-9]*' | sed 's|pid=\(.*\)|/proc/\1/cgroup|' | sort -u |
        xargs -r grep -HEo '[0-9a-f]{64}'
}
# The chain INPUT belongs to iptables.
other_firewall() {
    nft list chains | awk '$1 == "chain" { chain = $2 }
        $1 == "table" && $3 == "firewalld" { print "firewalld"; exit }
        /hook input .*policy drop/ && chain != "INPUT" { print "nftables"; exit }'
}
tell ipv4_rules iptables-save
tell ipv6_rules ip6tables-save
tell other_firewall other_firewall
tell settings refused_settings
tell sockets printf %s "$sockets"
tell cgroups cgroups
if has_docker; then
    # The file may have changed since Docker has read it.
    tell running_settings timeout 30 docker info --format '{{if .LiveRestoreEnabled}}live-restore{{end}}'
    tell containers timeout 30 docker ps --no-trunc \
        --format '{{.ID}};{{.Names}};{{.Label "com.docker.swarm.service.name"}};{{.Ports}}'
else
    tell offered_engine offered docker.io </dev/null
fi
"""
)
"""Prints the facts that `facts.host_obstacles` reads."""

LOOK_AT_SERVER = r"""
tell restarts property NRestarts
if is_running || has_other_unit; then tell process property MainPID; tell view view; fi
"""
"""Prints the server's number of restarts and, if it runs, its process and its view of the leader."""

LOG = "journalctl --quiet --no-pager --output cat --lines 8 _SYSTEMD_UNIT=skep.service"

CHECKSUM = 'sha256sum <"$file"'

# --- Keys

WRITE_FILES = "install -d -m 755 $top; write_files $top"

MAKE_KEY = r"""
if ! ssh-keygen -y -P '' -f $top/ssh/key 2>/dev/null; then
    install -d -m 755 $top
    mkdir -p $top/ssh
    rm -f $top/ssh/draft $top/ssh/draft.pub
    ssh-keygen -q -t ed25519 -N '' -C '' -f $top/ssh/draft
    put $top/ssh/key <$top/ssh/draft
    cat $top/ssh/draft.pub
    rm $top/ssh/draft $top/ssh/draft.pub
fi
"""

AUTHORIZE = (
    KEYS_FILE
    + r"""
set_lines() {
    [ "$(grep -as " $mark\$" "$1")" != "$2" ] || return 0
    if [ ! -e "$1" ]; then
        [ -d "${1%/*}" ] || install -d -m 700 -o "$user" -g "$(id -g "$user")" "${1%/*}"
        install -m 600 -o "$user" -g "$(id -g "$user")" /dev/null "$1"
    fi
    [ "$(stat -c %h "$1")" = 1 ] || refuse "$1 has hard links, which an atomic change would break. Use a symbolic link"
    before=$(sha256sum <"$1") draft=$1.skep-new
    rm -f "$draft"
    trap 'rm -f "$draft"' EXIT
    cp -a "$1" "$draft"
    grep -av " $mark\$" "$1" >"$draft" || [ $? = 1 ]
    [ -z "$2" ] || printf '%s\n' "$2" >>"$draft"
    [ "$(stat -c %u:%g:%a "$1")" = "$(stat -c %u:%g:%a "$draft")" ] || fail "cannot keep the owner and mode of $1"
    sync -d "$draft"
    [ "$(sha256sum <"$1")" = "$before" ] || refuse "another program is changing $1. Run the command again"
    mv -T "$draft" "$1"
    sync -d "${1%/*}"
}
file=$(keys_file)
former=$(readlink -e $top/authorized_keys || true)
set_lines "$file" "$lines"
if [ "$former" != "$file" ]; then
    # The folder has named another user before.
    [ -z "$former" ] || set_lines "$former" ""
    install -d -m 755 $top
    link "$file" $top/authorized_keys
fi
"""
)
"""Replaces skep's lines in authorized_keys with `$lines`, atomically. Other lines stay."""

TRY_LOGINS = r"""
try() {
    told=$(timeout 60 ssh -n -F $top/ssh/config -o BatchMode=yes -o ConnectTimeout=20 -- "$1" true 2>&1) ||
        printf %s "${told:-the login took too long}" | tail -n 2
}
for other in $addresses; do echo "$(tell "$other" try "$other")" & done
wait
"""

LOGIN_RULES = (
    KEYS_FILE
    + r"""
for name in AllowUsers AllowGroups DenyUsers DenyGroups; do
    values=$(sshd_setting $name "$client" | paste -sd' ')
    [ -z "$values" ] || echo "$name $values"
done
[ "$user" != root ] || sshd_setting PermitRootLogin "$client" | sed -nE 's/^(no|forced.*)$/PermitRootLogin &/p'
sshd_setting PubkeyAuthentication "$client" | sed -n 's/^no$/PubkeyAuthentication &/p'
sshd_setting AuthenticationMethods "$client" | grep -Ev '(^| )(any|publickey)( |$)' | sed 's/^/AuthenticationMethods /'
"""
)
"""Prints the settings with which sshd may refuse `$user` from the address `$client`, despite a right key."""

# --- The program

PACKAGES = (
    docker_scripts.APT
    + r"""
umask 022
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
state=$run
add_packages() {
    patiently dpkg --force-confold --configure -a || apt install --fix-broken
    apt update
    apt install "$@" $(available ca-certificates)
} >&2 8>&-
"""
)

INSTALL_PYTHON = PACKAGES + "$python -IS -c 'import sqlite3, ssl, venv' 2>/dev/null || add_packages python3"

INSTALL_GIT = (
    PACKAGES
    + r"""
! has_git || exit 0
! command -v apt-get || add_packages git $(command -v ssh >/dev/null || echo openssh-client)
has_git || fail "a source needs git, an SSH client and CA certificates: install them"
"""
)

BEGIN_UPLOAD = r"""
[ -x $python ] || fail "Python is not installed"
rm -f $top/upload-*
install -d -m 755 $top $top/builds
[ -e "$(build_folder "$build")/complete" ] || echo "$top/upload-$token"
"""
"""Prints the path for the archive of `$build`, or nothing if the host has that build."""

RECEIVE = 'umask 077; cat >"$1" || { rm -f "$1"; exit 1; }'

UNPACK = r"""
folder=$(build_folder "$build")
trap 'rm -f "$archive"; [ -e "$folder/complete" ] || rm -rf "$folder"' EXIT
[ "$(sha256sum <"$archive")" = "$sha256  -" ] || fail "the upload has arrived incomplete"
umask 022
rm -rf "$folder"
$python -I -m venv --without-pip "$folder"
packages=$folder/lib/python$(python_version)/site-packages
tar -xzf "$archive" --no-same-owner --no-same-permissions -C "$packages"
chmod -R a+rX "$packages"
# The import compiles only the part of the libraries that a server uses.
"$folder/bin/python" -I -m compileall -q "$packages/skep" >&2
"$folder/bin/python" -I -c '
try: import skep.server.daemon
except Exception as error: raise SystemExit(f"it does not load: {error!r}")'
sync -f "$folder"
put "$folder/complete" 644 </dev/null
"""
"""Verifies and unpacks `$archive`. The build gets its file `complete` only once the server's code imports."""

# --- The server

_FIND_SETUP = r"""
find_setup() {
    for found in "$(readlink $top/current)" "$(readlink $top/last-up)" $top/setups/*; do
        [ "$(cat "$found/build" "$found/digest" "$found/store" 2>/dev/null | xargs)" = "$build $digest $store" ] &&
            can_run "$found" && is_unedited "$found" 2>/dev/null && echo "$found" && return
    done
    return 1
}
"""
"""Defines `find_setup`, which prints the setup with `$build`, `$digest` and `$store`."""

_SETUPS = r"""
restart() {
    systemctl daemon-reload
    systemctl --quiet enable skep.service
    systemctl stop skep.service
    systemctl start --no-block skep.service
}
start_setup() {
    if [ "$(readlink $top/current)" = "$1" ] && is_running && view >/dev/null 2>&1; then
        systemctl --quiet enable skep.service
        return
    fi
    link "$1" $top/current
    put $unit 644 <"$1/skep.service"
    [ -e /usr/local/bin/skep ] || link $top/current/skep /usr/local/bin/skep
    restart
}
restore_unit() {
    [ ! -d $top/adopted/skep.service.d ] || cp -aT $top/adopted/skep.service.d $unit.d
    put $unit "$(stat -c %a $top/adopted/skep.service)" <$top/adopted/skep.service
    [ "$(readlink /usr/local/bin/skep)" != $top/current/skep ] || rm /usr/local/bin/skep
    rm -rf $top/current $top/last-up $top/adopted
}
"""

PREPARE = (
    _FIND_SETUP
    + r"""
if ! setup=$(find_setup); then
    program=$(build_folder "$build")
    [ -e "$program/complete" ] || fail "the build is not uploaded"
    install -d -m 755 $top/setups
    setup=$(mktemp -d "$top/setups/$build-XXXXXX")
    trap '[ -e "$setup/sums" ] || rm -rf "$setup"' EXIT
    write_files "$setup"
    ln -s "$program" "$setup/program"
    put "$setup/skep" 755 <<END
#!/bin/sh
# Runs skep with the installed settings, unless the command is for another state directory.
case "\$(id -u)\${SKEP_CONFIG-}\${SKEP_STATE_DIR-} \$*" in
*" --state-dir"*) ;;
"0 "*) export SKEP_CONFIG=$setup/settings/skep.toml ;;
esac
exec $program/bin/python -I -m skep.cli.main "\$@"
END
    chmod 755 "$setup"
    timeout 120 "$setup/skep" config check >/dev/null
    sums=$(cd "$setup" && find . -type f -exec sha256sum {} +)
    printf '%s\n' "$sums" | put "$setup/sums"
    sync -d $top/setups
fi
link "$setup" $top/prepared
"""
)
"""Writes a setup unless an equal one exists. It counts once `config check` has passed and it has `sums`."""

SWITCH = (
    _FIND_SETUP
    + _SETUPS
    + r"""
setup=$(find_setup) || fail "the settings are not prepared"
if has_other_unit; then
    mkdir -p $top/adopted
    put $top/adopted/skep.service "$(stat -Lc %a $unit)" <$unit
    [ ! -d $unit.d ] || { cp -aT $unit.d $top/adopted/skep.service.d; sync -f $top; }
    rm -f $top/last-up
    link "$setup" $top/current
    put $unit 644 <"$setup/skep.service"
elif [ -e $top/current ] && [ "$(store_of $top/current)" != "$store" ]; then
    refuse "its server has another kind of store"
fi
[ ! -d $top/adopted/skep.service.d ] || rm -rf $unit.d
start_setup "$setup"
"""
)
"""Starts a prepared setup. Root's own unit is first saved in `adopted/`."""

KEEP = r"""
has_own_unit || exit 0
setup=$(readlink $top/current)
[ "$(readlink $top/last-up)" != "$setup" ] || exit 0
set_aside() { [ ! -e "$1" ] || { mkdir -p $data/before-install; mv --backup=numbered "$1" $data/before-install; }; }
for file in $top/adopted/skep.service $top/adopted/skep.service.d $data/skep.toml; do set_aside $file; done
rm -rf $top/adopted
[ "$(readlink /usr/local/bin/skep)" = $top/current/skep ] || set_aside /usr/local/bin/skep
link $top/current/skep /usr/local/bin/skep
link "$setup" $top/last-up
for other in $top/setups/*; do
    # Setups and builds may have been prepared ahead, for an upgrade or for the store's move.
    [ ! "$other/sums" -nt "$setup/sums" ] || continue
    [ "$other" != "$setup" ] && [ "$(store_of "$setup") $(store_of "$other")" != "sqlite swarm" ] || continue
    rm -rf "$other/sums" "$other"
done
for folder in $top/builds/*; do
    [ ! "$folder/complete" -nt "$setup/sums" ] || continue
    readlink $top/setups/*/program | grep -qxF "$folder" || rm -rf "$folder/complete" "$folder"
done
"""
"""Records the current setup as the last that came up, and removes older setups and unused builds."""

GO_BACK = (
    _SETUPS
    + r"""
if [ -e $top/adopted/skep.service ]; then
    restore_unit
    restart
elif can_run $top/last-up && [ "$(readlink $top/last-up)" != "$(readlink $top/current)" ]; then
    start_setup "$(readlink $top/last-up)"
else
    exit 0
fi
echo yes
"""
)
"""Starts root's own unit again, or the last setup that came up. Prints `yes` if there was one."""

REMOVE_SOURCE = r"""
[ ! -e $top/current/$age_key ] && [ ! -e $top/last-up/$age_key ] || refuse "its server still has a source"
for file in $top/setups/*/$age_key*; do
    [ ! -e "$file" ] || rm -rf "${file%/settings/*}/sums" "${file%/settings/*}"
done
rm -rf $source_cache
"""

BACK_UP = r"""
for setup in $top/last-up $top/current $top/prepared ""; do ! can_run "$setup" || ! is_unedited "$setup" || break; done
[ -n "$setup" ] || { setup=$top/current; can_run $setup || fail "it has no program that runs"; }
mkdir -p $data/backups
file=$data/backups/install-$(date -u +%Y%m%dT%H%M%S.%3NZ).db
timeout 600 "$setup/skep" backup "$file" >/dev/null
ls -r $data/backups/install-*.db | grep -vxF "$file" | tail -n "+$kept" | xargs -r rm
echo "$(stat -c %s "$file") $(sha256sum "$file")"
"""
"""Backs up the store, removes the oldest backups, and prints the new file's size, SHA-256 and path."""

MOVE_STORE = (
    _FIND_SETUP
    + _SETUPS
    + r"""
setup=$(find_setup) || fail "the settings are not prepared"
[ -e $top/current ] && ! has_other_unit || fail "it has no server"
if [ "$(store_of $top/current)" = sqlite ]; then
    put $top/moving </dev/null
    ! has_own_unit || systemctl stop skep.service
    SKEP_CONFIG=$setup/settings/skep.toml timeout 600 "$setup/program/bin/python" -I -m skep.server.store_move ||
        { systemctl start --no-block skep.service; exit 1; }
    rm -f $top/last-up $top/adopted/skep.service
fi
start_setup "$setup"
rm -f $top/moving
"""
)

SET_STATE_ASIDE = r"""
! has_own_unit || systemctl --quiet disable --now skep.service
rm -rf $source_cache
aside=$data.$(date -u +%Y%m%dT%H%M%SZ)
[ ! -e $data ] || { mv -T $data "$aside"; echo "$aside"; }
rm -f $top/moving
"""

REMOVE_SERVER = (
    _SETUPS
    + r"""
if has_own_unit; then
    systemctl daemon-reload
    systemctl --quiet disable --now skep.service
    if [ -e $top/adopted/skep.service ]; then restore_unit; else rm $unit; fi
    systemctl daemon-reload
fi
rm -rf $source_cache
if ! has_other_unit && [ "$(store_of $top/current)" = swarm ] && [ "$(database)" = closed ]; then
    cd $data
    rm -rf backups/install-*.db saved-logs peers.json outboxes.json web-key.json web-open.html secret.key host-id \
        lock skep.sock skep.db skep.db-wal skep.db-shm
    cd /
    rmdir $data/backups $data 2>/dev/null || true
fi
[ "$(readlink /usr/local/bin/skep)" != $top/current/skep ] || rm /usr/local/bin/skep
rm -rf $top/ssh $top/upload-* $top/builds/*/complete $top/builds $top/setups $top/prepared $top/last-up $top/current
"""
)

FORGET = "rm -f $top/authorized_keys $top/moving $top/stamp.json; rmdir $top 2>/dev/null || true"
"""Removes the last files of the installation. /opt/skep stays if it has others, such as a checkout of skep."""

# --- The Swarm

RECOVER_SWARM = r"""
format='{{if .Swarm.ControlAvailable}}{{range .Swarm.RemoteManagers}}'
own=$(timeout 60 docker info --format "$format"'{{if eq .NodeID $.Swarm.NodeID}}{{.Addr}}{{end}}{{end}}{{end}}')
[ -n "$own" ] || refuse "it is not a manager"
! timeout 30 docker node ls >/dev/null 2>&1 || refuse "the Swarm has a quorum"
swarm=$(timeout 60 docker info --format '{{.DockerRootDir}}')/swarm
! grep -q ENCRYPTED "$swarm/certificates/swarm-node.key" ||
    refuse "the Swarm has autolock, with which Docker cannot recover it. Bring a majority back, or rebuild the site"
saved=$(grep -Eo '"(ListenAddr|DataPathAddr)":"[^"]*"|"DataPathPort":[0-9]+' "$swarm/docker-state.json") ||
    refuse "cannot read its addresses from $swarm/docker-state.json"
printf 'recovering the Swarm for %s\n' "$why" | systemd-cat --identifier skep || true
body=$(printf '{%s,"AdvertiseAddr":"%s","ForceNewCluster":true}' "$(printf %s "$saved" | tr '\n' ,)" "$own")
request='POST /swarm/init HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: %s\r\n\r\n%s'
told=$(printf "$request" ${#body} "$body" | timeout 300 docker system dial-stdio)
case $told in "HTTP/1."?" 200 "*) ;; *) fail "$(printf %s "$told" | tail -n 1)" ;; esac
timeout 60 docker node ls >/dev/null

has_overlays() {
    for _ in $(seq "$1"); do
        timeout 30 docker network rm skep-recovery-test >/dev/null 2>&1 || true
        ! told=$(timeout 30 docker network create --driver overlay skep-recovery-test 2>&1) ||
            ! timeout 30 docker network rm skep-recovery-test >/dev/null || return 0
        sleep 2
    done
    false
}
if ! has_overlays 3; then
    lost="the Swarm has a quorum again, but Docker cannot use overlay networks"
    timeout 300 systemctl restart docker.service
    has_overlays 20 || fail "$lost, even after a restart: $told"
fi
"""
"""Sends the request of `DockerEngine.recover_swarm`, because `docker swarm init` may reset the address pool.

Docker erases each address of the node that the request omits. With autolock, the request fails and stops the manager.
Docker may lose its overlay networks in that request, until its next restart (semantics.md 4.8).
"""

LIST_IMAGES = "timeout 120 docker image ls --no-trunc --format '{{.Repository}}:{{.Tag}}={{.ID}}'"

FIND_HEALTH_CHECK = """
config=$(timeout 60 docker image inspect --format '{{json .Config}}' "$image") || exit
case $config in *'"Test":["CMD'*) echo healthcheck=yes ;; esac
"""

RENAME_IMAGE = 'timeout 60 docker image tag "$image" "$name" && timeout 60 docker image rm "$image" >/dev/null'
