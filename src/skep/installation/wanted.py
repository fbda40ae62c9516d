"""Describes a folder for the planners of an install and a deploy."""

import hashlib

from skep.installation.folder import Folder
from skep.installation.machines import created_groups
from skep.installation.server_settings import FolderSettings
from skep.model.installation.installation import Stamp, StoreKind
from skep.model.state import Role
from skep.planner.installation.survey import Wanted
from skep.settings.installed import KEY_FILE


def wanted_by(folder: Folder, settings: FolderSettings, version: str, build: str) -> Wanted:
    """The state that the folder and this `version` and `build` of skep ask for."""
    marker = folder.marker
    listed = folder.hosts()

    def digest(address: str, store: StoreKind, controller: str) -> str:
        return settings.server_files(address, is_shared=store is StoreKind.SWARM, controller=controller).digest

    return Wanted(
        stamp=Stamp(marker.id, marker.serial, version, change=marker.change),
        swarm_id=marker.swarm_id,
        controller=marker.controller,
        managers=tuple(host.address for host in listed if host.role is Role.MANAGER),
        workers=tuple(host.address for host in listed if host.role is not Role.MANAGER),
        docker_sources={host.address: host.install for host in listed},
        build=build,
        digest=digest,
        settings=settings.names,
        store_key_sha256=hashlib.sha256(settings.files[KEY_FILE]).hexdigest(),
        source=settings.source,
        firewall=settings.firewall,
        encrypt=settings.encrypt,
        log_days=settings.log_days,
        created_groups=created_groups(folder.machines()),
    )
