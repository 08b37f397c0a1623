#!/usr/bin/env python3
"""Credentials, and the rules of different S3 services, against mocks on loopback."""

import json
import os
import struct
import sys
import threading
import time
from typing import Any

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
import s3_servers  # noqa: E402
from backup_tools import TINY, crc32c, listed, must, stamp, time_of  # noqa: E402
from lib import Node, check, in_time, labels, main, run, temp_folder  # noqa: E402
from redis_peers import Background, duramen, read, shipped  # noqa: E402

TEST_LABELS = ["long"]

PLACE = "s3://bucket/prefix"


def write(path: str, text: str) -> str:
    with open(path + ".new", "w", encoding="ascii") as file:
        file.write(text)
    os.rename(path + ".new", path)
    return path


def test_credentials_are_found_and_renewed() -> None:
    def assume_role(form: dict[str, str]) -> s3_servers.Answer:
        if (form["Action"], form["RoleArn"]) != ("AssumeRoleWithWebIdentity", "arn:aws:iam::1:role/a+b"):
            return s3_servers.error(403, "AccessDenied")
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in keys(form["WebIdentityToken"]).items())
        return 200, f"<Credentials>{fields}</Credentials>".encode(), {}

    def keys(token: str) -> dict[str, Any]:
        return {"Version": 1, "AccessKeyId": "key", "SecretAccessKey": "secret", "SessionToken": token,
                "Expiration": stamp(time.time() + 1)}

    def issue(token: str) -> None:
        s3.tokens[token] = float("inf")
        write(folder + "/token", token + "\n")
        write(folder + "/json", json.dumps(keys(token)))
        write(folder + "/credentials", f"[file]\naws_access_key_id=key\naws_secret_access_key = secret\naws_session_token = {token}\n")

    folder, used = temp_folder(), set()
    profiles = {"file": "", "process": f"credential_process = cat '{folder}/json'", "broken": "credential_process = exit 7",
                "web": f"role_arn = arn:aws:iam::1:role/a+b\nweb_identity_token_file = {folder}/token"}
    config = write(folder + "/config", "".join(f"[profile {name}]\nregion = eu-test-1\n{text}\n" for name, text in profiles.items()))
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        s3.sts, s3.before = assume_role, lambda method, target, fields: used.add(fields["X-Amz-Security-Token"])
        os.environ.update(AWS_ACCESS_KEY_ID="", AWS_REGION="", AWS_DEFAULT_REGION="", AWS_CONFIG_FILE=config,
                          AWS_SHARED_CREDENTIALS_FILE=folder + "/credentials")
        for name in ("file", "process", "web"):
            os.environ["AWS_PROFILE"] = name
            issue("first")
            with Background(node, "backup", "--every", "200ms", "--dir", f"{PLACE}/{name}") as backup:
                backup.until(lambda: b"checked" in read(backup.log), "a backup")
                issue(name)
                if name == "file":  # it has no expiry, so only a refusal renews it this soon
                    del s3.tokens["first"]
                backup.until(lambda: name in used, "the renewal")
                check(b"Expired" not in read(backup.log), read(backup.log))
        for name, says in (("broken", "exit code 7"), ("absent", "needs credentials")):
            os.environ["AWS_PROFILE"] = name
            must("verify", PLACE, code=1, says=says)
        os.environ.update(AWS_WEB_IDENTITY_TOKEN_FILE=folder + "/token", AWS_ROLE_ARN="other")
        must("verify", PLACE, code=1, says="STS answered 403")


def test_the_profile_names_the_endpoint_beside_keys_in_the_environment() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as other, s3_servers.mock() as s3:
        text = (f"[default]\nregion = eu-test-1\nendpoint_url = http://127.0.0.1:{other.server_port}\nservices = own\n"
                f"[services own]\ns3 =\n  endpoint_url = {os.environ['AWS_ENDPOINT_URL']}\n")
        config = write(temp_folder() + "/config", text)
        # a program that missed the file would ask the proxy, and not AWS
        os.environ.update(AWS_CONFIG_FILE=config, AWS_ENDPOINT_URL="", AWS_REGION="", https_proxy=f"http://127.0.0.1:{other.server_port}")
        duramen(node, "backup", "--dir", PLACE)
        check(len(s3.objects) == 1 and not other.objects)

        def edit_config(method: str, target: str) -> None:
            """The refusal of the expired token makes the command read the files again."""
            write(config, text.replace("services = own\n", keys + "token\n"))

        keys = "aws_access_key_id = key\naws_secret_access_key = secret\naws_session_token = "
        write(config, text.replace("services = own\n", f"services = own\n{keys}expired\n"))
        os.environ["AWS_ACCESS_KEY_ID"], s3.fault = "", edit_config
        duramen(node, "backup", "--dir", PLACE)
        check(len(s3.objects) == 2 and not other.objects, "an edit has redirected the running backup")


def test_a_container_gets_its_credentials_from_its_agent() -> None:
    def agent(token: str | None) -> s3_servers.Answer:
        if faults:
            return faults.pop()
        keys = {"AccessKeyId": "key", "SecretAccessKey": "secret", "Token": token, "Expiration": stamp(time.time() + 1)}
        return 200, json.dumps(keys).encode(), {}

    folder, used = temp_folder(), set()
    faults: list[s3_servers.Answer] = [(500, b"", {}), (404, b"", {}), (200, b'{"Acc', {})]
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        s3.agent, s3.before = agent, lambda method, target, fields: used.add(fields["X-Amz-Security-Token"])
        s3.tokens.update(first=float("inf"), second=float("inf"))
        os.environ.update(AWS_ACCESS_KEY_ID="", AWS_CONTAINER_CREDENTIALS_FULL_URI=os.environ["AWS_ENDPOINT_URL"] + "/agent",
                          AWS_CONTAINER_AUTHORIZATION_TOKEN="token",
                          AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=write(folder + "/token", "first\n"))
        with Background(node, "backup", "--every", "200ms", "--dir", PLACE) as backup:
            backup.until(lambda: b"checked" in read(backup.log), "a backup")
            write(folder + "/token", "second")
            backup.until(lambda: "second" in used, "the renewal")
            check(b"answered" not in read(backup.log) and "token" not in used, read(backup.log))
        write(folder + "/token", "first\r\nHost: other")
        must("verify", PLACE, code=1, says="must be one line")
        os.remove(folder + "/token")
        must("verify", PLACE, code=1, says="the container's token")
        os.environ["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] = ""
        must("verify", PLACE, says="sound")
        for setting in ("sso_account_id = 1", "role_arn = a\nsource_profile = b", "role_arn = a\ncredential_source = EcsContainer"):
            os.environ["AWS_CONFIG_FILE"] = write(folder + "/config", f"[default]\n{setting}\n")
            must("verify", PLACE, code=1, says=setting.split()[-3] + ", which is not supported")
        os.environ["AWS_PROFILE"] = "misspelt"
        must("verify", PLACE, code=1, says="no profile misspelt")


def test_the_order_of_the_sources_of_keys() -> None:
    def keys(token: str) -> str:
        return f"aws_access_key_id = key\naws_secret_access_key = secret\n{token and 'aws_session_token = ' + token}\n"

    folder, used = temp_folder(), set()
    write(folder + "/json", json.dumps({"AccessKeyId": "key", "SecretAccessKey": "secret", "SessionToken": "process"}))
    process = f"credential_process = cat {folder}/json\n"
    with s3_servers.mock() as s3:
        s3.before = lambda method, target, fields: used.add(fields["X-Amz-Security-Token"])
        os.environ.update(AWS_ACCESS_KEY_ID="", AWS_CONFIG_FILE=folder + "/config", AWS_SHARED_CREDENTIALS_FILE=folder + "/credentials")
        for config, credentials, token in ((keys("config") + process, keys("file"), "file"), (keys("config") + process, "", "config"),
                                           ("sso_account_id = 1\n", keys("file"), "file"),
                                           ("sso_account_id = 1\n" + process, "", "process"), (keys("config"), keys(""), None)):
            write(folder + "/config", "[default]\n" + config)
            write(folder + "/credentials", "[default]\n" + credentials)
            used.clear()
            must("verify", PLACE, code=1, says="ExpiredToken")
            check(used == {token}, config, credentials, used)


def test_passing_faults_of_sts_are_waited_for() -> None:
    keys = (b"<Credentials><AccessKeyId>key</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>"
            b"<SessionToken>token</SessionToken></Credentials>")
    faults = ["IDPCommunicationError", "Throttling", "ThrottlingException", "RequestLimitExceeded"]
    with s3_servers.mock() as s3:
        s3.sts = lambda form: s3_servers.error(400, faults.pop()) if faults else (200, keys, {})
        os.environ.update(AWS_ACCESS_KEY_ID="", AWS_WEB_IDENTITY_TOKEN_FILE=write(temp_folder() + "/token", "jwt"), AWS_ROLE_ARN="role")
        must("verify", PLACE, code=1, says="has no backups")
        os.environ["AWS_CONFIG_FILE"] = write(temp_folder() + "/config", "[default]\nrole_arn = a\nsource_profile = b\n")
        must("verify", PLACE, code=1, says="has no backups")
        faults += ["InvalidIdentityToken"]
        must("verify", PLACE, code=1, says="trust policy")


def test_a_slow_completion_is_waited_for() -> None:
    completions = []
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        s3.blanks = [25, 25, 25]
        s3.before = lambda method, target, fields: completions.append(method == "POST" and "uploadId" in target)
        node.client().must("SET", "k", os.urandom(9 << 20))
        duramen(node, "backup", "--dir", PLACE)
        check(sum(completions) == 1, "the command has hung up")


def test_the_rules_of_services() -> None:
    def fault(method: str, target: str) -> Any:
        return next(refusals, None) if method == "POST" and "uploadId" in target else None

    place, requests = "s3://bucket/daily.backup", []
    refusals = iter([s3_servers.error(409, "ConditionalRequestConflict"), s3_servers.error(400, "InvalidArgument")])
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        s3.fault, s3.before = fault, lambda *request: requests.append(request)
        node.client().must("SET", "k", os.urandom(9 << 20))
        done = run("backup", "--dir", place, "--node", node.http_address,
                   env={"DURAMEN_S3_SSE": "AES256", "DURAMEN_S3_STORAGE_CLASS": "IA"})
        begun = [(target[-8:], fields["x-amz-storage-class"]) for _, target, fields in requests if fields["x-amz-server-side-encryption"]]
        check(done.code == 0 and begun == [("uploads=", "IA")] * 2, done, begun)
        requests.clear()
        duramen(node, "restore", "--in", place, "--bucket", 0, "--as", 1)
        check(sum("=262144-" in fields.get("Range", "") for _, _, fields in requests) == 1 and len(s3.objects) == 1, "one download")
        for status, code, says in ((400, "ExpiredToken", "renew"), (403, "RequestTimeTooSkewed", "clock"), (301, "Redirect", "AWS_REGION")):
            s3.fault = lambda method, target: s3_servers.error(status, code)
            must("verify", place, code=1, says=says)


def test_an_archived_backup_and_parallel_downloads() -> None:
    with Node(args=TINY) as node, s3_servers.mock() as s3:
        duramen(node, "backup", "--dir", PLACE)
        (archived,), moment = s3.objects, time.time()
        s3.fault = lambda method, target: s3_servers.error(403, "InvalidObjectState") if archived in target else None
        with Background(node, "backup", "--continuous", "--keep", 1, "--dir", PLACE) as backup:
            for command in [("INCR", "n")] * 4 + [("FLUSHDB",)]:
                node.client().must(*command)
                shipped(backup, node)
        check(len(listed(PLACE)["events"]) == 1 and archived in s3.objects)
        must("verify", PLACE, code=1, says="archived")
        must("restore", "--in", PLACE, "--dry-run", "--at", stamp(moment), code=1, says="archived")
        last, together = sorted(key for key in s3.objects if key.endswith(".log"))[-4:], threading.Barrier(4, timeout=10)
        s3.before = lambda method, target, fields: target[8:] in last and together.wait()
        must("restore", "--in", PLACE, "--dry-run")


def add_pieces(s3: s3_servers.Mock, count: int) -> None:
    """Continues the log with a piece for each second, as docs/formats/backup.md has them."""
    def add_block(data: bytes, chained: int, kind: int, number: int, raw: bytes) -> tuple[bytes, int]:
        head = struct.pack("<4sIIIIQ", b"DBLK", kind, number, len(raw), len(raw), 0)
        chained = crc32c(chained, head + raw)
        return data + head + struct.pack("<I", chained) + raw, chained

    name = max(key for key in s3.objects if key.endswith(".log"))
    size, chained = struct.unpack_from("<I8xI", s3.objects[name], 256 + 16)
    front, began, position = s3.objects[name][:256 + 32 + size], int(time_of(name)) + 1, int(name[:-4].rpartition("-")[2])
    for second in range(began, began + count):
        data, checksum = add_block(front, chained, 1, 1, struct.pack("<QQ", second * 1000, position) + name[7:].encode())
        name = f"prefix/duramen-{time.strftime('%Y%m%dT%H%M%S', time.gmtime(second))}.000Z-{name[36:44]}.{position}-{position}.log"
        s3.objects[name] = add_block(data, checksum, 3, 2, struct.pack("<QQQ", 0, 2, len(data)))[0]


@labels("serial")
def test_six_hours_of_log() -> None:
    with s3_servers.mock() as s3:
        with Node(args=TINY) as node, Background(node, "backup", "--continuous", "--dir", PLACE) as backup:
            shipped(backup, node)
        add_pieces(s3, 6 * 3600)
        s3.page, s3.before, began, cpu = 1000, lambda *_: time.sleep(0.03), time.monotonic(), time.process_time()
        must("restore", "--in", PLACE, "--dry-run")
        took, cpu = time.monotonic() - began, time.process_time() - cpu
        print(f"{took:.1f} s, of which the mock has computed for {cpu:.1f} s")
        in_time(took - cpu <= 20, "the restore waits too long")


main()
