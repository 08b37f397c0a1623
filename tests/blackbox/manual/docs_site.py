#!/usr/bin/env python3
"""scripts/docs builds a site that has every page, no broken link or anchor, nothing from outside, and a search that finds things."""

import functools
import json
import os
import re
import shutil
import subprocess
import sys
from html.parser import HTMLParser
from pathlib import Path
from typing import Iterator
from urllib.parse import quote, unquote, urlsplit

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from browser import Browser, find_browser  # noqa: E402
from lib import SOURCE, check, main, skip, temp_folder  # noqa: E402

TEST_LABELS = ["long", "docs"]
# What is left in a page's text if MkDocs has not understood its Markdown: a table, an item, a fence, a link or emphasis.
UNRENDERED = re.compile(r"\| *-{3,} *\||\n *(?:[-*]|1\.) \S|```|\]\([\w#.]|\*\*\w|\\\|")


class Page(HTMLParser):
    def __init__(self, html: str) -> None:
        super().__init__()
        self.ids: set[str] = set()
        self.links: list[str] = []
        self.loads: list[str] = []
        self.prose, self.in_code = "", False
        self.feed(html)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.in_code |= tag == "code"
        self.prose += "~"
        for name, value in attrs:
            if name == "id":
                self.ids.add(value or "")
            elif name in ("href", "src", "srcset", "action", "data"):
                (self.links if tag == "a" else self.loads).append(value or "")

    def handle_endtag(self, tag: str) -> None:
        self.in_code &= tag != "code"

    def handle_data(self, data: str) -> None:
        self.prose += "" if self.in_code else data


def built_site() -> Path:
    if not shutil.which("mkdocs"):
        skip("mkdocs is not installed")
    site = Path(temp_folder(), "site").resolve()
    done = subprocess.run([SOURCE + "/scripts/docs", "--quiet", "-d", site], capture_output=True, text=True, timeout=500)
    check(done.returncode == 0, done.stderr)
    return site


def faults(site: Path) -> Iterator[str]:
    pages = {path: Page(path.read_text()) for path in site.rglob("*.html")}
    resolve = functools.cache(lambda folder, name: Path(os.path.normpath(folder / unquote(name))))
    for path, page in pages.items():
        for address in {*page.links, *page.loads}:
            parts = urlsplit(address)
            target = resolve(path.parent, parts.path) if parts.path else path
            if parts.scheme or parts.netloc:
                if address in page.loads and parts.scheme != "data":
                    yield f"{path.name} loads {address}"
            elif target not in pages and not (target.is_relative_to(site) and target.is_file()):
                yield f"{path.name} links to the missing {address}"
            elif parts.fragment and unquote(parts.fragment) not in pages[target].ids:
                yield f"{path.name} links to the missing anchor {address}"
        yield from (f"{path.name} shows Markdown: {page.prose[found.start():][:50]}" for found in UNRENDERED.finditer(page.prose))
    for path in site.rglob("*"):
        if path.suffix in (".css", ".svg") and re.search(r"""(url\(|@import |href=)["']?(https?:)?//""", path.read_text()):
            yield f"{path.name} loads something from outside"


def test_the_site_has_every_page_and_no_broken_link() -> None:
    site = built_site()
    found = sorted(faults(site))
    check(not found, "\n".join(found))
    navigation = Page((site / "search.html").read_text()).links
    for path in Path(SOURCE, "docs").rglob("*.md"):
        name = str(path.relative_to(Path(SOURCE, "docs")).with_suffix(".html")).replace("README", "index")
        check([link.removeprefix("./") for link in navigation].count(name) == 1, "is not once in the navigation", name)
    check("wal_append" in (site / "source/wal/wal.h.html").read_text() and (site / "CHANGELOG.html").exists())


def test_each_kind_of_fault_is_found() -> None:
    site = Path(temp_folder()).resolve()
    (site / "a.css").write_text("@import 'https://fonts.example/';")
    (site / "a.html").write_text('<p id="here">text\n- item</p><a href="#here"></a><a href="https://example.com/"></a>'
                                 '<a href="#gone"></a><a href="b.html"></a><script src="//cdn.example/a.js"></script>')
    found = sorted(faults(site))
    check(len(found) == 5 and not [fault for fault in found if "#here" in fault or "example.com" in fault], found)


def test_search_finds_commands_and_settings() -> None:
    if not find_browser():
        skip("there is no Chromium")
    site = built_site()
    with Browser() as browser:
        for query, place in (("get", "strings.html#get"), ("JSON.SET", "json.html#jsonset"),
                             ("bucket create", "buckets.html#bucket-create"),
                             ("--log-bytes", "settings.html#log-bytes"), ("DURAMEN_CLIENT_MEMORY", "settings.html#client-memory"),
                             ("drain", "cli.html#duramen-drain"), ("bypolygon", "geo.html#geosearch")):
            browser.open(f"{site.as_uri()}/search.html?q={quote(query)}")
            first = browser.wait("document.querySelector('article a')?.getAttribute('href')", what="a result")
            check(first == "reference/" + place, query, first)
        browser.open(site.as_uri() + "/reference/keys.html")
        browser.run(f"document.querySelector('input').value = {json.dumps('<b>no such:thing')}; document.querySelector('input').focus()")
        browser.press("Enter")
        browser.wait("document.querySelector('main')?.innerText.includes('Sections found: 0')", what="the empty result")
        browser.size(390, 800)
        for page in "index.html", "reference/settings.html", "reference/search.html":
            browser.open(f"{site.as_uri()}/{page}")
            check(browser.run("document.documentElement.scrollWidth <= 390"), "is wider than a phone", page)
        check(browser.complaints() == [], browser.complaints())
        check(all(url.startswith((site.as_uri(), "data:")) for url in browser.requests()), browser.requests())


if __name__ == "__main__":
    main()
