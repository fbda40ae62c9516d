"""The plugin `cloud` under lagging lists and outages, and each provider's own rules.

tests/contract/test_clouds.py has the behaviour that all providers share.
"""

import asyncio
import re
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from libcloud.compute.drivers import azure_arm
from ruamel.yaml import YAML

from skep.model.errors import InvalidError, NotFoundError, RefusedError, RejectedError, UnavailableError
from skep.plugins.cloud.account import Account, credentials, open_accounts
from skep.plugins.cloud.instances import LAG_S, UNLISTED_S, CloudInstances
from tests.fakes.clouds import CLOUDS
from tests.fakes.clouds.cloud import FAILED, KEY, Cloud, HandClock, Request
from tests.log_lines import capture_logs
from tests.plugins.cloud_machines import INIT, addresses, ids, leftovers, spec

Opener = Callable[[str], Cloud]


@pytest.fixture
def opened(tmp_path: Path) -> Iterator[Opener]:
    with ExitStack() as stack:
        yield lambda provider: stack.enter_context(CLOUDS[provider](tmp_path).serving())


@pytest.fixture
def cloud(opened: Opener) -> Cloud:
    return opened("openstack")


@pytest.fixture
def plugin(cloud: Cloud) -> CloudInstances:
    return cloud.plugin()


# --- Requests and lagging lists


async def test_a_request_that_comes_twice_at_once_is_one_machine(plugin: CloudInstances, cloud: Cloud) -> None:
    names = await asyncio.gather(*(plugin.provision(spec(cloud, "one")) for _ in range(3)))
    assert (len(set(names)), cloud.creations) == (1, 1)


async def test_a_request_that_failed_and_comes_twice_again_is_one_machine(plugin: CloudInstances, cloud: Cloud) -> None:
    cloud.refusal = "no"
    first, second = (asyncio.create_task(plugin.provision(spec(cloud, "one"))) for _ in range(2))
    cloud.before = lambda request: setattr(cloud, "refusal", "" if cloud.listings > 1 else "no")
    await asyncio.wait([first])
    third = asyncio.create_task(plugin.provision(spec(cloud, "one")))
    assert isinstance(first.exception(), RejectedError)
    assert await second == await third
    assert cloud.creations == 1


async def test_an_unanswered_creation_that_never_shows_is_an_outage(opened: Opener) -> None:
    """Amazon's URL holds the user data, and a connection error quotes the URL."""
    cloud = opened("ec2")
    cloud.lost, cloud.unseen = 1, 50
    with pytest.raises(UnavailableError, match=r"create machine skep-\w+ on ec2: read timed out with url: /$"):
        await cloud.plugin().provision(spec(cloud, "one"))


@pytest.mark.parametrize("provider", ["azure_arm", "ec2", "gce"])
async def test_a_machine_that_a_listing_lacks_is_not_created_twice(opened: Opener, provider: str) -> None:
    cloud = opened(provider)
    instance = await cloud.plugin().provision(spec(cloud, "one"))
    cloud.unseen = 1
    assert (await cloud.plugin().provision(spec(cloud, "one")), cloud.creations) == (instance, 1)


async def test_a_listing_that_lacks_a_new_machine_is_not_believed(plugin: CloudInstances, cloud: Cloud) -> None:
    name = await plugin.provision(spec(cloud, "one"))
    cloud.unseen = 2
    assert await ids(plugin) == [name]
    assert await plugin.provision(spec(cloud, "one")) == name


async def test_a_location_whose_first_machine_is_never_listed_is_blocked(plugin: CloudInstances, cloud: Cloud) -> None:
    cloud.unseen = 10_000
    wanted = [spec(cloud, str(number), Location="basement") for number in range(3)]
    tries = await asyncio.gather(*map(plugin.provision, wanted), return_exceptions=True)
    assert [type(error) for error in tries] == [RejectedError] * 3
    assert "Check that the credentials cover basement" in str(tries[0])
    assert (cloud.machines, cloud.creations, await ids(plugin)) == ({}, 1, [])
    cloud.unseen, cloud.clock.now_s = 0, cloud.clock.now_s + UNLISTED_S
    assert [await plugin.provision(wanted[0])] == await ids(plugin)


async def test_an_unlisted_machine_is_not_doubled_after_an_outage(plugin: CloudInstances, cloud: Cloud) -> None:
    cloud.unseen = 10_000
    cloud.before = lambda request: setattr(cloud, "away", cloud.listings == 2)
    with pytest.raises(UnavailableError):
        await plugin.provision(spec(cloud, "one"))
    cloud.listings, cloud.clock.now_s = 3, cloud.clock.now_s + 2 * LAG_S
    [made] = await ids(plugin)
    await plugin.destroy(made)
    assert cloud.machines == {}


async def test_a_machine_that_was_deleted_by_hand_is_missed_in_time(plugin: CloudInstances, cloud: Cloud) -> None:
    await plugin.provision(spec(cloud, "one"))
    cloud.machines.clear()
    cloud.clock.now_s += LAG_S
    assert await ids(plugin) == []


async def test_a_new_machine_that_the_cloud_has_ended_is_missed_at_once(opened: Opener) -> None:
    cloud = opened("ec2")
    plugin = cloud.plugin()
    await plugin.provision(spec(cloud, "one"))
    [made] = cloud.machines.values()
    made.state = FAILED
    assert await ids(plugin) == []
    cloud.machines.clear()
    assert await ids(plugin) == []


async def test_a_destroyed_machine_that_stays_is_listed_again(plugin: CloudInstances, cloud: Cloud) -> None:
    name = await plugin.provision(spec(cloud, "one"))
    cloud.undying = True
    await plugin.destroy(name)
    assert await ids(plugin) == []
    cloud.clock.now_s += LAG_S
    assert await ids(plugin) == [name]


async def test_twins_are_both_listed_and_one_answers_the_request(plugin: CloudInstances, cloud: Cloud) -> None:
    first = await plugin.provision(spec(cloud, "one"))
    cloud.add(replace(*cloud.machines.values()), "999")
    assert await cloud.plugin().provision(spec(cloud, "one")) == first
    assert await ids(plugin) == [first, "openstack:999"]


async def test_concurrent_callers_share_a_listing(plugin: CloudInstances, cloud: Cloud) -> None:
    await asyncio.gather(*(ids(plugin) for _ in range(40)))
    assert cloud.listings == 1


async def test_eager_callers_stay_within_digitaloceans_hourly_limit(opened: Opener) -> None:
    cloud = opened("digitalocean")
    plugin, began_s = cloud.plugin(), cloud.clock.now_s
    for _ in range(20):
        await ids(plugin)
    assert cloud.listings <= (cloud.clock.now_s - began_s) * 5000 / 3600


async def test_one_unreachable_account_fails_the_whole_list(cloud: Cloud) -> None:
    def refuse(request: Request) -> None:
        if "digitalocean" in request.host:
            raise ConnectionError("connection refused")

    cloud.before = refuse
    accounts = open_accounts({"openstack": cloud.credentials(), "digitalocean": {"key": "k"}}, cloud.clock)
    with pytest.raises(UnavailableError, match="on digitalocean: connection refused"):
        await ids(CloudInstances(accounts, cloud.clock))
    await accounts["openstack"].machines()


async def test_a_call_that_hangs_is_given_up(cloud: Cloud) -> None:
    release = threading.Event()
    account = Account("openstack", cloud.credentials(), cloud.clock, timeout_s=0.1)
    with pytest.raises(UnavailableError, match=r"no response within 0\.1 s"):
        await account.call("wait", lambda driver: release.wait(30))
    release.set()


async def test_a_failed_start_gives_the_clouds_reason(plugin: CloudInstances, cloud: Cloud) -> None:
    cloud.doomed = True
    with pytest.raises(RejectedError, match=r"openstack could not start machine skep-\w+: No valid host was found"):
        await plugin.provision(spec(cloud, "one"))


# --- Properties


@pytest.mark.parametrize(
    ("provider", "given", "paths"),
    [
        ("ec2", {"Provider": "gce", "AuthorizedKey": "~/.ssh/id.pub"}, ["AuthorizedKey", "Provider"]),
        ("ec2", {"Size": "", "NamePrefix": "Web_1"}, ["NamePrefix", "Size"]),
        ("ec2", {"Options": {"name": "x", "ex_maxcount": 2}}, ["Options.ex_maxcount", "Options.name"]),
        ("ec2", {"Options": {"ex_blockdevicemappings": "big"}}, ["Options.ex_blockdevicemappings"]),
        ("ec2", {"Location": "us-east-1a"}, ["Location"]),
        ("ec2", {"AuthorizedKey": KEY, "Options": {"ex_keyname": "k"}}, ["AuthorizedKey"]),
        ("gce", {"Options": {"ex_image_family": "f"}}, ["Options.ex_image_family"]),
        ("gce", {"Options": {"external_ip": "203.0.113.7"}}, ["Options.external_ip"]),
        ("gce", {"AddressType": "public", "Options": {"external_ip": False}}, ["AddressType"]),
        ("azure_arm", {"AddressType": "public"}, ["AddressType"]),
        ("ec2", {"AddressType": "elastic"}, ["AddressType"]),
        ("digitalocean", {"Location": "", "Size": "gpu-h100x1-80gb"}, ["Location", "Size"]),
        ("azure_arm", {"AuthorizedKey": "", "Image": "debian"}, ["AuthorizedKey", "Image"]),
        ("azure_arm", {"Options": {"ex_network": "", "ex_nic": "n"}}, ["Options.ex_network", "Options.ex_nic"]),
    ],
)
async def test_every_fault_of_the_properties_is_told(
    opened: Opener, provider: str, given: dict[str, Any], paths: list[str]
) -> None:
    cloud = opened(provider)
    with pytest.raises(InvalidError) as caught:
        await cloud.plugin().validate(cloud.properties(**given))
    assert sorted(fault.path for fault in caught.value.faults) == paths


@pytest.mark.parametrize(("provider", "field"), [("azure_arm", "region"), ("gce", "datacenter")])
async def test_an_account_without_a_location_needs_one_in_the_spec(opened: Opener, provider: str, field: str) -> None:
    cloud = opened(provider)
    plugin = cloud.plugin(**{field: ""})
    with pytest.raises(InvalidError, match="Location: is required"):
        await plugin.validate(cloud.properties())
    assert [await plugin.provision(spec(cloud, "one", Location=cloud.elsewhere))] == await ids(plugin)


@pytest.mark.parametrize(
    ("provider", "options"),
    [
        ("azure_arm", {"ex_storage_account": "old"}),
        ("openstack", {"ex_blockdevicemappings": [{"source_type": "image", "delete_on_termination": False}]}),
    ],
)
async def test_specs_with_disks_that_get_lost_pass_with_a_warning(
    opened: Opener, provider: str, options: dict[str, Any]
) -> None:
    """Scaling and a manager's restart validate stored specs."""
    cloud = opened(provider)
    with capture_logs() as logs:
        await cloud.plugin().validate(cloud.properties(Options=options))
    assert [line["level"] for line in logs] == ["warning"]
    assert [await cloud.plugin().provision(spec(cloud, "one", Options=options))] == await ids(cloud.plugin())


async def test_an_unknown_size_is_told_with_the_sizes_of_all_pages(plugin: CloudInstances, cloud: Cloud) -> None:
    with pytest.raises(RejectedError, match=r"openstack has no size huge; it has m1\.nano, m1\.small, m1\.tiny$"):
        await plugin.provision(spec(cloud, "one", Size="huge"))


async def test_the_users_tags_and_user_data_are_kept(plugin: CloudInstances, cloud: Cloud) -> None:
    await plugin.provision(spec(cloud, "one", Options={"ex_metadata": {"own": "1"}, "ex_userdata": "#!/bin/bash"}))
    assert len(await plugin.describe({"own": "1", "infrakit.group": "g"})) == 1
    assert [machine.user_data for machine in cloud.machines.values()] == [f"#!/bin/bash\n{INIT}"]


@pytest.mark.parametrize(("provider", "region"), [("ec2", "eu-west-1"), ("openstack", "RegionOne")])
async def test_the_accounts_region_is_a_location(opened: Opener, provider: str, region: str) -> None:
    cloud = opened(provider)
    await cloud.plugin().provision(spec(cloud, "one", Location=region))
    assert [machine.place for machine in cloud.machines.values()] == [cloud.home]


@pytest.mark.parametrize(
    ("given", "public_ip", "private_ip", "address"),
    [
        ({"AddressType": "public"}, "", "10.0.0.5", None),
        ({"AddressType": "private"}, "172.24.4.9", "10.0.0.5", "10.0.0.5"),
        ({}, "172.24.4.9", "10.0.0.5", "172.24.4.9"),
        ({}, "2001:db8::5", "10.0.0.5", "10.0.0.5"),
        ({}, "2001:db8::5", "", "2001:db8::5"),
    ],
)
async def test_the_address_has_the_wanted_type_and_is_ipv4_if_possible(
    plugin: CloudInstances, cloud: Cloud, given: dict[str, str], public_ip: str, private_ip: str, address: str | None
) -> None:
    await plugin.provision(spec(cloud, "one", **given))
    [made] = cloud.machines.values()
    made.public_ip, made.private_ip = public_ip, private_ip
    assert await addresses(plugin) == [address]


# --- Detached resources


@pytest.mark.parametrize(
    ("provider", "options"),
    [
        ("ec2", {"ex_blockdevicemappings": [{"DeviceName": "/dev/sdb", "Ebs": {"DeleteOnTermination": False}}]}),
        ("gce", {"ex_disk_auto_delete": False}),
    ],
)
async def test_kept_disks_are_listed_and_can_be_destroyed(
    opened: Opener, provider: str, options: dict[str, Any]
) -> None:
    cloud = opened(provider)
    plugin = cloud.plugin()
    for request in "abc":
        await plugin.destroy(await plugin.provision(spec(cloud, request, Options=options)))
    disks = await leftovers(cloud.plugin())
    assert [(disk.tags["infrakit.group"], disk.tags["skep.kind"]) for disk in disks] == [("g", "disk")] * 3
    assert await ids(plugin) == []
    next(iter(cloud.parts.values())).tags = {}
    for disk in disks:
        await plugin.destroy(disk.id)
    assert [part.tags for part in cloud.parts.values()] == [{}]


async def test_azures_reservation_of_an_interface_is_waited_out(opened: Opener) -> None:
    cloud = opened("azure_arm")
    cloud.refusal, cloud.reserved = "over quota", 36
    with pytest.raises(RejectedError, match=r"\[hidden\]$"):
        await cloud.plugin().provision(spec(cloud, "one"))
    assert cloud.parts == {}


async def test_a_failed_clean_up_is_told_and_its_rest_is_listed(opened: Opener) -> None:
    cloud = opened("azure_arm")
    cloud.refusal, cloud.reserved, plugin = "over quota", 1000, cloud.plugin()
    with pytest.raises(
        RejectedError, match=r"over quota.*`skep plugin leftovers`.*could not destroy network interface"
    ):
        await plugin.provision(spec(cloud, "one"))
    cloud.reserved, [interface] = 0, await leftovers(plugin)
    assert (interface.tags["infrakit.group"], interface.tags["skep.kind"]) == ("g", "network interface")
    await plugin.destroy(interface.id)
    assert cloud.parts == {}


async def test_an_azure_machine_of_the_first_release_goes_with_its_parts(
    opened: Opener, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(azure_arm, "time", SimpleNamespace(time=time.time, sleep=lambda seconds: None))
    cloud = opened("azure_arm")
    instance = await cloud.plugin().provision(spec(cloud, "one"))
    [made] = cloud.machines.values()
    made.more["storageProfile"]["osDisk"]["deleteOption"] = "Detach"
    del made.more["networkProfile"]["networkInterfaces"][0]["properties"]
    for part in cloud.parts.values():
        part.tied = False
    await cloud.plugin().destroy(instance)
    assert (cloud.machines, cloud.parts) == ({}, {})


# --- Single providers


@pytest.mark.parametrize(
    ("provider", "title", "sent"),
    [
        ("ec2", "Amazon EC2", ["1.SubnetId=subnet-…", "1.SecurityGroupId.1=sg-…", "1.AssociatePublicIpAddress=true"]),
        ("gce", "Google Cloud", ["/networks/swarm", "west1/subnetworks/nodes", '"tags": {"items": ["swarm"]}']),
        ("azure_arm", "Azure", ["/virtualnetworks/swarm/subnets/nodes"]),
        ("openstack", "OpenStack", ['"security_groups": [{"name": "swarm"}]']),
    ],
)
async def test_the_documented_options_for_a_swarm_reach_the_cloud(
    opened: Opener, provider: str, title: str, sent: list[str]
) -> None:
    [cell] = re.findall(
        rf"^\| {title} \| (`\w+: .*?) \|", (Path(__file__).parents[2] / "docs/plugins/clouds.md").read_text(), re.M
    )
    options = YAML(typ="safe").load(f"{{{cell.replace('`', '')}}}")
    cloud, requests = opened(provider), []
    cloud.before = lambda request: requests.extend([request.text, *map("=".join, request.query.items())])
    existing = {name: value for name, value in (("ex_resource_group", "rg"), ("networks", ["net"])) if name in options}
    await cloud.plugin().provision(spec(cloud, "one", Options=options | existing))
    assert [part for part in sent if part not in "\n".join(requests)] == []


async def test_amazon_takes_a_region_that_libcloud_does_not_know(opened: Opener) -> None:
    cloud = opened("ec2")
    hosts: set[str] = set()
    cloud.before = lambda request: hosts.add(request.host)
    await cloud.plugin(region="eu-moon-9").provision(spec(cloud, "one"))
    assert hosts == {"ec2.eu-moon-9.amazonaws.com"}


async def test_google_says_how_to_name_a_public_image(opened: Opener) -> None:
    cloud = opened("gce")
    with pytest.raises(RejectedError, match="name a public image by its path"):
        await cloud.plugin().provision(spec(cloud, "one", Image="other"))


@pytest.mark.parametrize(
    "given", [{"startup-script": "first"}, {"items": [{"key": "startup-script", "value": "first"}]}]
)
async def test_google_takes_the_projects_image_and_the_users_script(opened: Opener, given: dict[str, Any]) -> None:
    cloud = opened("gce")
    await cloud.plugin().provision(spec(cloud, "one", Image="own", Options={"ex_metadata": given}))
    [made] = cloud.machines.values()
    assert made.user_data == f"first\n{INIT}"
    assert made.more["disks"][0]["initializeParams"]["sourceImage"].endswith("/projects/my-1/global/images/own")


@pytest.mark.parametrize(
    ("external_ip", "address"), [("ephemeral", "203.0.113.1"), (False, "10.200.0.1"), (None, "10.200.0.1")]
)
async def test_google_leaves_out_the_external_address(opened: Opener, external_ip: object, address: str) -> None:
    cloud = opened("gce")
    await cloud.plugin().provision(spec(cloud, "one", Options={"external_ip": external_ip}))
    assert await addresses(cloud.plugin()) == [address]


async def test_a_droplet_gets_every_attribute_but_the_plugins_own(opened: Opener) -> None:
    cloud = opened("digitalocean")
    options = {"ex_create_attr": {"vpc_uuid": "5a49", "monitoring": True, "region": cloud.elsewhere}}
    with capture_logs() as logs:
        await cloud.plugin().validate(cloud.properties(Options=options))
    assert (len(logs), "Options.ex_create_attr.region: is ignored" in str(logs)) == (1, True)
    await cloud.plugin().provision(spec(cloud, "one", Options=options))
    [made] = cloud.machines.values()
    assert (made.more["vpc_uuid"], made.more["monitoring"], made.place) == ("5a49", True, cloud.home)


async def test_a_droplet_deleted_between_two_pages_hides_no_other(opened: Opener) -> None:
    cloud = opened("digitalocean")
    first, *rest = [await cloud.plugin().provision(spec(cloud, request)) for request in "abc"]

    def delete(request: Request) -> None:
        if request.query["page"] == "2":
            cloud.machines.pop(first.partition(":")[2], None)

    cloud.before = delete
    assert await ids(cloud.plugin()) == rest


# --- Accounts


def test_credentials_come_from_the_environment_and_from_a_file_of_ones_own(tmp_path: Path) -> None:
    file = tmp_path / "credentials.json"
    file.write_text('{"digitalocean":{"key":"file-key"},"ec2":{"key":"a","region":"eu-west-1"}}')
    file.chmod(0o640)
    with pytest.raises(RefusedError, match="chmod 600"):
        credentials({}, file)
    file.chmod(0o600)
    environ = {"SKEP_CLOUD_DIGITALOCEAN_KEY": "env-key", "SKEP_CLOUD_AZURE_ARM_TENANT_ID": "t", "PATH": "/bin"}
    assert credentials(environ, file) == {
        "digitalocean": {"key": "env-key"},
        "ec2": {"key": "a", "region": "eu-west-1"},
        "azure_arm": {"tenant_id": "t"},
    }
    with pytest.raises(NotFoundError, match="SKEP_CLOUD_PROVIDER_KEY"):
        credentials({}, None)
    file.write_text("secret-but-broken")
    with pytest.raises(NotFoundError) as caught:
        credentials({}, file)
    assert "secret-but-broken" not in str(caught.value)


async def test_unknown_providers_and_credentials_are_told(cloud: Cloud) -> None:
    with pytest.raises(RejectedError, match="does not accept the fields"):
        await open_accounts({"digitalocean": {"key": "k", "cls": "x"}}, cloud.clock)["digitalocean"].machines()
    with pytest.raises(NotFoundError, match="unknown provider nimbus; supported providers: azure_arm, digitalocean"):
        open_accounts({"nimbus": {"key": "k"}}, HandClock())


@pytest.mark.parametrize(
    ("variable", "value", "named"),
    [
        ("EC2_REGION", "eu-west-1", r"SKEP_CLOUD_EC2_KEY, SKEP_CLOUD_EC2_SECRET \(.* file: ec2.key, ec2.secret\)"),
        ("DIGITALOCEAN_KEY", "", "set SKEP_CLOUD_DIGITALOCEAN_KEY "),
        ("GCE_KEY", "k", "set SKEP_CLOUD_GCE_USER_ID, SKEP_CLOUD_GCE_PROJECT "),
    ],
)
def test_the_start_names_missing_credentials(variable: str, value: str, named: str) -> None:
    with pytest.raises(NotFoundError, match=named):
        open_accounts(credentials({f"SKEP_CLOUD_{variable}": value}, None), HandClock())


def test_an_ignored_variable_is_named_without_its_value() -> None:
    with capture_logs() as logs, pytest.raises(NotFoundError):
        credentials({"SKEP_CLOUD_AWS_KEY": "hunter2", "HOME": "/"}, None)
    assert (len(logs), "ignoring SKEP_CLOUD_AWS_KEY" in str(logs), "hunter2" in str(logs)) == (1, True, False)


async def test_an_incomplete_account_beside_a_complete_one_is_named(cloud: Cloud) -> None:
    with capture_logs() as logs:
        accounts = open_accounts({"openstack": cloud.credentials(), "ec2": {"key": "k"}}, cloud.clock)
    assert "set SKEP_CLOUD_EC2_SECRET " in str(logs)
    plugin = CloudInstances(accounts, cloud.clock)
    assert await plugin.provision(spec(cloud, "one"))
    with pytest.raises(InvalidError, match="set SKEP_CLOUD_EC2_SECRET "):
        await plugin.validate(cloud.properties(Provider="ec2"))
    with pytest.raises(RejectedError, match="set SKEP_CLOUD_EC2_SECRET "):
        await ids(plugin)
    await accounts["openstack"].machines()


async def test_a_login_without_a_project_name_is_still_tried(cloud: Cloud) -> None:
    token = {"ex_force_auth_token": "t", "ex_force_base_url": cloud.credentials()["ex_force_auth_url"]}
    await cloud.plugin(secret="", ex_tenant_name="", **token).validate(cloud.properties())
    with pytest.raises(RejectedError, match="set SKEP_CLOUD_OPENSTACK_KEY "):
        await ids(cloud.plugin(key=""))


async def test_validate_names_unknown_providers_and_properties(cloud: Cloud) -> None:
    plugin = CloudInstances(open_accounts({"openstack": cloud.credentials()}, cloud.clock), cloud.clock, lenient=True)
    with pytest.raises(InvalidError, match="unknown provider aws; supported providers: azure_arm, digitalocean, ec2"):
        await plugin.validate(cloud.properties(Provider="aws"))
    with capture_logs() as logs:
        await plugin.validate(cloud.properties())
        await plugin.validate(cloud.properties(Region="north"))
    assert [(line["level"], "Region" in line["error"]) for line in logs] == [("warning", True)]


def test_opening_an_account_does_not_import_libcloud() -> None:
    script = (
        "import sys; from skep.plugins.cloud import account, instances;"
        "instances.CloudInstances(account.open_accounts({'ec2': {}, 'digitalocean': {'key': 'k'}}, None), None);"
        "print('libcloud' in sys.modules)"
    )
    assert subprocess.check_output([sys.executable, "-c", script], timeout=120) == b"False\n"
