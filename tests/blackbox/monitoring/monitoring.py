#!/usr/bin/env python3
"""The alert rules and the Grafana dashboard of packaging/monitoring: against /metrics, promtool and a real Prometheus."""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

import yaml

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
from cluster import Cluster, answered, check, eventually, main, temp_folder  # noqa: E402
from lib import SOURCE, Node, labels, run, skip_part  # noqa: E402
from redis_peers import Background  # noqa: E402

FILES = os.path.join(SOURCE, "packaging", "monitoring")
SMALL = ["--memory", "16MiB", "--log-bytes", "256MiB"]


def read(name):
    with open(os.path.join(FILES, name), encoding="utf-8") as file:
        return file.read()


RULES = {rule["alert"]: rule for group in yaml.safe_load(read("alerts.yaml"))["groups"] for rule in group["rules"]}
DASHBOARD = json.loads(read("grafana-dashboard.json"))
PANELS = {panel["title"]: [target["expr"] for target in panel["targets"]] for panel in DASHBOARD["panels"] if "targets" in panel}

NODE, JOB = {"job": "duramen", "instance": "a:7380"}, {"job": "duramen"}
HOUR = 60  # a sample a minute


def slow(name, bound):
    """A histogram of which nothing is over the bound for 30 minutes, and then all."""
    return {'%s_bucket{le="%s"}' % (name, bound): "0+60x30 1800x60", name + '_bucket{le="1"}': "0+60x90",
            name + '_bucket{le="+Inf"}': "0+60x90"}


# alert, its series, a minute at which it is silent, one at which it fires, and its labels then
CASES = [
    ("DuramenNoWrites", {'duramen_verdict{state="no_writes"}': "0 1 0 1 1 1"}, 1, 5, {**NODE, "state": "no_writes"}),
    ("DuramenDegraded", {'duramen_verdict{state="degraded"}': "1x5 0 1x20"}, 12, 20, JOB),
    ("DuramenNoNodeAnswers", {"up": "0x9", 'up{instance="b:7380"}': "1x4 0x4"}, 4, 8, JOB),
    ("DuramenNoNodeAnswers", {"up": "1x3 stale"}, 3, 8, {}),
    ("DuramenNodeDown", {"up": "1 0 0 1 0x5", 'up{job="other"}': "0x9"}, 2, 8, NODE),
    ("DuramenMemberDead", {'duramen_members{state="dead"}': "0x4 1x5", 'duramen_members{state="alive"}': "2x9"}, 5, 9, JOB),
    ("DuramenCopiesMissing", {"duramen_copies_missing": "64x20 0 64x40"}, 40, 55, JOB),
    ("DuramenLeadersUnstable", {"duramen_leader_changes_total": "0+10x30 300+64x40", "duramen_ranges": "64x70"}, 30, 60, JOB),
    ("DuramenBackupTooOld", {"duramen_backup_last_success_timestamp_seconds": "60x1700"}, 25 * HOUR, 27 * HOUR, JOB),
    ("DuramenBackupTooOld", {"duramen_backup_last_success_timestamp_seconds": "0x1620 1x20"}, 27 * HOUR, 27 * HOUR + 10, JOB),
    ("DuramenContinuousBackupBehind", {"duramen_backup_restorable_age_seconds": "1x10 61+60x20"}, 12, 20, JOB),
    ("DuramenBackupNever", {"duramen_backup_last_success_timestamp_seconds": "0x1700"}, 25 * HOUR, 27 * HOUR, JOB),
    ("DuramenDiskLow", {"duramen_disk_free_bytes": "16x15 14x15", "duramen_disk_size_bytes": "100x31"}, 15, 30, NODE),
    ("DuramenDiskFull", {"duramen_disk_free_bytes": "4x5 2x5", "duramen_disk_size_bytes": "100x11"}, 5, 10, NODE),
    ("DuramenDiskFull", {"duramen_log_full": "0x5 1x5"}, 5, 10, NODE),
    ("DuramenCheckpointsFail", {"duramen_checkpoint_failures_total": "3x15 4x5"}, 15, 18, NODE),
    ("DuramenDamage", {"duramen_damaged_values_total": "0x5 1x5"}, 5, 8, NODE),
    ("DuramenDamage", {"duramen_divergences_total": "0x5 1x5"}, 5, 8, NODE),
    ("DuramenSlowDisk", slow("duramen_log_sync_seconds", "0.1"), 30, 50, NODE),
    ("DuramenSlowCommands", slow("duramen_command_seconds", "0.025"), 30, 50, NODE),
    ("DuramenCertificateExpires", {"duramen_tls_certificate_expiry_seconds": "0x10 2000000x10 1000000x10"}, 20, 30, NODE),
    ("DuramenRevocationListExpires", {'duramen_tls_cluster_expiry_seconds{kind="crl"}': "0x10 200000x10 80000x10"}, 20, 30,
     dict(NODE, kind="crl")),
]


def installed(tool):
    if not shutil.which(tool):
        skip_part("%s is not installed (scripts/install-deps deploy)" % tool)
    return shutil.which(tool)


def promtool(*words):
    done = subprocess.run(["promtool", *words], capture_output=True, text=True, timeout=300, check=False)
    check(done.returncode == 0, words, done.stdout, done.stderr)


def write(folder, name, text):
    with open(os.path.join(folder, name), "w", encoding="utf-8") as file:
        file.write(text)
    return file.name


def as_grafana_sends(query):
    return query.replace("$job", "duramen").replace("$instance", ".+").replace("$__rate_interval", "10s")


def test_every_metric_exists():
    """With the values of the labels that are asked for."""
    queries = [rule["expr"] for rule in RULES.values()] + sum(PANELS.values(), []) + [
        variable["query"] for variable in DASHBOARD["templating"]["list"]]
    wanted = {(name, label) for name, labels in re.findall(r"\b(duramen_\w+)(\{[^}]*\})?", "\n".join(queries))
              for label in re.findall(r'\b(?!job)\w+="[^"]*"', labels) or [""]}
    check(len(wanted) > 25, wanted)
    with Node(args=SMALL) as node:
        def missing():
            text = node.http("GET", "/metrics")[2].decode()
            return [(name, label) for name, label in wanted if not re.search(r"^%s(?=[ {]).*%s" % (name, re.escape(label)), text, re.M)]

        check(set(missing()) <= {("duramen_cluster_keys", ""), ("duramen_backup_restorable_age_seconds", "")}, "no such metric", missing())
        with Background(node, "backup", "--continuous", "--dir", temp_folder()):
            eventually(lambda: not missing(), 60, "the keys are counted, and the backup has a point")


@labels("long")
def test_each_alert_fires_and_is_silent():
    check({case[0] for case in CASES} == set(RULES), "every rule has a case")
    if not installed("promtool"):
        return

    def series(text):
        name, _, labels = text.rstrip("}").partition("{")
        labels = {**NODE, **dict(re.findall(r'(\w+)="([^"]*)"', labels))}
        return "%s{%s}" % (name, ",".join('%s="%s"' % pair for pair in labels.items()))

    def firing(alert, labels):
        texts = {name: re.sub(r"\{\{ \$labels\.(\w+) \}\}", lambda match: labels[match.group(1)], text)
                 for name, text in RULES[alert]["annotations"].items()}
        return {"exp_labels": {**labels, **RULES[alert]["labels"]}, "exp_annotations": texts}

    tests = [{"interval": "1m", "input_series": [{"series": series(name), "values": values} for name, values in inputs.items()],
              "alert_rule_test": [{"alertname": alert, "eval_time": "%dm" % silent, "exp_alerts": []},
                                  {"alertname": alert, "eval_time": "%dm" % fires, "exp_alerts": [firing(alert, labels)]}]}
             for alert, inputs, silent, fires, labels in CASES]
    folder = temp_folder()
    rules = os.path.join(FILES, "alerts.yaml")
    promtool("check", "rules", "--lint-fatal", rules)
    promtool("test", "rules", write(folder, "tests.yaml", yaml.safe_dump({"rule_files": [rules], "tests": tests})))
    promtool("check", "config", "--syntax-only", os.path.join(FILES, "prometheus.yaml"))


@labels("long")
def test_a_real_prometheus():
    """With the example's configuration and user: every panel has data, and verdict and alerts follow the nodes' deaths."""
    if not installed("prometheus"):
        return
    folder = temp_folder()
    secret = write(folder, "secret", "a secret of this test alone")
    os.chmod(secret, 0o600)
    with Cluster(3, args=SMALL + ["--cluster-secret-file", secret]) as cluster:
        user = re.search(r"ACL SETUSER .*", read("prometheus.yaml")).group(0).split()
        check(answered(cluster.client(0), *user) == "OK")
        done = run("backup", "--node", cluster[0].http_address, "--dir", os.path.join(folder, "backups"), "--keep", 1)
        check(done.code == 0, done)
        config = yaml.safe_load(read("prometheus.yaml"))
        config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        config["scrape_configs"][0]["static_configs"] = [{"targets": [node.http_address for node in cluster]}]
        write(folder, "duramen-password", "PASSWORD")
        write(folder, "alerts.yaml", read("alerts.yaml"))
        with socket.create_server(("127.0.0.1", 0)) as free:
            address = "127.0.0.1:%d" % free.getsockname()[1]

        def ask(query):
            url = "http://%s/api/v1/query?%s" % (address, urllib.parse.urlencode({"query": as_grafana_sends(query)}))
            try:
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=30) as answer:
                    return json.load(answer)["data"]["result"]
            except urllib.error.HTTPError as error:
                check(error.code == 503, query, error.read())
            except urllib.error.URLError:
                pass  # it is starting
            return []

        def values(query):
            return [float(sample["value"][1]) for sample in ask(query) if sample["value"][1] != "NaN"]

        def shows(verdict, down, *alerts):
            def alerting():  # pending or firing; the disks and their speed are this machine's
                return {sample["metric"]["alertname"] for sample in ask('ALERTS{alertname!~".*(Disk|Slow).*"}')}

            eventually(lambda: time.sleep(0.2) or (values(PANELS["Verdict"][0]), values(PANELS["Nodes down"][0]), alerting())
                       == ([verdict], [down], {"Duramen" + name for name in alerts}), 90, "verdict %d with %s" % (verdict, alerts))

        command = ["prometheus", "--config.file", write(folder, "prometheus.yaml", yaml.safe_dump(config)),
                   "--storage.tsdb.path", os.path.join(folder, "data"), "--web.listen-address", address, "--log.level=error"]
        with subprocess.Popen(command) as prometheus:
            try:
                client = cluster.client(1)
                for title, queries in PANELS.items():
                    for query in queries:
                        eventually(lambda: answered(client, "INCR", "k") and time.sleep(0.05) or values(query), 60, "data for " + title)
                shows(0, 0)
                cluster[0].kill9()
                shows(1, 1, "Degraded", "NodeDown", "MemberDead", "CopiesMissing")
                cluster[1].kill9()
                shows(2, 2, "NoWrites", "NodeDown", "MemberDead", "CopiesMissing")
            finally:
                prometheus.kill()


main()
