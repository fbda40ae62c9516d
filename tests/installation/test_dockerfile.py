"""The declarations that `skep add` reads from a Dockerfile."""

import pytest

from skep.installation.dockerfile import read_stage
from skep.installation.projects.images import code_folders, copied_to


@pytest.mark.parametrize(("target", "ports"), [("", ("1", "3", "4/tcp")), ("dev", ("2",))])
def test_only_the_built_stage_and_its_parents_count(target, ports):
    text = "FROM --platform=x a AS Base\nEXPOSE 1\nFROM b as dev\nEXPOSE 2\nFROM base\nexpose 3 \\\r\n# 9\n 4/tcp"
    assert read_stage(text, target).ports == ports


@pytest.mark.parametrize(
    ("text", "port"),
    [
        ("FROM a\nENV PORT=3000\nEXPOSE $PORT", "3000"),
        ("FROM a\nENV PORT 3000\nEXPOSE ${PORT}/tcp", "3000/tcp"),
        ('FROM a AS b\nENV A="x y" PORT="3000"\nFROM b\nEXPOSE "$PORT"', "3000"),
        ("FROM a\nARG P=3000\nENV PORT=$P\nEXPOSE $PORT", "3000"),
        ("ARG PORT=3000\nFROM a\nARG PORT\nEXPOSE $PORT", "3000"),
        ("FROM a\nARG GIVEN=1\nEXPOSE $GIVEN", "4000"),
        ("FROM a\nEXPOSE ${PORT:-3000}", "3000"),
        ("FROM a\nENV A=1 \\\n\n  PORT=3000\nEXPOSE $PORT", "3000"),
        ("ARG PORT=3000\nFROM a\nEXPOSE $PORT", "$PORT"),
        ("FROM a\nENV PORT=3000\nFROM b\nEXPOSE $PORT", "$PORT"),
        ("FROM a\nEXPOSE 1\nRUN python <<'END'\nfrom a import b\nEND", "1"),
    ],
)
def test_a_port_gets_the_value_of_its_variable(text, port):
    assert read_stage(text, "", {"GIVEN": "4000"}).ports == (port,)


@pytest.mark.parametrize("written", ['["/a", "/b"]', "/a /b", "['/a', '/b']", "[/a,/b]"])
def test_volumes_are_read_in_each_form(written):
    assert read_stage(f"FROM a\nVOLUME {written}").volumes == ("/a", "/b")


def test_a_value_that_doubles_in_each_line_stays_small():
    stage = read_stage("FROM a\nENV A=a\n" + "ENV A=$A$A\n" * 25)
    assert len(stage.environment["A"]) < 5000


@pytest.mark.parametrize("text", ["", "FROM", "EXPOSE 1", "FROM a\nENV\nCOPY a\nWORKDIR\nVOLUME [", 'FROM a\nENV A="'])
def test_a_broken_file_declares_nothing(text):
    stage = read_stage(text)
    assert (stage.ports, stage.volumes, stage.copies) == ((), (), ())


@pytest.mark.parametrize(
    ("lines", "places", "folders"),
    [
        ("WORKDIR /srv\nWORKDIR app\nCOPY --chown=1 . .", ["/srv/app/db/a.db"], {"/srv/app"}),
        ('ENV HOME=/app\nCOPY [".", "$HOME"]', ["/app/db/a.db"], {"/app"}),
        ("COPY ./db/ /data", ["/data/a.db"], set()),
        ("WORKDIR /app\nCOPY db/*.db ./", ["/app/a.db"], {"/app"}),
        ("COPY . .", ["db/a.db"], set()),
        ("WORKDIR /data\nCOPY --from=build . /usr/bin/", [], set()),
    ],
)
def test_copies_tell_the_places_of_files_and_of_code(lines, places, folders):
    stage = read_stage(f"FROM a\n{lines}")
    assert list(copied_to(stage, "db/a.db")) == places
    assert set(code_folders(stage)) == folders


def test_inputs_pass_through_the_stages_that_are_used():
    text = (
        "FROM a\nCOPY src .\nFROM a AS unused\nCOPY . .\nFROM b\nCOPY --from=0 /a /a\nRUN --mount=src=lib,dst=/a make"
    )
    assert read_stage(text).inputs == ("src", "lib")
