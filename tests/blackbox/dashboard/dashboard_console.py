#!/usr/bin/env python3
"""The dashboard as a console, in a headless Chromium: edits, typed commands, search, activity, big keys and backups.

    tests/blackbox/dashboard/dashboard_console.py --picture FILE.png      takes the picture for the documentation instead"""

import json
import os
import sys
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from browser import Browser, find_browser  # noqa: E402
from cluster import Cluster, check, main  # noqa: E402
from lib import Client, Node, run, skip, temp_folder  # noqa: E402
from dashboard import check_readable, page_of, text_of, views  # noqa: E402
from dashboard_keys import KEYS, MARKUP, open_keys, search, value_of  # noqa: E402

TEST_LABELS = ["long"]

DIALOG = "[...document.querySelectorAll('dialog')].at(-1)"
ONLY_TEXT = "!document.querySelector('main img, main b, dialog img, dialog b') && document.title !== '1'"


def press(browser: Browser, label: str, within: str = "document.getElementById('key-body')") -> None:
    """Clicks the button with this text or ARIA label."""
    browser.wait("""(() => {
      document.querySelector('[data-wanted]')?.removeAttribute('data-wanted');
      const found = [...%s?.querySelectorAll('button:enabled') ?? []].find((one) => [one.textContent, one.ariaLabel].includes(%s));
      return !document.querySelector('[aria-busy]') && found?.toggleAttribute('data-wanted');
    })()""" % (within, json.dumps(label)), what="the button " + label)
    browser.click("[data-wanted]")


def fill(browser: Browser, *texts: str) -> None:
    browser.wait(DIALOG + "?.open", what="a dialog")
    browser.run("%s.forEach((text, index) => { %s.querySelectorAll('textarea, select')[index].value = text; })" %
                (json.dumps(texts), DIALOG))


def typed_text(browser: Browser) -> str:
    return str(browser.wait(DIALOG + "?.querySelector('textarea').value"))


def confirm(browser: Browser, label: str) -> str:
    """Returns the error, after leaving the dialog; "" if it has closed by itself."""
    press(browser, label, DIALOG)
    browser.wait("!%s || %s.querySelector('.trouble').textContent" % (DIALOG, DIALOG), what="an outcome")
    trouble = str(browser.run(DIALOG + "?.querySelector('.trouble').textContent ?? ''"))
    if trouble:
        press(browser, "Cancel", DIALOG)
    browser.wait("!%s && !document.querySelector('[aria-busy]')" % DIALOG)
    return trouble


def act(browser: Browser, label: str, *texts: str) -> str:
    press(browser, label)
    fill(browser, *texts)
    check(browser.run(ONLY_TEXT), label)
    return confirm(browser, "Delete" if label.startswith("Delete") else "Save")


def shown(browser: Browser, label: str | None = None, start: str | None = None) -> str:
    """The value's text, after a button or a new start."""
    if start is not None:
        browser.run("document.querySelector('#key-body input').value = " + json.dumps(start))
    if label or start is not None:
        press(browser, label or "Show")
    browser.wait("!document.querySelector('[aria-busy]')")
    return str(browser.run(text_of("key-body")))


def enter(browser: Browser, text: str, answer: str | None = None) -> str:
    """Types a command, and answers the question that it must then cause. Returns the reply."""
    browser.run("(document.getElementById('prompt-input').value = %s, document.getElementById('prompt-input').focus())" % json.dumps(text))
    browser.press("Enter")
    if answer:
        press(browser, answer, DIALOG)
    return str(browser.wait("[...document.querySelectorAll('#prompt-log li:last-child pre')].map((one) => one.textContent).join('\\n')"))


def follower_of(cluster: Cluster) -> Node:
    return next(node for node in cluster if node.name != cluster.status()["ranges"][0]["leader"])


def no_exception(browser: Browser) -> None:
    check(not [line for line in browser.complaints() if "/resp" not in line or "exception" in line], browser.complaints())


# For each type: what creates a key, the steps in the console, the command that reads it, and its reply.
STORIES: list[tuple[str, tuple[str, ...], list[tuple[str, ...]], tuple[Any, ...], Any]] = [
    ("string", ("one",), [("Edit", "two\nlines " + MARKUP)], ("GET",), b"two\nlines " + MARKUP.encode()),
    ("hash", (MARKUP, "1"), [("Add field", "b", "2"), ("Edit field b", "3"), ("Delete field " + MARKUP,)], ("HGETALL",), [b"b", b"3"]),
    ("list", ("a",), [("Add element", "b"), ("Add element", "a"), ("Edit index 1", "c"), ("Delete index 2",)], ("LRANGE", 0, -1),
     [b"a", b"c"]),
    ("set", ("a",), [("Edit member a", "b"), ("Edit member b", "b"), ("Add member", "c"), ("Delete member c",)], ("SMEMBERS",), [b"b"]),
    ("zset", ("a", "1"), [("Add member", "b", "2"), ("Edit member b", "-inf"), ("Delete member a",)], ("ZRANGE", 0, -1, "WITHSCORES"),
     [b"b", b"-inf"]),
    ("stream", ("1-1", "f v"), [("Add message", "2-1", 'g "a \\xff"'), ("Delete id 1-1",)], ("XRANGE", "-", "+"),
     [[b"2-1", [b"g", b"a \xff"]]]),
    ("ReJSON-RL", ("{}",), [("Edit", '{"z": 18446744073709551615, "1": []}')], ("JSON.GET",), b'{"z":18446744073709551615,"1":[]}'),
    ("MBbloom--", ("a",), [("Add item", "b")], ("BF.MEXISTS", "a", "b", "c"), [1, 1, 0]),
]


def create(browser: Browser, key: str, kind: str, *texts: str) -> str:
    browser.click("#key-new")
    fill(browser, key, kind)
    press(browser, "Next", DIALOG)
    browser.wait(DIALOG + "?.textContent.includes('Create')")
    fill(browser, *texts)
    return confirm(browser, "Create")


def test_every_type_is_created_edited_and_deleted_through_a_follower() -> None:
    with Cluster(3, ranges=4) as cluster, Browser() as browser:
        client = cluster.client()
        open_keys(browser, page_of(follower_of(cluster)))
        for kind, first, steps, (verb, *rest), wanted in STORIES:
            check(create(browser, kind, kind, *first) == "" and act(browser, "Set expiry", "5000") == "", kind)
            for step in steps:
                check(act(browser, *step) == "", kind, step)
            check(client.must(verb, kind, *rest) == wanted and 4000 < client.must("TTL", kind) <= 5000, kind,
                  client.must(verb, kind, *rest))
            check(act(browser, "Set expiry", "") == "" and client.must("TTL", kind) == -1)
        check("probably has b" in shown(browser, start="b") and "does not have c" in shown(browser, start="c"))
        check("exists already" in create(browser, "hash", "string", "x"))
        browser.run("document.getElementById('key-type').value = 'zset'")
        check(search(browser, "*s*") == ["zset"])
        browser.run("document.getElementById('key-type').value = ''")
        check(search(browser, "s[et][tr]*") == ["set", "stream", "string"])
        for kind, *_ in STORIES:
            value_of(browser, kind)
            press(browser, "Delete key")
            press(browser, "Cancel", DIALOG)
            check(client.must("EXISTS", kind) == 1 and act(browser, "Delete key") == "" and client.must("EXISTS", kind) == 0, kind)
            browser.wait(KEYS + ".length === 0", what="the list follows")
        no_exception(browser)


def check_conflicts(browser: Browser, client: Client) -> None:
    for key, first, label, meanwhile in (
            ("s", ("SET", "s", 1), "Edit", ("SET", "s", 2)), ("h", ("HSET", "h", "f", 1), "Edit field f", ("HSET", "h", "f", 2)),
            ("l", ("RPUSH", "l", "a"), "Delete index 0", ("LPUSH", "l", "b")),
            ("z", ("ZADD", "z", 1, "m"), "Edit member m", ("ZADD", "z", 2, "m")),
            ("j", ("JSON.SET", "j", "$", 1), "Edit", ("JSON.SET", "j", "$", 2)), ("g", ("SET", "g", 1), "Edit", ("DEL", "g")),
            ("t", ("HSET", "t", "f", 1), "Edit field f", ("SET", "t", 1))):
        client.must(*first)
        value_of(browser, key)
        client.must(*meanwhile)
        before = client.must("DUMP", key)
        check("has changed" in act(browser, label, *["7"] * label.startswith("Edit")) and client.must("DUMP", key) == before, key)
    # another client writes between the check and the transaction
    for field, wanted in (("other", b"7"), ("f", b"late")):
        value_of(browser, "h")
        browser.run("""(() => { const real = fetch; window.fetch = async (path, options) => {
          if (options.headers?.['If-Match']) {
            window.fetch = real;
            await real('/txn', { method: 'POST', body: '{"then": [["HSET", "h", "%s", "late"]]}' });
          }
          return real(path, options); }; })()""" % field)
        check(bool(act(browser, "Edit field f", "7")) == (field == "f") and client.must("HGET", "h", "f") == wanted, field)


def test_an_edit_changes_nothing_else() -> None:
    with Node() as node, node.client() as client, Browser() as browser:
        open_keys(browser, page_of(node))
        check_conflicts(browser, client)
        for value in (bytes(range(256)), b"a\r\nb\\x41\\\\ \\\n", "\ufeffa\u202eb\\x41\n".encode(), b"x" * 400000, b'{"a":  1.0}'):
            client.must("SET", b"bytes\xff", value)
            value_of(browser, "bytes\\xff")
            press(browser, "Edit")
            for _ in range(2):
                browser.click("dialog input[type=checkbox]")
            fill(browser, typed_text(browser) + "!")
            check(confirm(browser, "Save") == "" and client.must("GET", b"bytes\xff") == value + b"!", value[:30])

        client.must_all([("HSET", "cut", "f", "y" * 5000), ("HEXPIRE", "cut", 5000, "FIELDS", 1, "f")])
        value_of(browser, "cut")
        check(act(browser, "Edit field f") == "" and client.must("HSTRLEN", "cut", "f") == 5000)
        check(client.must("HTTL", "cut", "FIELDS", 1, "f")[0] > 4000, "the field keeps its expiry")

        large = ("€" * 6000000).encode()
        client.must("SET", "large", large, "EX", 5000)
        check(value_of(browser, "large")[0]["Size"] == "17.2 MiB (18,000,000 bytes)")
        check("Bytes 16,386 to 32,768" in shown(browser, "Next") and act(browser, "Edit this part", "short") == "")
        check(client.must("GET", "large") == large[:16386] + b"short" + large[32769:] and client.must("TTL", "large") > 4000)

        client.must("SET", "text", '{"id":12345678901234567890123,"e":{},"s":"a,\\"b"}')
        check('{\n  "id": 12345678901234567890123,\n  "e": {},\n  "s": "a,\\"b"\n}' in value_of(browser, "text")[1])
        no_exception(browser)


def test_large_values_are_paged() -> None:
    with Node() as node, node.client() as client, Browser() as browser:
        names = ["%04d" % i for i in range(1050)]
        client.must_all([("RPUSH", "list", *names), ("SADD", "set", *names),
                         ("HSET", "hash", *[one for name in names for one in (name, "v")]),
                         ("ZADD", "zset", *[one for name in names for one in (1, name)]),
                         *[("XADD", "stream", "1-" + name, "f", "v") for name in names],
                         ("JSON.SET", "json", "$", json.dumps({'a"b': [{"n": i, "pad": "x" * 1000} for i in range(1050)]}))])
        open_keys(browser, page_of(node))
        firsts = "[...document.querySelectorAll('#key-body tbody td:first-child')].map((one) => one.textContent)"
        for key in ("list", "set", "hash", "zset", "stream"):
            value_of(browser, key)
            seen = browser.run(firsts)
            while browser.run("[...document.querySelectorAll('#key-body button:enabled')].some((one) => one.textContent === 'Next')"):
                shown(browser, "Next")
                seen += browser.run(firsts)
            check(sorted(int(one.removeprefix("1-")) for one in seen) == list(range(1050)), key, len(seen))
        for key, start, wanted in (("list", "-1", ["1049"]), ("hash", "*777", ["0777"]), ("stream", "1-1049", ["1-1049"])):
            value_of(browser, key)
            shown(browser, start=start)
            check(browser.run(firsts) == wanted, key, browser.run(firsts))
        value_of(browser, "json")
        shown(browser, 'a"b')
        shown(browser, "Next")
        check('"n": 150' in shown(browser, "150") and act(browser, "Edit", "7") == "")
        check(client.must("JSON.GET", "json", "$.*[150]") == b"[7]" and act(browser, "Delete this part") == "")
        check(client.must("JSON.ARRLEN", "json", "$.*") == [1049] and "exactly one match" in shown(browser, start="$.*[0:2].n"))
        no_exception(browser)


def test_typed_commands_and_search() -> None:
    with Cluster(3, ranges=4) as cluster, Browser() as browser:
        client = cluster.client()
        open_keys(browser, page_of(follower_of(cluster)))
        for text, wanted in (
                ('SET k "a\\xff\\n\\"b"', "OK"), ("get k", '"a\\xff\\x0a\\"b"'), ("GET none", "(nil)"),
                ("ECHO '%s'" % MARKUP, "<b>bold</b>"),
                ("INCRBY n 9223372036854775807", "(integer) 9223372036854775807"), ("HSET h error x\nHGETALL h", '1# "error" => "x"'),
                ("MULTI\nINCR m\nEXEC", "1) (integer) 1"), ("INFO server", "\nredis_version:"), ("nonsense", "(error) ERR unknown command"),
                ('GET "k', "quote is not closed"), ("SUBSCRIBE c", "needs a Redis connection"), ("MONITOR", "needs a Redis connection"),
                ("MULTI", "up to its EXEC"), ("BLPOP q 0", "cannot wait over HTTP"), ("SELECT 2", "OK"), ("DBSIZE", "(integer) 0"),
                ("SELECT 0", "OK")):
            reply = enter(browser, text)
            check(wanted in reply and browser.run(ONLY_TEXT), text, reply)
        browser.press("ArrowUp", 2)
        check(browser.run("document.getElementById('prompt-input').value") == "DBSIZE")
        for text in ("flushall", '"FLUSH\\x44B"', "PING\nDEL k", "EVAL \"redis.call('flushall')\" 0"):
            check(enter(browser, text, "Cancel") == "Not run." and client.must("EXISTS", "k") == 1, text)
        check(enter(browser, "FLUSHALL", "Run") == "OK" and client.must("DBSIZE") == 0)

        check(enter(browser, "FT.CREATE shop PREFIX 1 item: SCHEMA name TEXT price NUMERIC") == "OK")
        client.must_all([("HSET", "item:%d" % i, "name", "shoe " + MARKUP, "price", i) for i in range(30)])
        browser.wait("(document.getElementById('search').scrollIntoView(), %s.includes('@price NUMERIC'))" % text_of("search-fields"))
        found = "[...document.querySelectorAll('#search .key')].map((one) => one.textContent).join()"
        browser.run("document.getElementById('search-query').value = 'shoes @price:[5 16]'")
        browser.run("document.getElementById('search-options').value = 'SORTBY price'")
        browser.click("#search-run")
        browser.wait(found + ".startsWith('item:5,item:6,')")
        browser.click("#search-next")
        browser.wait(found + " === 'item:15,item:16'")
        check(browser.run(text_of("search-state")).startswith("12 documents") and browser.run(ONLY_TEXT))
        browser.click("#search .key")
        browser.wait(text_of("key-body") + ".includes('price\\t15')")
        for view in views(browser):
            check_readable(browser, *view)
        browser.run("document.getElementById('search-query').value = '(('")
        browser.click("#search-run")
        browser.wait("document.querySelector('#search-state.trouble') && !%s" % found)
        no_exception(browser)


def in_sight(section: str, script: str) -> str:
    return "(document.getElementById('%s').scrollIntoView(), %s)" % (section, script)


def test_activity_big_keys_backups_and_the_ring() -> None:
    with Cluster(3, ranges=4) as cluster, Browser() as browser:
        clients = [node.client() for node in cluster]
        clients[0].must_all([("SET", "k%d" % i, "v") for i in range(3000)] + [("SET", MARKUP, "x" * 20000000),
                                                                              ("RPUSH", "queue", *range(50000))])
        for node, client in zip(cluster, clients):
            client.must_all([("CLIENT", "SETNAME", "app-" + node.name), ("CONFIG", "SET", "slowlog-log-slower-than", 0),
                             ("ECHO", "at-" + node.name),
                             ("CONFIG", "SET", "slowlog-log-slower-than", 10000000)])
        browser.open(page_of(cluster[0]))
        browser.wait(text_of("map") + ".includes('All data is in range 1, led by n')")
        check(browser.run("document.getElementById('map').offsetHeight") < 150 and "No backup" in browser.run(text_of("backups")))
        browser.wait(in_sight("activity", "['n1', 'n2', 'n3'].every((name) => %s.includes('ECHO at-' + name))" % text_of("slow")))
        for _ in range(2000):
            clients[1].must_all([("STRLEN", MARKUP)] * 20)
            clients[2].must_all([("STRLEN", MARKUP), ("GET", "k1")] * 5)
            if browser.run("%s.includes('k1') && %s.includes('app-n3')" % (text_of("hot-rows"), text_of("client-rows"))):
                break
        check(browser.run("[...document.querySelectorAll('#hot-rows code')].map((one) => one.textContent)")[:2] == [MARKUP, "k1"])
        browser.click("#connections summary")
        browser.wait(text_of("connections") + ".includes('app-n1')", what="an idle client")

        browser.click("#big-start")
        browser.wait(text_of("big-state") + ".startsWith('Searched all 3,002 keys')", 60)
        rows = browser.run(text_of("big-rows"))
        check(rows.startswith(MARKUP + "\tstring\t19.1 MiB\nqueue\tlist") and "50,000 elements" in rows and browser.run(ONLY_TEXT), rows)

        check(run("backup", "--node", cluster[1].http_address, "--dir", temp_folder()).code == 0)
        browser.wait(r"/Covered\n.* to .*only the moments/s.test(%s)" % text_of("backups"))
        check(cluster[1].http("POST", "/backup/verified?log_age_ms=0")[0] == 200)
        browser.wait(text_of("backups") + ".includes('newest restore point')")
        for view in views(browser):
            check_readable(browser, *view)
        cluster[2].kill9()
        browser.wait(in_sight("activity", text_of("activity-state") + ".includes('lack n3')"))
        no_exception(browser)


def test_the_user_and_the_mode_decide() -> None:
    with Node(args=["--audit-log", os.path.join(temp_folder(), "audit.log")]) as node, node.client() as admin:
        admin.must_all([("SET", "mine", 1, "EX", 5000), ("SET", "hidden", "x" * 9000), ("BUCKET", "CREATE", "q", "MODE", "quorum"),
                        ("SELECT", "q"),
                        ("SET", "mine", 1, "EX", 5000), ("ACL", "SETUSER", "ada", "on", ">secret", "+@all", "~mine*", "%R~read*"),
                        ("SELECT", 0),
                        ("SET", "read", 1), ("ACL", "SETUSER", "default", "resetpass", ">other"),
                        ("CONFIG", "SET", "slowlog-log-slower-than", 0)])
        with Browser() as browser:
            open_keys(browser, "http://ada:secret@%s/" % node.http_address)
            value_of(browser, "read")
            check(act(browser, "Edit", "2").startswith("Your user lacks") and act(browser, "Delete key").startswith("Your user lacks"))
            check("NOPERM" in enter(browser, "FLUSHALL", "Run") and admin.must("GET", "read") == b"1")
            browser.click("#big-start")
            browser.wait(text_of("big-state") + ".startsWith('Searched all 2 keys')")
            admin.must("STRLEN", "hidden")
            browser.wait(in_sight("activity", "%s.includes('MONITOR') && %s.includes('SLOWLOG')" % (text_of("hot"), text_of("slow"))))
            check("hidden" not in browser.run("document.body.textContent"))
            for bucket in ("q", "0"):
                value_of(browser, "mine", bucket)
                press(browser, "Edit")
                fill(browser, "2")
                press(browser, "Save", DIALOG)
                browser.wait(DIALOG + ".textContent.includes('without a transaction')")
                check(confirm(browser, "Write") == "")
                admin.must("SELECT", bucket)
                check(admin.must("GET", "mine") == b"2" and admin.must("TTL", "mine") > 4000, bucket)
                admin.must("ACL", "SETUSER", "ada", "-multi")
            no_exception(browser)


def take_picture(path: str) -> None:
    with Node() as node, node.client() as client, Browser(1280, 945) as browser:
        client.must_all([
            ("HSET", "user:1", "name", "Ada Lovelace", "email", "ada@example.org", "city", "London", "visits", 42),
            ("JSON.SET", "config", "$", '{"beta":true}'), ("SET", "model", "m" * 20000000), ("RPUSH", "queue:mail", *range(5000)),
            ("ZADD", "scores", 310, "ada", 275, "alan"), ("SET", "session:9f2c", "x" * 300, "EX", 1800), ("XADD", "events", "*", "a", "b"),
            ("BF.ADD", "seen", "a"), ("SADD", "tags", "a", "b")])
        browser.prefer(color_scheme="light")
        open_keys(browser, page_of(node))
        browser.click("#key-rows tr:last-child .key")
        for text in ("HGET user:1 name", "ZRANGE scores 0 -1 REV WITHSCORES"):
            enter(browser, text)
        browser.run("document.getElementById('keys').scrollIntoView()")
        browser.picture(path, whole=False)


if __name__ == "__main__":
    if find_browser() is None:
        skip("there is no Chromium; scripts/install-deps suites installs it, and $CHROMIUM may name another")
    if sys.argv[1:2] == ["--picture"]:
        take_picture(sys.argv[2])
    else:
        main()
