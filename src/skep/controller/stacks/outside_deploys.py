"""Turns another tool's deploy into a revision of the stack, so that a rollback can return to it.

For example, skep has deployed version 1, and somebody then deploys version 2 with `docker stack deploy`. If skep's next
deploy, of version 3, fails, its own history would lead back to version 1, which may not understand the data any more.
So skep first reads version 2 from the live services, and records it as a revision of its own.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from skep.controller.stacks.survey import StackSurvey
from skep.controller.state.stack_history import current_deploy, stack_of, successful, summary
from skep.controller.state.stack_workloads import workloads_of
from skep.controller.workloads.swarm.actuator import without_drains
from skep.model.docker.engine import PinnedImage, Service, is_job
from skep.model.json import JsonObject, object_at
from skep.model.phrases import DEPLOYED_OUTSIDE
from skep.model.stack import NAMESPACE_LABEL, StackContents, StackData, StackService
from skep.model.stacks.stack_objects import ClusterObject
from skep.model.state import Deploy, Revision, ServiceImage
from skep.model.views.views import ServicePlanView, StackPlanView
from skep.planner.render.service_spec import UID_LABEL, image_of
from skep.planner.render.stack_service import OLDEST_API, body_of, live_image, origin_of, service_change
from skep.planner.stacks.domains import without_lost_domains
from skep.planner.stacks.objects import external, references
from skep.specs.canonical import to_json

_FINISHED_UPDATES = ("", "completed", "rollback_completed")


def outside_revision(survey: StackSurvey, taken_over: Collection[str]) -> Revision | None:
    """The last successful deploy, with the changes that another tool has made to its services since.

    A service that the tool has added is included if the request takes it over, so that a rollback restores it too.
    Returns None if nothing differs, or if that tool's rollout has not completed. `taken_over` names the workloads that
    report another tool's deploy. A job's labels do not show one.
    """
    before = survey.before
    if before is None or before.removed or before.fault:
        return None
    last = before.history[0] if current_deploy(before).succeeded else next(iter(successful(before)), None)
    if last is None or last.deploy is None:
        return None
    stack = stack_of(last.spec)
    foreign = _foreign_services(survey, taken_over)
    if not foreign:
        return None
    networks = survey.network_ids
    images = {one.service: one for one in last.deploy.images}
    services = []
    changes = []
    known = {one.name: one for one in workloads_of(stack, survey.cluster.name)}
    added = {one.name: one for one in survey.workloads if one.name in foreign and one.name not in known}
    for _, workload in sorted((known | added).items()):
        name = origin_of(workload).service
        body = origin_of(workload).body
        if live := foreign.get(workload.name):
            pin = PinnedImage(images[name].image, images[name].platforms) if name in images else None
            if workload.name in added:
                changes.append(ServicePlanView(live.name, "created"))
            elif undone := service_change(live, workload, networks, api_version=OLDEST_API, image=pin).fields:
                # The comparison leads from the live service back to skep's deploy, so it is reversed.
                fields = tuple(replace(field, old=field.new, new=field.old) for field in undone)
                changes.append(ServicePlanView(live.name, "configured", fields))
            body = body_of(live.spec, networks)
            image = live_image(live.spec)
            images[name] = ServiceImage(name, image_of(body), image.reference, platforms=image.platforms)
        services.append(without_lost_domains(StackService(name, body, options=origin_of(workload).options)))
    if not changes or any(foreign[one.name].update_state not in _FINISHED_UPDATES for one in changes):
        return None
    described = tuple(summary(stack.name, StackPlanView(tuple(changes))))
    return Revision(
        before.generation + 1,
        who="unknown",
        when_s=max(before.history[0].when_s, *(foreign[one.name].update_began_s for one in changes)),
        spec=to_json(replace(stack, prune=False, contents=_contents(survey, stack.contents, services))),
        why=DEPLOYED_OUTSIDE,
        deploy=Deploy(succeeded=True, images=tuple(images.values()), changes=described),
    )


def _foreign_services(survey: StackSurvey, taken_over: Collection[str]) -> Mapping[str, Service]:
    """Return the stack's live services that another tool has deployed last, by name."""

    def is_foreign(name: str, live: Service) -> bool:
        if is_job(live.spec) and name in survey.stored:  # skep never updates a job just to label it
            return name in taken_over
        return UID_LABEL not in live.labels

    return {
        name: without_drains(live)
        for name, live in survey.services.items()
        if live.labels.get(NAMESPACE_LABEL) == survey.spec.name and is_foreign(name, live)
    }


def _contents(survey: StackSurvey, last: StackContents, services: Sequence[StackService]) -> StackContents:
    """Declare the stack's objects that the services use, under their names on the cluster."""
    used = {ref for service in services for ref in references(service.body)} - external(last)
    own = [one for ref, one in sorted(survey.inventory.objects.items()) if ref in used and survey.inventory.owns(one)]
    networks = {one.name: _network_body(one) for one in own if one.kind == "network"}
    networks |= {str(body["Name"]): body for body in last.networks}
    return StackContents(
        services=tuple(services),
        networks=tuple(networks[name] for name in sorted(networks)),
        configs=tuple(_data(one) for one in own if one.kind == "config"),
        secrets=tuple(_data(one) for one in own if one.kind == "secret"),
        backup=last.backup,
        defaults=last.defaults,
        backup_off=last.backup_off,
    )


def _data(found: ClusterObject) -> StackData:
    return StackData(found.name, {"Name": found.name, "Labels": dict(found.labels)}, deployed_as=found.name)


def _network_body(found: ClusterObject) -> JsonObject:
    """The request that would create the network again. The Swarm assigns new VXLAN IDs."""
    settings = {key: found.spec[key] for key in ("Driver", "Internal", "Attachable", "IPAM") if found.spec.get(key)}
    options = {key: value for key, value in object_at(found.spec, "Options").items() if "vxlanid" not in key}
    return {"Name": found.name, "Labels": dict(found.labels), "Options": options, **settings}
