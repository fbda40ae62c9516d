"""A virtual machine with Debian 13, systemd, Docker and this checkout in /opt/skep.

QEMU emulates the processor, so no hypervisor is needed, but a whole core is. The machine reaches no network.
"""

import contextlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from tests.e2e.waiting import eventually
from tests.engines.host import EngineMissingError, host_engine
from tests.engines.newer import BUILD_WITHIN_S, PYTHON
from tests.engines.ports import reserved_port

ROOT = Path(__file__).parents[2]
WITHIN_S = 1800.0
"""For any step. With a free core the longest takes about three minutes."""

PACKAGES = (
    "linux-image-cloud-amd64,systemd-sysv,dbus,libpam-systemd,udev,apparmor,openssh-server,"
    "docker.io,docker-cli,iptables,iproute2,busybox-static,python3,python3-venv"
)
CHECKOUT = ("scripts", "src", "pyproject.toml", "requirements.lock", "requirements-uv.lock", "README.md", "LICENSE")

# Runs in the machine's file system. Debian's own initrd takes minutes to boot here, so this one only mounts the disk.
_CONFIGURE = r"""
PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels UV_OFFLINE=1 UV_NO_INDEX=1 UV_FIND_LINKS=/wheels /opt/skep/scripts/setup
ln -s /opt/skep/.venv/bin/skep /usr/local/bin/skep
useradd --create-home --groups docker admin
install -D -m 600 /key.pub /root/.ssh/authorized_keys
echo vm >/etc/hostname
echo '127.0.0.1 localhost vm' >/etc/hosts
: >/etc/resolv.conf
printf '[Match]\nName=eth0\n[Network]\nAddress=10.0.2.15/24\nGateway=10.0.2.2\n' >/etc/systemd/network/eth0.network
printf '[Manager]\nDefaultTimeoutStartSec=900\n' | tee -a /etc/systemd/system.conf /etc/systemd/user.conf
systemctl enable systemd-networkd
systemctl mask systemd-networkd-wait-online.service timers.target getty.target
echo 'UsePAM no' >/etc/ssh/sshd_config.d/quick-logins.conf

mkdir /initrd
cd /initrd
cp /usr/bin/busybox .
busybox xzcat /usr/lib/modules/*/kernel/drivers/block/virtio_blk.ko.xz >virtio_blk.ko
cat >init <<'END'
#!/busybox sh
/busybox mkdir -p /dev /disk
/busybox mount -t devtmpfs dev /dev
/busybox insmod /virtio_blk.ko
/busybox mount -t ext4 /dev/vda /disk
exec /busybox switch_root /disk /sbin/init
END
chmod 755 init
ls | busybox cpio -o -H newc >/boot/small-initrd
"""

NODE_IMAGE = "skep/node:vm"
_WRITE_NODE_TAR = "from skep.docker.node_image import *; write_tar(node_entries(), open('/node.tar', 'wb'))"

_KERNEL_OPTIONS = (
    "console=ttyS0 quiet net.ifnames=0 "
    "mitigations=off norandmaps nokaslr audit=0 nowatchdog cryptomgr.notests tsc=reliable no_timer_check"
)
"""Those of the second line make the emulation faster."""

_CLIENT = """
Host vm
HostName 127.0.0.1
Port {port}
User root
IdentityFile {folder}/key
IdentitiesOnly yes
UserKnownHostsFile {folder}/known
HostKeyAlias vm
BatchMode yes
ConnectTimeout 60
ServerAliveInterval 60
"""


@dataclass(frozen=True)
class VirtualMachine:
    """`folder` holds its disk, the output of its console and the settings of OpenSSH's client."""

    folder: Path
    process: "subprocess.Popen[bytes]"

    def call(self, script: str, text: str = "") -> "subprocess.CompletedProcess[str]":
        """Run a shell script as root, with `text` as its input. It stops at the first command that fails."""
        assert self.process.poll() is None, f"QEMU has ended:\n{(self.folder / 'console').read_text()[-3000:]}"
        command = ["ssh", "-F", str(self.folder / "client"), "vm", f"set -e\n{script}"]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=WITHIN_S, check=False)

    def run(self, script: str, text: str = "") -> str:
        """The output of a script that must succeed."""
        done = self.call(script, text)
        assert done.returncode == 0, f"{script}\nexited {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout.strip()

    def await_output(self, script: str, wanted: str) -> None:
        def output() -> str:
            return self.call(script).stdout.strip()

        eventually(output, wanted, within_s=WITHIN_S, poll_s=5)

    def reboot(self) -> None:
        """Returns when the next boot accepts logins."""
        boot = self.boot_id()
        self.call("systemctl reboot")  # may lose its connection
        self.await_other_boot(boot)

    def boot_id(self) -> str:
        return self.run("cat /proc/sys/kernel/random/boot_id")

    def await_other_boot(self, boot: str) -> None:
        self.await_output(f"grep -c {boot} /proc/sys/kernel/random/boot_id", "0")


@contextlib.contextmanager
def virtual_machine() -> Iterator[VirtualMachine]:
    """A booted machine with a new disk."""
    if missing := [name for name in ("qemu-system-x86_64", "mmdebstrap", "mke2fs") if shutil.which(name) is None]:
        raise EngineMissingError(f"the virtual machine needs {', '.join(missing)}: scripts/test vm installs them")
    with tempfile.TemporaryDirectory(prefix="skep-vm-") as name, reserved_port() as port:
        folder = Path(name)
        _build(folder)
        (folder / "client").write_text(_CLIENT.format(port=port, folder=folder))
        with (folder / "console").open("wb") as console:
            process = subprocess.Popen(
                _qemu(port),
                cwd=folder,
                stdin=subprocess.DEVNULL,
                stdout=console,
                stderr=console,
                start_new_session=True,
            )
        try:
            machine = VirtualMachine(folder, process)
            machine.await_output("systemctl is-active docker", "active")
            yield machine
        finally:
            process.kill()
            process.wait()


def _qemu(port: int) -> list[str]:
    return [
        *("qemu-system-x86_64", "-accel", "tcg,tb-size=1024", "-cpu", "Nehalem", "-M", "pc", "-smp", "1", "-m", "4096"),
        *("-nodefaults", "-display", "none", "-serial", "stdio", "-device", "virtio-rng-pci"),
        *("-kernel", "kernel", "-initrd", "initrd", "-append", _KERNEL_OPTIONS),
        *("-drive", "file=disk,format=raw,if=virtio,cache=unsafe"),
        *("-netdev", f"user,id=n,restrict=on,hostfwd=tcp:127.0.0.1:{port}-10.0.2.15:22"),
        *("-device", "virtio-net-pci,netdev=n"),
    ]


def _build(folder: Path) -> None:
    """Write the disk, the kernel, the initrd and the SSH keys into `folder`."""
    tree = folder / "tree"
    _run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / "key")
    locks = (f"--requirement={ROOT / name}" for name in CHECKOUT if name.endswith(".lock"))
    wheels = (f"--python-version={PYTHON}", "--only-binary=:all:", "--no-deps", f"--dest={folder}/wheels")
    _run(sys.executable, "-m", "pip", "download", *wheels, *locks)
    _run("tar", "-cf", folder / "checkout.tar", "--exclude=__pycache__", "-C", ROOT, *CHECKOUT)
    (folder / "configure").write_text(_CONFIGURE)
    hooks = (
        f"copy-in {folder}/wheels {folder}/key.pub {folder}/configure /",
        'mkdir "$1/opt/skep"',
        f"tar-in {folder}/checkout.tar /opt/skep",
        'env -i HOME=/root PATH=/usr/sbin:/usr/bin chroot "$1" bash -e /configure',
    )
    options = ("--variant=minbase", f"--include={PACKAGES}", "--dpkgopt=force-unsafe-io")
    _run("mmdebstrap", *options, *(f"--customize-hook={hook}" for hook in hooks), "trixie", tree)
    _import_node_image(tree)
    shutil.copy(next(tree.glob("boot/vmlinuz-*")), folder / "kernel")
    shutil.copy(tree / "boot/small-initrd", folder / "initrd")
    (folder / "known").write_text(f"vm {(tree / 'etc/ssh/ssh_host_ed25519_key.pub').read_text()}")
    _run("mke2fs", "-t", "ext4", "-d", tree, folder / "disk", "12G")
    shutil.rmtree(tree)


def _import_node_image(tree: Path) -> None:
    """Put the image that skep would build there into the machine's engine. The emulated processor needs minutes."""
    _run("chroot", tree, "/opt/skep/.venv/bin/python", "-c", _WRITE_NODE_TAR)
    with host_engine(["--data-root", str(tree / "var/lib/docker")]) as engine:
        engine.docker("import", str(tree / "node.tar"), NODE_IMAGE)
    (tree / "node.tar").unlink()


def _run(*command: str | Path) -> None:
    done = subprocess.run(command, capture_output=True, text=True, timeout=BUILD_WITHIN_S, check=False)
    assert done.returncode == 0, f"{command[0]} failed:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
