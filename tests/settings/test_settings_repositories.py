"""The tables `[repositories.NAME]`."""

from pathlib import Path

import pytest

from skep.model.errors import InvalidError
from skep.model.restic.restic import Repository
from skep.settings import Settings, load

URL, SECRETS = 'url = "rest:http://backups:8000/"', 'secrets = {RESTIC_PASSWORD_FILE = "password"}'


def loaded(folder: Path, *lines: str) -> Settings:
    (folder / "skep.toml").write_text("\n".join(("[repositories.offsite]", *lines)))
    return load({"state_dir": str(folder)}, {}, uid=0, cores=1)


def test_a_repository_is_read(tmp_path: Path) -> None:
    more = ('env = {AWS_DEFAULT_REGION = "eu"}', 'network = "backups"', 'check = "never"', "check_percent = 0")
    secrets, env = {"RESTIC_PASSWORD_FILE": "password"}, {"AWS_DEFAULT_REGION": "eu"}
    expected = Repository("offsite", "rest:http://backups:8000/", secrets, {}, env, "backups", "", 0)
    assert loaded(tmp_path, URL, SECRETS, *more).repositories == {"offsite": expected}


def test_the_address_may_be_a_secret(tmp_path: Path) -> None:
    settings = loaded(tmp_path, 'files = {RESTIC_PASSWORD_FILE = "/a", RESTIC_REPOSITORY_FILE = "/b"}')
    assert str(settings.repositories["offsite"]) == "(secret)"


@pytest.mark.parametrize(
    ("lines", "place", "words"),
    [
        (('url = "rest:https://me:Zq7X@backups/"', SECRETS), ".url", "must not contain a password"),
        (('url = "https://Zq7X/"', SECRETS), ".url", "start with one of rest:"),
        (("url = 7", SECRETS), ".url", "text in quotes"),
        ((URL,), "", "needs `secrets` for a Swarm"),
        ((SECRETS,), ".secrets", "address once"),
        ((URL, 'secrets = {RESTIC_CACERT = "ca"}'), ".secrets", "password once"),
        ((URL, 'secrets = "Zq7X"'), ".secrets", "must be a table"),
        ((URL, 'secrets = {"Zq7X; id" = "a"}'), ".secrets", "no variable's name"),
        ((URL, 'files = {RESTIC_PASSWORD_FILE = "Zq7X"}'), ".files.RESTIC_PASSWORD_FILE", "absolute path"),
        (('url = "sftp:me@box:backups"', SECRETS), ".secrets", "needs SSH_KEY_FILE"),
        ((URL, SECRETS, 'env = {AWS_SECRET_ACCESS_KEY = "Zq7X"}'), ".env.AWS_SECRET_ACCESS_KEY", "belongs into"),
        ((URL, SECRETS, 'env = {HTTPS_PROXY = "http://me:Zq7X@proxy"}'), ".env.HTTPS_PROXY", "belongs into"),
        ((URL, SECRETS, 'env = {SKEP_LIST = "Zq7X"}'), ".env.SKEP_LIST", "set by skep"),
        ((URL, SECRETS, 'netwrok = "Zq7X"'), ".netwrok", "did you mean network"),
        ((URL, SECRETS, 'check = "61 * * * *"'), ".check", "the minute must be"),
        ((URL, SECRETS, "check_percent = true"), ".check_percent", "from 0 to 100"),
    ],
)
def test_a_fault_has_its_place_and_no_value(tmp_path: Path, lines: tuple[str, ...], place: str, words: str) -> None:
    with pytest.raises(InvalidError) as caught:
        loaded(tmp_path, *lines)
    [fault] = caught.value.faults
    assert (fault.path, words in fault.message, "Zq7X" in str(fault)) == (f"repositories.offsite{place}", True, False)
