"""Makes a site of pages that are written to be read in the repository. mkdocs.yml names this file. For MkDocs 1.4 and later.

Whatever a page links to outside docs/ becomes a page too: the README, the changelog, source files and folders.
"""

import json
import posixpath
import re
import tempfile
from pathlib import Path, PurePosixPath
from typing import Any, Iterator

from mkdocs.structure.files import File, Files
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
PAGES = tempfile.TemporaryDirectory(prefix="duramen-site-")  # the converted pages, which MkDocs reads
SOURCES: list[File] = []  # the pages below source/
FENCE_OR_LINK = re.compile(r"^```.*?^```|(?:(?<=\]\()|(?<=<img src=\"))(?P<path>[^)#:\"\s]+)(?=[#)\"])", re.M | re.S)


def site_path(path: Path) -> str:
    """Returns the place in the site of a file or folder of the repository."""
    if path == ROOT / "README.md":
        return "index.md"
    if path.is_relative_to(DOCS) and path.is_file():
        return path.relative_to(DOCS).as_posix()
    if path.parent == ROOT and path.suffix == ".md":
        return path.name
    name = path.relative_to(ROOT).as_posix().removesuffix(".md")
    return "source/" + re.sub(r"(^|/)\.", r"\1_", name) + ".md"  # MkDocs skips names that begin with a dot


def markdown_of(path: Path) -> tuple[str, Path]:
    """Returns the page of a file or folder, and the folder that its links start from."""
    title = f"# {path.relative_to(ROOT)}\n\n"
    if path.is_dir():
        entries = sorted(entry for entry in path.iterdir() if entry.name != "__pycache__")
        links = path.relative_to(ROOT).parts[0] in ("docs", "examples", "packaging")  # else the site would have most of the sources
        return title + "".join(f"- [`{e.name}`]({e.name})\n" if links and e.is_file() else f"- `{e.name}`\n" for e in entries), path
    text = path.read_text(encoding="utf-8", errors="replace")
    return text if path.suffix == ".md" else title + re.sub(r"(?m)^", "    ", text), path.parent


def with_wide_lists(text: str) -> Iterator[str]:
    """Python-Markdown needs a blank line before a list, four spaces for each level, and no fences within an item."""
    items: list[int] = []  # the column of the text of each open item
    in_fence, previous = False, ""
    for line in text.splitlines():
        content = line.lstrip()
        indent, is_fence = len(line) - len(content), content.startswith("```")
        if in_fence:
            yield line if not items else "" if is_fence else "    " * (len(items) + 1) + line[items[-1]:]
        elif content:
            marker = re.match(r"([-*]|\d+\.) +" if items or not previous else r"([-*]|1\.) +", content)
            depth = len(items)
            if marker or is_fence or not previous or content.startswith("#"):
                items = [column for column in items if column <= indent]
            if previous and marker and not depth:
                yield ""
            yield "" if is_fence and items else "    " * len(items) + content if items else line
            items += [indent + marker.end()] if marker else []
        else:
            yield ""
        in_fence, previous = in_fence != is_fence, content


def expanded(entry: Any, unnamed: list[str]) -> list[Any]:
    """Replaces the patterns in an entry of the navigation."""
    if isinstance(entry, dict):
        return [{title: [page for each in below for page in expanded(each, unnamed)] if isinstance(below, list) else below
                 for title, below in entry.items()}]
    if "*" not in entry:
        return [entry]
    return [name for name in unnamed if PurePosixPath("/", name).match("/" + entry)]


def on_config(config: Any) -> None:
    named = re.findall(r"[\w/*-]+\.md", str(config["nav"]))
    unnamed = sorted({site_path(path) for path in DOCS.rglob("*.md")} - set(named))
    config["nav"] = [page for entry in config["nav"] for page in expanded(entry, unnamed)]
    # the anchors that GitHub and its like give to headings
    config["mdx_configs"]["toc"] = {"permalink": True, "slugify": lambda title, _: re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")}


def on_files(files: Any, config: Any) -> Any:
    kept = [file for file in files if not file.is_documentation_page() and not file.src_path.endswith(".in")]
    waiting = [*ROOT.glob("*.md"), *sorted(DOCS.rglob("*.md"))]

    def relinked(found: re.Match[str]) -> str:
        target = Path(posixpath.normpath(folder / (found["path"] or "")))
        if not found["path"] or not target.exists() or not target.is_relative_to(ROOT) or (path.is_file() and path.suffix != ".md"):
            return found[0]  # MkDocs reports a broken link
        if (target / "README.md").exists():
            target /= "README.md"
        if site_path(target).endswith(".md") and target not in waiting:
            waiting.append(target)
        return posixpath.relpath(site_path(target), posixpath.dirname(site_path(path)) or ".")

    for path in waiting:
        text, folder = markdown_of(path)
        copy = Path(PAGES.name, site_path(path))
        copy.parent.mkdir(parents=True, exist_ok=True)
        if path.suffix == ".md":
            text = "\n".join(with_wide_lists(text))
        copy.write_text(FENCE_OR_LINK.sub(relinked, text), encoding="utf-8")
        kept.append(File(site_path(path), PAGES.name, config["site_dir"], config["use_directory_urls"]))
    SOURCES[:] = [file for file in kept if file.src_path.startswith("source/")]
    return Files([file for file in kept if not file.src_path.startswith("source/")])


def on_nav(nav: Any, config: Any, files: Any) -> None:
    """Adds the source files only now, so that MkDocs does not miss each of them in the navigation."""
    for file in SOURCES:
        files.append(Page(None, file, config).file)


def on_page_content(html: str, **_: Any) -> str:
    """Python-Markdown keeps the backslash of an escaped | in a table's code."""
    return re.sub(r"<td.*?</td>", lambda cell: cell[0].replace("\\|", "|"), html)


def on_post_build(config: Any) -> None:
    """Search leaves out the source files. Its index is also a script, which a browser loads even without a server."""
    path = Path(config["site_dir"], "search/search_index.json")
    index = json.loads(path.read_text(encoding="utf-8"))
    index["docs"] = [entry for entry in index["docs"] if not entry["location"].startswith("source/")]
    path.write_text(json.dumps(index), encoding="utf-8")
    path.with_suffix(".js").write_text(f"window.searchIndex = {json.dumps(index)};\n", encoding="utf-8")
