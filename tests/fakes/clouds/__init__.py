"""Simulated clouds for libcloud's real drivers. Each answers its cloud's HTTP API in memory, without a socket."""

from tests.fakes.clouds.amazon import Amazon
from tests.fakes.clouds.azure import Azure
from tests.fakes.clouds.cloud import Cloud
from tests.fakes.clouds.digitalocean import DigitalOcean
from tests.fakes.clouds.google import Google
from tests.fakes.clouds.openstack import OpenStack

CLOUDS: dict[str, type[Cloud]] = {cloud.provider: cloud for cloud in (Amazon, Azure, DigitalOcean, Google, OpenStack)}
