#!/usr/bin/env python3
"""The generated reference, man page and completions are those of the program, and scripts/reference notices what they lack."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from lib import DURAMEN, SOURCE, Node, check, labels, main, skip, temp_folder  # noqa: E402

TEST_LABELS = ["docs"]


def generate(root: str | Path, *flags: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, Path(root, "scripts/reference"), *flags, DURAMEN], capture_output=True, text=True, timeout=300)


@labels("quick")
def test_the_reference_is_up_to_date() -> None:
    done = generate(SOURCE, "--check")
    check(done.returncode == 0, done.stderr)
    pages = "".join(path.read_text() for path in Path(SOURCE, "docs/reference").glob("*.md"))
    with Node(args=["--ranges", 1]) as node:
        names = [name.decode().upper().replace("|", " ") for name in node.client().must("COMMAND", "LIST")]
    check(len(names) > 400 and not [name for name in names if f"\n## {name}\n" not in pages], "a command has no entry")


@labels("long")
def test_old_pages_and_missing_notes_are_noticed() -> None:
    for name, old, new, complaint in (
            ("reference/strings.md", "## GETDEL", "## GETDELL", "update docs/reference/strings.md"),
            ("reference/settings.md", "`512MiB`", "`1GiB`", "update docs/reference/settings.md"),
            ("man/duramen.1.scd", "DURAMEN_LISTEN", "LISTEN", "update docs/man/duramen.1.scd"),
            ("reference/commands.in", "- `NOSCORES`: ", "", "does not explain the option NOSCORES of ZSCAN"),
            ("reference/commands.in", "- `NOSCORES`", "- `NOSCORES`, `FAST`", "'FAST'}, which those commands lack"),
            ("reference/commands.in", "## LTRIM", "## LTRIMM", "LTRIMM is about nothing"),
            ("reference/settings.in", " scrub ", " ", "has scrub"),
            ("reference/settings.in", "## acllog-max-len\n", "", "has acllog-max-len")):
        root = Path(temp_folder())
        for folder in "scripts", "docs/reference", "docs/man":
            shutil.copytree(Path(SOURCE, folder), root / folder)
        path = root / "docs" / name
        path.write_text(path.read_text().replace(old, new))
        done = generate(root, "--check")
        check(done.returncode == 1 and complaint in done.stderr, name, done.stderr)
        if complaint.startswith("update"):
            check(generate(root).returncode == 0 and path.read_text() == Path(SOURCE, "docs", name).read_text(), name)


@labels("long")
def test_the_names_of_redis_change_their_settings() -> None:
    aliases = re.findall(r"^\| `(\S+)` .* The same as \[`(\S+)`\]", Path(SOURCE, "docs/reference/settings.md").read_text(), re.M)
    check(len(aliases) >= 7, aliases)
    with Node(args=["--ranges", 1]) as node:
        client = node.client()
        for alias, name in aliases:
            value = {"loglevel": b"error", "maxmemory-clients": b"77777777"}.get(alias, b"77")
            client.must("CONFIG", "SET", alias, value)
            check(client.must("CONFIG", "GET", name)[1] == value, alias, name)


@labels("long")
def test_the_man_page_compiles() -> None:
    if not shutil.which("scdoc"):
        skip("scdoc is not installed")
    done = subprocess.run(["scdoc"], input=Path(SOURCE, "docs/man/duramen.1.scd").read_text(), capture_output=True, text=True, timeout=60)
    check(done.returncode == 0 and "DURAMEN_CLIENT_MEMORY" in done.stdout and "duramen backup" in done.stdout, done.stderr)


if __name__ == "__main__":
    main()
