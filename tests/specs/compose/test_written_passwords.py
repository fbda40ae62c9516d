"""Passwords in a Compose file and in settings: where they are found, and that their replacement keeps the rest."""

import pytest

from skep.specs.compose.encrypted_values import is_password
from skep.specs.compose.env_edits import LiteralText, secret_text
from skep.specs.compose.password_texts import passwords_in_settings
from skep.specs.compose.written_passwords import ComposeText, masked

P = "${P:?}"


def service(text: str) -> str:
    return "services:\n  web:\n" + "".join(f"    {line}\n" for line in text.split("\n"))


@pytest.mark.parametrize(
    ("before", "after", "value"),
    [
        ("environment:\n  DB_PASSWORD:   hunter2  # why", f"environment:\n  DB_PASSWORD:   {P}  # why", "hunter2"),
        ("environment:\n  - 'DB_PASS=DB'", f"environment:\n  - 'DB_PASS={P}'", "DB"),
        ("environment: {A_KEY: hunter2, B: 1}", f'environment: {{A_KEY: "{P}", B: 1}}', "hunter2"),
        ("environment: [A_KEY=hunter2]", f'environment: ["A_KEY={P}"]', "hunter2"),
        (
            "environment:\n  A_KEY: &a !!str 0777\n  B_KEY: *a",
            f"environment:\n  A_KEY: &a !!str {P}\n  B_KEY: *a",
            "0777",
        ),
        ("environment:\n  A_KEY: 0777", f"environment:\n  A_KEY: {P}", "511"),
        ("environment:\n  A_KEY: 'it''s $$2'", f'environment:\n  A_KEY: "{P}"', "it's $2"),
        ('environment:\n  A_KEY:\t"a\\x62c"', f'environment:\n  A_KEY:\t"{P}"', "abc"),
        ("environment:\n  A_KEY: |\n    a\n    b\n  B: 1", f'environment:\n  A_KEY: "{P}"\n  B: 1', "a\nb\n"),
        ("environment:\n  A_KEY: one\n    two", f'environment:\n  A_KEY: "{P}"', "one two"),
        ("environment:\n  URL: pg://pg:pg@pg/pg", f"environment:\n  URL: pg://pg:{P}@pg/pg", "pg"),
        ("environment:\n  URL: a://${U:-u}:b@c@db", f"environment:\n  URL: a://${{U:-u}}:{P}@db", "b@c"),
        ("environment:\n  - DSN=u:abc@tcp(db)/a", f"environment:\n  - DSN=u:{P}@tcp(db)/a", "abc"),
        ("environment:\n  C: Host=a;Password=abc;A=1", f"environment:\n  C: Host=a;Password={P};A=1", "abc"),
        ("environment:\n  A_KEY: ${P:-abc}", f"environment:\n  A_KEY: {P}", "abc"),
        ("environment:\n  A_KEY: ${Q:-abc}", f"environment:\n  A_KEY: ${{Q:-{P}}}", "abc"),
        ("environment:\n  U: ${Q:-a://b:c@d}", f"environment:\n  U: ${{Q:-a://b:{P}@d}}", "c"),
        ("command: redis-server --requirepass abc", f"command: redis-server --requirepass {P}", "abc"),
        ("command: [redis-cli, -a, abc]", f'command: [redis-cli, -a, "{P}"]', "abc"),
        ("command: >\n  mysql -u a\n  -pabc", f"command: >\n  mysql -u a\n  -p{P}", "abc"),
    ],
)
@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_only_the_password_changes(before: str, after: str, value: str, line_end: str) -> None:
    text = ComposeText(service(before).replace("\n", line_end))
    [password] = text.passwords()
    assert password.value == value
    replaced = text.replaced({password: "P"})
    assert replaced == service(after).replace("\n", line_end)
    assert ComposeText(replaced).values({"P": value}) == text.values({})


@pytest.mark.parametrize(
    "text",
    [
        "environment: {AUTHENTIK_REDIS__HOST: redis, PASSWORD_FILE: a, TLS_KEY: tls.key, MAX_TOKENS: 4096}",
        "environment: {A_PASSWORD: '', B_PASSWORD: , C_PASSWORD: yes, D_PASSWORD: $A, E_KEY: '{{.Task.ID}}'}",
        "environment: [A_PASSWORD, 'URL=redis://redis:6379/a@b']",
        "command: mysqladmin -p$$PASSWORD --password=$$(cat a) --password-file a --no-password db",
        "secrets: [{source: password}]",
        "invalid: [",
        "'': a",
    ],
)
def test_other_values_are_no_passwords(text: str) -> None:
    assert masked(service(text)) == service(text)


def test_the_masked_text_shows_each_change_but_that_of_a_password() -> None:
    def text(password: str, tag: str) -> str:
        return masked(service(f"image: a:{tag}\nenvironment:\n  A_KEY: {password}\n  B: a://b:{password}@c"))

    assert text("hunter2", "1") == text("other", "1") != text("other", "2")


def test_aliases_are_not_expanded() -> None:
    levels = "".join(f"x-{number + 1}: &a{number + 1} [{f'*a{number}, ' * 9}]\n" for number in range(12))
    assert len(ComposeText(f"x-0: &a0 {{A_KEY: abc}}\n{levels}").passwords()) == 1


@pytest.mark.parametrize(
    ("text", "has_password"),
    [
        ("[db]\nPASSWD = hunter2\r\n", True),
        ("smtp:\n  password: 'hunter2' # why", True),
        ('{"user": "a", "apiKey": "hunter2"}', True),
        ("define( 'DB_PASSWORD', 'hunter2' );", True),
        ("requirepass hunter2", True),
        ("<password>hunter2</password>", True),
        ("CREATE USER a WITH PASSWORD 'hunter2';", True),
        ("url = postgres://a:hunter2@db", True),
        ("source = host=db password=hunter2 port=1", True),
        ("# password = hunter2\npassword =\nuser = a", False),
        ("password: ${PASSWORD}\nsecret: '{{ secret }}'\ntoken = os.environ['A']", False),
        ("proxy_pass http://web;\nssl_certificate_key /etc/a.key;", False),
        ('{"pass": "routes/main", "key": "name"}', False),
        ("CREATE USER a WITH PASSWORD '$PASSWORD';", False),
    ],
)
def test_the_passwords_of_settings_are_found(text: str, has_password: bool) -> None:
    assert passwords_in_settings(text) == ({"hunter2"} if has_password else set())


@pytest.mark.parametrize(
    ("name", "expected"),
    [("AUTHENTIK_REDIS__HOST", False), ("AUTHENTIK_LOG_LEVEL", False), ("AUTHENTIK_SECRET_KEY", True), ("AUTH", True)],
)
def test_the_name_of_a_product_makes_no_password(name: str, expected: bool) -> None:
    assert is_password(name, "redis") == expected


def test_a_doubtful_name_is_a_variable_only_if_skep_wrote_it() -> None:
    assert secret_text(b"GITEA__mailer__PASSWD=\n", is_dotenv=False)
    assert secret_text(b"aHVudGVyMjI=\n", is_dotenv=False) is None
    written = LiteralText("", "").changed({"Password": ""})
    assert secret_text(written.encode(), is_dotenv=False)
    assert LiteralText(written, "").changed({"Password": ""}) == written
