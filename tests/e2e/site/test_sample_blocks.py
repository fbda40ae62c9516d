"""The guides' samples, without a site: each has a step that takes it, and the comparison notices a changed form."""

import ast
import inspect

import pytest

from tests.e2e.site.pages import DOCS
from tests.e2e.site.samples.blocks import find, form, replaced, samples, without
from tests.e2e.site.samples.chapters import CHAPTERS, Chapter


def taken_by(chapter: Chapter) -> list[tuple[str, str]]:
    """The start of the command and the heading, for each call of `take`."""
    calls = [node for node in ast.walk(ast.parse(inspect.getsource(chapter))) if isinstance(node, ast.Call)]
    found = []
    for call in calls:
        if ast.unparse(call.func) == "reader.take":
            headings = [ast.literal_eval(option.value) for option in call.keywords if option.arg == "under"]
            found.append((ast.literal_eval(call.args[0]), "".join(headings)))
    return found


@pytest.mark.parametrize("chapter", CHAPTERS, ids=lambda chapter: chapter.__name__)
def test_a_chapter_takes_each_sample_of_its_guide_once(chapter):
    page = DOCS / f"{chapter.__name__}.md"
    taken = [find(page, start, under).place for start, under in taken_by(chapter)]
    assert sorted(taken) == [sample.place for sample in samples(page)]


def test_each_page_with_samples_has_a_chapter():
    pages = {page.stem for page in DOCS.rglob("*.md") if samples(page)}
    assert pages == {chapter.__name__ for chapter in CHAPTERS}


def test_times_ids_sizes_and_hosts_are_no_part_of_the_form():
    first = "backup 9c41d2e7 of 2027-01-04 09:30:01Z: 3.1 MiB from host1 in 4 s"
    second = "backup 0a1b2c3d of 2027-02-11 23:59:59Z: 912 KiB from host3\nin 1 min 2 s"
    assert form(first) == form(second)


def test_an_id_that_begins_like_a_duration_is_no_part_of_the_duration_before_it():
    assert form("backed up  8 s  7d4646fbbe7f7d9b") == form("backed up  1m17s  131b94adf613abe5")


def test_a_crash_has_one_form_whether_swarm_or_skep_notices_it():
    assert form("web: a new container has crashed:\n  task: non-zero exit (1)") == form("web: task: non-zero exit (1)")


def test_the_time_in_a_name_is_no_part_of_the_form():
    assert form("run report-20270104-100124-1") == form("run report-20270211-235959-1")
    assert form("web:b20270104-101929-b6df5b0") == form("web:b20270211-104645-68bf360")


@pytest.mark.parametrize("other", ["STACK  STATE\nshop   2/2", "STACK  READY\nshop   1/2", "STACK  READY"])
def test_another_column_count_or_row_is_another_form(other):
    assert form("STACK  READY\nshop   2/2") != form(other)


def test_omitted_lines_become_one_gap():
    assert without("first\nstep 1\nstep 2\nlast", "step") == "first\n…\nlast"


def test_a_table_stays_aligned_with_other_names():
    table = "ADDRESS       STATE\n10.123.45.11  up"
    assert replaced(table, {"10.123.45.": "192.0.2."}) == "ADDRESS       STATE\n192.0.2.11    up"
