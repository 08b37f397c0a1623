"""A headless Chromium for black-box tests of pages, driven through its debugging pipe: no driver, no library.

    with Browser() as browser:
        browser.open("http://127.0.0.1:7380/")
        browser.wait("document.querySelectorAll('a').length > 3", what="links")
        browser.press("Tab")
        check(browser.complaints() == [])

What is written in JavaScript is an expression, and its value comes back as Python has it."""

import base64
import fcntl
import json
import os
import select
import shutil
import subprocess
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))
import lib  # noqa: E402
from lib import CheckFailed, check, temp_folder  # noqa: E402

NAMES = ("chromium", "chromium-browser", "google-chrome", "google-chrome-stable")
FLAGS = (
    "--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
    "--disable-background-networking", "--disable-component-update", "--disable-extensions", "--disable-dev-shm-usage",
    "--hide-scrollbars", "--mute-audio", "--force-color-profile=srgb")
# the browser reads its commands from descriptor 3 and answers on 4
WRAPPER = "import os, sys; os.dup2(int(sys.argv[1]), 3); os.dup2(int(sys.argv[2]), 4); os.execv(sys.argv[3], sys.argv[3:])"
AIM = """((selector) => {
  const box = () => document.querySelector(selector).getBoundingClientRect();
  window.aim = new AbortController();
  addEventListener('click', (event) => {
    const { left, right, top, bottom } = box();
    aim.abort();
    aim.missed = event.clientX < left || event.clientX > right || event.clientY < top || event.clientY > bottom;
    if (aim.missed) event.preventDefault(), event.stopPropagation();
  }, { capture: true, signal: aim.signal });
  document.querySelector(selector).scrollIntoView({ block: 'center' });
  return [box().x + box().width / 2, box().y + box().height / 2];
})(%s)"""
KEYS = {
    "Tab": 9, "Enter": 13, "Escape": 27, "End": 35, "Home": 36, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}


def find_browser():
    """Its path, from $CHROMIUM or the PATH; None if there is none."""
    return os.environ.get("CHROMIUM") or next(filter(None, map(shutil.which, NAMES)), None)


def _high_pipe():
    """Both ends above what the wrapper writes over."""
    ends = []
    for end in os.pipe():
        ends.append(fcntl.fcntl(end, fcntl.F_DUPFD_CLOEXEC, 16))
        os.close(end)
    return ends


class Browser:
    """One page. Not thread-safe."""

    def __init__(self, width=1280, height=900, flags=()):
        program = find_browser()
        check(program, "there is no browser")
        profile = temp_folder("duramen-browser-")
        commands, self.writer = _high_pipe()
        self.reader, answers = _high_pipe()
        flags = [*FLAGS, *flags, "--user-data-dir=" + profile]
        if os.geteuid() == 0:
            flags.append("--no-sandbox")  # does not start as root otherwise
        environment = dict(os.environ, HOME=profile, TZ="UTC", LANG="en_US.UTF-8")
        self.process = subprocess.Popen(
            [sys.executable, "-c", WRAPPER, str(commands), str(answers), program] + flags + ["about:blank"],
            pass_fds=(commands, answers), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
            env=environment, start_new_session=True, preexec_fn=lib._die_with_parent())
        os.close(commands)
        os.close(answers)
        self.pending = b""
        self.calls = 0
        self.events = []
        self.session = None
        page = next(one for one in self.call("Target.getTargets")["targetInfos"] if one["type"] == "page")
        self.session = self.call("Target.attachToTarget", targetId=page["targetId"], flatten=True)["sessionId"]
        for part in ("Page", "Runtime", "Log"):
            self.call(part + ".enable")
        self.call("Network.enable", maxPostDataSize=1024)  # else each event has the whole body of its request
        self.size(width, height)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        try:
            os.killpg(self.process.pid, 9)
        except ProcessLookupError:
            pass
        self.process.wait(timeout=60)
        os.close(self.writer)
        os.close(self.reader)

    # ---- the protocol: JSON with a NUL behind it ----

    def _receive(self, seconds):
        """One message; None if none comes in time."""
        end = time.monotonic() + seconds
        while b"\0" not in self.pending:
            left = end - time.monotonic()
            if left <= 0 or not select.select([self.reader], [], [], left)[0]:
                return None
            data = os.read(self.reader, 1 << 20)
            check(data, "the browser has ended")
            self.pending += data
        message, self.pending = self.pending.split(b"\0", 1)
        return json.loads(message)

    def call(self, method, **parameters):
        self.calls += 1
        message = {"id": self.calls, "method": method, "params": parameters}
        if self.session is not None:
            message["sessionId"] = self.session
        os.write(self.writer, json.dumps(message).encode() + b"\0")
        while True:
            answer = self._receive(60)
            check(answer is not None, "the browser does not answer", method)
            if answer.get("id") == self.calls:
                check("error" not in answer, method, answer.get("error"))
                return answer["result"]
            self.events.append(answer)

    # ---- the page ----

    def run(self, script):
        answer = self.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
        check("exceptionDetails" not in answer, "the script failed:", script, answer.get("exceptionDetails"))
        return answer["result"].get("value")

    def wait(self, script, seconds=30.0, what=None):
        """Until the expression is true; returns its value."""
        end = time.monotonic() + seconds
        while True:
            value = self.run(script)
            if value:
                return value
            if time.monotonic() > end:
                raise CheckFailed("not within %.0f s: %s" % (seconds, what or script))
            time.sleep(0.02)

    def open(self, address):
        answer = self.call("Page.navigate", url=address)
        check("errorText" not in answer, address, answer.get("errorText"))
        self.wait("document.readyState === 'complete'", what="the page is there")

    def press(self, key, times=1):
        for _ in range(times):
            for kind in ("rawKeyDown", "char", "keyUp"):
                if kind == "char" and key != "Enter":
                    continue
                self.call("Input.dispatchKeyEvent", type=kind, key=key, code=key, windowsVirtualKeyCode=KEYS[key],
                          text="\r" if kind == "char" else "")

    def click(self, selector):
        """Where the middle of the element is, whatever is there. The page may move the element before the click
        arrives: that click is dropped and repeated."""
        for _ in range(5):
            place = self.run(AIM % json.dumps(selector))
            for kind in ("mousePressed", "mouseReleased"):
                self.call("Input.dispatchMouseEvent", type=kind, x=place[0], y=place[1], button="left", clickCount=1)
            if not self.run("window.aim?.abort(), window.aim?.missed"):
                return
        raise CheckFailed("%s keeps moving" % selector)

    def size(self, width, height, scale=1):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=scale, mobile=width < 600)

    def prefer(self, **features):
        """prefer(color_scheme="dark", reduced_motion="reduce")"""
        self.call("Emulation.setEmulatedMedia", features=[
            {"name": "prefers-" + name.replace("_", "-"), "value": value} for name, value in features.items()])

    def picture(self, path, whole=True, of=None):
        """A PNG of the window, or of the whole page, or of one element on it."""
        options = {"captureBeyondViewport": whole}
        if of is not None:
            x, y, width, height = self.run(
                "(({ x, y, width, height }) => [x + scrollX, y + scrollY, width, height])(document.querySelector(%s).getBoundingClientRect())"
                % json.dumps(of))
            options["clip"] = {"x": x, "y": y, "width": width, "height": height, "scale": 1}
        data = self.call("Page.captureScreenshot", format="png", **options)["data"]
        with open(path, "wb") as file:
            file.write(base64.b64decode(data))

    # ---- what it has noticed ----

    def complaints(self):
        """Errors and warnings of the console, exceptions, and what was blocked."""
        found = []
        for event in self.events:
            name, what = event.get("method"), event.get("params", {})
            if name == "Runtime.exceptionThrown":
                found.append(json.dumps(what["exceptionDetails"])[:500])
            elif name == "Runtime.consoleAPICalled" and what["type"] in ("error", "warning", "assert"):
                found.append(json.dumps(what["args"])[:500])
            elif name == "Log.entryAdded" and what["entry"]["level"] in ("error", "warning"):
                found.append("%s %s" % (what["entry"]["text"], what["entry"].get("url", "")))
        return found

    def requests(self):
        """Every address that was asked for."""
        return [event["params"]["request"]["url"] for event in self.events if event.get("method") == "Network.requestWillBeSent"]
