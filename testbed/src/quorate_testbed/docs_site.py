"""Builds the manual as a static site with Zensical, the successor of Material for MkDocs.

The pages are written for GitHub, so they link to files outside docs/. `stage` copies the README and
every file that can be reached from it into one folder, and `navigation` turns the tables of the
manual's first page into the site's menu.
"""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from quorate_testbed import binaries, paths

OUTPUT = paths.REPOSITORY / "build" / "docs"
SETTINGS = paths.REPOSITORY / "docs" / "site.yaml"
STYLES = paths.REPOSITORY / "docs" / "site.css"
HOME = "README.md"
INDEX = "docs/README.md"

_LINK = re.compile(r"\]\(([^)\s#:]+)(?:#[^)\s]*)?\)")
_LIST_ITEM = re.compile(r"(?:[-*]|\d+\.) ")

Menu = list[dict[str, Any]]


def stage(repository: Path, target: Path) -> None:
    """Copies the README and the files that it links to, directly or through other pages."""
    pending = [repository / HOME]
    while pending:
        file = Path(os.path.normpath(pending.pop()))
        copy = target / file.relative_to(repository)
        if copy.exists() or not file.is_file():  # Zensical reports the links to a missing file
            continue
        copy.parent.mkdir(parents=True, exist_ok=True)
        if file.suffix == ".md":
            text = file.read_text(encoding="utf-8")
            copy.write_text(separate_blocks(text), encoding="utf-8")
            pending += [file.parent / link for link in _LINK.findall(text)]
        else:
            shutil.copyfile(file, copy)


def separate_blocks(text: str) -> str:
    """Adds the blank line that Python-Markdown, unlike GitHub, needs before a list or a table."""
    lines: list[str] = []
    block = ""
    for line in text.splitlines():
        if line.startswith("```"):
            block = "" if block == "code" else "code"
        elif block != "code":
            kind = "table" if line.startswith("|") else "list" if _LIST_ITEM.match(line) else ""
            if kind and kind != block:
                lines.append("")
            block = (kind or block) if line else ""
        lines.append(line)
    return "\n".join(lines) + "\n"


def navigation(repository: Path) -> Menu:
    """Each section of the index is a tab. Its tables are the groups of that tab."""
    index = (repository / INDEX).read_text(encoding="utf-8")
    menu: Menu = [{"Home": HOME}, {"Contents": INDEX}]
    for section in index.split("\n## ")[1:]:
        groups = dict(_tables_of_pages(section))
        entries: Menu = [
            {name.capitalize(): [{_title(repository / page): page} for page in pages]}
            for name, pages in groups.items()
        ]
        if len(entries) == 1:
            (entries,) = entries[0].values()
        if entries:
            menu.append({section.partition("\n")[0]: entries})
        if "(design/" in section and entries:
            entries[1:1] = [
                {_title(page): f"docs/design/{page.name}"}
                for page in sorted(repository.glob("docs/design/*.md"))
                if f"(design/{page.name}" not in section
            ]
    return menu


def _tables_of_pages(section: str) -> Iterator[tuple[str, list[str]]]:
    """The heading of each table's first column, and the pages that the column links to."""
    for table in re.findall(r"(?:^\|.*\n)+", section, re.MULTILINE):
        heading, *cells = (row.split("|")[1].strip() for row in table.splitlines())
        if pages := [link for cell in cells for link in _LINK.findall(cell)]:
            yield heading, [os.path.normpath(f"docs/{page}") for page in pages]


def _title(page: Path) -> str:
    return page.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")


def build(repository: Path, output: Path) -> subprocess.CompletedProcess[str]:
    """Writes the site to `output / "site"`. The build fails if a link or an anchor is broken."""
    shutil.rmtree(output, ignore_errors=True)
    stage(repository, output / "pages")
    settings = yaml.safe_load(SETTINGS.read_text(encoding="utf-8"))
    settings |= {"docs_dir": "pages", "site_dir": "site", "nav": navigation(repository)}
    shutil.copy(STYLES, output / "pages")
    settings["extra_css"] = [STYLES.name]
    file = output / "mkdocs.yml"
    file.write_text(yaml.safe_dump(settings, sort_keys=False), encoding="utf-8")
    # A separate environment keeps the site's dependencies out of .venv.
    environment = {**os.environ, "UV_PROJECT_ENVIRONMENT": str(paths.cache() / "docs-venv")}
    uv = (binaries.uv(), "run", "--quiet", "--frozen", "--only-group", "docs")
    command = [*uv, "zensical", "build", "--strict", "--config-file", str(file)]
    return subprocess.run(
        command, cwd=paths.REPOSITORY, env=environment, capture_output=True, text=True, check=False
    )


def main() -> None:
    built = build(paths.REPOSITORY, OUTPUT)
    if built.returncode != 0:
        sys.exit(built.stdout + built.stderr)
    site = (OUTPUT / "site").relative_to(paths.REPOSITORY)
    print(f"The site is in {site}. To read it, run this command and open http://127.0.0.1:8000:")
    print(f"  python3 -m http.server --bind 127.0.0.1 --directory {site}")


if __name__ == "__main__":
    main()
