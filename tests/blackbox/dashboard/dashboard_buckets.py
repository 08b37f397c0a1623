#!/usr/bin/env python3
"""The dashboard's view of buckets and jobs, in a headless Chromium."""

import os
import sys
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from browser import Browser, find_browser  # noqa: E402
from cluster import Cluster, check, eventually, main  # noqa: E402
from lib import labels, skip  # noqa: E402
from dashboard import CONTRAST, page_of  # noqa: E402
from stand_in import StandIn, made_up  # noqa: E402

TEST_LABELS = ["long"]

JOBS = "document.getElementById('jobs').innerText"


def row(name):
    """The cells of a bucket's or job's row that are shown, as a script; undefined: there is none."""
    return "[...document.querySelectorAll('#buckets tbody tr, #jobs tbody tr')].map((row) => [...row.cells]" \
        ".filter((cell) => cell.checkVisibility()).map((cell) => cell.innerText))" \
        ".find((cells) => cells[0] === '%s')" % name


def wait_for_jobs(browser, script, seconds=30):
    """They are asked for while they are in sight, and what is above them grows while the page gets its first answers."""
    browser.wait("(document.getElementById('jobs').scrollIntoView(), %s)" % script, seconds)


def test_buckets_are_followed():
    with Cluster(3) as cluster, Browser() as browser:
        client = cluster[1].client()
        for mode in ("quorum", "gossip"):
            client.must("BUCKET", "CREATE", "of-" + mode, "MODE", mode)
        browser.open(page_of(cluster[0]))
        browser.wait(row("of-gossip") + "?.[6] === '3, in sync'", what="a bucket of mode gossip")
        check(browser.run(row("of-quorum")) == ["of-quorum", "quorum", "0", "0", "0", "0", "3"], browser.run(row("of-quorum")))
        client.must("SELECT", "of-gossip")
        until = time.monotonic() + 20
        while time.monotonic() < until and not browser.run("Number(%s[4].replace(',', '')) >= 20" % row("of-gossip")):
            for i in range(20):
                client.must("SET", "k%d" % i, "v")
        check(browser.run(row("of-gossip"))[:4] == ["of-gossip", "gossip", "20", "0"], "what n2's clients do:", browser.run(row("of-gossip")))

        cluster[2].kill9()
        for i in range(30):
            client.must("SET", "k%d" % i, "v")
        browser.wait("document.querySelector('#buckets .suspect')?.textContent === '30 writes to sync'", 30, "n3 lacks them")
        cluster[2].start()
        browser.wait(row("of-gossip") + "[6] === '3, in sync'", 60, "n3 has got them")
        check(browser.complaints() == [], browser.complaints())


@labels("spread")
def test_a_regrouping_is_followed():
    with Cluster(3) as cluster, Browser() as browser:
        client = cluster[1].client()
        client.must("MSET", *[word for i in range(100) for word in (i, "x" * 1000)])
        check(cluster[0].run("move", "pause").code == 0)
        eventually(lambda: client.cmd("BUCKET", "SET", 0, "TOGETHER") == "OK")
        browser.open(page_of(cluster[0]))
        browser.wait(r"/Gathering bucket 0 .*of about .* KiB, paused/s.test(document.getElementById('regroupings').innerText)")
        check(cluster[0].run("move", "resume").code == 0)
        browser.wait("document.getElementById('regroupings').hidden && %s[1].includes('together in range')" % row("0"))
        browser.wait("document.getElementById('event-rows').innerText.includes('bucket 0 was gathered')")
        check(browser.complaints() == [], browser.complaints())


def test_jobs_of_a_cluster():
    with Cluster(3) as cluster, Browser() as browser:
        client = cluster[1].client()
        client.must("JOB", "DEFINE", "add", "set KEY[1], number(get(KEY[1])) + ARG[1]")
        browser.open(page_of(cluster[0]))
        wait_for_jobs(browser, JOBS + ".includes('None was submitted')")
        ids = [client.must("JOB", "SUBMIT", "add", "KEYS", 1, "n", "ARGS", change).decode() for change in ("1", "2", "much")]
        wait_for_jobs(browser, row("add") + "?.join() === 'add,0,2,1,0'", 20)
        check(ids[2] in browser.run(JOBS), "which one has failed:", browser.run(JOBS))
        check(browser.complaints() == [], browser.complaints())


def test_jobs_are_counted_by_name():
    jobs = [["{1}j%d" % i, "transfer", "finished"] for i in range(7)] + [["{2}j8", "transfer", "failed"], ["{2}j9", "report", "waiting"]]
    with StandIn(made_up(3, 16)) as node, Browser() as browser:
        browser.open(node.address)
        wait_for_jobs(browser, JOBS + ".includes('None was submitted')")
        node.answers["/txn"] = (200, {"succeeded": True, "answers": [jobs]})
        wait_for_jobs(browser, row("transfer") + "?.join() === 'transfer,0,7,1,0'", 10)
        check(browser.run(row("report")) == ["report", "1", "0", "0", "0"])
        check(browser.run("document.getElementById('job-failed').innerText").endswith("JOB RESULT {2}j8"), browser.run(JOBS))
        node.answers["/txn"] = (503, {"error": {"code": "unavailable", "message": "no majority can be reached"}})
        wait_for_jobs(browser, JOBS + ".includes('no majority can be reached')", 10)
        browser.run("scrollTo(0, 0)")
        time.sleep(0.5)
        node.asked.clear()
        time.sleep(3)
        check("/txn" not in node.asked, "nobody is asked while nobody looks:", node.asked)


def test_it_can_be_read_anywhere():
    status = made_up(3, 16)
    status["members"][2]["state"] = "dead"
    status["buckets"][3].update(name="of-" + "many-words-" * 5, hints=12345, replicas_differ=True, errors_per_second=7)
    status["buckets"][0].update(together=True, range=12, layout="auto")
    status["regroupings"] = [
        {"bucket": status["buckets"][3]["name"], "state": "spreading", "bytes_done": 3 << 20, "bytes_left": 9 << 20, "paused": False},
        {"bucket": "1", "state": "failed", "reason": "it is larger than --gather-limit; the layout `together` gathers it anyway"}]
    jobs = [["{1}j%d" % i, "a-job-with-a-long-name", "failed"] for i in range(7)]
    with StandIn(status) as node, Browser() as browser:
        node.answers["/txn"] = (200, {"succeeded": True, "answers": [jobs]})
        browser.open(node.address)
        wait_for_jobs(browser, "!document.getElementById('job-failed').hidden")
        check("Bucket 1 did not change its layout" in browser.run("document.getElementById('regroupings').innerText"))
        for theme, width in (("light", 1280), ("light", 390), ("dark", 390), ("dark", 1280)):
            browser.prefer(color_scheme=theme)
            browser.size(width, 844)
            time.sleep(0.3)
            check(browser.run("document.documentElement.scrollWidth <= innerWidth"), "the page is too wide", theme, width)
            check(browser.run("[...document.querySelectorAll('#buckets .scroll, #job-table')].every((one) => one.scrollWidth <= one.clientWidth)"),
                  "a table is too wide", theme, width)
            ratio, text, kind, _ = browser.run(CONTRAST)
            check(ratio >= 4.5, "hard to read:", round(ratio, 2), text, kind, theme, width)
        for one in browser.call("Accessibility.getFullAXTree")["nodes"]:
            if not one["ignored"] and one.get("role", {}).get("value") in ("region", "table", "columnheader", "rowheader"):
                check(one.get("name", {}).get("value") or one["role"]["value"] == "table", "without a name:", one)


if __name__ == "__main__":
    if find_browser() is None:
        skip("there is no Chromium; scripts/install-deps suites installs it, and $CHROMIUM may name another")
    sys.exit(main())
