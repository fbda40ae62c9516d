"""Builds the features of a control plane, and declares every call that goes against their order.

A feature gets the earlier ones through its constructor, so most dependencies are imports, and the contracts in
`pyproject.toml` check them. A few earlier parts must also call a later one. Each of these has a typed attribute for the
callback, with a default that does nothing. Only `_connect` sets such attributes; `tests/test_house.py` checks that.
"""

from dataclasses import dataclass

from skep.controller.features.alerts import AlertFeature
from skep.controller.features.builds import BuildFeature
from skep.controller.features.charts import ChartFeature
from skep.controller.features.core import Core, Feature
from skep.controller.features.dependencies import Dependencies, Options
from skep.controller.features.deployers import Deployers
from skep.controller.features.doctor import DoctorFeature
from skep.controller.features.domains import UrlFeature
from skep.controller.features.drains import DrainFeature
from skep.controller.features.exposure import ExposureFeature
from skep.controller.features.installation import InstallationFeature
from skep.controller.features.maintenance import MaintenanceFeature
from skep.controller.features.objects import Objects
from skep.controller.features.pause import PauseFeature
from skep.controller.features.sandboxes import Sandboxes
from skep.controller.features.source import SourceFeature
from skep.controller.features.stack_backups import SetFeature
from skep.controller.features.unsaved import UnsavedFeature
from skep.controller.features.volume_backups import BackupFeature
from skep.controller.source.observation import StackObserver
from skep.controller.stacks.before_release import ReleaseBackups
from skep.controller.stacks.deliveries import Deliveries
from skep.controller.stacks.trials import DomainAccess
from skep.controller.stacks.volume_users import VolumeUsers
from skep.model.suggest import SiteKind


@dataclass(frozen=True, slots=True)
class Features:
    """All features of one control plane.

    `installation` is set on a server that `skep install` has set up, and `source` if that server also follows git.
    """

    core: Core
    backups: BackupFeature
    sets: SetFeature
    drains: DrainFeature
    doctor: DoctorFeature
    urls: UrlFeature
    maintenance: MaintenanceFeature
    alerts: AlertFeature
    objects: Objects
    pause: PauseFeature
    deliveries: Deliveries
    installation: InstallationFeature | None
    source: SourceFeature | None
    builds: BuildFeature
    charts: ChartFeature
    unsaved: UnsavedFeature
    exposure: ExposureFeature
    sandboxes: Sandboxes
    deployers: Deployers

    def in_start_order(self) -> list[Feature]:
        """The features that have background work. The seeds of the simulation depend on this order."""
        features: tuple[Feature | None, ...] = (
            self.core,
            self.alerts,
            self.backups,
            self.drains,
            self.doctor,
            self.maintenance,
            self.urls,
            self.sets,
            self.pause,
            self.installation,
            self.source,
            self.builds,
            self.charts,
            self.unsaved,
            self.exposure,
            self.sandboxes,
        )
        return [feature for feature in features if feature]


def build_features(world: Dependencies, options: Options) -> Features:
    """Construct and connect the features. This does no I/O, and starts nothing."""

    async def node_id(name: str, cluster: str) -> str:
        """Find the target of a transfer. Drains need the backups, so they are built later."""
        return (await drains.nodes.find_alive(name, cluster)).id

    core = Core(world, options)
    backups = BackupFeature(core, node_id)
    builds = BuildFeature(core, backups)
    sets = SetFeature(core, backups, builds)
    drains: DrainFeature = DrainFeature(core, backups)
    installation = InstallationFeature(core, backups, sets, options.installed) if options.installed else None
    doctor = DoctorFeature(core, backups, installation)
    urls = UrlFeature(core)
    maintenance = MaintenanceFeature(core, drains, urls.urls)
    alerts = AlertFeature(core, urls.urls)
    objects = Objects(core, drains, urls.holds, backups.jobs)
    pause = PauseFeature(core)
    deliveries = Deliveries(core.catalog, core.observations, backups.restored_keeps, backups.uncovered, core.clock)
    source = None
    if installation and options.source:
        observer = StackObserver(deliveries, core.status, urls.urls)
        source = SourceFeature(core, objects, installation.servers, observer)
    features = Features(
        core,
        backups,
        sets,
        drains,
        doctor,
        urls,
        maintenance,
        alerts,
        objects,
        pause,
        deliveries,
        installation,
        source,
        builds,
        ChartFeature(core),
        UnsavedFeature(core, urls.holds),
        ExposureFeature(core, doctor),
        Sandboxes(core, sets, drains, objects),
        Deployers(core, objects, deliveries),
    )
    _connect(features)
    return features


def _connect(features: Features) -> None:
    _connect_clusters(features.core)
    _connect_data(features)
    _connect_deploy_gates(features)
    _connect_trials(features)
    _connect_held_requests(features)
    _connect_status(features)


def _connect_clusters(core: Core) -> None:
    """Let the registry of clusters ask the stored groups. It outlives the term, so each term connects it anew."""
    clusters = core.world.clusters
    clusters.attach(core.formed_clusters, core.cluster_of_group)
    clusters.elsewhere = core.homes.of_cluster
    clusters.manager_group = core.manager_group


def _connect_data(features: Features) -> None:
    """Connect the safeguards of volumes."""
    core = features.core
    # A new volume must not start empty while a repository has a backup of it.
    core.pins.search = features.backups.searches.start
    # A volume's transfer must not take a volume or node that a stack's transfer needs.
    core.pins.transfers.reservations = core.stack_records.reservations
    # A frequent backup leaves its volumes and nodes to any other work.
    core.pins.transfers.end_frequent = features.sets.transfers.end_frequent
    # A build's copy must not fill the disk of a node's volumes.
    core.builds.room = features.doctor.room
    # A sandbox takes its volumes with it.
    features.objects.stack_removals.append(features.sandboxes.removal)
    features.objects.removal_risks.append(features.sandboxes.rescues.removal_risks)
    # Retention that a restored store has put on hold goes on once a user applies the policy again.
    features.objects.commands.on_applied.append(features.backups.restored_keeps.confirm)


def _connect_deploy_gates(features: Features) -> None:
    """List the work that a stack's deploy waits for, in order."""
    core = features.core
    gates = features.objects.stack_gates
    sets = features.sets.transfers
    release_backups = ReleaseBackups(
        features.objects.stacks, features.backups.policies, sets, core.pins.transfers, core.builds, core.clock
    )
    volume_users = VolumeUsers(
        features.objects.stacks,
        core.pins,
        core.world.static,
        core.node_engines.if_known,
        core.supervisor,
        core.event_log,
    )
    gates.append(features.objects.trials.gate)  # the domains that answer, before a backup stops any
    if features.installation:
        gates.append(features.installation.gate.begin_early)
    gates.append(release_backups.copies_gate)  # the copies of builds, which dumps and restores may run too
    if features.installation:
        gates.append(features.installation.gate)  # a rebuild's restore
    gates.append(features.sandboxes.rescues.gate)  # a rescue's restore
    gates.append(volume_users.gate)  # the check that new users can write their volumes
    gates.append(features.urls.closed.gate)  # the closed routes, before any guarded router comes or goes
    gates.append(features.urls.holds.gate)  # the holds of requests, which the proxies read during the backup
    gates.append(release_backups.gate)  # the backup before a release
    gates.append(sets.gate)  # a running dump or restore


def _connect_trials(features: Features) -> None:
    """Let a deploy end only once its domains answer, and redirect only to a name that has."""
    urls = features.urls.urls
    features.objects.stacks.redirects.watched = urls.watched
    features.objects.trials.domains = DomainAccess(
        urls.view, urls.probed_s, urls.hurry, urls.keys_on, features.urls.holds.failure_since
    )
    urls.on_probe.append(lambda view, _: features.objects.trials.note_probe(view.service))


def _connect_held_requests(features: Features) -> None:
    """Let probes and counts tell a gap in which visitors wait from an outage."""
    is_holding = features.urls.holds.is_holding
    features.urls.urls.is_holding = is_holding
    features.urls.requests.is_holding = is_holding


def _connect_status(features: Features) -> None:
    """Let views and problems show what later features know."""
    core = features.core
    status = core.status
    status.url_of = features.urls.urls.shown
    status.cache.on_change += (features.urls.urls.follow_replicas, features.sandboxes.priorities.note)
    status.monitor.on_node_down = features.urls.urls.probe_soon
    records = core.pins.transfers
    records.listeners.append(lambda cluster, volume: status.monitor.set_old_copies(records.document(cluster, volume)))
    status.monitor.backups_of = features.backups.of_cluster
    # An application that crashes while a round has stopped its database needs nobody.
    status.monitor.excuse = features.maintenance.problems.excuse
    core.observations.expects_crashes = core.maintenance_blocks.expects_crashes
    # A background task that fails only because of a known outage is no problem of its own.
    core.supervisor.has_outage = features.alerts.has_outage
    if features.charts.is_on:
        features.urls.urls.on_probe.append(features.charts.sampler.note_probe)
        features.urls.requests.on_minute.append(features.charts.sampler.note_minute)
    if features.source:
        status.commit_of = features.source.source.commit_of
        status.monitor.trace_to_commit = features.source.trace_to_commit
        core.catalog.site = features.source.site
    elif features.installation:
        core.catalog.site = lambda: SiteKind.FOLDER
    features.core.unsaved.start_fill = features.unsaved.fills.start
