"""`make docs` builds the manual as a site, and fails on a broken link."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from quorate_testbed import docs_site, pages, paths

PAGES = sorted(page.relative_to(paths.REPOSITORY) for page in pages.DOCS.glob("*/**/*.md"))


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    output = tmp_path_factory.mktemp("docs")
    built = docs_site.build(paths.REPOSITORY, output)
    assert built.returncode == 0, built.stdout + built.stderr
    return output / "site"


def html_of(site: Path, page: Path) -> str:
    return (site / page.with_suffix("") / "index.html").read_text(encoding="utf-8")


def test_every_page_is_in_the_navigation() -> None:
    menu = json.dumps(docs_site.navigation(paths.REPOSITORY))
    assert [page for page in PAGES if f'"{page}"' not in menu] == [], "list them in docs/README.md"


def test_every_page_is_in_the_search_index(site: Path) -> None:
    index = (site / "search.json").read_text(encoding="utf-8")
    assert [page for page in PAGES if f"{page.with_suffix('')}/" not in index] == []


def test_every_diagram_and_table_is_rendered(site: Path) -> None:
    for page in PAGES:
        source, html = (paths.REPOSITORY / page).read_text(encoding="utf-8"), html_of(site, page)
        assert html.count('<pre class="mermaid">') == source.count("```mermaid"), page
        assert html.count("<table>") == len(re.findall(r"^\| ?---", source, re.MULTILINE)), page


def test_a_list_or_table_is_separated_from_the_text_before_it_except_in_code() -> None:
    text = "Steps:\n- one\n  continued\n- two\n## Next\n| a |\n|---|\n```yaml\nkey:\n- item\n```\n"
    separated = text.replace("Steps:\n", "Steps:\n\n").replace("## Next\n", "## Next\n\n")
    assert docs_site.separate_blocks(text) == separated


def test_broken_links_fail_the_build(tmp_path: Path) -> None:
    (tmp_path / "README.md").write_text("# Home\n\n[page](gone.md) and [anchor](other.md#gone)\n")
    (tmp_path / "docs").mkdir()
    (tmp_path / docs_site.INDEX).write_text("# Manual\n")
    (tmp_path / "other.md").write_text("# Other\n")
    built = docs_site.build(tmp_path, tmp_path / "output")
    assert built.returncode != 0
    assert "page does not exist" in built.stderr
    assert "anchor does not exist" in built.stderr
