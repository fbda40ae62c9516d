"""Finds the reasons why `skep install` must change nothing, and words each with its remedy.

The main ones are a second Swarm, a second or empty store, an old copy of the folder, and an unsupported host.
"""

import re
from collections.abc import Iterator, Sequence

from skep.model.hosts.hosts import Install
from skep.model.installation.installation import Database, HostState, Membership, StoreKind
from skep.planner.doctor.public_traffic import ACCEPT_PLAIN, RECIPE, exposed_addresses
from skep.planner.installation.stamps import last_stamp, old_folder_refusal
from skep.planner.installation.survey import InstallationSurvey, addresses, is_manager, is_split, named, platform_of

_MOVE_STATE = "Remove it. To keep its state, use `skep backup` and `skep restore` (docs/reference/install.md)"
_GIVE_UP = "To give up a host's store, run `systemctl disable --now skep` there, and rename /opt/skep and /var/lib/skep"
_TABLES = ("clusters.", "notify.", "repositories.")


def refusals(survey: InstallationSurvey) -> list[str]:
    """The lines of all reasons, or none. The store is judged only once the Swarm is certain."""
    if not survey.listed:
        return ["no host answers:", *skipped_lines(survey), "If an address has changed, correct machines.yaml."]
    if mixed := [*rehearsal_refusals(survey)]:
        return mixed
    if survey.consent.restore and not survey.rebuilds and (survey.misplaced or not survey.is_own):
        return [running_site_refusal(survey)]
    unsupported = [f"{host.address}: {fault}" for host in survey.listed for fault in _host_faults(survey, host)]
    # Each of these checks relies on the ones before it, so only the first that refuses is shown.
    deeper = [*foreign_servers(survey)] or [*_swarm(survey)] or [*_adoption(survey)] or [*_store(survey)]
    return [
        *unsupported,
        *_changed_addresses(survey),
        *_old_folder_or_program(survey),
        *deeper,
        *_succession(survey),
        *_copied_folder(survey),
        *_open_rebuild(survey),
        *_undecided_firewall(survey),
        *_plain_traffic(survey),
    ]


def skipped_lines(survey: InstallationSurvey) -> list[str]:
    """An indented line for each skipped host, with the cause."""
    return [f"  {about(address, why)}" for address, why in survey.skipped.items()]


def about(address: str, text: str) -> str:
    """The text with the address in front, once."""
    return f"{address}: {text.removeprefix(f'{address}: ')}"


def _undecided_firewall(survey: InstallationSurvey) -> Iterator[str]:
    wanted = survey.wanted
    if wanted.firewall.is_on is None and wanted.created_groups and not survey.is_emergency:
        yield (
            f"the firewall would keep new machines of {', '.join(wanted.created_groups)} out of the Swarm. At the top "
            'of skep.toml, write their subnet, as in `firewall_allow = ["10.1.0.0/24"]`. If another firewall closes '
            "the cluster's ports, write `firewall = false`"
        )


def _plain_traffic(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse a public host that would begin to talk in the clear, unless the folder accepts that."""
    wanted = survey.wanted
    exposed = exposed_addresses(wanted.listed)
    joining = named(h for h in survey.listed if h.address in exposed and h.swarm.membership is Membership.NONE)
    if not joining or wanted.encrypt is False or survey.is_emergency:
        return
    risk = f"others could read and forge the containers' traffic to the public address of {joining}"
    if plain := survey.plain_networks:
        yield (
            f"{risk}, on {', '.join(plain)}. Use your provider's private network. Or unlist {joining} for now, write "
            f"`encrypt = true` at the top of skep.toml, and follow {RECIPE}. {ACCEPT_PLAIN}"
        )
    elif wanted.encrypt is None:
        yield (
            f"{risk}. Use your provider's private network, or write `encrypt = true` at the top of skep.toml. "
            f"{ACCEPT_PLAIN}"
        )


def _host_faults(survey: InstallationSurvey, host: HostState) -> Iterator[str]:
    """Why a listed host cannot take its role."""
    if host.address not in host.addresses:
        yield (
            f"{host.hostname} does not have this address; it has {', '.join(host.addresses) or 'none'}. In "
            "machines.yaml, list the address that the other hosts reach it at, and put the name for SSH into Hosts"
        )
    namesakes = [other for other in survey.listed if other is not host and other.hostname == host.hostname]
    if namesakes and not host.swarm.id:
        yield f"it is called {host.hostname}, like {named(namesakes)}. Rename it with `hostnamectl set-hostname`"
    if survey.wanted.docker_sources[host.address] is Install.NONE and not host.has_docker:
        yield "Docker is not installed. Install it, or set Install: distribution"
    if host.address in survey.wanted.managers:
        if not host.has_systemd:
            yield "a manager needs systemd"
        yield from platform_of(host).faults() if host.python else [_no_python(host)]


def _changed_addresses(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse a node with a new address. It can join again only if some manager has kept its own."""
    unlisted = survey.silent.keys() - set(survey.wanted.listed)
    moved = [host for host in survey.listed if host.swarm.address in unlisted]
    managers = {address for host in survey.hosts for address in host.swarm.managers}
    needs_new_swarm = bool(managers) and managers <= {host.swarm.address for host in moved}
    other_way = "" if needs_new_swarm else ". Or remove the host, install, and then add it with the new address"
    for host in moved:
        way_back = "List that one" if host.swarm.address in host.addresses else "If you can, give it that one back"
        yield (
            f"{host.address}: the Swarm knows it as {host.swarm.address}, and a node cannot change its address. "
            f"{way_back}{other_way}"
        )
    if moved and not needs_new_swarm:
        yield (
            "A host with a pinned volume cannot be removed, so first run `skep volume move VOLUME NODE`. If its node "
            "is down, that needs the old address. Otherwise use the restore that `skep status` names, which loses "
            "the writes since its backup."
        )
    if needs_new_swarm:
        outside = addresses(host for host in survey.listed if not host.swarm.id)
        members = ", ".join(address for address in survey.wanted.listed if address not in outside)
        yield (
            "Otherwise form a new Swarm. Named volumes and those of ./paths keep their data. Anonymous volumes, "
            "skep's history, and the stacks and secrets that the folder lacks are lost. The site is down meanwhile:"
        )
        yield f"  1. Run `sudo docker swarm leave --force` on {members}."
        yield "  2. Run `skep install --new-swarm`. It starts the folder's stacks, also stopped or rolled-back ones."
        yield "     All listed hosts must answer for that, and builds may need their sources."
        yield "  3. Run `skep resume`, which starts the backups and the schedules."


def _no_python(host: HostState) -> str:
    if host.apt_error:
        return f"a manager needs python3, and apt cannot fetch its package lists: {host.apt_error}"
    return "a manager needs python3: install it"


def foreign_servers(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse the hosts of another installation, and those with a skep that cannot be adopted."""
    for host in survey.hosts:
        if host.stamp and host.stamp.installation != survey.wanted.stamp.installation:
            yield f"{host.address} belongs to another installation. Use its folder, or run `skep uninstall` there"
        elif host.foreign and host.foreign.obstacle:
            yield f"{host.address} has {host.foreign.what}, but {host.foreign.obstacle}. {_MOVE_STATE}"
        elif host.foreign and not is_manager(host):
            yield f"{host.address} has {host.foreign.what}, but is no manager of a Swarm. {_MOVE_STATE}"


def _succession(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse to retire a manager while a new one, which is to take over, cannot be reached."""
    known = {address for host in survey.hosts for address in host.swarm.managers}
    absent = [address for address in survey.wanted.managers if address in survey.skipped]
    missing = [address for address in absent if address not in known] if survey.managers else absent
    if missing and survey.retiring:
        yield f"{named(survey.retiring)} must stay a manager until {', '.join(missing)} can run a server:"
        yield from skipped_lines(survey)


def _copied_folder(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse a copy of the folder for a second site. It still records the hosts of the first, and would drain them."""
    kept = named(host for host in survey.listed if host.swarm.id)
    dropped = named(host for host in survey.unlisted if host.swarm.id)
    if dropped and survey.consent.new_swarm:
        yield (
            f"--new-swarm cannot create one: {kept} still is in the Swarm of {dropped}. For a second site, list only "
            f"new hosts. To remove {dropped} from that Swarm, omit the flag"
        )
    elif dropped and not kept and not survey.consent.overwrite:
        yield (
            f"no listed host that answers is in the Swarm, so this would move the installation away from {dropped}. "
            "For a rehearsal, add --rehearse. For a second site, make a folder with `skep init`. To drain and remove "
            f"{dropped}, add --overwrite"
        )


def running_site_refusal(survey: InstallationSurvey) -> str:
    """The reason why `--restore` makes no change. The folder may be a copy that still lists a host of the original."""
    return (
        f"a Swarm still runs on {named(host for host in survey.hosts if host.swarm.id)}, and --restore changes no "
        "running site. For a rehearsal, list only spare hosts in machines.yaml. If all its managers are gone for good, "
        "run `docker swarm leave --force` on these hosts. To change this site, omit --restore, and bring data back "
        "with `skep stack restore NAME --at TIME`"
    )


def rehearsal_refusals(survey: InstallationSurvey) -> Iterator[str]:
    """Keep a rehearsal and the real site apart. A rebuild would keep a rehearsal's outdated volumes."""
    rehearsing = [host for host in survey.hosts if host.stamp and host.stamp.is_rehearsal]
    if survey.consent.rehearse:
        if used := named(host for host in survey.hosts if host.stamp and host not in rehearsing):
            yield f"a real site has set up {used}. For a rehearsal, list only spare hosts with a fresh system"
        if groups := ", ".join(survey.wanted.created_groups):
            yield f"a rehearsal would act on the real site's machines of {groups}. List only spare hosts"
    elif rehearsing and (any(host.swarm.id for host in rehearsing) or not survey.consent.overwrite):
        yield (
            f"a rehearsal has set up {named(rehearsing)}, and cannot become a real site. To continue it, run "
            "`skep install --rehearse`. For any other use, give its hosts a fresh system. Or run `docker swarm leave "
            "--force` on them, delete their outdated volumes, and add --overwrite"
        )


def living_site_refusals(survey: InstallationSurvey, earlier: Sequence[HostState]) -> Iterator[str]:
    """Refuse a rebuild while the folder's Swarm has a quorum on its `earlier` hosts. Less than that is a disaster."""
    if living := named(host for host in earlier if host.swarm.has_quorum and host.swarm.id == survey.wanted.swarm_id):
        yield (
            f"the site still runs on {living}, and a second one could send mail or charge customers again. To try the "
            "rebuild without that risk, run `skep install --rehearse`. To rebuild it for real, add --new-swarm"
        )


def _open_rebuild(survey: InstallationSurvey) -> Iterator[str]:
    if survey.is_rebuild_open and not survey.consent.restore:
        yield (
            "`skep install --restore` has not finished on these hosts, so a stack could start without its data. Add "
            "--restore. To do without the data of a volume, also add --start-empty VOLUME"
        )


# --- An old folder or program undoes nothing


def _old_folder_or_program(survey: InstallationSurvey) -> Iterator[str]:
    own = survey.wanted.stamp
    last = last_stamp(own, survey.hosts)
    if survey.consent.overwrite:
        return
    yield from old_folder_refusal(own, survey.hosts, survey.ancestry)
    builds = {host.setup.build for host in survey.hosts if host.setup}
    if release_order(last.version) > release_order(own.version) and builds != {survey.wanted.build}:
        yield (
            f"skep {last.version} has installed these hosts, and this is {own.version}. Upgrade skep on this "
            "computer. To downgrade the servers, add --overwrite"
        )


def release_order(version: str) -> tuple[tuple[int, ...], bool]:
    """A sort key for versions. It puts `0.9.0` before `0.10.0.dev0`, and that before `0.10.0`."""
    numbers = re.split(r"[^\d.]", version)[0]
    return tuple(map(int, re.findall(r"\d+", numbers))), numbers == version.partition("+")[0]


# --- Never a second Swarm


def _swarm(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse unless the hosts are in the one Swarm that the folder knows, or may safely found one."""
    recorded = survey.wanted.swarm_id
    found = survey.swarm_ids
    if survey.founds:
        yield from _founding(survey)
    elif len(found) > 1:
        yield "the hosts are in different Swarms. Unlist those of the wrong one, or run `docker swarm leave` on them:"
        for id in sorted(found):
            members = named(host for host in survey.hosts if host.swarm.id == id)
            remark = " (recorded in the folder)" if id == recorded else ""
            yield f"  {id}{remark}: {members}"
    elif split := split_refusal(survey.hosts):
        yield from split
    elif recorded and recorded not in found:
        yield (
            f"the folder records the Swarm {recorded}, but the hosts are in {min(found)}. Check machines.yaml. To take "
            "over another Swarm, make a new folder with `skep init`"
        )
    elif not survey.has_quorum and not any(host.setup and host.swarm.id for host in survey.hosts):
        yield (
            "no manager of the Swarm answers with a quorum, so its store cannot be read. List its managers, and bring "
            "them back. If all are gone for good, run `docker swarm leave --force` on the others. Then add --restore "
            "to bring the data back, or add --new-swarm to start with only the "
            "volumes that the hosts have"
        )
        yield from skipped_lines(survey)


def split_refusal(hosts: Sequence[HostState]) -> list[str]:
    """The lines of a reason if the Swarm runs twice. Only the user knows which copy has the data that counts."""
    if not is_split(hosts):
        return []
    leading = (host for host in hosts if host.swarm.has_quorum)
    return [
        "two copies of the Swarm and of skep's store are running, because lost managers have returned after a "
        "recovery. Run `docker swarm leave --force` on each of those, and then `skep install`. Their volumes stay:",
        *(f"  {host.address} counts as managers: {', '.join(host.swarm.managers)}" for host in leading),
    ]


def _founding(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse to found a Swarm while a host may be in one, or if the installation has had one."""
    # A first server that was started earlier may be installing Docker. It makes the same check before it founds.
    is_resumed = any(host.setup for host in survey.keepers)
    unknown = [host for host in survey.hosts if host.swarm.membership is not Membership.NONE and not is_resumed]
    if survey.silent or unknown:
        yield "skep creates a Swarm only if all hosts answer, because any of them may be in one:"
        yield from skipped_lines(survey)
        yield from (f"  {host.address}: its Docker is not ready: {host.swarm.error}" for host in unknown)
    if not survey.had_swarm and survey.silent.keys() - set(survey.wanted.listed):
        yield "To forget the hosts that machines.yaml no longer lists, add --new-swarm"
    if survey.had_swarm and not survey.consent.may_found:
        yield (
            "this installation has had a Swarm, but no host that answers is in it. Check machines.yaml. If that Swarm "
            "is gone for good, add --restore to bring its data back, or add --new-swarm to start with only the "
            "volumes that the hosts have"
        )


# --- Adoption


def _adoption(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse to take over a Swarm or a server without `--adopt`, or if that would lose its store or settings."""
    units = {host.address: host.foreign for host in survey.hosts if host.foreign}
    is_new = not survey.founds and not survey.is_own
    if not survey.consent.adopt:
        if is_new:
            members = named(host for host in survey.hosts if host.swarm.id)
            yield f"a Swarm runs on {members}. To take it over without a restart, add --adopt"
        yield from (f"{address} has {unit.what}. To take it over, add --adopt" for address, unit in units.items())
        return
    if is_new:
        yield from _unseen_servers(survey)
    if len({unit.controller for unit in units.values()} | ({survey.wanted.controller} if survey.is_own else set())) > 1:
        yield f"the managers' servers have different controller names. Keep only one skep on {', '.join(units)}"
    for address, unit in units.items():
        if unit.store is StoreKind.SWARM and unit.store_key_sha256 != survey.wanted.store_key_sha256:
            yield f"{address} has another key for its store: pass it to `skep secret set skep-store-key --replace`"
    tables = [name for name in dropped_settings(survey) if name.startswith(_TABLES)]
    if tables and not survey.consent.overwrite:
        yield f"the adopted server would lose {', '.join(tables)}. Add them to skep.toml, or add --overwrite"


def _unseen_servers(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse to adopt a Swarm that another skep may manage."""
    managers = {address for host in survey.hosts if host.swarm.has_quorum for address in host.swarm.managers}
    if unasked := sorted(managers.difference(addresses(survey.managers))):
        yield f"--adopt must ask every manager for a skep: {', '.join(unasked)} must be listed as one, and answer"
        return
    names = {name for host in survey.hosts for name in host.swarm.controllers} | (survey.swarm_stores or set())
    others = names - ({survey.controller} if survey.keepers or survey.sharing else set())
    if others and not survey.consent.overwrite:
        yield (
            f"another skep manages this Swarm (controller {', '.join(sorted(others))}), and is not root's unit on a "
            f"manager. {_MOVE_STATE}. If it is gone for good, add --overwrite"
        )


def dropped_settings(survey: InstallationSurvey) -> list[str]:
    """The settings of the adopted servers that the folder lacks."""
    names = {".".join(name.split(".")[:2]) for host in survey.hosts if host.foreign for name in host.foreign.settings}
    return sorted(names - survey.wanted.settings)


# --- One store, and never an empty one in its place


def _store(survey: InstallationSurvey) -> Iterator[str]:
    """Refuse unless there is exactly one store that the servers can use, or none is expected."""
    keepers = survey.keepers
    if len(keepers) > 1 or (keepers and survey.sharing):
        places = [f"in SQLite on {host.address}" for host in keepers]
        if survey.sharing:
            places.append("in the Swarm")
        yield f"there are several stores: {' and '.join(places)}. {_GIVE_UP}"
    elif keepers and keepers[0] in survey.retiring and not is_manager(keepers[0]):
        yield f"{named(keepers)} keeps the store, and can hand it over only as a manager. List it as one. {_GIVE_UP}"
    elif survey.has_quorum and not (keepers or survey.old_managers or any(map(is_manager, survey.managers))):
        yield f"no server can run on a listed manager. List {named(filter(is_manager, survey.hosts))} as one for now"
    elif not (survey.founds or keepers or survey.sharing) and (survey.skipped or survey.swarm_stores is None):
        yield "the store cannot be read, or is on a host that does not answer. skep starts no empty one in its place"
        yield from skipped_lines(survey)
        yield "If such a host is gone for good, remove it from machines.yaml and installation.json, and add --adopt"
    elif is_store_lost(survey) and not survey.consent.adopt:
        yield (
            "the Swarm runs, but skep's store is gone. Restore a backup, as docs/recover.md shows. To go on "
            "with an empty store, add --adopt"
        )


def is_store_lost(survey: InstallationSurvey) -> bool:
    """Whether the installation has had a store, which is known to be gone."""
    if survey.founds or not survey.is_own:
        return False
    if survey.keepers:
        return survey.keepers[0].database is Database.ABSENT and survey.keepers[0].last_up is not None
    return survey.swarm_stores is not None and survey.controller not in survey.swarm_stores
