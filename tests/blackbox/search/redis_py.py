#!/usr/bin/env python3
"""redis-py's own tests of search, from Debian 13's source package, through a follower."""

import os
import re
import subprocess
import sys
from xml.etree import ElementTree

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import KEEP_LEADER, Cluster  # noqa: E402
from lib import DURAMEN, SOURCE, check, main, skip, temp_folder  # noqa: E402

TEST_LABELS = ["long"]

SUITE = os.path.join(os.path.dirname(DURAMEN), "redis-py-suite")
PYTHON = "/usr/bin/python3"
LEAST_PASSED = 49

# These run too, and must fail with an error that refuses the feature by this name.
REFUSED = {
    "test_auto_complete": "FT.SUGADD",
    "test_client": "FT.DEL",  # its last step
    "test_dialect": "FT.EXPLAIN",
    "test_dialect_config": "FT.CONFIG",
    "test_dict_operations": "FT.DICTADD",
    "test_explain": "FT.EXPLAIN",
    "test_geoshape": "GEOSHAPE",
    "test_geoshapes_query_contains_and_within": "GEOSHAPE",
    "test_geoshapes_query_intersects_and_disjoint": "GEOSHAPE",
    "test_get": "FT.MGET",
    "test_index_definition": "LANGUAGE_FIELD",
    "test_phonetic_matcher": "PHONETIC",
    "test_profile_with_coordinator": "FT.PROFILE",
    "test_scorer_with_new_default_scorer": "SCORER HAMMING",  # its last step
    "test_spell_check": "FT.SPELLCHECK",
    "test_summarize": "SUMMARIZE",
    "test_syndump": "FT.SYNUPDATE",
    "test_synupdate": "FT.SYNUPDATE",
}


def check_suite(protocol: int) -> None:
    report = os.path.join(temp_folder(), "report.xml")
    with Cluster(3, ranges=1, args=[*KEEP_LEADER, "--redis-version", "8.8.0"]) as cluster:  # the tests then expect its scores
        follower = next(node for node in cluster if node is not cluster.leader_of("any"))
        url = f"redis://127.0.0.1:{follower.resp_port}/0"
        done = subprocess.run([PYTHON, "-B", "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", "-o", "filterwarnings=",
                               "tests/test_search.py",
                               f"--protocol={protocol}", f"--redis-url={url}", f"--redis-mod-url={url}", f"--junitxml={report}"],
                              cwd=os.path.join(SUITE, "tree"), stdin=subprocess.DEVNULL, capture_output=True, text=True)
    check(os.path.exists(report), done.stdout, done.stderr)
    passed, refused, wrong = 0, 0, []
    for case in ElementTree.parse(report).iter("testcase"):
        name = case.attrib["name"]
        failure = "".join(each.text or "failed" for each in case if each.tag in ("failure", "error"))
        if (skipped := case.find("skipped")) is not None:
            print(name, "skips itself:", skipped.get("message"))
        elif name not in REFUSED and not failure:
            passed += 1
        elif name in REFUSED and re.search(r"(does not support |unknown command \\?')" + re.escape(REFUSED[name]), failure, re.I):
            refused += 1
        else:
            wrong.append(f"{name}: {failure or 'passes, but is listed as refused'}")
    print(f"{passed} passed, {refused} use a refused feature")
    check(not wrong, "\n\n".join(wrong))
    check(passed >= LEAST_PASSED, "too few have run")


def test_resp2() -> None:
    check_suite(2)


def test_resp3() -> None:
    check_suite(3)


# first: a cluster has a network of its own, without registries
if not os.path.exists(PYTHON) or subprocess.run([PYTHON, "-c", "import numpy, pytest"], capture_output=True).returncode:
    skip("python3-numpy and python3-pytest are not installed")
if subprocess.run([os.path.join(SOURCE, "tests", "lib", "debian-source"), "python-redis", SUITE, "trixie"]).returncode:
    skip("redis-py's tests cannot be fetched")
main()
