"""Build the manual's site in build/site: python -m manual.site

The site has README.md and every file that links lead to from there, at the same paths as in the checkout. A
link therefore works both on the site and in the repository. The headings and links of docs/README.md give the
navigation.
"""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from itertools import pairwise
from pathlib import Path
from typing import Any

import yaml
from markdown_it.token import Token

from manual import ROOT
from manual.links import links, parse, target
from runtime.version import VERSION

HERE = Path(__file__).parent
HOME = Path("README.md")
INDEX = Path("docs/README.md")
HTML_LINK = re.compile(r"\b(href|src)\s*=", re.IGNORECASE)
NOT_SEARCHED = "---\nsearch: {exclude: true}\n---\n"


class SiteError(Exception):
    """The site cannot be built."""


class Sources:
    """The pages and other files of the site. Paths are relative to the checkout."""

    def __init__(self, checkout: Path) -> None:
        self._checkout = checkout
        self._pages: dict[Path, list[Token]] = {}
        self._attachments: set[Path] = set()
        self._problems: list[str] = []
        self._add_page(HOME)
        if INDEX not in self._pages:
            self._problems.append(f"no page links to {INDEX}: add a link to {HOME}")
        if self._problems:
            raise SiteError("\n".join(self._problems))

    def _read(self, page: Path) -> str:
        try:
            return (self._checkout / page).read_text(encoding="utf-8-sig")
        except UnicodeDecodeError as error:
            raise SiteError(f"{page} is not UTF-8 text: save it as UTF-8") from error

    def _add_page(self, page: Path) -> None:
        self._pages[page] = parse(self._read(page))
        tokens = [each for token in self._pages[page] for each in token.children or [token]]
        if any(each.type.startswith("html") and HTML_LINK.search(each.content) for each in tokens):
            self._problems.append(f"{page}: a link or image in HTML cannot be checked: write it in Markdown")
        for link in links(self._pages[page]):
            path = target(page, link)
            if path is None or path in self._pages:
                continue
            # The generator checks links to pages and their headings, but not links to other files.
            if path.is_absolute() or any(part.startswith(".") for part in path.parts):
                self._problems.append(f"{page}: {link} is hidden or outside the checkout: remove the link")
            elif not (self._checkout / path).is_file():
                self._problems.append(f"{page}: {link} is not a file: correct the link")
            elif path.suffix == ".md":
                self._add_page(path)
            else:
                self._attachments.add(path)

    def copy_to(self, directory: Path) -> None:
        for path in (*self._pages, *self._attachments):
            (directory / path).parent.mkdir(parents=True, exist_ok=True)
        for path in self._attachments:
            shutil.copyfile(self._checkout / path, directory / path)
        for page in self._pages:
            # The packages' design notes would crowd the manual out of the search results.
            searched = page.parent == HOME.parent or page.is_relative_to(INDEX.parent)
            (directory / page).write_text(("" if searched else NOT_SEARCHED) + self._read(page), "utf-8")

    def are_built_in(self, site: Path) -> bool:
        """Whether all pages, attachments and the search index were written to their end."""
        folders = [page.parent if page.name == HOME.name else page.with_suffix("") for page in self._pages]
        try:
            json.loads((site / "search.json").read_bytes())
            return all(b"</html>" in (site / each / "index.html").read_bytes() for each in folders) and all(
                (site / path).read_bytes() == (self._checkout / path).read_bytes()
                for path in self._attachments
            )
        except (FileNotFoundError, ValueError):
            return False

    def navigation(self) -> list[Any]:
        """Return a section for each heading of the index, with the pages that it links to as a whole."""
        entries: list[Any] = [{"Overview": str(HOME)}, {"Contents": str(INDEX)}]
        sections = [entries]  # by heading level
        for previous, token in pairwise(self._pages[INDEX]):
            if previous.type == "heading_open" and previous.tag != "h1":
                sections[int(previous.tag[1]) - 1 :] = [[]]
                sections[-2].append({token.content: sections[-1]})
            elif len(sections) > 1:
                whole_pages = [link for link in links([token]) if "#" not in link]
                sections[-1] += map(self._entry, self._linked_pages(INDEX, whole_pages))
        return entries

    def _linked_pages(self, page: Path, destinations: list[str]) -> list[Path]:
        paths = dict.fromkeys(target(page, link) for link in destinations)
        return [path for path in paths if path is not None and path in self._pages]

    def _entry(self, page: Path) -> dict[str, Any]:
        """Return a page under its title without the subtitle. A folder's README brings the folder's pages."""
        tokens = self._pages[page]
        if not tokens or tokens[0].tag != "h1":
            raise SiteError(f"{page} has no title: begin it with '# TITLE'")
        title = tokens[1].content.partition(": ")[0]
        if page.name != INDEX.name:
            return {title: str(page)}
        others = [path for path in self._linked_pages(page, links(tokens)) if path.parent == page.parent]
        return {title: [str(page), *(self._entry(path) for path in others if path != page)]}


def build(checkout: Path, output: Path) -> None:
    """Replace ``output`` with the site. Raises SiteError or OSError, and then leaves ``output`` as it was."""
    sources = Sources(checkout)
    config = yaml.safe_load((HERE / "site.yaml").read_text())
    config |= {"site_name": f"antrea-py {VERSION}", "nav": sources.navigation()}
    project = output.with_suffix(".partial")
    shutil.rmtree(project, ignore_errors=True)  # from a build that was killed
    try:
        sources.copy_to(project / config["docs_dir"])
        shutil.copy(HERE / "site.css", project / config["docs_dir"])
        (project / "mkdocs.yml").write_text(yaml.safe_dump(config))
        command = [sys.executable, "-m", "zensical", "build", "--strict"]
        if subprocess.run(command, cwd=project, check=False).returncode:
            raise SiteError("the site was not built: correct the problems above")
        # The generator can report success although writes have failed.
        if not sources.are_built_in(project / config["site_dir"]):
            raise SiteError(f"the site is incomplete: check the free space in {output.parent}")
        if output.exists():
            output.rename(project / "previous")
        (project / config["site_dir"]).rename(output)
    finally:
        shutil.rmtree(project, ignore_errors=True)


def main() -> None:
    try:
        build(ROOT, ROOT / "build/site")
    except (SiteError, OSError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit(130)
    print("To read the site, run: python3 -m http.server --bind 127.0.0.1 --directory build/site")


if __name__ == "__main__":
    main()
