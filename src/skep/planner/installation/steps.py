"""Orders the steps of an install. A plan follows from the hosts' states alone, so it continues a killed one."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from skep.model.installation.installation import HostState, StoreKind, keys_of, logins_of, why_not_up
from skep.model.logs.kept_logs import LogKeeper
from skep.planner.installation.firewall import early_tables, to_open, to_tighten
from skep.planner.installation.stamps import reached_stamp
from skep.planner.installation.survey import InstallationSurvey, addresses, can_keep_logs, is_manager, store_of


class Act(Enum):
    """The kinds of steps. `text.py` describes each."""

    RESET = auto()
    STAMP = auto()
    OPEN_PORTS = auto()
    ADMIT = auto()
    GRANT = auto()
    UPLOAD = auto()
    INSTALL_GIT = auto()
    KEEP_LOGS = auto()
    REMOVE_LOGS = auto()
    ADD_HOOK = auto()
    CHECK = auto()
    TRY_BACKUP = auto()
    REVIVE = auto()
    REPAIR = auto()
    TRY_LOGINS = auto()
    BACK_UP = auto()
    UPDATE = auto()
    START = auto()
    JOIN = auto()
    MOVE = auto()
    RETIRE = auto()
    LEAVE = auto()
    RELEASE = auto()
    VERIFY = auto()
    REMOVE_SOURCE = auto()
    TIGHTEN = auto()


@dataclass(frozen=True, slots=True)
class InstallStep:
    """An act on all `hosts` at once. `store` is the kind that their servers use after it."""

    act: Act
    hosts: tuple[str, ...]
    store: StoreKind


@dataclass(frozen=True, slots=True)
class InstallPlan:
    """The steps, and the facts that they share.

    store: its kind at the end.
    staying: the old managers that keep their role through JOIN, until the new servers run.
    is_partial: the Swarm has no quorum, so only repairs are made.
    """

    steps: tuple[InstallStep, ...]
    store: StoreKind
    staying: tuple[str, ...] = ()
    is_partial: bool = False

    def hosts_of(self, *acts: Act) -> tuple[str, ...]:
        return tuple(dict.fromkeys(host for step in self.steps if step.act in acts for host in step.hosts))


STARTS = (Act.REVIVE, Act.REPAIR, Act.UPDATE, Act.START, Act.MOVE)
"""The acts that start a server."""


def plan_install(survey: InstallationSurvey, *, machines_differ: bool = False, must_stamp: bool = False) -> InstallPlan:
    """Plan the install of a survey that has no refusals. Without a quorum, it only starts stopped servers.

    machines_differ: the folder's machines differ from those in the store.
    must_stamp: there is a change without a step, such as a stack.
    """
    servers = _present_servers(survey)
    store = StoreKind.SWARM if survey.is_shared else StoreKind.SQLITE
    if not survey.founds and not survey.has_quorum:
        stopped = [host for host in servers if not host.is_running and not host.is_moving]
        work = [*_step(Act.CHECK, stopped, store), *_step(Act.REVIVE, stopped, store)]
        return InstallPlan(_prepared(survey, work, store), store, is_partial=True)
    added = [host for host in survey.managers if host not in servers]
    staying = survey.old_managers if added else []
    # Several servers cannot share SQLite, so a further one moves the store into the Swarm.
    final_store = StoreKind.SWARM if added or any(host.is_moving for host in servers) else store
    must_join = machines_differ or bool(survey.misplaced) or not survey.wanted.swarm_id
    has_leavers = bool(survey.retiring or survey.unlisted or survey.silent.keys() - set(survey.wanted.listed))
    source = survey.wanted.source
    work = _step(Act.INSTALL_GIT, (host for host in survey.managers if source and not host.has_git), store)
    work += _log_steps(survey, store)
    unhooked = (host for host in survey.listed if host.has_systemd and not host.has_shutdown_hook)
    work += _step(Act.ADD_HOOK, unhooked, store)
    work += _server_steps(survey, servers, store, tries_logins=must_join or bool(_locked_out(survey)))
    if added or (must_join and not has_leavers):
        work += _step(Act.JOIN, servers, store)
    movers = [host for host in servers if final_store is not store and not host.is_moving]
    if not survey.founds:
        work += _step(Act.BACK_UP, filter(store_of, movers), store)
    work += _step(Act.CHECK, (*movers, *added), final_store)
    work += [*_step(Act.MOVE, movers, final_store), *_step(Act.START, added, final_store)]
    if has_leavers:
        work += [*_step(Act.RETIRE, survey.retiring, final_store), *_step(Act.LEAVE, survey.managers, final_store)]
        work.append(InstallStep(Act.RELEASE, addresses(survey.unlisted), final_store))
    if has_leavers or any(step.act in STARTS for step in work):
        work += _step(Act.VERIFY, survey.managers, final_store)
    work += _step(Act.REMOVE_SOURCE, (host for host in survey.managers if host.has_source and not source), final_store)
    work += _step(Act.TIGHTEN, to_tighten(survey, has_leavers=has_leavers), final_store)
    return InstallPlan(_prepared(survey, work, final_store, must_stamp=must_stamp), final_store, addresses(staying))


def _step(act: Act, hosts: Iterable[HostState], store: StoreKind) -> list[InstallStep]:
    """A list with one step for these hosts, or an empty one if there are none."""
    found = addresses(hosts)
    return [InstallStep(act, found, store)] if found else []


def _log_steps(survey: InstallationSurvey, store: StoreKind) -> list[InstallStep]:
    """The step that starts or removes the keepers of logs. It precedes a join, so that they see each container."""
    days = survey.wanted.log_days
    if not days:
        return _step(Act.REMOVE_LOGS, (host for host in survey.listed if host.log_keeper), store)
    differing = (host for host in survey.listed if host.log_keeper != LogKeeper(days))
    return _step(Act.KEEP_LOGS, filter(can_keep_logs, differing), store)


def _present_servers(survey: InstallationSurvey) -> list[HostState]:
    """The hosts that can serve the store before any host joins. Old managers count only if no other can."""
    members = list(filter(is_manager, survey.managers))
    if survey.is_shared:
        return members or survey.old_managers
    return survey.keepers or (members or survey.managers)[:1]


def _server_steps(
    survey: InstallationSurvey, servers: Sequence[HostState], store: StoreKind, *, tries_logins: bool
) -> Iterator[InstallStep]:
    """The steps that repair, update and start the present servers.

    Repairs come first. Then one server changes at a time, the leader last, so that a failure leaves the rest untouched.
    """
    logins = _step(Act.TRY_LOGINS, survey.managers if tries_logins else (), store)
    if moving := [host for host in servers if host.is_moving]:
        yield from (*_step(Act.CHECK, moving, StoreKind.SWARM), *_step(Act.MOVE, moving, StoreKind.SWARM), *logins)
        return
    new = [host for host in servers if not store_of(host) or host in survey.stranded]
    old = sorted((host for host in servers if host not in new), key=leads)
    differing = [host for host in old if host.setup != survey.setup(host.address, store)]
    outdated = [host for host in differing if host.is_up or host.foreign]
    broken = [host for host in old if host not in outdated and (not host.is_up or host.is_switching)]
    yield from _step(Act.CHECK, (*broken, *outdated, *new), store)
    if not outdated:
        yield from _step(Act.TRY_BACKUP, differing[:1], store)
    yield from (InstallStep(Act.REPAIR, (host.address,), store) for host in broken)
    yield from logins
    yield from _step(Act.BACK_UP, outdated[-1:], store)
    yield from (InstallStep(Act.UPDATE, (host.address,), store) for host in outdated)
    yield from _step(Act.START, new, store)


def leads(host: HostState) -> bool:
    """Whether the host's server is skep's leader."""
    return host.view is not None and host.view.role == "leader"


def _prepared(
    survey: InstallationSurvey, work: Sequence[InstallStep], store: StoreKind, *, must_stamp: bool = False
) -> tuple[InstallStep, ...]:
    """Put the stamp with the folder's serial, the wider firewalls, the SSH keys and the uploads before the work."""
    checked = {address for step in work if step.act is Act.CHECK for address in step.hosts}
    lacking = [host for host in survey.hosts if survey.wanted.build not in host.builds or host in survey.stranded]
    admitting = early_tables(survey)
    steps = [
        *_step(Act.OPEN_PORTS, to_open(survey), store),
        *_step(Act.ADMIT, (host for host in survey.hosts if host.address in admitting), store),
        *_step(Act.GRANT, _locked_out(survey), store),
        *_step(Act.UPLOAD, (host for host in lacking if host.address in checked), store),
        *work,
    ]
    reached = reached_stamp(survey.wanted.stamp, survey.hosts, survey.ancestry)
    is_stamped = all(host.stamp and host.stamp.is_same_change(reached) for host in survey.hosts)
    stamps = _step(Act.STAMP, survey.hosts, store) if steps or must_stamp or not is_stamped else ()
    return (*_step(Act.RESET, survey.stranded, store), *stamps, *steps)


def key_owners(survey: InstallationSurvey) -> tuple[str, ...]:
    """The managers that may log in. An old one may until it has lost its server."""
    return (*survey.wanted.managers, *addresses(host for host in survey.retiring if host.setup))


def _locked_out(survey: InstallationSurvey) -> list[HostState]:
    """The hosts whose keys or logins must change."""
    owners = key_owners(survey)
    hosts = survey.hosts
    if survey.stranded or any(host.address in owners and not host.key for host in hosts):
        return list(hosts)
    keys = keys_of(owners, hosts)
    logins = logins_of((*addresses(hosts), *survey.silent), hosts)
    return [host for host in hosts if host.authorized != keys or (host.address in owners and host.logins != logins)]


def answering(survey: InstallationSurvey) -> tuple[str, ...]:
    """The hosts whose servers can compare the folder with the store now, the leader first."""
    hosts = (host for host in survey.hosts if not why_not_up(host.view) and host not in survey.stranded)
    return addresses(sorted(hosts, key=leads, reverse=True))
