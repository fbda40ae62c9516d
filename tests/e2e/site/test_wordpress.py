"""WordPress on MySQL, as `skep add` leaves it, is backed up, drilled and restored, and gets a post and uploads back."""

import json
import posixpath
import shutil
import xmlrpc.client
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode, urlsplit

import pytest
from ruamel.yaml import YAML

from tests.e2e.guides import LOAD, commands
from tests.e2e.laptop import Laptop
from tests.e2e.site.installation import DOMAIN, FILES
from tests.e2e.site.internet import S3_KEY, S3_URL, S3_USER, Internet, internet
from tests.e2e.stack_backups.test_databases import set_id
from tests.e2e.waiting import eventually
from tests.engines import mysql, wordpress

AUTHOR = "ann"
PASSWORD = "kV9-of-the-author"
TEXT = "Grüße 🐝"
SLOW_ANSWER_S = 120.0


@dataclass
class Blog:
    """The stack `shop`, which its author and its visitors reach only over HTTPS."""

    laptop: Laptop
    outside: Internet

    def get(self, path: str) -> tuple[int, str]:
        return self.outside.ask(DOMAIN, "GET", path, limit_s=SLOW_ANSWER_S)

    def set_up(self) -> None:
        """Fill in WordPress's form for a new site."""
        eventually(lambda: self.get("/wp-admin/install.php")[0], 200)
        fields = {"weblog_title": "Bees", "user_name": AUTHOR, "admin_email": "ann@example.test"}
        form = urlencode(fields | {"admin_password": PASSWORD, "admin_password2": PASSWORD})
        assert "Success!" in self._post("/wp-admin/install.php?step=2", form, "application/x-www-form-urlencoded")

    def publish(self, title: str) -> int:
        post = {"post_title": title, "post_content": f"{title}: {TEXT}", "post_status": "publish"}
        return int(self._call("wp.newPost", post | {"terms_names": {"category": ["Hives"]}}))

    def shows(self, post: int) -> bool:
        status, page = self.get(f"/?rest_route=/wp/v2/posts/{post}&_embed=wp:term")
        assert status in (200, 404), page
        if status == 404:
            return False
        found = json.loads(page)
        assert TEXT in found["content"]["rendered"]
        assert found["_embedded"]["wp:term"][0][0]["name"] == "Hives"
        return True

    def upload(self, name: str) -> tuple[int, str]:
        """Upload a file that holds its own name. Returns its ID and the path of its URL."""
        found = self._call("wp.uploadFile", {"name": name, "type": "text/plain", "bits": name.encode()})
        path = urlsplit(found["url"]).path
        assert self.get(path) == (200, name)
        return int(found["id"]), path

    def delete(self, id: int) -> None:
        """Move a post to the trash. A post in the trash, or an upload, is deleted for good."""
        assert self._call("wp.deletePost", id)

    def paste(self, block: str) -> None:
        """Run a block of the manual, with the names of WordPress's service, user and database."""
        block = block.replace("shop web", "shop wordpress").replace("-u shop shop", "-u exampleuser exampledb")
        assert self.laptop.call("bash", "-c", block).returncode == 0

    def _call(self, method: str, argument: object) -> Any:
        request = xmlrpc.client.dumps((1, AUTHOR, PASSWORD, argument), method)  # type: ignore[arg-type]
        return xmlrpc.client.loads(self._post("/xmlrpc.php", request, "text/xml"))[0][0]

    def _post(self, path: str, body: str, kind: str) -> str:
        status, text = self.outside.ask(DOMAIN, "POST", path, body.encode(), SLOW_ANSWER_S, **{"Content-Type": kind})
        assert status == 200, text
        return text


@pytest.fixture
def blog(laptop: Laptop) -> Iterator[Blog]:
    """One host without skep, the images, and the DNS record."""
    with ThreadPoolExecutor(1) as thread:
        booting = thread.submit(laptop.boot, 1)
        with internet(laptop.network) as outside:
            outside.publish(wordpress.build_like_official(laptop.network.engine, "wordpress:latest"))
            outside.publish(mysql.build_like_official(laptop.network.engine, "mysql:8.4"))
            [host] = booting.result()
            outside.give_authority(host)
            outside.point(DOMAIN, host.address)
            yield Blog(laptop, outside)


def avoid_virtual_ips(laptop: Laptop, stack: str, *services: str) -> None:
    """The machine of a test may lack IPVS."""
    file = laptop.folder / "stacks" / stack / "compose.yaml"
    content = YAML().load(file)
    for name in services:
        content["services"][name]["deploy"] = {"endpoint_mode": "dnsrr"}
    YAML().dump(content, file)


def move_in(laptop: Laptop) -> None:
    project = shutil.copytree(FILES / "wordpress", laptop.network.home / "wordpress")
    options = ("--https", "ops@example.test", "--backup", f"s3:{S3_URL}/backups")
    laptop.skep("init", laptop.folder_name, f"admin@{laptop.hosts[0].address}", *options, text=f"{S3_USER}\n{S3_KEY}\n")
    assert "database: mysql" in laptop.skep("add", "shop", str(project), "--domain", DOMAIN, "--samples", "replace")
    avoid_virtual_ips(laptop, "shop", "wordpress", "db")
    laptop.install()


def start_rescue(blog: Blog, backup: str) -> None:
    """Follow "Get one table back" up to its restore."""
    for line in commands("Get one table back")[0].splitlines():
        blog.paste(line.replace(" ID ", f" {backup} "))


def put_rows_back(blog: Blog, table: str, condition: str) -> None:
    [prepare] = commands("MySQL and MariaDB", LOAD)
    dump, load = commands("Deleted rows in MySQL", LOAD)
    blog.paste(prepare + dump.replace("'id = 7' shop prices", f"'{condition}' exampledb {table}") + load)


def put_download_back(blog: Blog, url_path: str, backup: str) -> None:
    folder, name = posixpath.split(wordpress.HTML + url_path)
    download = commands("Download a file or a dump")[0].strip()
    blog.paste(f"{download.replace('web:/uploads', f'wordpress:{folder}').replace('logo.png', name)} --at {backup}")
    [put] = commands("Put a file or a folder back", LOAD)
    blog.paste(put.replace("/uploads", folder).replace("logo.png", name))


@pytest.mark.docker
@pytest.mark.alone
@pytest.mark.timeout(1800)
def test_wordpress_gets_its_site_a_post_and_its_uploads_back(blog: Blog, laptop: Laptop) -> None:
    with laptop.explaining_failures():
        move_in(laptop)
        blog.set_up()
        post = blog.publish("Saved")
        upload, path = blog.upload("saved.txt")

        backup = set_id(laptop.skep("stack", "backup", "shop", "--wait"))
        eventually(lambda: laptop.call("skep", "stack", "wait", "shop", "drill").returncode, 0, poll_s=3)
        assert "has passed the drill" in laptop.skep("stack", "wait", "shop", "drill")
        assert "shop_db (dump), shop_wordpress (files)" in laptop.skep("stack", "backups", "shop")

        unsaved_post = blog.publish("Unsaved")
        _, unsaved_path = blog.upload("unsaved.txt")
        blog.delete(upload)
        laptop.skep("stack", "restore", "shop", "--at", backup, "--yes", "--wait")
        eventually(lambda: blog.get("/")[0], 200)
        assert (blog.shows(post), blog.shows(unsaved_post)) == (True, False)
        assert (blog.get(path), blog.get(unsaved_path)[0]) == ((200, "saved.txt"), 404)

        newer_post = blog.publish("Newer")
        for id in (post, post, upload):
            blog.delete(id)
        assert (blog.shows(post), blog.get(path)[0]) == (False, 404)
        start_rescue(blog, backup)
        put_rows_back(blog, "wp_posts", f"ID in ({post}, {upload})")
        put_rows_back(blog, "wp_postmeta", f"post_id in ({post}, {upload})")
        put_rows_back(blog, "wp_term_relationships", f"object_id = {post}")
        put_download_back(blog, path, backup)
        assert (blog.shows(post), blog.shows(newer_post), blog.get(path)) == (True, True, (200, "saved.txt"))
        assert "saved.txt" in blog.get(f"/?rest_route=/wp/v2/media/{upload}")[1]
        blog.paste(commands("Get one table back")[-1])

        laptop.skep("exec", "shop", "wordpress", "--", "rm", "-r", "wp-content/uploads")
        put_download_back(blog, "/wp-content/uploads", backup)
        assert blog.get(path) == (200, "saved.txt")
        blog.upload("new.txt")
        assert TEXT in blog.get(f"/?p={post}")[1]
