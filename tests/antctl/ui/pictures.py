"""Makes the pictures of docs/tasks/ui.md from a lab: ``python -m tests.antctl.ui.pictures``."""

from __future__ import annotations

import argparse
from itertools import product
from pathlib import Path

from playwright.sync_api import Page

from tests.antctl.ui.browser import DESK, PHONE, chromium, served
from tests.antctl.ui.scene import shop

# The address of each, and what shows that it is complete.
VIEWS = {
    "overview": ("/", "text=All is well"),
    "policies": ("/policies?policy=acnp/protect-payments", "td .toned.bad"),
    "reachability": (
        "/reachability?level=pods&source=office/client&destination=shop/web&on=80",
        "text=In force",
    ),
    "graph": ("/reachability?view=graph", "svg text"),
    "what-if": ("/what-if?enforce=netpol/office/default-deny", "text=It closes"),
    "egress": ("/egress", "text=Assigned Egress"),
    "trace": ("/trace?source=office/client&destination=shop/web&port=80", ".notice.bad"),
    "map": ("/map", ".map:has(.edge.warn):has([aria-label=Outside])"),
    "flows": ("/flows", "text=Dropped"),
}
DARK = ("graph", "trace")


def photograph(page: Page, origin: str, folder: Path, every: bool, only: list[str] | None = None) -> None:
    for name in only or VIEWS:
        path, complete = VIEWS[name]
        page.set_viewport_size(DESK)
        page.goto(origin + path)
        if name == "trace":
            page.get_by_role("button", name="Start trace").press("Enter")
        page.wait_for_selector(complete, timeout=90_000)
        looks = (
            product((DESK, PHONE), ("light", "dark"))
            if every
            else [(DESK, "dark" if name in DARK else "light")]
        )
        for size, scheme in looks:
            page.set_viewport_size(size)
            page.emulate_media(color_scheme=scheme)
            page.wait_for_selector(f"[data-theme={scheme}]")
            height = size["height"] if every else page.locator(".nicegui-content").bounding_box()["height"]
            file = f"{name}-{size['width']}-{scheme}.png" if every else f"{name}.png"
            page.screenshot(
                path=folder / file, clip={"x": 0, "y": 0, **size, "height": height}, animations="disabled"
            )
            print(folder / file)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--all", type=Path, metavar="FOLDER", help="each light and dark, wide and narrow")
    parser.add_argument("--only", choices=VIEWS, action="append", help="take only this picture")
    options = parser.parse_args()
    folder = options.all or Path(__file__).parents[3] / "docs/pictures/ui"
    with shop() as scene, served("antrea-lab", "--name", scene.lab.name) as ui, chromium() as browser:
        scene.reaches("shop/web", "payments/gateway:8443")
        scene.reaches("payments/gateway", "outside:80")
        scene.reaches("office/client", "shop/web:80")
        page = browser.new_page()
        page.goto(ui.address)
        photograph(page, ui.origin, folder, bool(options.all), options.only)


if __name__ == "__main__":
    main()
