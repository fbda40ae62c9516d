"""The Dockerfile of a Node or Python project, and the refusal of every other project."""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from skep.installation.dockerfile import read_stages
from skep.installation.runtimes.arguments import public_arguments
from skep.installation.runtimes.choice import plan_runtime
from skep.installation.runtimes.commands import start_words
from skep.installation.runtimes.runtime import Runtime, dockerfile_text
from skep.model.errors import RefusedError
from tests.git import commit

Files = Mapping[str, str | bytes]
Plan = Callable[..., Runtime]

ROOT = Path(__file__).parents[2]

GUNICORN = "gunicorn shop.wsgi"
PIP = {"requirements.txt": "gunicorn==23.0.0\n"}
UV = {"pyproject.toml": '[project]\nname = "shop"\n', "uv.lock": ""}
MANAGE = 'import django, os\nos.environ.setdefault("DJANGO_SETTINGS_MODULE", "shop.settings")\n'
DJANGO = PIP | {"manage.py": MANAGE, "shop/wsgi.py": MANAGE, "shop/settings.py": 'STATIC_ROOT = "static"\n'}


def node(scripts: Mapping[str, str] | None = None, **fields: object) -> dict[str, str]:
    package = {"scripts": {"start": "node index.js", **(scripts or {})}, **fields}
    return {"package.json": json.dumps(package), "package-lock.json": "{}"}


def write(folder: Path, files: Files) -> None:
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content.encode() if isinstance(content, str) else content)


@pytest.fixture
def plan(tmp_path: Path) -> Plan:
    def plan(files: Files, command: str | None = None, *sample_names: str) -> Runtime:
        write(tmp_path, files)
        before = sorted(tmp_path.rglob("*"))
        runtime = plan_runtime(tmp_path, command, sample_names)
        assert sorted(tmp_path.rglob("*")) == before
        return runtime

    return plan


def steps(runtime: Runtime) -> list[str]:
    return [line for line in runtime.dockerfile.splitlines() if not line.startswith("#")]


def refusal(plan: Plan, files: Files, command: str | None = None) -> str:
    with pytest.raises(RefusedError) as caught:
        plan(files, command)
    assert str(caught.value).isprintable()
    assert len(str(caught.value)) < 500
    return str(caught.value)


# --- Node ---------------------------------------------------------------------------------------------------------


def test_node_gets_its_source_before_the_install_and_is_never_pruned(plan: Plan) -> None:
    runtime = plan(node({"build": "tsc"}), None, "VITE_API", "DATABASE_URL")
    assert steps(runtime) == [
        "FROM node:24",
        "RUN install -d -o node -g node /app",
        "USER 1000:1000",
        "WORKDIR /app",
        "ENV NODE_ENV=production PATH=/app/node_modules/.bin:$PATH",
        "ENV npm_config_script_shell=/bin/bash",
        "COPY --chown=1000:1000 . .",
        "ARG VITE_API",
        "RUN npm ci --include=dev",
        "RUN npm run build",
        'CMD ["npm", "start"]',
    ]
    assert (runtime.command, runtime.arguments, runtime.notes) == (("npm", "start"), ("VITE_API",), ())
    assert "syntax" not in runtime.dockerfile


@pytest.mark.parametrize(
    ("fields", "lock", "version"),
    [
        ({}, "lockfileVersion: '9.0'", "10"),
        ({}, "lockfileVersion: '6.0'", "8"),
        ({}, "lockfileVersion: 5.4", "7"),
        ({"engines": {"pnpm": "^9.1.0"}}, "lockfileVersion: '9.0'", "9"),
        ({"packageManager": "pnpm@9.15.4+sha512.b2dc20e2"}, "lockfileVersion: '9.0'\n" + "#" * 2**21, "9.15.4"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_pnpm_has_a_version_that_reads_the_lock(plan: Plan, fields: dict, lock: str, version: str) -> None:
    runtime = plan({"package.json": node(**fields)["package.json"], "pnpm-lock.yaml": lock})
    assert f"RUN npm install -g pnpm@{version}" in steps(runtime)
    assert "RUN pnpm install --prod=false --frozen-lockfile" in steps(runtime)


def test_a_project_without_a_lock_is_installed_with_a_note(plan: Plan) -> None:
    runtime = plan({"package.json": "{}", "server.js": ""})
    assert steps(runtime)[-2:] == ["RUN npm install --include=dev", 'CMD ["node", "server.js"]']
    assert "no lock file" in runtime.notes[0]


def test_only_public_variables_reach_the_build(plan: Plan) -> None:
    names = ("NEXT_PUBLIC_URL", "VITE_KEY", "VITE_CLIENT_SECRET", "SECRET_KEY", "VITE_A\nRUN false", "VITE_B=1")
    runtime = plan(node(), None, *names)
    assert runtime.arguments == ("NEXT_PUBLIC_URL", "VITE_KEY")
    assert [step for step in steps(runtime) if "VITE" in step or "SECRET" in step] == ["ARG VITE_KEY"]
    assert runtime.notes[0].startswith("the build does not get VITE_CLIENT_SECRET,")


def test_an_own_dockerfile_gets_its_public_arguments() -> None:
    text = "FROM node\narg VITE_A=1 \\\r\n  NEXT_PUBLIC_B\nARG NPM_TOKEN\nARG VITE_PASSWORD\n# ARG VITE_OLD\n"
    assert public_arguments(text) == ("NEXT_PUBLIC_B", "VITE_A")


# --- Python -------------------------------------------------------------------------------------------------------


def test_django_collects_its_static_files_with_placeholders_on_one_line(plan: Plan) -> None:
    runtime = plan(DJANGO, GUNICORN, "SHOP_SECRET_KEY", "STRIPE_TOKEN", "$(id)_SECRET_KEY")
    assert [step for step in steps(runtime) if not step.startswith(("RUN printf", " "))] == [
        "FROM python:3.13",
        "RUN useradd --uid 1000 --create-home app && install -d -o app -g app /app",
        "USER 1000:1000",
        "WORKDIR /app",
        "ENV PYTHONUNBUFFERED=1 VIRTUAL_ENV=/app/.venv PATH=/app/.venv/bin:$PATH",
        "ENV FORWARDED_ALLOW_IPS=*",
        "COPY --chown=1000:1000 requirements.txt ./",
        "RUN python -m venv .venv && pip install --no-cache-dir -r requirements.txt",
        "COPY --chown=1000:1000 . .",
        "RUN SECRET_KEY=only-for-the-build DJANGO_SECRET_KEY=only-for-the-build "
        "DATABASE_URL=postgres://build@localhost/build SHOP_SECRET_KEY=only-for-the-build "
        "python manage.py collectstatic --noinput",
        'CMD ["drain-gunicorn", "gunicorn", "shop.wsgi"]',
    ]
    assert (runtime.offered_release, runtime.notes) == ("python manage.py migrate --noinput", ())


def test_the_keys_that_the_settings_demand_get_placeholders(plan: Plan) -> None:
    settings = (
        'STATIC_ROOT = "static"\nA = os.environ["MAIL_KEY"]\nB = env(\'PAY_TOKEN\')\n'
        'C = env("S3_KEY", default="")\nif C:\n    D = os.environ["S3_SECRET"]\n'
    )
    line = steps(plan(DJANGO | {"shop/settings.py": settings}, GUNICORN))[-2]
    assert "MAIL_KEY=only-for-the-build PAY_TOKEN=only-for-the-build python" in line
    assert "S3" not in line


def test_a_python_image_builds_the_assets_before_it_collects_them(plan: Plan) -> None:
    runtime = plan(DJANGO | node({"build": "vite build"}, engines={"node": "22.x"}), GUNICORN, "VITE_API")
    assert [stage.base for stage in read_stages(runtime.dockerfile).values()] == ["node:22", "python:3.13"]
    assert steps(runtime)[-5:-2] == [
        "ARG VITE_API",
        "RUN npm ci --include=dev",
        "RUN NODE_ENV=production npm run build",
    ]
    assert "collectstatic" in steps(runtime)[-2]
    assert (runtime.arguments, runtime.notes) == (("VITE_API",), ())


def test_a_start_through_poetry_is_told_to_drop_it(plan: Plan) -> None:
    assert "Remove `poetry run`" in refusal(plan, PIP, f"poetry run {GUNICORN}")


@pytest.mark.parametrize("is_on", [True, False])
def test_the_release_check_fails_while_debug_is_on(plan: Plan, tmp_path: Path, is_on: bool) -> None:
    shell = {
        "manage.py": "import django, sys\nexec(sys.argv[-1])\n",
        "django/conf.py": f"class settings: DEBUG = {is_on}",
    }
    check = plan(DJANGO | shell, GUNICORN).release_check
    env = {"PATH": f"{Path(sys.executable).parent}:{os.defpath}"}
    done = subprocess.run(["sh", "-c", check], cwd=tmp_path, env=env, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr[:11]) == ((1, "DEBUG is on") if is_on else (0, ""))


def test_django_in_a_subfolder_is_managed_with_the_settings_of_its_server(plan: Plan) -> None:
    files = {"src/manage.py": MANAGE, "src/shop/wsgi.py": MANAGE.replace("shop.settings", "shop.live")}
    runtime = plan(PIP | files | {"src/shop/live.py": "# STATIC_ROOT = 1"}, "gunicorn --chdir src shop.wsgi")
    assert steps(runtime)[-2] == "ENV DJANGO_SETTINGS_MODULE=shop.live"
    assert runtime.offered_release == "python src/manage.py migrate --noinput"
    assert runtime.notes == ("the settings have no STATIC_ROOT, so the image collects no static files",)


@pytest.mark.parametrize(
    ("files", "release"),
    [
        (PIP | {"manage.py": "import flask"}, ""),
        (PIP | {"alembic.ini": ""}, "alembic upgrade head"),
        (node({"migrate": "prisma migrate dev"}) | {"prisma/migrations/1/a.sql": ""}, "prisma migrate deploy"),
        (node({"db:migrate": "drizzle-kit migrate"}), "npm run db:migrate"),
    ],
)
def test_other_projects_get_their_own_migration_and_no_check(plan: Plan, files: Files, release: str) -> None:
    runtime = plan(files, "./serve")
    assert (runtime.offered_release, runtime.release_check) == (release, "")


@pytest.mark.parametrize("line", ["-r base.txt", "-e .", ".", "vendor/a.whl", "a @ file:///app/a", "--requirement=b"])
def test_requirements_that_name_files_get_the_source_first(plan: Plan, line: str) -> None:
    assert steps(plan({"requirements.txt": f"a\n{line}\n"}, GUNICORN))[-3] == "COPY --chown=1000:1000 . ."


def test_uv_installs_from_its_lock(plan: Plan) -> None:
    pyproject = UV["pyproject.toml"] + '[tool.uv]\nrequired-version = ">=0.8"\n'
    runtime = plan(UV | PIP | {"pyproject.toml": pyproject}, GUNICORN)
    assert [step for step in steps(runtime) if " uv " in step or "'uv" in step] == [
        "RUN pip install --no-cache-dir 'uv>=0.8'",
        "RUN uv sync --no-default-groups --frozen --no-install-project",
        "RUN uv sync --no-default-groups --locked",
    ]


@pytest.mark.parametrize(
    ("files", "command", "language"),
    [
        (PIP | node(), GUNICORN, "Python"),
        (PIP | node(), "npm start", "Node"),
        (PIP | node(), None, "Node"),
        (PIP | node(), f"npm run css && {GUNICORN}", "Python"),
    ],
)
def test_the_start_command_decides_between_two_languages(plan: Plan, files: Files, command: str, language: str) -> None:
    runtime = plan(files, command)
    assert runtime.summary.startswith(language)
    assert any("has no Node" in note for note in runtime.notes) == (language == "Python")


def test_the_reference_shows_the_written_steps(plan: Plan) -> None:
    page = (ROOT / "docs/reference/dockerfiles.md").read_text()
    for runtime in (plan(PIP, GUNICORN), plan(node({"build": "tsc"}))):
        assert "\n".join(["```dockerfile", *steps(runtime), "```"]) in page


# --- versions -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("wish", "major"),
    [
        *(("20", 20), ("v22.11.0", 22), ("20.x", 20), ("^18.17.0", 18), ("~20.9", 20), (">=18", 24), ("*", 24)),
        *((">= 18.0.0 <23", 22), ("18 || 20 || 22", 22), ("^20.19.0 || >=22.12.0", 24), ("18 - 20", 20)),
        *((">=26", 26), (">24", 25), ("<24.0.0", 23), ("22.x.x", 22), ("", 24)),
    ],
)
def test_node_has_the_default_or_the_nearest_version_of_a_range(plan: Plan, wish: str, major: int) -> None:
    assert steps(plan(node(engines={"node": wish})))[0] == f"FROM node:{major}"


@pytest.mark.parametrize(
    ("wish", "minor"),
    [
        *((">=3.9", 13), (">=3.10,<3.13", 12), ("~=3.11", 13), ("~=3.11.2", 11), ("==3.12.*", 12), (">=3.14", 14)),
        *((">=3.9, !=3.13.*", 12), (">3.13", 13), ("<=3.12", 12), (">=3.12.4,<4", 13), (">=3.14.0rc1", 14)),
    ],
)
def test_python_has_the_default_or_the_nearest_version_of_a_range(plan: Plan, wish: str, minor: int) -> None:
    files = {"pyproject.toml": f'[project]\nrequires-python = "{wish}"'}
    assert steps(plan(files, GUNICORN))[0] == f"FROM python:3.{minor}"


@pytest.mark.parametrize(
    ("files", "image"),
    [
        (node(engines={"node": ">=18"}) | {".nvmrc": "# ours\r\nv20.11.1\r\n"}, "node:20"),
        (node() | {".nvmrc": "lts/jod"}, "node:22"),
        (node() | {".nvmrc": "lts/*"}, "node:24"),
        (node() | {".node-version": "22\r\n".encode("utf-16")}, "node:22"),
        (node(volta={"node": "20.1.0"}), "node:20"),
        (node() | {".tool-versions": "python 3.12.1\nnodejs 22.1.0\n"}, "node:22"),
        (PIP | {".tool-versions": "nodejs 22.1.0\npython 3.12.1 3.11.0\n"}, "python:3.12"),
        (PIP | {"pyproject.toml": '[tool.poetry.dependencies]\npython = "~3.11"'}, "python:3.11"),
        (PIP | {"Pipfile": '[requires]\r\npython_version = "3.10"\r\n'}, "python:3.10"),
        (PIP | {"runtime.txt": "python-3.11.9\n"}, "python:3.11"),
        (PIP | {"runtime.txt": "python-3.11.9", ".python-version": "\ufeff3.14\n"}, "python:3.14"),
    ],
)
def test_a_version_file_outranks_a_range(plan: Plan, files: Files, image: str) -> None:
    assert steps(plan(files, "./serve"))[0] == f"FROM {image}"


# --- start commands -----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("gunicorn 'a.b:c' --name \"my shop\"", ("gunicorn", "a.b:c", "--name", "my shop")),
        ("gunicorn a --bind=0.0.0.0:80", ("gunicorn", "a", "--bind=0.0.0.0:80")),
        *((line, ("bash", "-c", line)) for line in ("a --port $PORT", "a && b", "A=1 b", "exec a", "a\nb", "a *.js")),
    ],
)
def test_only_shell_syntax_gets_a_shell(line: str, words: tuple[str, ...]) -> None:
    assert start_words(line) == words


@pytest.mark.parametrize(
    ("line", "drains"),
    [
        *((line, True) for line in (GUNICORN, "uv run gunicorn a", "migrate && gunicorn a -b :$PORT")),
        *((line, False) for line in ("uvicorn a", "./serve", "sh -c 'gunicorn a'", "gunicorn a|tee", "gunicorn a; b")),
    ],
)
def test_only_a_gunicorn_that_gets_the_signal_is_drained(plan: Plan, line: str, drains: bool) -> None:
    """Any other first process may ignore SIGTERM and go on serving. As the script's child, it would end at once."""
    dockerfile = plan(PIP, line).dockerfile
    assert ('CMD ["drain-gunicorn", ' in dockerfile, "/bin/drain-gunicorn" in dockerfile) == (drains, drains)


@given(st.text())
def test_a_command_adds_no_line_to_a_dockerfile(line: str) -> None:
    try:
        words = start_words(line)
    except RefusedError:
        return
    _, first, last = dockerfile_text(["FROM node:24"], words).splitlines()
    assert (first, json.loads(last.removeprefix("CMD "))) == ("FROM node:24", list(words))


def test_a_projects_text_adds_no_step(plan: Plan) -> None:
    pyproject = UV["pyproject.toml"] + '[tool.uv]\nrequired-version = "1\'\\nFROM other"\n'
    files = {"pyproject.toml": pyproject, "a\nFROM other/manage.py": MANAGE}
    runtime = plan(UV | files, "serve\nFROM other")
    assert [stage.base for stage in read_stages(runtime.dockerfile).values()] == ["python:3.13"]
    assert "other" not in "".join(steps(runtime)[:-1])


@pytest.mark.parametrize(
    "start",
    [
        *("next dev", "vite", "vite preview --host", "NODE_ENV=x npx nodemon a.js", "react-scripts start"),
        *("tsx watch a.ts", "node --watch a.js", "npm run dev", "tsc && cross-env A=1 ./node_modules/.bin/ng serve"),
    ],
)
def test_a_development_server_in_a_script_is_refused(plan: Plan, start: str) -> None:
    message = refusal(plan, node({"start": start, "dev": "pnpm start && next dev"}))
    assert "is a development server" in message
    assert "Procfile" in message


@pytest.mark.parametrize(
    "command",
    ["python manage.py runserver 0:80", "uv run fastapi dev", "python3 -m flask --app a run", "uvicorn a:b --reload"],
)
def test_a_development_server_of_python_is_refused(plan: Plan, command: str) -> None:
    assert "is a development server" in refusal(plan, PIP, command)


@pytest.mark.parametrize("start", ["next start -p $PORT", "vite build && node dev", "tsx a.ts", "npm start"])
def test_a_server_for_production_is_accepted(plan: Plan, start: str) -> None:
    assert plan(node({"start": start})).command == ("npm", "start")


def test_the_platforms_command_outranks_a_start_script_for_developers(plan: Plan) -> None:
    assert plan(node({"start": "nodemon"}), "node dist/a.js").command == ("node", "dist/a.js")


@pytest.mark.parametrize(
    ("files", "command", "note"),
    [
        (PIP, "uvicorn a:b --port $PORT", "--host 0.0.0.0"),
        (PIP, "celery worker & gunicorn a", "SIGTERM"),
        (PIP, "migrate && gunicorn a 2>&1", "Put `exec` before"),
        (PIP, "sh -c 'gunicorn a'", "Put `exec` before"),
        (node({"start": "node a | pino-pretty"}), None, "several processes"),
        (DJANGO | {"shop/wsgi.py": MANAGE.replace(".settings", ".dev")}, GUNICORN, "the server use shop.dev"),
        (node({"build": "prisma migrate deploy && next build"}), None, "reaches no database"),
        (node({"build": "a", "heroku-postbuild": "b"}), None, "heroku-postbuild"),
        (node() | {"yarn.lock": ""}, None, "does not read yarn.lock"),
        (node({"heroku-prebuild": "a"}), None, "heroku-prebuild"),
        (node() | {".npmrc": "//npm.example.org/:_authToken=abc\r\n"}, None, "every host can read the login"),
        (node() | {".npmrc": '# _auth=a\n//npm.example.org/:_authToken="${A}"'}, None, "does not get the variable"),
        (PIP | {"poetry.lock": ""}, GUNICORN, "does not read poetry.lock"),
        (PIP | node({"build": "vite build"}, packageManager="yarn@4.1.0"), GUNICORN, "has no Node"),
        (node() | {".env.production": ""}, None, "!.env.production"),
    ],
)
def test_a_likely_surprise_gets_a_note(plan: Plan, files: Files, command: str | None, note: str) -> None:
    (only,) = plan(files, command).notes
    assert note in only


@pytest.mark.parametrize("command", ["a >log && b", "exec a 2>&1", "sh -c 'exec a'", "a --format '%h | %r'"])
def test_a_command_that_passes_sigterm_on_gets_no_note(plan: Plan, command: str) -> None:
    assert plan(PIP, command).notes == ()


# --- the ignore file ----------------------------------------------------------------------------------------------


def test_the_ignore_file_has_the_projects_lines_before_the_fixed_ones(plan: Plan) -> None:
    lines = plan(node() | {".dockerignore": "\ufeffdocs\r\n!.env\r\n"}).dockerignore.splitlines()
    rules = [line for line in lines if line and not line.startswith("#")]
    assert rules == ["docs", "!.env", ".git", ".skep", "**/.env*", "**/node_modules", "**/.venv", "**/__pycache__"]


def test_files_that_git_ignores_stay_out_of_the_image_and_of_the_plan(plan: Plan, tmp_path: Path) -> None:
    ignored = {"db.sqlite3": "", "media/a": "", "shop/[x].py": "", ".python-version": "my-env", ".env": ""}
    write(tmp_path, DJANGO | ignored | {".gitignore": "db.sqlite3\nmedia\n*].py\n.python-version\n.env\n"})
    commit(tmp_path)
    lines = plan({"env/pyvenv.cfg": ""}, GUNICORN).dockerignore.splitlines()
    assert lines[1:7] == [".python-version", "db.sqlite3", "env", "media", r"shop/\[x\].py", ""]


def test_a_repository_that_ignores_the_whole_project_hides_nothing(tmp_path: Path) -> None:
    write(tmp_path, {".gitignore": "shop\n"})
    commit(tmp_path)
    write(tmp_path / "shop", node())
    assert plan_runtime(tmp_path / "shop", None, ()).summary == "Node 24 with npm"


# --- refusals -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("files", "way_on"),
    [
        (node({"start": "vite"}) | {"composer.json": "", "artisan": ""}, "vendor/bin/dockerfile-laravel generate"),
        (node() | {"Gemfile": "", "bin/rails": ""}, "bin/rails generate dockerfile"),
        *((node() | {file: ""}, "docker init") for file in ("composer.json", "go.mod", "pom.xml")),
        (node() | {"build.gradle.kts": ""}, "Write a Dockerfile"),
        (node() | {"mix.exs": ""}, "mix phx.gen.release --docker"),
        (node(workspaces=["apps/*"]), "subfolder"),
        (node() | {"pnpm-workspace.yaml": "packages: [apps/*]"}, "subfolder"),
        (UV | {"pyproject.toml": '[tool.uv.workspace]\nmembers = ["a"]'}, "subfolder"),
        ({"package.json": "{}", "yarn.lock": ""}, "Yarn"),
        (node(packageManager="bun@1.2.0"), "Bun"),
        (node({"start": "yarn serve"}), "Yarn"),
        ({"pyproject.toml": "[project]", "poetry.lock": ""}, "poetry export -o requirements.txt"),
        ({"Pipfile": ""}, "`pipenv requirements > requirements.txt`"),
        ({"pyproject.toml": "[tool.ruff]"}, "lists its dependencies"),
        ({"package.json": "{}"}, "static site"),
        (node({"start": "nest start", "start:prod": "node dist/main"}), "`web: npm run start:prod`"),
        (DJANGO, "`web: gunicorn shop.wsgi`"),
        (PIP, "`web: uvicorn"),
        ({"api/requirements.txt": "", "site/package.json": "", "docs/a": ""}, "subfolder that has one: api, site"),
        ({"index.html": ""}, "static site"),
        ({}, "Write a Dockerfile"),
    ],
)
def test_a_refusal_names_the_way_on(plan: Plan, files: Files, way_on: str) -> None:
    assert way_on in refusal(plan, files)


@pytest.mark.parametrize("settings", ["onlyBuiltDependencies: [sharp]", "packages: ['.']", ""])
def test_the_settings_of_pnpm_are_no_workspace(plan: Plan, settings: str) -> None:
    assert plan(node() | {"pnpm-lock.yaml": "", "pnpm-workspace.yaml": settings}).summary == "Node 24 with pnpm"


@pytest.mark.parametrize(
    ("file", "content", "cause"),
    [
        ("package.json", "", "not valid JSON"),
        ("package.json", '{"a": 1,}', "line 1 column"),
        ("package.json", "[]", "must be a mapping"),
        ("package.json", "[" * 100_000, "nested too deeply"),
        ("package.json", " " * 2**21, "larger than 1 MiB"),
        ("package.json", b'{"a": "\xff"}', "not UTF-8"),
        ("package.json", '{"scripts": []}', "scripts: must be a mapping"),
        ("package.json", '{"scripts": {"start": 1}}', "scripts.start: must be a string"),
        ("package.json", node(engines={"node": 20})["package.json"], "engines.node: must be a string"),
        ("package.json", node(engines={"node": "20\nRUN false"})["package.json"], "is not a version of Node"),
        ("package.json", node(engines={"node": "0.10.x"})["package.json"], "no Dockerfile for Node `0.10.x`"),
        ("package.json", node(packageManager="pnpm@9\nRUN false")["package.json"], "packageManager"),
        ("pnpm-workspace.yaml", "a: [", "not valid YAML"),
        ("pnpm-workspace.yaml", "packages: 1", "must be a list"),
        (".nvmrc", "\x1b[31m" + "9" * 5000, "is not a version of Node"),
        (".nvmrc/file", "", "Is a directory"),
        (".dockerignore", b"a\xff", "not UTF-8"),
        ("pyproject.toml", "[project", "not valid TOML"),
        ("pyproject.toml", "a = " + "[" * 100_000, "nested too deeply"),
        ("pyproject.toml", "project = 1", "project: must be a mapping"),
        ("pyproject.toml", "[project]\nrequires-python = 3.12", "requires-python: must be a string"),
        (".python-version", "my-env", "is not a version of Python"),
        ("runtime.txt", "python-2.7.18", "no Dockerfile for Python"),
    ],
    ids=lambda value: ascii(value)[:30],
)
def test_a_damaged_file_gets_one_message_with_its_name_and_the_cause(
    plan: Plan, file: str, content: str | bytes, cause: str
) -> None:
    is_python = file in ("pyproject.toml", ".python-version", "runtime.txt")
    message = refusal(plan, (PIP if is_python else node()) | {file: content}, GUNICORN if is_python else None)
    assert file.removesuffix("/file") in message
    assert cause in message


def test_a_pipe_or_a_link_out_of_the_project_is_not_read(plan: Plan, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / ".nvmrc")
    assert refusal(plan, node()) == "can't read .nvmrc: it is not a regular file"
    (tmp_path / ".node-version").symlink_to(__file__)
    assert refusal(plan, {}) == "can't read .node-version: it is outside the project's folder"
