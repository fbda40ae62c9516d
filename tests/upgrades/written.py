"""Specs as people write them, of every field and shape that the next release takes."""

from collections.abc import Mapping, Sequence

SMALL: Mapping[str, object] = {"Name": "web", "Image": "nginx:1.27", "Count": 3}
JOB = {**SMALL, "Count": 0, "Restart": "none"}
KEEP = {"Last": 1, "Hourly": 2, "Daily": 3, "Weekly": 4, "Monthly": 5, "Yearly": 6}


def mounting(**fields: object) -> Mapping[str, object]:
    """A workload with one replica, whose volume has these fields."""
    return {**SMALL, "Count": 1, "Mounts": [{"Source": "data", "Target": "/data", **fields}]}


WORKLOADS: Sequence[Mapping[str, object]] = [
    SMALL,
    {"name": "lower", "image": "nginx", "count": 0},
    {"Name": "global", "Image": "agent:2", "Mode": "global"},
    {"Name": "pinned", "Image": "nginx@sha256:" + "a" * 64, "Count": 1},
    {"Name": "registry", "Image": "r.example.com:5000/team/app:v1.2", "Count": 5, "Cluster": "prod"},
    {**SMALL, "Command": ["/bin/web"], "Args": ["-v", "--port=80"]},
    {**SMALL, "Command": "/bin/sh -c 'echo a b'", "Args": "-x 'two words'"},
    {**SMALL, "Env": {"COLOUR": "red", "EMPTY": "", "UML": 'grün {{.Node}} $HOME "q"'}},
    {**SMALL, "Env": ["B=2", "A=1", "C=x=y"]},
    {**SMALL, "Labels": {"team": "a", "com.example.tier": "front", "none": ""}},
    {**SMALL, "Labels": ["team=a"]},
    {**SMALL, "Ports": [80, "8080:80", "53:53/udp", {"Target": 443, "Published": 8443, "Mode": "host"}]},
    {**SMALL, "Ports": [{"Target": 80}, {"Target": 132, "Protocol": "sctp"}]},
    {
        **SMALL,
        "Mounts": ["data:/data", "/srv:/srv:ro", {"Type": "tmpfs", "Target": "/tmp"}, {"Target": "/anonymous"}],
    },
    {**SMALL, "Mounts": [{"Type": "bind", "Source": "/etc/hosts", "Target": "/etc/hosts", "ReadOnly": True}]},
    {**SMALL, "Networks": ["front"]},
    {**SMALL, "Networks": ["front", "back"]},
    {**SMALL, "Networks": ["host"]},
    {**SMALL, "Constraints": ["node.hostname!=alpha", "engine.labels.zone == a", "node.platform.arch==x86_64"]},
    {**SMALL, "Constraints": ["node.role==worker", "node.labels.disk==ssd"]},
    {
        **SMALL,
        "Resources": {"Limits": {"Cpus": 0.5, "Memory": "64MiB", "Pids": 100}, "Reservations": {"Memory": "32MiB"}},
    },
    {**SMALL, "Resources": {"Limits": {"Cpus": 2}, "Reservations": {"Cpus": 0.333}}},
    {**SMALL, "HealthCheck": {"Test": "wget -q localhost", "Interval": "5s", "Timeout": "1.5s", "Retries": 3}},
    {**SMALL, "HealthCheck": {"Test": ["CMD", "/check"], "StartPeriod": "1m30s"}},
    {**SMALL, "HealthCheck": {"Test": ["NONE"]}},
    {**SMALL, "StopGrace": 0},
    {**SMALL, "StopGrace": "2.5s"},
    {**SMALL, "StopGrace": "1m"},
    {**SMALL, "User": "1000:1000"},
    {**SMALL, "Secrets": ["key", {"Source": "tls", "Target": "tls.key", "UID": "7", "GID": "8", "Mode": "0400"}]},
    {**SMALL, "Configs": ["conf", {"Source": "site", "Target": "/etc/site.conf", "Mode": 256}]},
    {**SMALL, "Restart": {"MaxAttempts": 3, "Window": "2m"}},
    {**SMALL, "Restart": "never"},
    {**SMALL, "Restart": {"Policy": "never", "MaxAttempts": 2}, "Count": 1},
    {**SMALL, "Updating": {"MaxSurge": "50%", "MaxUnavailable": 1, "MinReady": "10s", "ProgressDeadline": "2m"}},
    {**SMALL, "Updating": {"MaxSurge": 0, "FailureAction": "rollback", "MaxFailureRatio": 0.3}},
    {**SMALL, "Updating": {"MinReady": "1s", "FailureAction": "continue"}},
    {**SMALL, "Count": 30, "Ports": [{"Target": 80, "Published": 80, "Mode": "host"}]},
    {**SMALL, "Privileged": True},
    {**SMALL, "Devices": ["/dev/fuse", "/dev/sda:/dev/xvda:r"]},
    {**SMALL, "GPUs": "all"},
    {**SMALL, "GPUs": {"DeviceIDs": ["0", "1"], "Driver": "nvidia", "Capabilities": ["compute"]}},
    {**SMALL, "ServiceLabels": {"tier": "front"}, "ContainerLabels": ["log=yes"], "UnsetEnv": ["DEBUG"]},
    {**SMALL, "Networks": [{"Name": "back", "Aliases": ["db"], "Options": {"a": "b"}}], "EndpointMode": "dnsrr"},
    {**SMALL, "Spread": ["node.labels.zone"], "MaxPerNode": 2, "Constraints": ["node.platform.arch==amd64"]},
    {**SMALL, "Resources": {"Reservations": {"Generic": {"NVIDIA-GPU": 1}}}, "OomScoreAdj": 500},
    {**SMALL, "Hostname": "web-{{.Task.Slot}}", "WorkingDir": "/srv", "Groups": ["audio", "44"], "Init": False},
    {**SMALL, "Init": True, "ReadOnly": True, "TTY": True, "Stdin": True, "StopSignal": "SIGINT"},
    {**SMALL, "Capabilities": {"Drop": ["ALL"], "Add": ["NET_BIND_SERVICE"]}, "Sysctls": ["net.core.somaxconn=1024"]},
    {**SMALL, "Ulimits": {"nproc": 512, "nofile": {"Soft": 1024, "Hard": 4096}}},
    {**SMALL, "Logging": {"Driver": "json-file", "Options": {"max-size": "10m"}}},
    {
        **SMALL,
        "DNS": {"Servers": ["10.0.0.53"], "Search": ["example.org"], "Options": ["ndots:2"]},
        "ExtraHosts": ["db=10.0.0.5", {"Name": "host", "IP": "host-gateway"}],
    },
    {**SMALL, "ShmSize": "128MiB", "SecurityOptions": ["no-new-privileges"], "PidMode": "host", "IpcMode": "private"},
    {**SMALL, "Isolation": "process", "CredentialSpec": {"File": "account.json"}},
    {**SMALL, "Ports": [{"Target": 80, "Published": 8080, "HostIP": "127.0.0.1"}]},
    {
        **SMALL,
        "Mounts": [
            {"Source": "nfs", "Target": "/nfs", "Driver": "local", "Options": {"type": "nfs"}, "Labels": {"a": "b"}},
            {"Source": "data-{{.Task.Slot}}", "Target": "/data", "NoCopy": True, "Subpath": "web"},
            {"Source": "/srv", "Target": "/srv", "Propagation": "rslave"},
            {"Type": "tmpfs", "Target": "/tmp", "Size": "16MiB", "Mode": "1770"},
        ],
    },
    {**SMALL, "Mounts": [{"Type": "image", "Source": "assets:1", "Target": "/assets"}]},
    {**SMALL, "HealthCheck": {"Test": ["INHERIT"], "StartPeriod": "30s", "StartInterval": "1s"}},
    {**SMALL, "HealthCheck": {"Test": "NONE"}},
    {**SMALL, "Restart": {"Policy": "on-failure", "Delay": 0, "MaxAttempts": 5, "Window": "forever"}},
    {**SMALL, "Restart": "none"},
    {**SMALL, "Restart": "until-success"},
    {
        **SMALL,
        "Updating": {"Parallelism": 2, "Order": "start-first", "Delay": "3s", "Monitor": "20s"},
        "Rollback": {"Parallelism": 0, "Order": "stop-first", "FailureAction": "continue", "MaxFailureRatio": 0.5},
    },
    {**SMALL, "Env": {"TASK": "{{.Task.ID}}", "NODE": "{{.Node.Hostname}}"}},
    {**SMALL, "Env": {"TASK": "{{.Task.ID}}"}, "GoTemplates": True},
    {**SMALL, "Leave": ["replicas", "image"]},
    {**SMALL, "Count": 0, "ServiceLabels": {"swarm.cronjob.enable": "true", "swarm.cronjob.schedule": "@daily"}},
    {"Name": "report", "Image": "app:3", "Schedule": "@daily"},
    {**JOB, "Schedule": "30 2 * * MON-FRI", "Timezone": "Europe/Berlin", "Overlap": "replace", "Timeout": "1h"},
    {**JOB, "Schedule": "CRON_TZ=Asia/Tokyo */10 * * * * *", "Overlap": "allow", "ReplicasPerRun": 2},
    mounting(Disposable=True),
    mounting(Backup={"To": "offsite"}),
    mounting(Backup={"To": "offsite", "Schedule": "0 3 * * *", "Timezone": "Asia/Tokyo", "Keep": KEEP}),
    mounting(Backup={"To": "offsite", "While": "running", "StopDeadline": "90s"}),
    {**SMALL, "Count": "2", "Init": "true"},
    mounting(Backup={"To": "offsite", "While": "frozen"}),
]


def group(allocation: object, instance: object, flavor: object, **more: object) -> Mapping[str, object]:
    """A group of machines as it is written."""
    return {"ID": "workers", "Properties": {"Allocation": allocation, "Instance": instance, "Flavor": flavor, **more}}


WORKER = {"Plugin": "flavor-swarm", "Properties": {"Type": "worker"}}
DOCKER = {"Plugin": "instance-docker"}
HOSTS = {"LogicalIDs": ["10.0.0.1", "10.0.0.2"]}
SSH = {"Plugin": "instance-ssh", "Properties": {"User": "admin", "Hosts": {"10.0.0.2": "db.example.org"}}}

GROUPS: Sequence[Mapping[str, object]] = [
    group({"Size": 3}, DOCKER, WORKER),
    group({"Size": 0}, {**DOCKER, "Properties": {"Memory": "1GiB", "Cpus": 1.5, "Network": {"Name": "n"}}}, WORKER),
    group({"LogicalIDs": ["192.168.2.200", "192.168.2.201"]}, DOCKER, {"Plugin": "flavor-vanilla"}),
    group({"Size": 2}, DOCKER, WORKER, Images=["nginx:1.27"], Updating={"MaxSurge": "50%"}),
    group({"Size": 2}, DOCKER, WORKER, Updating={"MaxSurge": 0, "MaxUnavailable": 1}),
    group(
        {"LogicalIDs": ["10.20.0.10", "10.20.0.11", "10.20.0.12"]},
        DOCKER,
        {"Plugin": "flavor-swarm", "Properties": {"Type": "manager", "EngineLabels": {"zone": "a"}}},
    ),
    group(
        {"Size": 2},
        {"Plugin": "instance-vagrant", "Properties": {"Box": "debian/bookworm64"}},
        {"Plugin": "flavor-swarm", "Properties": {"Type": "worker", "Cluster": "prod", "EngineLabels": {"zone": "b"}}},
    ),
    group(
        {"Size": 1},
        {"Plugin": "instance-file", "Properties": {"b": 1.50, "a": [1e21, -0.0, None, True, "<ü>&"], "": {}}},
        {"Plugin": "flavor-vanilla", "Properties": {"Init": ["apt-get update", 'echo "a"'], "Tags": {"x": "y"}}},
    ),
    group(
        HOSTS,
        SSH,
        {"Plugin": "flavor-swarm", "Properties": {"Type": "manager", "NodeLabels": {"a": "b"}}},
    ),
    group(HOSTS, SSH, {"Plugin": "flavor-swarm", "Properties": {"Type": "manager", "AddressPool": "10.99.0.0/16"}}),
    group(HOSTS, SSH, WORKER, Maintenance={"Schedule": "@weekly", "Reboot": "always"}),
    group(
        HOSTS,
        SSH,
        WORKER,
        Maintenance={
            "Schedule": "0 3 * * SUN",
            "Timezone": "Europe/Berlin",
            "Window": "2h",
            "Run": "apt-get -y upgrade",
            "Reboot": "if-required",
            "Timeout": "30m",
            "RebootTimeout": "5m",
            "AllowOutages": True,
        },
    ),
    group(
        {"Size": 2},
        {"Plugin": "instance-cloud", "Properties": {"AddressType": "private"}},
        {"Plugin": "flavor-swarm", "Properties": {"Type": "worker", "Advertise": "eth1"}},
    ),
]


def stack_file(service: Mapping[str, object], volume: object = None, **more: object) -> Mapping[str, object]:
    """A stack file with one service and its volume."""
    services = {"app": {"image": "app:3", "volumes": ["data:/data"], **service}}
    return {"services": services, "volumes": {"data": volume}, **more}


IDLE = {"replicas": 0, "restart_policy": {"condition": "none"}}
RUNS = {
    "schedule": "30 2 * * *",
    "timezone": "Europe/Berlin",
    "overlap": "allow",
    "timeout": "1h",
    "replicas_per_run": 2,
}
CRON_LABELS = {f"swarm.cronjob.{k}": v for k, v in {"enable": "true", "schedule": "@hourly", "replicas": "2"}.items()}
BACKUP = {"to": "offsite", "schedule": "@daily", "timezone": "Asia/Tokyo", "while": "running", "stop_deadline": "90s"}
SETS = {"x-skep": {"backup": {**BACKUP, "keep": {"daily": 7}, "before_release": True, "drill": "@weekly"}}}
USUAL_SETS = {"x-skep": {"backup": "offsite"}}
URL = {"url": "https://shop.example.org/health", "connect_to": "192.0.2.1", "expect_status": 401}
DOMAIN = {"domain": "shop.example.org", "port": 8080}
MARIADB = {"image": "mariadb:11.4", "environment": {"MARIADB_ROOT_PASSWORD": "a"}, "volumes": ["data:/var/lib/mysql"]}
MYSQL = {"image": "mysql:8.4", "environment": {"MYSQL_ROOT_PASSWORD": "a"}, "volumes": ["data:/var/lib/mysql"]}
WITHOUT_ROOT = {"MYSQL_RANDOM_ROOT_PASSWORD": "1", "MYSQL_DATABASE": "blog", "MYSQL_USER": "ann", "MYSQL_PASSWORD": "a"}

STACK_FILES: Sequence[Mapping[str, object]] = [
    stack_file({"x-skep": {"leave": ["replicas", "image"], "rollback": "keep"}}),
    stack_file({"deploy": IDLE, "x-skep": RUNS}),
    stack_file({"deploy": {**IDLE, "labels": CRON_LABELS}}, **{"x-skep": {"schedule": "labels"}}),
    stack_file({}, {"x-skep": {"disposable": True}}),
    stack_file({}, {"x-skep": {"backup": {"to": "offsite"}}}),
    stack_file({}, {"x-skep": {"backup": {**BACKUP, "keep": {name.lower(): n for name, n in KEEP.items()}}}}),
    stack_file({"x-skep": URL}),
    stack_file({}, {"x-skep": {"backup": {"while": "stopped"}}}, **SETS),
    stack_file({"x-skep": {"dump_of": "data", "dump": "save $$SKEP_HOST", "load": "load", "verify": "check"}}, **SETS),
    stack_file(
        {"environment": {"PGDATA": "/data", "POSTGRES_PASSWORD": "a"}, "x-skep": {"database": "postgres"}}, **SETS
    ),
    stack_file({"x-skep": {"domain": ["shop.example.org", "example.org"], "port": 80, "middlewares": ["auth@file"]}}),
    stack_file({"volumes": [], "healthcheck": {"test": "check"}, "x-skep": DOMAIN}),
    stack_file({"networks": ["default", "proxy"], "x-skep": DOMAIN | URL}, networks={"proxy": {"external": True}}),
    stack_file({"x-skep": {"domain": "Bücher.example.org.", "port": 80}}),
    stack_file({}, **USUAL_SETS),
    stack_file({}, {"x-skep": {"backup": "offsite"}}),
    stack_file({}, **{"x-skep": {"backup": {"to": "offsite", "before_release": "without-stop"}}}),
    stack_file({**MARIADB, "x-skep": {"database": "mariadb", "verify": "check"}}, **USUAL_SETS),
    stack_file({"x-skep": DOMAIN | {"redirect": ["www.example.org"]}}),
    stack_file({}, **{"x-skep": {"backup": {"to": "offsite", "while": "frozen", "before_release": "auto"}}}),
    stack_file({}, {"x-skep": {"backup": {"while": "frozen"}}}, **SETS),
    stack_file({}, {"x-skep": {"backup": {"to": "offsite", "while": "frozen"}}}),
    stack_file({"deploy": {"mode": "replicated-job"}}, **USUAL_SETS),
    stack_file({"deploy": {"mode": "replicated-job"}, "x-skep": {"rollback": "restore"}}),
    stack_file({}, **{"x-skep": {"backup": {"to": "offsite", "every": "15m"}}}),
    stack_file({}, **{"x-skep": {"backup": {**BACKUP, "every": "1h30m", "keep": {"hourly": 0, "monthly": 12}}}}),
    stack_file({"x-skep": DOMAIN | {"request_alerts": False}}),
    stack_file({"x-skep": {"domain": "shop.example.org/media", "port": 80}}),
    stack_file({"x-skep": {"domain": ["api.example.org", "Example.org/API/v1.0/"], "port": 80}}),
    stack_file({"restart": "on-failure", "stop_grace_period": "5m", "x-skep": DOMAIN}),
    stack_file({}, **{"x-skep": {"unsaved": "block"}}),
    stack_file({"x-skep": {"unsaved": "ignore"}}, **{"x-skep": {"unsaved": "block"}}),
    stack_file({"x-skep": DOMAIN | {"hold": False, "sticky": True, "scheme": "h2c"}}),
    stack_file({"x-skep": DOMAIN | {"scheme": "https"}}),
    stack_file({**MYSQL, "x-skep": {"database": "mysql"}}, **USUAL_SETS),
    stack_file({**MYSQL, "environment": WITHOUT_ROOT, "x-skep": {"database": "mysql"}}, **USUAL_SETS),
    stack_file({"x-skep": {"release": "migrate --all"}}),
    stack_file({"x-skep": DOMAIN | {"password": "protects-nothing-at-all"}}),
    stack_file({"x-skep": {"domain": "shop.example.org/hooks", "port": 80, "open_path": True}}),
    stack_file({"volumes": ["/srv/cache:/cache"], "x-skep": {"unsaved": ["/cache"]}}, **USUAL_SETS),
    stack_file({"environment": {"ADMIN_PASSWORD": "changeme"}}, **{"x-skep": {"keep_samples": ["ADMIN_PASSWORD"]}}),
    stack_file({}, **{"x-skep": {"backup": False}}),
    stack_file({}, **{"x-skep": {"backup": {"to": "offsite", "schedule": False, "drill": False}}}),
    stack_file({}, {"x-skep": {"disposable": False}}),
    stack_file({"image": "rabbitmq:4", "volumes": ["data:/var/lib/rabbitmq"]}),
    stack_file({"ports": [{"target": 5432, "published": 5432, "mode": "ingress"}]}),
]
"""The keys of `x-skep`. The scenario has `encrypted`, which needs a file, and `laptop.py` has `compose`.

`golden.py` reads these files with the old defaults, and `laptop.py` with the new ones.
"""
