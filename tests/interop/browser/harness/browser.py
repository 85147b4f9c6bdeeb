"""Headless Chromium, driven as a person would use it."""

import base64
import contextlib
import os
import shutil

from selenium import webdriver
from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.by import By

from . import process, wait

ARGUMENTS = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--hide-scrollbars",
    "--no-proxy-server",
]
# Nothing but loopback and the hosts that a test names can be reached, whatever a page asks for.
RESOLVER_RULES = ["MAP * ~NOTFOUND", "EXCLUDE 127.0.0.1", "EXCLUDE localhost", "EXCLUDE *.localhost"]
WIDTHS = {"wide": 1280, "narrow": 360}
HEIGHT = 800
MAX_SCREENSHOT_HEIGHT = 4000
TIME_ZONE = "Asia/Tokyo"

FIND_CONTROL = """
const [label] = arguments;
const name = (control) => (control.getAttribute("aria-label") ?? control.innerText).trim();
return [...document.querySelectorAll("a, button")].find((one) => one.checkVisibility() && name(one).startsWith(label));
"""
# Our own pages have no inline script and no attribute that handles an event.
FIND_INJECTED_MARKUP = """
const isHandler = (name) => name.startsWith("on");
return [...document.querySelectorAll("*")]
  .filter((one) => one.matches("script:not([src]), [href^='javascript:' i]") || one.getAttributeNames().some(isHandler))
  .map((one) => one.outerHTML);
"""
RUN_AXE = """
const [options, done] = arguments;
const isSerious = ({ impact }) => ["serious", "critical"].includes(impact);
const describe = ({ id, nodes }) => `${id}: ${nodes[0].html}: ${nodes[0].failureSummary}`;
axe.run({ ...options, resultTypes: ["violations"], preload: false, iframes: false })
  .then(({ violations }) => done(violations.filter(isSerious).map(describe)), (error) => done([`${error}`]));
"""
# The rules of axe-core whose results depend on the colours or on the width.
LAYOUT_RULES = ["color-contrast", "link-in-text-block", "scrollable-region-focusable", "link-name", "button-name"]


class Browser:
    def __init__(self, driver, downloads, screenshots):
        self.driver = driver
        self.downloads = downloads
        self._screenshots = screenshots

    def devtools(self, command, **parameters):
        return self.driver.execute_cdp_cmd(command, parameters)

    def reset(self):
        """Forgets all sessions, and restores the settings that a test may have changed."""
        self.open("about:blank")
        self.devtools("Network.clearBrowserCookies")
        self.devtools("Page.setBypassCSP", enabled=False)
        self.devtools("Emulation.setTimezoneOverride", timezoneId=TIME_ZONE)
        self.prefer_language("en")
        self._emulate("light", "wide")
        self.policy_violations()

    def prefer_language(self, language):
        self.devtools("Network.setUserAgentOverride", userAgent="", acceptLanguage=language)

    def open(self, url):
        self.driver.get(url)

    def all(self, selector):
        return self.driver.find_elements(By.CSS_SELECTOR, selector)

    def one(self, selector):
        return self.driver.find_element(By.CSS_SELECTOR, selector)

    def texts(self, selector):
        """Reads the text of several elements at once, so that a live update cannot come in between."""
        script = "return [...document.querySelectorAll(arguments[0])].map((one) => one.innerText)"
        return self.driver.execute_script(script, selector)

    def text(self, selector="main"):
        return "\n".join(self.texts(selector))

    def links(self, selector):
        script = "return [...document.querySelectorAll(arguments[0])].map((one) => one.href)"
        return self.driver.execute_script(script, selector)

    def styles(self, selector, name):
        """Returns the computed value of a CSS property for several elements."""
        return [element.value_of_css_property(name) for element in self.all(selector)]

    def status(self):
        """Returns the HTTP status of the current page."""
        return self.driver.execute_script("return performance.getEntriesByType('navigation')[0].responseStatus")

    def control(self, label):
        """Returns the first visible link or button whose label begins with `label`, or None."""
        return self.driver.execute_script(FIND_CONTROL, label)

    @contextlib.contextmanager
    def navigation(self):
        """Waits at the end of the context until another page has been loaded."""
        self.driver.execute_script("window.isPreviousPage = true")
        yield
        is_loaded = "return !window.isPreviousPage && document.readyState === 'complete'"
        wait.until("the next page", lambda: self.driver.execute_script(is_loaded))

    @contextlib.contextmanager
    def frame(self):
        """Directs the calls within the context at the page's only frame."""
        self.driver.switch_to.frame(self.one("iframe"))
        try:
            yield
        finally:
            self.driver.switch_to.default_content()

    def use_width(self, width):
        self._emulate("light", width)

    def click(self, selector):
        _click(selector, lambda: self.one(selector))

    def press(self, label):
        """Clicks a link or button that leads to another page."""
        assert self.control(label), f"no {label!r} on {self.driver.current_url}: {self.text()}"
        with self.navigation():
            _click(label, lambda: self.control(label))

    def type(self, keys):
        """Types wherever the focus is."""
        webdriver.ActionChains(self.driver).send_keys(keys).perform()

    def fill(self, name, text):
        field = self.one(f"[name={name}]")
        field.clear()
        field.send_keys(text)

    def download(self, label):
        """Clicks a link, and returns the file that the browser saves. The next download removes it."""
        for earlier in self.downloads.iterdir():
            earlier.unlink()
        _click(label, lambda: self.control(label))

        def saved():
            new = list(self.downloads.iterdir())
            is_partial = any(file.suffix == ".crdownload" or file.name.startswith(".") for file in new)
            return not is_partial and new

        (file,) = wait.until(f"the download of {label}", saved)
        return file

    def injected_markup(self):
        """Returns the elements of the page that could run a script. One that has run raises an error."""
        return self.driver.execute_script(FIND_INJECTED_MARKUP)

    def policy_violations(self):
        """Returns what the Content Security Policy has blocked since the last call."""
        messages = (entry["message"] for entry in self.driver.get_log("browser"))
        return [message for message in messages if "Content Security Policy" in message]

    def review(self, name):
        """Checks the current page in both colour schemes and widths, and saves the screenshots of it."""
        if self._screenshots:
            self._save_screenshots(name)
        problems = self.injected_markup() + self.policy_violations()
        self.devtools("Runtime.evaluate", expression=(process.node_modules() / "axe-core" / "axe.min.js").read_text())
        self._emulate("dark", "narrow")
        problems += self.driver.execute_async_script(RUN_AXE, {"runOnly": LAYOUT_RULES})
        if (width := self._page_size()["width"]) > WIDTHS["narrow"]:
            problems.append(f"the page needs {width} px on a narrow screen")
        self._emulate("light", "wide")
        problems += self.driver.execute_async_script(RUN_AXE, {})
        assert not problems, f"{name}: " + "\n".join(problems)

    def _emulate(self, scheme, width):
        # Without reduced motion, a colour could be measured in the middle of a transition.
        features = {"prefers-color-scheme": scheme, "prefers-reduced-motion": "reduce"}
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": n, "value": v} for n, v in features.items()])
        self._resize(WIDTHS[width], HEIGHT)

    def _resize(self, width, height):
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def _page_size(self):
        return self.devtools("Page.getLayoutMetrics")["cssContentSize"]

    def _save_screenshots(self, name):
        for scheme in ("light", "dark"):
            for width, pixels in WIDTHS.items():
                self._emulate(scheme, width)
                self._resize(pixels, min(int(self._page_size()["height"]), MAX_SCREENSHOT_HEIGHT))
                image = base64.b64decode(self.devtools("Page.captureScreenshot")["data"])
                (self._screenshots / f"{name}-{scheme}-{width}.png").write_bytes(image)


def _click(what, find):
    """Clicks the element that `find` returns. A live update can replace it at any time, so this retries."""

    def attempt():
        with contextlib.suppress(StaleElementReferenceException):
            find().click()
            return True
        return False

    wait.until(f"a click on {what}", attempt)


def _program(name):
    path = shutil.which(name)
    assert path, f"{name} is not on PATH: `make test-browser` installs it"
    return path


@contextlib.contextmanager
def browser(folder, screenshots, hosts=()):
    """Starts Chromium with an empty profile. `screenshots` is a folder or None, and `hosts` has names with addresses."""
    rules = ", ".join([*(f"MAP {name} {address}" for name, address in hosts), *RESOLVER_RULES])
    options = webdriver.ChromeOptions()
    options.binary_location = _program("chromium")
    for argument in [*ARGUMENTS, f"--host-resolver-rules={rules}", f"--user-data-dir={folder / 'profile'}"]:
        options.add_argument(argument)
    if os.geteuid() == 0:
        options.add_argument("--no-sandbox")
    # Each cluster has a new CA.
    options.accept_insecure_certs = True
    options.ignore_local_proxy_environment_variables()
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    downloads = folder / "downloads"
    downloads.mkdir()
    with webdriver.Chrome(service=Service(_program("chromedriver")), options=options) as driver:
        driver.set_page_load_timeout(wait.TIMEOUT_SECONDS)
        driver.set_script_timeout(wait.TIMEOUT_SECONDS)
        running = Browser(driver, downloads, screenshots)
        running.devtools("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(downloads))
        yield running
