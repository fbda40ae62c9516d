"""The shell scripts that `instance-ssh` runs on a host. No text of a spec enters them."""

from skep.model.hosts.firewall import FIREWALL_UNIT
from skep.model.hosts.host_networks import LIST_ROUTES
from skep.model.hosts.hosts import Install

COMMON = """\
export PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin:/snap/bin" LC_ALL=C
state=/var/lib/skep-host
[ ! -r /etc/os-release ] || . /etc/os-release
has() { command -v "$1" >/dev/null 2>&1; }
# An unfinished installation of skep's does not count, unless somebody has made its engine run.
has_docker() {
    { has docker && [ -S /var/run/docker.sock ]; } || { [ ! -e $state/installing ] && { has dockerd || has docker; }; }
}
"""

REFUSED_SETTINGS = r"""
refused_settings() (
    pid=$(cat /var/run/docker.pid)
    flags=$(tr '\0' ' ' <"/proc/${pid:-0}/cmdline")
    file=$(printf %s "$flags" | sed -nE 's/.*--config-file[= ]([^ ]+).*/\1/p')
    config=$(tr -d ' \t\r\n' <"${file:-/etc/docker/daemon.json}")
    case "$flags $config" in *live-restore* | *cluster-* | *nftables*) ;; *) exit 0 ;; esac
    sets() { printf %s "$flags $config" | grep -Eq "\"$1\":\"?$2|(--| |=)$1[= ]$2${3:+|--$1 }"; }
    ! sets live-restore true switch || echo live-restore
    ! sets cluster-store '[^"]' || echo cluster-store
    ! sets cluster-advertise '[^"]' || echo cluster-advertise
    ! sets firewall-backend nftables || sets iptables false || sets swarm-nftables true switch ||
        echo firewall-backend=nftables
) 2>/dev/null
"""
"""Defines `refused_settings`, which names the settings of Docker's file and flags that its `isSwarmCompatible` refuses.

The file may hold secrets, so it stays on the host.
"""

IDENTIFY = (
    COMMON
    + """\
addresses() { if has ip; then ip -o address show | awk '{print $4}'; else hostname -I; fi; }
sudo_error() {
    [ "$(id -u)" != 0 ] || return 0
    told="sudo is not installed"
    { has sudo && told=$(sudo -n sh -c : 2>&1); } || echo "as $(id -un): ${told:-sudo failed}"
}
echo
echo "machine=$(cat /etc/machine-id 2>/dev/null)"
echo "hostname=$(uname -n)"
echo "system=${PRETTY_NAME:-$(uname -s)}"
echo "addresses=$(addresses | tr '\\n' ' ')"
echo "sudo=$(sudo_error | tr '\\n' ' ')"
"""
)
"""Prints the names and addresses of the host, and why sudo fails, if it does. It does not ask Docker."""

EXAMINE = (
    IDENTIFY
    + REFUSED_SETTINGS
    + f"routes() {{ {LIST_ROUTES} 2>/dev/null; }}\n"
    + f"firewall_unit={FIREWALL_UNIT}\n"
    + """\
yes_if() { if "$@"; then echo yes; else echo no; fi; }
is_debian() { case " ${ID-} ${ID_LIKE-} " in *" debian "* | *" ubuntu "*) has apt-get ;; *) false ;; esac; }
data_path() {
    [ -S /var/run/docker.sock ] || return 0
    [ "$(id -u)" = 0 ] || set -- sudo -n
    root=$("$@" timeout 5 docker info --format '{{.DockerRootDir}}')
    "$@" grep -o '"DataPathAddr":"[^"]*' "${root:-/var/lib/docker}/swarm/docker-state.json" | cut -d '"' -f 4
}
echo "installable=$(yes_if is_debian)"
echo "docker=$(yes_if has_docker)"
echo "routes=$(routes | tr '\\n' ';')"
echo "refused=$(refused_settings | tr '\\n' ' ')"
echo "firewall=$(yes_if test -e $firewall_unit)"
echo "data_path=$(data_path 2>/dev/null </dev/null)"
echo "time=$(date +%s)"
"""
)
"""Prints one fact on each line. The time comes last, so that a slow sudo does not make the clock look wrong."""

_SOURCES = {
    Install.DISTRIBUTION: """\
choose_packages() {
    apt update
    # Since Debian 13 the client is a package of its own. Containers need apparmor where the kernel has it.
    packages="docker.io $(available docker-cli) $(available ca-certificates)"
    [ ! -d /sys/kernel/security/apparmor ] || packages="$packages $(available apparmor)"
}
""",
    Install.DOCKER: """\
choose_packages() {
    family=debian release=${DEBIAN_CODENAME:-$VERSION_CODENAME}
    [ -z "${UBUNTU_CODENAME-}" ] || family=ubuntu release=$UBUNTU_CODENAME
    if ! grep -rqs '^[^#]*download.docker.com' /etc/apt/sources.list /etc/apt/sources.list.d; then
        apt update
        apt install ca-certificates curl
        mkdir -p /etc/apt/keyrings
        curl -fsSL --max-time 60 -o /etc/apt/keyrings/docker.asc "https://download.docker.com/linux/$family/gpg"
        echo "deb [arch=$(dpkg --print-architecture) signed-by=/etc/apt/keyrings/docker.asc]" \\
            "https://download.docker.com/linux/$family $release stable" | write /etc/apt/sources.list.d/docker.list
    fi
    apt update
    packages="docker-ce docker-ce-cli containerd.io"
    [ ! -d /sys/kernel/security/apparmor ] || packages="$packages $(available apparmor)"
}
""",
}

APT = """\
available() { if apt-cache policy "$1" | grep -q 'Candidate: [^(]'; then echo "$1"; fi; }

# A machine's first minutes belong to other runs of apt. DPkg::Lock::Timeout does not cover the package lists.
patiently() {
    deadline=$(($(date +%s) + 600))
    until "$@" >$state/step.log 2>&1; do
        if ! grep -Eq 'Could not get lock|lock(ed| was locked) by another' $state/step.log ||
            [ "$(date +%s)" -ge $deadline ]; then
            cat $state/step.log
            return 1
        fi
        sleep 2
    done
    cat $state/step.log
}
apt() { patiently apt-get -qy --no-install-recommends --no-remove -o Dpkg::Options::=--force-confold "$@"; }
"""

_INSTALL = """\
write() { mkdir -p "${1%/*}" && cat >"$1.skep" && mv "$1.skep" "$1"; }

start_engine() {
    ! docker version >/dev/null 2>&1 || return 0
    if [ -d /run/systemd/system ]; then systemctl enable --now docker; else service docker start || true; fi
    deadline=$(($(date +%s) + 120))
    until docker version >/dev/null 2>&1; do
        [ "$(date +%s)" -lt $deadline ] || { docker version; return 1; }
        sleep 0.2
    done
}

set_up() {
    touch $state/installing
    [ -s /etc/docker/daemon.json ] || write /etc/docker/daemon.json <<'END'
{"log-driver": "json-file", "log-opts": {"max-size": "10m", "max-file": "3"}}
END
    write /etc/apt/apt.conf.d/52skep-docker <<'END'
// Written by skep. An upgrade of Docker restarts its containers, so do it yourself, one host at a time.
Unattended-Upgrade::Package-Blacklist { "docker\\.io$"; "docker-cli$"; "docker-ce"; "containerd"; "runc$"; };
END
    patiently dpkg --force-confold --configure -a || apt install --fix-broken
    choose_packages
    apt install $packages
    start_engine
    rm $state/installing $state/step.log
}

umask 022
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
mkdir -p $state
# An installation goes on when the connection breaks, and the next attempt waits for it.
trap '' HUP
exec 9>$state/lock
flock 9
[ -e $state/installing ] || ! has_docker || exit 0
(set -e; set_up) >$state/install.log 2>&1 </dev/null 9>&-
[ $? = 0 ] || { tail -n 5 $state/install.log; echo "see $state/install.log on the host"; exit 1; }
"""


def install_script(source: Install) -> str:
    """Return the script that installs Docker as root, unless it is there.

    Repeating it finishes an interrupted installation.
    """
    return COMMON + _SOURCES[source] + APT + _INSTALL
