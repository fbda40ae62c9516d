"""Watches a host during a build: reports its disk and its kills for memory, and has the kernel kill the build first.

A build's steps inherit dockerd's `oom_score_adj` of -500, so the kernel would rather kill a database. Bake has no
option against that. The score of dockerd itself, and those of containers, never change.

For a sandbox, the steps also get a low weight for busy CPUs. So do those of any other build at the same time.
"""

import asyncio
import shlex
import socket
from collections.abc import Callable
from contextlib import closing, suppress

from skep.model.disks.disks import STAT_FORMAT, BuilderDisk, BuilderSample
from skep.model.errors import UnavailableError, shortened
from skep.model.sandboxes import SANDBOX_SHARES
from skep.specs.endpoints import SshTarget
from skep.system.ssh.connections import Session, Ssh, as_root
from skep.system.ssh.image_disk import FIND_FOLDER, MEASURE, read_disk

MEASURE_BUILDER = f"""{MEASURE}
echo "node $node"
[ -z "$images" ] || timeout 60 docker image inspect --format '{{{{.Size}}}}' $images 2>/dev/null || true
"""

_MARK = "skep-sample "
"""Tells a sample from the output of the login shell."""

# Every Debian and Ubuntu has Perl, and a worker may lack Python.
_WATCH = r"""
my ($folder, $format, $mark, $shares) = @ARGV;
$| = 1;
sub content { open(my $file, "<", shift) or return ""; local $/; return scalar <$file> }
sub kills { return content("/proc/vmstat") =~ /^oom_kill (\d+)/m ? $1 : 0 }

my $dockerd = int content("/var/run/docker.pid");
content("/proc/$dockerd/comm") eq "dockerd\n" or die "/var/run/docker.pid does not name dockerd\n";

sub cpu_group {
    my $groups = content("/proc/$_[0]/cgroup");
    return "/sys/fs/cgroup/cpu$1" if $groups =~ /^\d+:(?:\w+,)*cpu(?:,\w+)*:(.*)/m;
    return $groups =~ /^0::(.*)/m ? "/sys/fs/cgroup$1" : "";
}

sub weigh {
    my ($group, $own) = @_;
    my ($name, $value) = -e "$group/cpu.weight" ? ("cpu.weight", int($own * 100 / 1024)) : ("cpu.shares", $own);
    open(my $weight, "+<", "$group/$name") or return;
    print $weight $value;
}

# Without systemd's driver, all steps lie in one group "buildkit", which outlasts them.
my %lowered;
END { weigh($_, 1024) for grep { m{/buildkit$} } keys %lowered }
$SIG{$_} = sub { exit } for qw(HUP PIPE TERM);

sub lower {
    my ($group) = cpu_group(shift) =~ m{^(.*/buildkit)/[^/]+$|^(.*:docker:[^/]+)$} ? ($1 // $2) : return;
    $lowered{$group} = 1;
    weigh($group, $shares);
}

sub mark_steps {
    my %children;
    for my $process (glob "/proc/[0-9]*") {
        push @{$children{$2}}, $1 if content("$process/stat") =~ /^(\d+) .*\) \S (\d+) /s;
    }
    my @steps = grep { content("/proc/$_/cmdline") =~ m{/buildkit/executor/} } @{$children{$dockerd}};
    while (my $step = shift @steps) {
        push @steps, @{delete $children{$step} || []};
        lower($step) if $shares;
        open(my $score, ">", "/proc/$step/oom_score_adj") or next;
        print $score 1000;
    }
}

my $kills_before = kills();
vec(my $input, fileno STDIN, 1) = 1;
do {
    mark_steps();
    open(my $stat, "-|", "stat", "-f", "-c", $format, "$folder/") or die "stat: $!\n";
    my $disk = <$stat> or exit 1;
    print "\n$mark", kills() - $kills_before, " $disk";
} until select(my $closed = $input, undef, undef, 0.2);
"""

_SCRIPT = f"""
unset DOCKER_CONTEXT
export DOCKER_HOST=unix:///var/run/docker.sock LC_ALL=C
{FIND_FOLDER}
exec perl -e {shlex.quote(_WATCH)} -- "$folder" '{STAT_FORMAT}' '{_MARK}' "${{shares:-0}}"
"""
"""Prints five samples a second, until its input closes. The steps get the CPU weight `$shares`, unless that is 0."""


def read_builder(output: str) -> BuilderDisk:
    """Parse the output of `MEASURE_BUILDER`."""
    disk, node, *sizes = output.splitlines()
    largest_bytes = max((int(size) for size in sizes if size.isdecimal()), default=0)
    return BuilderDisk(read_disk(disk), node.removeprefix("node").strip(), largest_bytes)


async def watch_builds(
    ssh: Ssh, target: SshTarget, on_sample: Callable[[BuilderSample], None], *, yields: bool
) -> None:
    """Implements `Host.watch_builds`, with one more session of the login."""
    shares = SANDBOX_SHARES if yields else 0

    async def follow(channel: socket.socket, session: Session) -> None:
        reader, writer = await asyncio.open_connection(sock=channel)
        with closing(writer), suppress(OSError, asyncio.IncompleteReadError):
            writer.write(f"shares={shares}; eval {shlex.quote(_SCRIPT)}; exit\n".encode())
            while True:
                line = (await reader.readuntil()).decode(errors="replace")
                if line.startswith(_MARK):
                    kills, _, disk = line.removeprefix(_MARK).partition(" ")
                    on_sample(BuilderSample(read_disk(disk), int(kills)))
        await asyncio.shield(session.ended)
        raise UnavailableError(shortened(session.stderr.strip(), 400) or "the connection has ended")

    await ssh.open(target, as_root(target, "sh"), follow)
