"""The systems that an SSH host can boot in its container: init scripts or a real systemd, with or without Docker."""

from dataclasses import dataclass, replace

from skep.plugins.docker.containers import CAPABILITIES

_INSTALL = "apt-get update && apt-get install -y --no-install-recommends"
INSTALL_DOCKER = f"{_INSTALL} docker.io docker-cli"
IS_UP = "ls /run/booted || systemctl is-active ssh; [ ! -x /etc/init.d/docker ] || docker version"


@dataclass(frozen=True)
class System:
    """`install` and `boot` are shell scripts. `install` turns the plain disk into `image`."""

    image: str
    install: str
    options: tuple[str, ...]
    boot: str


# /seed is the host's folder, which sets up an empty disk as a cloud's user data does.
_IDENTITY = r"""
if [ ! -s /etc/machine-id ]; then
    tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
    install -m 600 /seed/ssh_host_* /etc/ssh
    install -D -m 644 /seed/hub.pem /etc/ssl/certs/hub.pem
    for account in root:/root admin:/home/admin guest:/home/guest; do
        install -d -m 700 -o "${account%:*}" "${account#*:}/.ssh"
        install -m 600 -o "${account%:*}" /seed/authorized_keys "${account#*:}/.ssh"
    done
fi
# Containers share the kernel's boot ID.
cat /proc/sys/kernel/random/uuid >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
"""

_CGROUP_TREES = "$(awk '$3 ~ /^cgroup/ {print $2}' /proc/mounts)"

# --- Init scripts

REBOOT = """#!/bin/sh
echo reboot >>/var/log/reboots
[ ! -x /etc/init.d/docker ] || service docker stop
kill "$(cat /run/main.pid)"
"""
"""The hosts' `reboot` ends their container. Only a restart policy starts it again."""

_BOOT_SCRIPTS = rf"""
mount -o remount,rw /sys
for tree in {_CGROUP_TREES}; do mount -o remount,bind,rw "$tree"; done
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    # cgroup v2: a group with processes of its own can't hand controllers down.
    mkdir /sys/fs/cgroup/init
    for pid in 1 $$; do echo $pid >/sys/fs/cgroup/init/cgroup.procs; done
    sed 's/[^ ]*/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
fi
if [ ! -s /etc/machine-id ]; then
    # Without an init system, packages start their services only if this program allows it.
    ln -s /bin/true /usr/sbin/policy-rc.d
    install /seed/reboot /usr/sbin/reboot
fi
{_IDENTITY}
echo $$ >/run/main.pid
mkdir /run/lock
[ ! -x /etc/init.d/docker ] || service docker start
service ssh start
touch /run/booted
exec sleep infinity
"""

PLAIN = System(
    image="skep/ssh-host:plain",
    install="",
    options=(
        "--init",
        *(f"--cap-add={name}" for name in CAPABILITIES),
        *(f"--security-opt={name}=unconfined" for name in ("seccomp", "apparmor", "systempaths")),
        "--device-cgroup-rule=a *:* rwm",
        # The host sees its own cgroup as the root, so its engine needs no setting to keep containers below it.
        "--cgroupns=private",
        "--tmpfs=/run:mode=755",
    ),
    boot=_BOOT_SCRIPTS,
)

# No policy-rc.d exists before the first boot, so the engine does not start and leaves no identity.
WITH_DOCKER = replace(PLAIN, image="skep/ssh-host:docker", install=INSTALL_DOCKER)

# --- systemd
# It must not reach the machine that runs the tests. So it gets few capabilities and no devices, /sys and /proc/sys stay
# read-only but for its own network and cgroups, and the units that set up a kernel or hardware are masked.

_SYSTEMD = "systemd systemd-sysv dbus"
_CONFINE_SYSTEMD = r"""
cd /usr/lib/systemd/system
for unit in *sysctl* *modules* modprobe* kmod* *udev* *binfmt* *timesyncd* *random-seed* *remount-fs* *pstore* \
    *firstboot* *networkd* *audit* *getty* swap.target sys-*.mount dev-*.mount *.timer; do
    [ ! -f "$unit" ] || ln -sf /dev/null "/etc/systemd/system/$unit"
done
mkdir -p /etc/systemd/system-generators
for name in ssh getty gpt-auto hibernate-resume tpm2; do
    ln -s /dev/null "/etc/systemd/system-generators/systemd-$name-generator"
done
: >/etc/machine-id
rm -f /var/lib/dbus/machine-id
"""

_BOOT_SYSTEMD = rf"""
if [ ! -e /sys/fs/cgroup/cgroup.controllers ] && ! mountpoint -q /sys/fs/cgroup/unified; then
    mount -o remount,rw /sys/fs/cgroup
    mkdir -p /sys/fs/cgroup/unified
    mount -t cgroup2 cgroup2 /sys/fs/cgroup/unified
fi
for tree in {_CGROUP_TREES}; do
    if [ -e "$tree/release_agent" ] || [ -e "$tree/cgroup.controllers" -a ! -e "$tree/cgroup.type" ]; then
        echo "$tree is the root of the machine's cgroups, so systemd does not start" >&2
        exit 1
    fi
    mount -o remount,bind,rw "$tree"
done
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,rw /proc/sys/net
{_IDENTITY}
mount --make-rshared /
exec env -i container=docker /lib/systemd/systemd SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1
"""

WITH_SYSTEMD = System(
    image="skep/ssh-host:systemd",
    install=f"{INSTALL_DOCKER} {_SYSTEMD} python3 nftables{_CONFINE_SYSTEMD}",
    options=(
        *(f"--cap-add={name}" for name in ("SYS_ADMIN", "NET_ADMIN", "SYS_PTRACE", "IPC_LOCK", "SYS_NICE")),
        *(f"--security-opt={name}=unconfined" for name in ("seccomp", "apparmor")),
        "--cgroupns=private",
        "--stop-signal=SIGRTMIN+3",
        "--tmpfs=/run:exec,mode=755",
    ),
    boot=_BOOT_SYSTEMD,
)
"""With Docker, Python and nftables, and Debian's own units."""

BARE_SYSTEMD = replace(WITH_SYSTEMD, image="skep/ssh-host:bare", install=f"{_INSTALL} {_SYSTEMD}{_CONFINE_SYSTEMD}")
"""Without Docker, Python and nftables. apt offers them."""
