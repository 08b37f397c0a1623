#!/usr/bin/env python3
"""The dashboard in a headless Chromium, over a real cluster and over made-up ones.

    tests/blackbox/dashboard/dashboard.py --picture FILE.png      takes the picture for the documentation instead"""

import os
import random
import re
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from browser import Browser, find_browser  # noqa: E402
from cluster import Cluster, check, eventually, main  # noqa: E402
from lib import Node, skip  # noqa: E402
from stand_in import StandIn, made_up  # noqa: E402

TEST_LABELS = ["long"]

ARCS = "document.querySelectorAll('#ring a.range').length"
# the lowest contrast of any text with what is behind it, and which text that is
CONTRAST = """(() => {
  const parse = (text) => (text.match(/[\\d.]+/g) || [0, 0, 0, 0]).map(Number);
  const over = (top, below) => { const a = top.length > 3 ? top[3] : 1; return [0, 1, 2].map((i) => top[i] * a + below[i] * (1 - a)); };
  const light = (color) => { const [r, g, b] = color.map((v) => (v /= 255) <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4);
    return 0.2126 * r + 0.7152 * g + 0.0722 * b; };
  const behind = (node) => { const layers = [];
    for (; node; node = node.parentElement) layers.unshift(parse(getComputedStyle(node).backgroundColor));
    return layers.reduce((below, top) => over(top, below), [255, 255, 255]); };
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  let worst = [99, ''], seen = 0;
  while (walker.nextNode()) {
    const parent = walker.currentNode.parentElement, box = parent.getBoundingClientRect();
    if (!walker.currentNode.data.trim() || !box.width || parent.closest('noscript, .skip')) continue;
    const style = getComputedStyle(parent), ground = behind(parent);
    const ink = over(parse(parent instanceof SVGElement ? style.fill : style.color), ground);
    const [high, low] = [light(ink), light(ground)].sort((a, b) => b - a);
    const ratio = (high + 0.05) / (low + 0.05);
    seen++;
    if (ratio < worst[0]) worst = [ratio, walker.currentNode.data.trim(), parent.className.baseVal || parent.className];
  }
  return [...worst, seen];
})()"""


def page_of(node):
    return "http://127.0.0.1:%d/" % node.http_port


def text_of(name):
    """What is seen of an element, as a script."""
    return "document.getElementById('%s').innerText" % name


def says(state):
    return "%s === '%s' && document.title.startsWith('%s')" % (text_of("verdict-state"), state, state)


def views(browser):
    """Shows the page wide and narrow, light and dark."""
    for theme, width in (("light", 390), ("dark", 390), ("dark", 1280), ("light", 1280)):
        browser.prefer(color_scheme=theme)
        browser.size(width, 844)
        browser.wait("(({ viewBox, clientWidth }) => clientWidth === 0 || viewBox.baseVal.width === clientWidth)(document.getElementById('ring'))", 20,
                     "the ring fits its place")
        yield theme, width


def check_readable(browser, *where):
    width = browser.run("document.documentElement.clientWidth")
    check(browser.run("document.documentElement.scrollWidth") <= width, "the page is too wide", where)
    wide = browser.run("[...document.querySelectorAll('section, .scroll:not(#table-view), pre')].filter((one) => one.scrollWidth > one.clientWidth)"
                       ".map((one) => one.closest('[id]').id)")
    check(not wide, "scrolls sideways:", wide, where)
    ratio, text, kind, _ = browser.run(CONTRAST)
    check(ratio >= 4.5, "hard to read:", round(ratio, 2), text, kind, where)


def leader_on_page(browser, part):
    return browser.run("document.querySelector('#ring a[href=\"#range-%d\"]').dataset.leader" % part)


# ---- the page ----

def test_the_ring_follows_a_cluster():
    with Cluster(3, ranges=16) as cluster, Browser() as browser:
        browser.open(page_of(cluster[0]))
        browser.wait(says("OK"))
        browser.click("#as-ring")
        browser.wait(ARCS + " === 16", what="an arc for every range")
        status = cluster.status(0)
        for part in status["ranges"]:
            check(browser.run("document.querySelectorAll('#ring a[href=\"#range-%d\"] [data-node]').length" % part["id"]) == 3)
        check(browser.run("document.querySelectorAll('#member-rows tr').length") == 3)

        # a leader changes, and the page was not asked to look
        before = leader_on_page(browser, 5)
        target = next(node for node in cluster if node.name != before)
        done = target.run("leader", "transfer", target.name, "--range", 5)
        check(done.code == 0, done)
        browser.wait("document.querySelector('#ring a[href=\"#range-5\"]').dataset.leader === '%s'" % target.name, 10, "the new leader")
        check(browser.run("performance.getEntriesByType('navigation').length === 1 && !performance.getEntriesByName('/status').length"))

        # a node dies
        cluster[2].kill9()
        browser.wait("document.querySelector('#member-rows tr:nth-child(3) .state').textContent !== 'up'", 30, "n3 is missed")
        check(not re.search("free|MiB", browser.run("document.querySelector('#member-rows [data-node=n3]').innerText")), "its figures go with it")
        browser.wait("!document.querySelector('#ring a[data-leader=n3]')", 30, "others lead")

        # so does the one that the page is of, or it hangs; and comes back
        cluster[2].start()
        for stop, resume in ((cluster[0].kill9, cluster[0].start), (cluster[0].freeze, cluster[0].thaw)):
            browser.wait(says("OK"), 60)
            browser.size(1280, 400)
            browser.run("scrollTo(0, 2000)")
            stop()
            browser.wait(says("NO CONTACT"), 10)
            check(browser.run("document.getElementById('verdict').getBoundingClientRect().top") >= 0, "it is in sight")
            seen = browser.run("document.body.innerText")
            check("n1, which serves this page, does not answer; last heard at" in seen and not re.search("nodes up|up for|Leads|keys", seen), seen)
            check(browser.run("[...document.querySelectorAll('#hour strong')].every((one) => one.innerText === '–')"), seen)
            check(browser.run("[...document.querySelectorAll('#verdict a')].map((one) => one.href)") == [page_of(node) for node in cluster[1:]])
            for view in views(browser):
                check_readable(browser, "no contact", *view)
            resume()
            browser.wait(says("OK") + " && document.querySelectorAll('#member-rows tr').length === 3", 60, "the page is back by itself")
        noise = browser.complaints()
        check(all("net::ERR_" in line for line in noise), noise)
        hosts = {address.split("/")[2] for address in browser.requests() if not address.startswith(("data:", "about:"))}
        check(hosts == {"127.0.0.1:%d" % cluster[0].http_port}, "asked for something elsewhere:", hosts)


def focused(browser):
    return browser.run("document.activeElement.getAttribute('href') || document.activeElement.id")


def test_by_keyboard_alone():
    with StandIn(made_up(3, 64)) as node, Browser() as browser:
        browser.open(node.address)
        browser.wait(ARCS + " === 64")
        for _ in range(20):
            browser.press("Tab")
            if focused(browser) == "#range-1":
                break
        check(focused(browser) == "#range-1", "the ring is one stop of the tab key:", focused(browser))
        browser.press("ArrowRight", 2)
        browser.press("ArrowLeft", 4)
        check(focused(browser) == "#range-63", "round the ring:", focused(browser))
        check("Range 63, hash slots 15,872 to 16,127, led by " in browser.run("document.activeElement.getAttribute('aria-label')"))
        browser.press("Enter")
        browser.wait("document.activeElement.id === 'h-detail'", 5, "the details have the focus")
        check(browser.run("document.activeElement.textContent") == "Range 63")
        node.tell(uptime_seconds=5)
        browser.wait("document.getElementById('facts').textContent.includes('5 s')", what="news")
        check(focused(browser) == "h-detail", "news takes the focus away")
        browser.press("Escape")
        check(focused(browser) == "#range-63" and browser.run("document.getElementById('detail').hidden"), focused(browser))
        browser.press("Tab")
        check(not focused(browser).startswith("#range-"), "one more and the ring is left:", focused(browser))

        # the table says the same
        browser.click("#as-table")
        check(browser.run("document.querySelectorAll('#ranges tr').length") == 64)
        check(browser.run("document.querySelector('#ranges tr').innerText").split("\t")[:2] == ["1", "0 – 255"])
        check(browser.complaints() == [], browser.complaints())


def test_links_open_ranges_and_nodes():
    status = made_up(5, 64)
    with StandIn(status) as node, Browser() as browser:
        browser.open(node.address + "#range-7")
        browser.wait("document.getElementById('h-detail').textContent === 'Range 7'")
        text = browser.run("document.getElementById('detail').innerText")
        check("1,536 – 1,791" in text and all(one["name"] in text for one in status["ranges"][6]["replicas"]), text)
        browser.run("location.hash = '#node-n2'")
        browser.wait("document.getElementById('h-detail').textContent === 'n2'")
        text = browser.run("document.getElementById('detail').innerText")
        led = sum(part["leader"] == "n2" for part in status["ranges"])
        check("Leads %d range" % led in text and "10.0.0.2:7379" in text and "p99 940 µs" in text, text)
        for nothing in ("#range-65", "#range-0", "#node-nobody", "#%3Cimg%3E", "#%", "#"):
            browser.run("location.hash = '%s'" % nothing)
            browser.wait("document.getElementById('detail').hidden", 5, nothing)
        check(browser.complaints() == [], browser.complaints())


def test_moves_and_troubles_are_shown():
    status = made_up(4, 64)
    parts = status["ranges"]
    holders = [one["name"] for one in parts[9]["replicas"]]
    goal = next(one["name"] for one in status["members"] if one["name"] not in holders)
    with StandIn(status) as node, Browser() as browser:
        browser.open(node.address)
        browser.wait(ARCS + " === 64")
        check(browser.run("document.getElementById('moves').hidden"))
        node.tell(moves=[{"range": 10, "from": holders[1], "to": goal, "bytes_done": 300 << 20, "bytes_left": 100 << 20, "rate": 50 << 20}],
                  moves_total={"copies": 9, "bytes_left": 3300 << 20, "rate": 50 << 20, "eta_seconds": 66})
        browser.wait("document.querySelectorAll('#ring .way').length === 1", 5, "the move is drawn")
        text = browser.run("document.getElementById('moves').innerText")
        check("Range 10 from %s to %s" % (holders[1], goal) in text and "300 MiB of about 400 MiB" in text, text)
        check("9 replicas to go, about 3.2 GiB; about 1 min 6 s left" in text, "of all, not of the one that has begun:", text)
        node.tell(moves=[], moves_total=made_up()["moves_total"], ranges=[dict(parts[3], leader=None)])
        browser.wait("document.querySelectorAll('#ring .alarm').length === 1", 5, "a range without a leader is marked")
        check("1 with no leader" in browser.run("document.getElementById('ring').textContent"))
        check(browser.run("document.getElementById('moves').hidden && !document.querySelector('#ring .way')"))
        dead = dict(status["members"][3], state="dead", reachable=False, state_seconds=75, repair_in_seconds=525, copies={"whole": 0, "missing": 48})
        node.tell(ranges=[dict(part, leader=next(one["name"] for one in part["replicas"] if one["name"] != "n4")) for part in parts],
                  members=status["members"][:3] + [dead], last_backup_ms=(time.time() - 7230) * 1000)
        browser.wait("document.getElementById('summary').textContent.startsWith('3 of 4 nodes up')", 5)
        check(browser.run(text_of("summary")).endswith("1,000,000 keys\nlast backup 2 h 0 min ago"), browser.run(text_of("summary")))
        row = " ".join(browser.run("document.querySelector('#member-rows [data-node=n4]').innerText").split())
        check(row.startswith("n4 dead for 1 min 15 s repair begins in 8 min 45 s – – ") and "48 missing – – 0.7.0" in row, row)
        check(browser.run("!document.querySelector('#ring .alarm') && document.querySelectorAll('#ring .down').length > 0"))
        check(browser.complaints() == [], browser.complaints())


def test_any_size_of_cluster_in_both_themes():
    for nodes, ranges, names in ((1, 1, "n%d"), (2, 64, "n%d"), (16, 256, "db-frankfurt-%d"), (60, 1024, "n%d")):
        with StandIn(made_up(nodes, ranges, names, loads=nodes > 1)) as node, Browser() as browser:
            browser.open(node.address + "#node-" + names % 1)
            browser.wait(ARCS + " === %d" % ranges, 60)
            for view in views(browser):
                check_readable(browser, nodes, ranges, *view)
                check(browser.run(CONTRAST)[3] > 50, "there is little text", nodes, view)
            browser.run("document.documentElement.style.setProperty('--soft', '#999')")
            check(browser.run(CONTRAST)[0] < 4.5, "the measure sees nothing")
            check(browser.complaints() == [], browser.complaints())


def test_everything_has_a_name_for_those_who_do_not_see_it():
    with StandIn(made_up(3, 64)) as node, Browser() as browser:
        browser.open(node.address + "#range-3")
        browser.wait(ARCS + " === 64")
        browser.click("#as-table")
        browser.click("#as-ring")
        found = {}
        for one in browser.call("Accessibility.getFullAXTree")["nodes"]:
            role = one.get("role", {}).get("value")
            if not one["ignored"] and role in ("link", "button", "table", "region", "heading", "group"):
                found.setdefault(role, []).append(one.get("name", {}).get("value", ""))
        check(sum(name.startswith("Range ") and "led by n" in name for name in found["link"]) == 64, found["link"][:5])
        check({"Ring", "Table", "Close the details"} <= set(found["button"]), found["button"])
        for role in ("link", "button", "region", "heading"):
            check(all(found[role]), "without a name:", role, found[role])


def test_a_node_that_falls_silent_or_refuses():
    with StandIn(made_up()) as node, Browser() as browser:
        browser.open(node.address)
        browser.wait(ARCS + " === 64")
        node.silent = True
        browser.wait(says("NO CONTACT"), 10, "the page says that it is old")
        node.silent = False
        browser.wait(says("OK"), 10)
        node.refuse = 503
        node.hang_up()
        browser.wait(says("NO CONTACT") + " && %s.includes('(not now)')" % text_of("verdict-why"), 20, "it says why")
        node.answers["/status"] = (200, node.status)
        browser.wait(says("OK"), 10, "it does without a stream")
        node.refuse = None
        del node.answers["/status"]
        eventually(lambda: node.listeners, what="it tries again after a refusal")

        # a tab that nobody looks at has no stream, but a true title
        turn = "Object.defineProperty(document, 'hidden', { value: %s, configurable: true }); document.dispatchEvent(new Event('visibilitychange'))"
        before = node.joined
        browser.run(turn % "true")
        node.tell(verdict=dict(node.status["verdict"], state="DEGRADED"))
        browser.wait("document.title.startsWith('DEGRADED')", 20)
        node.refuse = 503
        browser.wait("document.title.startsWith('NO CONTACT')", 20)
        check(node.joined == before)
        node.refuse = None
        browser.run(turn % "false")
        browser.wait(says("DEGRADED"), 10, "it is back")
        eventually(lambda: node.joined > before, what="a stream again")


def test_the_hour_before_the_page_was_opened():
    figures = {"n1": {"disk_free": 5 << 30, "memory_bytes": 1 << 30}}
    with StandIn(made_up()) as node, Browser() as browser:
        now = int(time.time() * 1000)  # after the browser's start, which can be long enough to make a second gap
        # nothing was heard from 30 to 20 minutes ago
        node.history["samples"] = [
            {"at_ms": now - ago * 1000, "state": "NO WRITES" if 600 <= ago < 900 else "OK", "commands_per_second": 77000 if ago == 3000 else 9000,
             "p99_us": 900, "move_bytes_per_second": 0, "members": figures} for ago in range(3550, -1, -5) if not 1200 < ago < 1800]
        node.history["events"] = [{"at_ms": now - 900000, "level": "error", "text": "<b>n2</b> is dead"}]
        browser.open(node.address)
        browser.wait(text_of("p-commands") + " === 'max 77.0 k'", what="the peak of 50 minutes ago")
        runs = browser.run("document.querySelector('#c-commands .line').getAttribute('d')").split("M")[1:]
        check(len(runs) == 2 and 195 < float(runs[1].split()[0]) < 201, "a gap, where it belongs:", [run[:20] for run in runs])
        check(browser.run(text_of("h-hour")) == "The last hour" and browser.run(text_of("v-verdicts")) == "OK\nNO WRITES")
        bar = browser.run("(({ x, width }) => [x, width])(document.querySelector('#c-verdicts .no-writes').getBBox())")
        check(735 < bar[0] < 755 and 80 < bar[1] < 87, "from 15 to 10 minutes ago:", bar)
        node.history["events"].append({"at_ms": int(time.time() * 1000), "level": "info", "text": "n2 is up"})
        events = "[...document.querySelectorAll('#event-rows li > span')].map((one) => one.innerText).join()"
        browser.wait(events + " === 'n2 is up,Error: <b>n2</b> is dead'", 20, "each once, the newest first")
        check(browser.complaints() == [], browser.complaints())


def test_events_and_slow_commands_of_real_nodes():
    with Cluster(3, ranges=4) as cluster, Browser(1280, 1600) as browser:
        client = cluster.client()
        client.must("CONFIG", "SET", "slowlog-log-slower-than", 0)
        client.must("ECHO", "<i>slow</i>")
        client.must("CONFIG", "SET", "slowlog-log-slower-than", 10000000)
        cluster[2].kill9()
        eventually(lambda: cluster.members()["n3"] == "dead", what="n3 is dead")
        browser.open(page_of(cluster[0]))
        browser.wait(text_of("slow") + ".includes('ECHO <i>slow</i>')", what="a slow command")
        browser.wait("/n3 .*dead/.test(%s)" % text_of("events"), what="what has happened before the page was opened")


def test_the_password_of_the_page_is_enough():
    with Node(args=["--requirepass", "secret"]) as node, Browser() as browser:
        browser.open("http://any:secret@127.0.0.1:%d/" % node.http_port)
        browser.wait(says("OK"), 20, "the stream takes the page's login")


# ---- for the documentation ----

def take_picture(path):
    """Five nodes under load."""
    stop = threading.Event()
    with Cluster(5, ranges=64, args=["--initial-layout", "spread"]) as cluster, Browser(1280, 1390) as browser:
        cluster.client().must("BUCKET", "SET", 0, "SPREAD")

        def work(node, seed):
            dice, client = random.Random(seed), node.client()
            while not stop.is_set():
                client.must_all([("SET", "k%d" % int(dice.paretovariate(0.6) % 100000), "x" * 100) for _ in range(40)])
                client.must_all([("GET", "k%d" % dice.randrange(1000)) for _ in range(40)])
                time.sleep(0.02)

        workers = [threading.Thread(target=work, args=(node, seed)) for seed, node in enumerate(cluster)]
        for worker in workers:
            worker.start()
        browser.prefer(color_scheme="light")
        browser.open(page_of(cluster[0]))
        time.sleep(120)  # so that the charts have something to show
        browser.picture(path, whole=False)
        stop.set()
        for worker in workers:
            worker.join()


if __name__ == "__main__":
    if find_browser() is None:
        skip("there is no Chromium; scripts/install-deps suites installs it, and $CHROMIUM may name another")
    if sys.argv[1:2] == ["--picture"]:
        take_picture(sys.argv[2])
        sys.exit(0)
    sys.exit(main())
