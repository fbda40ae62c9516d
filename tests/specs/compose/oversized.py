"""Stack files that would take unbounded time or memory. Each has its files and the error that stops it."""

WEB = "services:\n  web:\n    image: nginx\n"


def _repeat(template: str, times: int) -> str:
    return "".join(template.replace("#", str(at)).replace("@", str(at + 1)) for at in range(times))


OVERSIZED: dict[str, tuple[str, dict[str, str], str]] = {
    "1 MB": (WEB + "# padding\n" * 100_000, {}, "characters of YAML"),
    "dense values": ("x-a: [" + "a," * 200_000 + "]", {}, "YAML keys and values"),
    "dense tags": ("x-a: [" + "!!str &a a," * 40_000 + "]", {}, "YAML keys and values"),
    "dense words": (f"x-a: {'a ' * 100_000}\nx-b: '{'a ' * 100_000}'\nx-c:\n" + "- a\n" * 16_000, {}, "YAML keys and"),
    "dense lines": ("x-a:\n" + " a\n" * 150_000, {}, "lines of YAML"),
    "100 levels": ("".join(" " * level + "a:\n" for level in range(100)), {}, "32 levels"),
    "100,000 brackets": ("[" * 100_000, {}, "32 levels"),
    "10,000 aliases": (f"x-a: &a {'a' * 1000}\n{WEB}    command: [{'*a,' * 10_000}]", {}, "characters after"),
    "aliased services": (
        f"x-a: &a {{image: a, command: [{'a,' * 1000}]}}\nservices:\n" + _repeat("  s#: *a\n", 1000),
        {},
        "values after",
    ),
    "2,000 services": ("x-a: &a {image: a}\nservices:\n" + _repeat("  s#: *a\n", 2000), {}, "1000 services"),
    "merge keys": (f"x-a: &a {{{_repeat('k#: 1,', 1000)}}}\nx-b: {{<<: [{'*a,' * 1000}]}}", {}, "values after"),
    "doubling includes": (
        "include: [i0]",
        {f"i{at}": f"include: [i{at + 1}, i{at + 1}]" for at in range(30)} | {"i30": WEB},
        "1000 files",
    ),
    "long extends": ("services:\n" + _repeat("  s#: {extends: s@}\n", 100), {}, "32 levels"),
    "wide extends": (
        f"{WEB}    command: [{'a,' * 1000}]\n" + _repeat("  s#: {extends: web}\n", 500),
        {},
        "values after",
    ),
    "doubling variables": (WEB, {".env": "V0=a\n" + _repeat("V@=$V#$V#\n", 60)}, "characters after"),
    "nested variables": (f"{WEB}    user: {'${A:-' * 100}{'}' * 100}", {}, "16 levels"),
    "port ranges": (f"{WEB}    ports: [{_repeat('@-9000,', 100)}]", {}, "values after"),
    "unknown keys": (WEB + _repeat("    environment#: 1\n", 1000), {}, "stopped after 200 errors"),
}
