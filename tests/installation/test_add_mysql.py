"""`skep add` gives the MySQL of WordPress's Compose file a dump, if its version has one."""

from pathlib import Path

import pytest

from skep.controller.state.stack_workloads import workloads_of
from skep.model.spec import StackSpec
from skep.planner.stack_backups.policy_checks import set_faults
from skep.planner.volume_backups.policy_checks import ClusterFacts
from tests.installation.projects import Site

WORDPRESS = """
services:
  wordpress:
    image: wordpress
    restart: always
    ports: ["8080:80"]
    environment:
      WORDPRESS_DB_HOST: db
      WORDPRESS_DB_USER: exampleuser
      WORDPRESS_DB_PASSWORD: examplepass
      WORDPRESS_DB_NAME: exampledb
    volumes: ["wordpress:/var/www/html"]
  db:
    image: mysql:VERSION
    restart: always
    environment:
      MYSQL_DATABASE: exampledb
      MYSQL_USER: exampleuser
      MYSQL_PASSWORD: examplepass
      MYSQL_RANDOM_ROOT_PASSWORD: '1'
    volumes: ["db:/var/lib/mysql"]
volumes:
  wordpress:
  db:
"""


@pytest.mark.parametrize(("version", "database"), [("8.0", "mysql"), ("5.7", "")])
def test_wordpress_gets_a_dump_from_mysql_8_on(tmp_path, monkeypatch, version, database):
    site = Site(tmp_path, monkeypatch)
    Path("skep.toml").write_text("[repositories.offsite]\n")
    site.added({"compose.yaml": WORDPRESS.replace("VERSION", version)}, "--publish", "closed")
    assert site.service("db").section("x-skep").get("database", "") == database
    spec = StackSpec("shop", site.stack().contents)
    assert not [*set_faults("shop", spec.contents, ClusterFacts(workloads_of(spec, ""), 0, {}), ["offsite"])]
