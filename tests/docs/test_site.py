"""The site shows the manual as the repository does, can be searched, and is not built with a broken link."""

import functools
import html
import re
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from importlib.util import find_spec

import pytest
from markdown_it import MarkdownIt

from manual import ROOT
from manual.site import SiteError, Sources, build
from tests.antctl.ui import browser

pytestmark = pytest.mark.skipif(not find_spec("zensical"), reason="needs `tools/setup --docs`")


@pytest.fixture
def checkout(tmp_path):
    files = {
        "README.md": "# Home\n\n[Manual](docs/README.md)\n",
        "docs/README.md": "# Manual\n\n## Tasks\n\n### Routing\n\n[a](egress.md) [b](egress.md#limits)\n\n"
        "## Reference\n\n[c](kinds/README.md)\n",
        "docs/egress.md": "# Egress: fixed addresses\n\n## Limits\n",
        "docs/kinds/README.md": "# Kinds\n\n[a](tier.md#tier) [b](../egress.md)\n",
        "docs/kinds/tier.md": "# Tier\n",
        "site/index.html": "the previous site",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    return tmp_path


def test_navigation_follows_the_index(checkout):
    assert Sources(checkout).navigation()[2:] == [
        {"Tasks": [{"Routing": [{"Egress": "docs/egress.md"}]}]},
        {"Reference": [{"Kinds": ["docs/kinds/README.md", {"Tier": "docs/kinds/tier.md"}]}]},
    ]


@pytest.mark.parametrize(
    "link", ["gone.md", "gone.png", "../egress.md#gone", "#gone", "../kinds", "../../../outside.md"]
)
def test_broken_link_is_named_and_the_previous_site_stays(checkout, capfd, link):
    (checkout / "docs/kinds/tier.md").write_text(f"# Tier\n\n[link]({link})\n")
    with pytest.raises(SiteError) as raised:
        build(checkout, checkout / "site")
    report = re.sub(r"\x1b\[[\d;]*m", "", str(raised.value) + capfd.readouterr().err)
    assert "docs/kinds/tier.md" in report
    assert link in report
    assert (checkout / "site/index.html").read_text() == "the previous site"


def test_image_in_html_is_refused(checkout):
    (checkout / "docs/egress.md").write_text('# Egress\n\nSee <img src="gone.png">.\n')
    with pytest.raises(SiteError, match="write it in Markdown"):
        Sources(checkout)


def test_truncated_output_is_noticed(checkout):
    sources, output = Sources(checkout), checkout / "site"
    build(checkout, output)
    for path in (output / "docs/egress/index.html", output / "search.json"):
        assert sources.are_built_in(output)
        content = path.read_bytes()
        path.write_bytes(content[:100])
        assert not sources.are_built_in(output)
        path.write_bytes(content)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    output = tmp_path_factory.mktemp("pages") / "site"
    build(ROOT, output)
    return output


def words_and_structure(markup):
    markup = re.sub(r'(?s)<!--.*?-->|<a class="headerlink".*?</a>', "", markup)
    markup = re.sub(r"<(/?(?:li|ul|ol|tr|pre|h\d|em|strong))\b[^>]*>", r" (\1) ", markup)
    return html.unescape(re.sub("<[^>]+>", "", markup)).split()


def test_site_and_commonmark_render_each_page_alike(site):
    """Otherwise indent nested blocks by four spaces, or take a `|` out of a code span in a table."""
    built = list(site.rglob("index.html"))
    assert site / "docs/tasks/egress/index.html" in built
    for path in built:
        name = ROOT / path.parent.relative_to(site)
        source = name / "README.md" if name.is_dir() else name.with_suffix(".md")
        expected = MarkdownIt().enable("table").render(source.read_text())
        article = re.search(r"(?s)<article.*?>(.*)</article>", path.read_text())[1]
        assert words_and_structure(article) == words_and_structure(expected), source


@pytest.fixture
def address(site):
    """Serve the site below a path, as GitHub Pages does."""
    handler = functools.partial(SimpleHTTPRequestHandler, directory=site.parent)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/site/"
        server.shutdown()


@pytest.mark.skipif(bool(browser.why_not()), reason=str(browser.why_not()))
def test_search_on_a_phone_leads_to_the_default_of_a_key(address):
    with browser.chromium() as chromium:
        page, requested = chromium.new_page(viewport=browser.PHONE), []
        page.set_default_timeout(90_000)
        page.on("request", lambda request: requested.append(request.url))
        page.goto(address)
        field = page.get_by_role("combobox", include_hidden=True)
        field.wait_for(state="attached")
        page.locator("header").get_by_role("button", name="Search").first.click()
        field.fill("tunnelType")
        page.locator("ol a[href*='configuration/antrea-agent']").first.click()
        page.wait_for_url(re.compile("configuration/antrea-agent"))
        assert "geneve" in page.locator("article").inner_text()
        assert page.evaluate("document.documentElement.scrollWidth") <= browser.PHONE["width"]
        assert [url for url in requested if not url.startswith(address)] == []
