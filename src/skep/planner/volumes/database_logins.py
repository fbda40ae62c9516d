"""Finds the changes of variables that only a database's first start reads, such as `POSTGRES_PASSWORD`.

The server keeps the password in its files. A new value therefore reaches only its clients and skep's dumps, and locks
both out. So such a change is blocked, unless the running server accepts a login with the new values. A user who has
first changed the password in the database passes without a flag.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from skep.model import suggest
from skep.model.builds.builds import is_build
from skep.model.databases.database_images import server_in
from skep.model.databases.databases import port_of
from skep.model.databases.servers.record import SETTING
from skep.model.docker.exec import ExecRequest
from skep.model.spec import WorkloadSpec
from skep.model.stacks.risks import Risk, RiskKind
from skep.planner.explain.object_problems import listing
from skep.planner.render.data_mounts import files_of, target_of
from skep.planner.volumes.sharing import database_files

ACCEPTED = "accepted"
"""The last line of a login that has succeeded."""

_READ_LOGIN = f"""{SETTING}
user=$(skep_setting SKEP_USER) && password=$(skep_setting SKEP_PASSWORD) && name=$(skep_setting SKEP_DATABASE) || exit
host=$(cat /etc/hostname) || exit
"""
"""The values come in the environment, which no list of processes or of Docker's events shows.

The images may trust every login from their own loopback address or socket, so the clients use the container's name.
"""

_POSTGRES_LOGIN = """
: "${user:=postgres}"
PGPASSWORD=$password psql -Xwq -h "$host" ${SKEP_PORT:+-p "$SKEP_PORT"} -U "$user" -d "${name:-$user}" -c '' || exit
"""
_MYSQL_LOGIN = """
if command -v mariadb >/dev/null; then set -- mariadb --no-defaults --skip-ssl-verify-server-cert
else set -- mysql --no-defaults; fi
[ "${user:=root}@${MARIADB_ROOT_HOST-}${MYSQL_ROOT_HOST-}" != root@localhost ] || host=localhost
MYSQL_PWD=$password "$@" -h "$host" ${SKEP_PORT:+-P "$SKEP_PORT"} -u "$user" ${name:+-D "$name"} -e 'do 1' || exit
"""
_MONGO_LOGIN = """
export user password
mongosh --quiet --host "$host" ${SKEP_PORT:+--port "$SKEP_PORT"} "${name:-admin}" \\
    --eval 'db.auth(process.env.user, process.env.password)' || exit
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Account:
    """An account that an image creates at its first start. Of each list of variables, the first that is set counts.

    login: a script that exits unless the server accepts `$user` with `$password` for the database `$name`.
    statement: changes the password.
    client: the command that takes the statement. Both have the placeholders USER and PASSWORD.
    """

    user: tuple[str, ...] = ()
    password: tuple[str, ...]
    database: tuple[str, ...] = ()
    login: str
    statement: str
    client: str

    @property
    def script(self) -> str:
        return f"{_READ_LOGIN}{self.login}echo {ACCEPTED}"


ACCOUNTS = (
    Account(
        user=("POSTGRES_USER", "POSTGRESQL_USERNAME"),
        password=("POSTGRES_PASSWORD", "POSTGRESQL_PASSWORD"),
        database=("POSTGRES_DB", "POSTGRESQL_DATABASE"),
        login=_POSTGRES_LOGIN,
        statement="ALTER USER CURRENT_USER PASSWORD 'PASSWORD';",
        client="psql -U USER postgres",
    ),
    Account(
        password=("MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD"),
        login=_MYSQL_LOGIN,
        statement="ALTER USER 'root'@'%' IDENTIFIED BY 'PASSWORD', 'root'@'localhost' IDENTIFIED BY 'PASSWORD';",
        client="mysql -u root -p",
    ),
    Account(
        user=("MARIADB_USER", "MYSQL_USER"),
        password=("MARIADB_PASSWORD", "MYSQL_PASSWORD"),
        database=("MARIADB_DATABASE", "MYSQL_DATABASE"),
        login=_MYSQL_LOGIN,
        statement="ALTER USER 'USER'@'%' IDENTIFIED BY 'PASSWORD';",
        client="mysql -u root -p",
    ),
    Account(
        user=("MONGO_INITDB_ROOT_USERNAME",),
        password=("MONGO_INITDB_ROOT_PASSWORD",),
        login=_MONGO_LOGIN,
        statement="db.getSiblingDB('admin').changeUserPassword('USER', 'PASSWORD')",
        client="mongosh -u USER",
    ),
)


@dataclass(frozen=True, slots=True)
class _Setting:
    """A variable's `value`, or the `file` that its `_FILE` names. `source` is the secret or config with that file."""

    variable: str = field(default="", compare=False)
    value: str = field(default="", repr=False)
    file: str = ""
    source: str = ""


@dataclass(frozen=True, slots=True)
class LoginChange:
    """The changed `variables` of one account of the database `spec`, which has run as `old` so far.

    login: tries the new values in a container of `old`. None if one of them is in a secret that the request lacks.
    """

    spec: WorkloadSpec
    old: WorkloadSpec
    variables: Sequence[str]
    login: ExecRequest | None
    remedy: str

    @property
    def risk(self) -> Risk:
        cause = (
            f"the clients and backups of {self.spec.name} would be locked out: it reads {listing([*self.variables])} "
            "only at its first start, and skep could not log in with the changed settings"
        )
        path = f"services.{self.spec.stack.service}.environment" if self.spec.stack else "Env"
        return Risk(RiskKind.DATABASE_LOGIN, cause, path, (self.spec.name,), remedy=self.remedy)


def login_changes(
    wanted: Sequence[WorkloadSpec], running: Sequence[WorkloadSpec], contents: Mapping[str, bytes]
) -> Iterator[LoginChange]:
    """The changed accounts of the databases that keep their files. `contents` are those of the request's secrets.

    A database is known by its files, since its service may get another name in the same change.
    """
    for spec in filter(is_server, wanted):
        files = database_files(spec)
        earlier = [old for old in running if is_server(old) and files & database_files(old)]
        if earlier:
            old = next((old for old in earlier if old.name == spec.name), earlier[0])
            yield from filter(None, (_change(account, old, spec, contents) for account in ACCOUNTS))


def is_server(spec: WorkloadSpec) -> bool:
    """Whether the workload can be a database's server. A job with the same image and volume is a client."""
    has_image = server_in(spec.image) or is_build(spec.image) or (spec.stack and spec.stack.options.database)
    return bool(has_image) and not (spec.schedule or spec.restart.is_one_shot)


def _change(
    account: Account, old: WorkloadSpec, new: WorkloadSpec, contents: Mapping[str, bytes]
) -> LoginChange | None:
    """The change of one account, if any. Without a password, the new spec makes no claim about it."""
    lists = {"SKEP_USER": account.user, "SKEP_PASSWORD": account.password, "SKEP_DATABASE": account.database}
    before = {name: _setting(old, variables) for name, variables in lists.items()}
    after = {name: _setting(new, variables) for name, variables in lists.items()}
    changed = [name for name in lists if before[name] != after[name]]
    if not (changed and after["SKEP_PASSWORD"].variable):
        return None
    env = [f"SKEP_PORT={port_of((*old.command, *old.args))}"]
    is_known = True
    for name, setting in after.items():
        if setting.file and name not in changed:
            env.append(f"{name}_FILE={setting.file}")
        else:
            is_known &= not setting.file or setting.source in contents
            content = contents.get(setting.source, b"").decode(errors="replace").rstrip("\n")
            env.append(f"{name}={setting.value or content}")
    login = ExecRequest(("sh", "-c", account.script), env=tuple(env))
    remedy = _password_remedy(account, old, after["SKEP_USER"].variable, after["SKEP_PASSWORD"].variable)
    if changed != ["SKEP_PASSWORD"]:
        remedy = "Keep the earlier values, or create that account and database in the server"
    variables = [after[name].variable or before[name].variable for name in changed]
    return LoginChange(new, old, variables, login if is_known else None, remedy)


def _password_remedy(account: Account, old: WorkloadSpec, user: str, password: str) -> str:
    """The steps that change the password in the server. `user` and `password` are the variables that are set."""
    client = account.client if user else account.client.replace("USER", "postgres")
    if server_in(old.image) == "mariadb" or password.startswith("MARIADB_"):
        client = client.replace("mysql", "mariadb")
    command = suggest.execute(old.name, old.stack.stack if old.stack else "", client)
    placeholders = f"Replace PASSWORD by the password that {password} gives after this change"
    if user:
        placeholders += f", and USER by the name from {user}"
    return (
        f"Change the password in the database: open `{command}`, and run the statement `{account.statement}`. "
        f"{placeholders}"
    )


def _setting(spec: WorkloadSpec, variables: Sequence[str]) -> _Setting:
    env = dict(spec.env)
    sources = {target_of(kind, file): file.source for kind, file in files_of(spec)}
    for variable in variables:
        if value := env.get(variable):
            return _Setting(variable, value)
        if file := env.get(f"{variable}_FILE"):
            return _Setting(f"{variable}_FILE", file=file, source=sources.get(file, ""))
    return _Setting()


def login_note(risks: Iterable[Risk]) -> str:
    """The advice for a rollback with these risks, in case that its visitors get errors. Empty without a login."""
    return " ".join(
        f"The rollback has restored a login that {risk.names[0]} may not accept. {risk.remedy}."
        for risk in risks
        if risk.kind is RiskKind.DATABASE_LOGIN
    )
