#!/usr/bin/env python3
"""The dashboard, `duramen status`, /status and /metrics, read beside each other and beside what writes get, in six situations.

    tests/blackbox/dashboard/dashboard_truth.py --pictures FOLDER     also leaves a picture of each: wide and narrow, light and dark"""

import contextlib
import os
import random
import sys
import threading
import time

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from browser import Browser, find_browser  # noqa: E402
from cluster import ConnectionLost, check, main  # noqa: E402
from lib import labels, skip  # noqa: E402
from dashboard import check_readable, page_of, views  # noqa: E402
from situations import KEYS, agreed_report, situations  # noqa: E402

TEST_LABELS = ["cluster", "spread"]

PICTURES = sys.argv[2] if sys.argv[1:2] == ["--pictures"] else None
DWELL_SECONDS = 20  # before a picture, so that the charts have something to show

# what somebody sees: what is hidden has no innerText
PAGE = """(() => {
  const text = (id) => (document.getElementById(id).checkVisibility() ? document.getElementById(id).innerText : null);
  return { title: document.title, state: text('verdict-state'), why: text('verdict-why'), advice: text('verdict-advice'),
    notes: [...document.querySelectorAll('#verdict-notes li')].map((one) => one.innerText),
    nodes: text('summary-nodes'), keys: text('summary-keys'),
    moves: text('move-total'), rows: Object.fromEntries([...document.querySelectorAll('#member-rows tr')].map((row) =>
      [row.dataset.node, Object.fromEntries([...row.querySelectorAll('td')].map((cell) =>
        [cell.dataset.label, cell.innerText.trim()]))])) };
})()"""


def plain(sentence):
    return sentence and sentence.replace("`", "")


def row_differs(row, member):
    whole, missing, load = member["copies"]["whole"], member["copies"]["missing"], member.get("load")
    copies = ", ".join([str(whole)] * (whole > 0 or not missing) + ["%d missing" % missing] * (missing > 0))
    if (row["Leads"], row["Copies"], row["Version"]) != (str(member["leads"]), copies, member["version"]):
        return True
    if load is None:
        return not row["State"].startswith("dead for ") or any(row[name] != "–" for name in ("Commands/s", "p99", "Disk", "Memory"))
    return not (row["State"].startswith("up for ") and row["Commands/s"][0].isdigit() and row["Memory"].endswith("iB") and
                row["Disk"].endswith("full" if load["disk_full"] else " free"))


def page_differs(browser, situation, status):
    page, verdict, keys = browser.run(PAGE), status["verdict"], status["cluster_keys"]
    nodes = len(situation.cluster)
    wanted = {"title": verdict["state"] + " – n1 – Duramen", "state": verdict["state"], "why": plain(verdict["why"]),
              "advice": plain(verdict["advice"]), "notes": [plain(note) for note in verdict["notes"]],
              "nodes": "%d of %d node%s up" % (nodes - len(situation.dead), nodes, "s" * (nodes > 1)),
              "keys": "number of keys not known" if keys is None else "{:,} keys".format(keys)}
    wrong = {name: (page[name], value) for name, value in wanted.items() if page[name] != value}
    wrong.update({one["name"]: (page["rows"].get(one["name"]), one) for one in status["members"]
                  if one["name"] not in page["rows"] or row_differs(page["rows"][one["name"]], one)})
    if not ((page["moves"] or "").startswith("%d replica" % status["moves_total"]["copies"])
            if situation.moving else page["moves"] is None):
        wrong["moves"] = (page["moves"], status["moves_total"])
    return wrong and ("the page", wrong)


@contextlib.contextmanager
def readers(cluster):
    """A client of each node."""
    stop = threading.Event()

    def read(node):
        dice = random.Random(node.name)
        with contextlib.suppress(ConnectionLost, OSError), node.client() as client:
            while not stop.wait(0.05):
                client.must_all([("STRLEN", "user:%d" % dice.randrange(KEYS)) for _ in range(dice.randrange(20, 60))])

    threads = [threading.Thread(target=read, args=(node,)) for node in cluster.running()]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def take_pictures(browser, situation):
    with readers(situation.cluster):
        time.sleep(DWELL_SECONDS)
        for theme, width in views(browser):
            browser.size(width, 6000)  # what is out of sight is not asked for
            time.sleep(0.5)
            browser.wait("!document.querySelector('section.old') && !document.body.innerText.includes('Reading…')", 20,
                         "all sections are filled")
            browser.picture(os.path.join(PICTURES, "%s-%d-%s.png" % (situation.name, width, theme)), whole=False, of="body")


def test_the_reports_agree():
    for situation in situations():
        agreed_report(situation)


@labels("long")
def test_the_page_agrees_with_them():
    if find_browser() is None:
        skip("there is no Chromium; scripts/install-deps suites installs it, and $CHROMIUM may name another")
    browser = address = None
    with contextlib.ExitStack() as stack:
        for situation in situations():
            # started only now, to be in the nodes' network; and one page follows a cluster through all that happens to it
            browser = browser or stack.enter_context(Browser())
            if address != page_of(situation.node):
                address = page_of(situation.node)
                browser.open(address)
            agreed_report(situation, lambda status: page_differs(browser, situation, status))
            for view in views(browser):
                check_readable(browser, situation.name, *view)
                bottom = browser.run("document.querySelector('#member-rows tr:nth-child(3), #member-rows tr:last-child')"
                                     ".getBoundingClientRect().bottom")
                check(bottom <= 844, "the verdict and three nodes are on the first screen", situation.name, view, bottom)
            if PICTURES:
                take_pictures(browser, situation)
            check(not [line for line in browser.complaints() if "exception" in line], browser.complaints())


if __name__ == "__main__":
    if PICTURES:
        os.makedirs(PICTURES, exist_ok=True)
        sys.argv[1:] = ["test_the_page_agrees_with_them"]
    main()
