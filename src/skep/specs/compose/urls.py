"""Reads `url` and the settings of its probe in the `x-skep` of a service."""

from collections.abc import Callable
from dataclasses import replace

from skep.model.domains.routers import ENABLE_LABEL
from skep.model.stack import ServiceOptions
from skep.specs.compose import scalars
from skep.specs.compose.host import Files
from skep.specs.compose.report import Report
from skep.specs.compose.shapes import EXTENSION, Section, Shape, path, scalar
from skep.specs.urls import STATUS_MAX, STATUS_MIN, address_fault, ca_fault, certificates_in, url_fault


def _checked_by(fault: Callable[[str], str]) -> Shape:
    def check(written: str) -> str:
        if message := fault(written):
            raise ValueError(message)
        return written

    return scalar(check)


KEYS = {
    "url": _checked_by(url_fault),
    "connect_to": _checked_by(lambda address: address_fault(address) if address else ""),
    "ca_file": path,
    "expect_status": scalar(lambda written: scalars.integer(written, STATUS_MIN, STATUS_MAX)),
}


def with_url(options: ServiceOptions, service: Section, files: Files, report: Report) -> ServiceOptions:
    """Add the settings of the service's `x-skep`."""
    own = service.section(EXTENSION)
    has_domain = "domain" in own.places
    if "url" not in own.places and not has_domain:
        for key in (key for key in KEYS if key in own):
            report.warn(own.at(key), "ignored: the service has no domain or url")
        return options
    if options.schedule and not has_domain:
        report.error(own.at("url"), "needs a service that runs all the time, but this one has a schedule")
    is_misplaced = ENABLE_LABEL in service.section("labels") and ENABLE_LABEL not in service.section("deploy", "labels")
    if is_misplaced and not has_domain:
        report.warn(service.at("labels"), "move Traefik's labels: its provider for Swarm reads only deploy.labels")
    return replace(
        options,
        url=own.get("url", ""),
        connect_to=own.get("connect_to", ""),
        ca=_certificates(own, files, report) if "ca_file" in own else "",
        expect_status=own.get("expect_status", 0),
    )


def _certificates(own: Section, files: Files, report: Report) -> str:
    if own.get("url", "").startswith("http://") and "domain" not in own.places:
        report.warn(own.at("ca_file"), "ignored: the url does not start with https://")
        return ""
    if (text := files.text(own["ca_file"], own.at("ca_file"))) is None:
        return ""
    certificates = certificates_in(text)
    if message := ca_fault(certificates):
        report.error(own.at("ca_file"), message)
    return certificates
