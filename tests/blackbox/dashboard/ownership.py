#!/usr/bin/env python3
"""The dashboard's view of the right to a key, in a headless Chromium.

    tests/blackbox/dashboard/ownership.py --picture FILE.png      takes the picture for the documentation instead"""

import json
import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from browser import Browser, find_browser  # noqa: E402
from cluster import Cluster, check, main  # noqa: E402
from dashboard import CONTRAST, page_of  # noqa: E402
from lib import eventually, in_time, run, skip, temp_folder  # noqa: E402
from stand_in import StandIn, made_up  # noqa: E402

TEST_LABELS = ["long"]

STATE = "document.getElementById('own-state').textContent"
OWNER = "document.querySelector('#tree .owns')?.dataset.machine"
TROUBLE = "document.getElementById('own-trouble').textContent"
MINE = "document.getElementById('own-mine').textContent"
LOG = "document.getElementById('own-log').innerText"


def vertex(group, machine, link, **more):
    return dict({"group": group, "machine": machine, "role": "idle", "link": link, "held": False, "answered": True, "waiting": 0}, **more)


def made_up_key():
    """n1 had the right, n3 has it, n2 waits."""
    return {"key": "a", "bucket": "jobs", "protocol": "arrow", "policy": "arrow", "tree": "zonestar", "state": "held", "epoch": 77, "ttl_ms": 21400,
            "owner": "n3", "queue": ["n2"], "missing": [], "repairs": 0, "repairing": False,
            "vertices": [vertex(32, "n1", 46), vertex(46, "n2", 46, role="waiter", waiting=1), vertex(7, "n3", 32, role="owner", held=True)],
            "history": {"requests": [{"at_ms": 1000, "by": 7, "from": 7, "to": 32}, {"at_ms": 1100, "by": 46, "from": 46, "to": 32},
                                     {"at_ms": 1105, "by": 46, "from": 32, "to": 7}],
                        "owners": [{"at_ms": 900, "epoch": 60, "group": 32, "machine": "n1"}, {"at_ms": 1050, "epoch": 77, "group": 7, "machine": "n3"}],
                        "moves": [{"at_ms": 1040, "from": 32, "to": 7}]}}


def links(browser):
    """Where the arrow of each vertex leads."""
    return browser.run("Object.fromEntries([...document.querySelectorAll('#tree .link')].map((one) => [one.dataset.group, Number(one.dataset.link)]))")


def fill(browser, **fields):
    for name, value in fields.items():
        browser.run("document.getElementById('own-%s').value = %s" % (name, json.dumps(value)))


# ---- over a cluster ----

def make_bucket(cluster, **settings):
    status, _, body = cluster[0].http("PUT", "/buckets/jobs", json.dumps(dict({"mode": "directory"}, **settings)))
    check(status == 201, status, body)


def everybody_leads(cluster):
    """So that what a node's clients use is shown to be there."""
    ranges = len(cluster.status()["ranges"])
    eventually(lambda: min(cluster.leaders().get(node.name, 0) for node in cluster) >= ranges // len(cluster), 90, "all lead their share")


def own(client, key, seconds=30):
    client.must("SELECT", "jobs")
    epoch = client.must("OWN", key, "TTL", seconds * 1000, "WAIT", 20000)
    check(epoch, "no right to", key)
    return epoch


def test_the_right_goes_from_node_to_node():
    with Cluster(3, ranges=16) as cluster, Browser() as browser:
        make_bucket(cluster)
        everybody_leads(cluster)
        browser.open(page_of(cluster[0]) + "#own-jobs/order-7")
        browser.wait(STATE + ".startsWith('Nobody')", what="a key that nobody has used")
        last = 0
        for node in cluster:
            client = node.client()
            epoch = own(client, "order-7")
            browser.wait("%s === '%s has the lease.' && %s === '%s'" % (STATE, node.name, OWNER, node.name), 10, node.name + " is shown")
            check(epoch > last and str(epoch) in browser.run("document.getElementById('own-facts').textContent"))
            last = epoch
            client.must("OWN.RELEASE", "order-7")

        # the page has it itself, and then not any more
        browser.click("#own-ask")
        browser.wait(MINE + ".startsWith('This page has the lease, epoch ')", 20)
        browser.wait("%s === 'n1 has the lease.'" % STATE, 10)
        browser.click("#own-release")
        browser.wait(STATE + ".startsWith('Free')", 10)
        fill(browser, hold=1)
        browser.click("#own-ask")
        browser.wait(MINE + ".endsWith('has the lease no longer.')", 20, "its time is over")
        check(browser.complaints() == [], browser.complaints())

        # what the server refuses it explains
        other = cluster[1].client()
        own(other, "order-7", 60)
        fill(browser, wait=0)
        browser.click("#own-ask")
        browser.wait(MINE + ".includes('another client')", 20, "another client has it")
        time.sleep(1)
        check("another client" in browser.run(MINE), "it stays to be read:", browser.run(MINE))
        fill(browser, key="k" * 500)
        browser.click("#own-choice button")
        browser.wait(TROUBLE + ".includes('400')", 10, "a key that is too long")
        browser.run("location.hash = '#own-nothing/a'")
        browser.wait(TROUBLE + ".includes('no such bucket')", 10)


def test_a_scenario_runs():
    with Cluster(3, ranges=16) as cluster, Browser() as browser:
        make_bucket(cluster)
        browser.open(page_of(cluster[0]))
        browser.wait("document.getElementById('own-bucket').value === 'jobs'")
        browser.run("document.getElementById('own-scenario').open = true")
        fill(browser, bucket="jobs", lines="new a\nnew a\nget a at n2\nget a\nrelease a # the second one's turn\nwait 9000\nrelease a\nkill n3\nget a")
        browser.click("#own-run")
        browser.wait(LOG + ".includes('Please stop n3')", 30)
        text = browser.run(LOG)
        check(text.count("a is here, epoch ") == 2 and "this page ask n2: n1 asks instead" in text, text)
        cluster[2].kill9()
        browser.wait(LOG + ".endsWith('Done.')", 60)
        check(browser.run(LOG).count("a is here, epoch ") == 3, browser.run(LOG))
        browser.run("document.getElementById('own-log').replaceChildren()")
        fill(browser, lines="get a\nfly b")
        browser.click("#own-run")
        browser.wait(LOG + " === 'Line 2 is none of the commands: fly b'", 5)


# ---- over what is made up ----

def test_history_is_gone_through():
    with StandIn(made_up(3, 16)) as node, Browser() as browser:
        node.answers["/directory/jobs/a"] = (200, made_up_key())
        browser.open(node.address + "#own-jobs/a")
        browser.wait(OWNER + " === 'n3'")
        check(links(browser) == {"32": 46, "46": 46, "7": 32}, links(browser))
        check(browser.run("document.querySelector('#tree [data-machine=n2] .place').textContent") == "#1")
        seen = []
        for _ in range(5):
            browser.click("#own-back")
            seen.append((browser.run(STATE).split(": ")[1], links(browser)))
        check(seen[0] == ("n2 asks n1.", {"32": 7, "46": 46, "7": 7}), seen)
        check(seen[1][0] == "n3 has the lease, epoch 77." and seen[1][1] == {"32": 7, "46": 32, "7": 7}, seen)
        check(seen[4] == ("n1 has the lease, epoch 60.", {"32": 32, "46": 32, "7": 32}), seen)
        check(browser.run(OWNER) == "n1" and browser.run("document.getElementById('own-back').disabled"))
        browser.click("#own-play")
        browser.wait(STATE + " === 'n3 has the lease.'", 20, "played to the end")

        # a run of the simulator
        trace = os.path.join(temp_folder(), "trace.json")
        check(run("sim", "--scenario", "directory", "--seed", 3, "--trace", trace).code == 0)
        browser.run("document.getElementById('own-scenario').open = true")
        document = browser.call("DOM.getDocument")["root"]["nodeId"]
        browser.call("DOM.setFileInputFiles", files=[trace], nodeId=browser.call("DOM.querySelector", nodeId=document, selector="#own-trace")["nodeId"])
        browser.wait(STATE + ".startsWith('Step 1 of ')", 10)
        browser.click("#own-forward")
        browser.wait(STATE + ".startsWith('Step 2 of ')", 10)
        check(browser.complaints() == [], browser.complaints())


def test_nobody_is_asked_while_nobody_looks():
    with StandIn(made_up(3, 16)) as node, Browser() as browser:
        node.answers["/directory/jobs/a"] = (200, made_up_key())
        browser.open(node.address + "#own-jobs/a")
        browser.wait(OWNER + " === 'n3'")

        def asked(seconds=2.0):
            node.asked.clear()
            time.sleep(seconds)
            return node.asked.count("/directory/jobs/a")
        check((times := asked()) <= 10, "at most three times a second:", times)
        in_time(times >= 3, "three times a second, but for what was late:", times)
        browser.run("scrollTo(0, 0)")
        time.sleep(0.5)
        check(asked() == 0, "out of sight:", node.asked)
        browser.run("document.getElementById('ownership').scrollIntoView()")
        time.sleep(0.5)
        in_time(asked() >= 3, "it asks again when it is in sight")
        node.answers["/directory/jobs/a"] = (503, {"error": {"code": "unavailable", "message": "no majority can be reached"}})
        browser.wait(TROUBLE + " === 'no majority can be reached'", 10)
        check(not browser.run("document.getElementById('own-state').checkVisibility()"), "who had the right is not shown as who has it")
        time.sleep(2)
        check(asked() <= 2, "it asks less often when that fails:", len(node.asked))


def test_it_can_be_read_anywhere():
    key = made_up_key()
    key.update(state="unavailable", owner=None, epoch=0, missing=["n1", "n3"])
    key["vertices"][2].update(role="idle", answered=False, link=0)
    with StandIn(made_up(3, 16)) as node, Browser() as browser:
        node.answers["/directory/jobs/a"] = (200, key)
        browser.open(node.address + "#own-jobs/a")
        browser.wait(STATE + ".startsWith('Unavailable')")
        check(browser.run(STATE).endswith(": 7. Missing: n1, n3.") and browser.run("document.querySelectorAll('#tree .lost').length") == 1)
        browser.run("document.getElementById('own-scenario').open = true")
        for theme, width in (("light", 1280), ("light", 400), ("dark", 400), ("dark", 1280)):
            browser.prefer(color_scheme=theme)
            browser.size(width, 844)
            time.sleep(0.3)
            check(browser.run("document.documentElement.scrollWidth <= innerWidth"), "the page is too wide", theme, width)
            ratio, text, kind, _ = browser.run(CONTRAST)
            check(ratio >= 4.5, "hard to read:", round(ratio, 2), text, kind, theme, width)
        for one in browser.call("Accessibility.getFullAXTree")["nodes"]:
            if not one["ignored"] and one.get("role", {}).get("value") in ("button", "textbox", "slider", "spinbutton", "combobox", "image", "region"):
                check(one.get("name", {}).get("value"), "without a name:", one)


# ---- for the documentation ----

def take_picture(path):
    with Cluster(5, ranges=64) as cluster, Browser(1000, 760) as browser:
        make_bucket(cluster)
        everybody_leads(cluster)
        clients = [node.client() for node in cluster]
        for client in clients:
            own(client, "order-7")
            client.must("OWN.RELEASE", "order-7")
        own(clients[2], "order-7")
        for client in (clients[3], clients[0]):
            client.send("OWN", "order-7", "WAIT", 60000)
            time.sleep(0.5)
        browser.prefer(color_scheme="light")
        browser.open(page_of(cluster[0]) + "#own-jobs/order-7")
        browser.wait("document.querySelectorAll('#tree .place').length === 2")
        time.sleep(1)  # the arrows have turned
        browser.picture(path, of="#ownership")


if __name__ == "__main__":
    if find_browser() is None:
        skip("there is no Chromium; scripts/install-deps suites installs it, and $CHROMIUM may name another")
    if sys.argv[1:2] == ["--picture"]:
        take_picture(sys.argv[2])
        sys.exit(0)
    sys.exit(main())
