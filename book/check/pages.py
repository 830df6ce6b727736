"""Opens each page of both editions at desktop and phone width, prints the faults, and takes screenshots of figures."""

import shutil
import sys
from pathlib import Path
from urllib.parse import unquote, urlparse

from playwright.sync_api import sync_playwright

HERE = Path(__file__).resolve().parent
BOOK = HERE.parents[1] / "target/book"
SCREENSHOTS = HERE.parents[1] / "target/book-check/screenshots"
FIND_FAULTS = (HERE / "faults.js").read_text()
SCREENS = {"desktop": {"width": 1280, "height": 900}, "phone": {"width": 390, "height": 844}}
THEMES = {"dark": "navy", "light": "light"}
NOT_CHAPTERS = {"404.html", "print.html", "toc.html"}


def main(parts):
    names = [str(file.relative_to(BOOK)) for file in sorted(BOOK.rglob("*.html")) if file.name not in NOT_CHAPTERS]
    names = [name for name in names if any(part in name for part in parts)] or sys.exit("no such pages in target/book")
    chromium = shutil.which("chromium") or sys.exit("chromium is not installed")
    shutil.rmtree(SCREENSHOTS, ignore_errors=True)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"])
        count = sum(check(browser, screen, names) for screen in SCREENS)
    print(f"{len(names)} pages at {len(SCREENS)} widths, {count} faults; screenshots in {SCREENSHOTS}")
    return 1 if count else 0


def check(browser, screen, names):
    """Prints the faults of these pages on one screen, and returns their number."""
    count, faults = 0, []
    page = browser.new_page(viewport=SCREENS[screen])
    page.set_default_timeout(180_000)
    page.on("pageerror", lambda error: faults.append(f"script error: {error}"))
    page.on("requestfailed", lambda request: faults.append(f"not loaded: {request.url}"))
    for name in names:
        page.goto((BOOK / name).as_uri())
        faults.extend(page.evaluate(FIND_FAULTS))
        other = page.evaluate("document.querySelector('.other-language')?.href ?? ''")
        if not Path(unquote(urlparse(other).path)).is_file():
            faults.append(f"broken link to the other language: {other}")
        screenshot_figures(page, f"{name.removesuffix('.html').replace('/', '-')}-{screen}")
        for fault in faults:
            print(f"{name} ({screen}): {fault}", flush=True)
        count += len(faults)
        faults.clear()
    page.close()
    return count


def screenshot_figures(page, name):
    """Takes a screenshot of each figure in each theme, switching themes through mdBook's menu."""
    for number, figure in enumerate(page.query_selector_all("main img:visible"), 1):
        figure.evaluate("figure => figure.scrollIntoView({ block: 'center' })")
        for shade, theme in THEMES.items():
            page.dispatch_event(f"button.theme[id$={theme}]", "click")
            page.screenshot(path=SCREENSHOTS / f"{name}-{number}-{shade}.png", animations="disabled")


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] or [""]))
