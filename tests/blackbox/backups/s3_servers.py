"""S3 on loopback: a mock that can fail on demand, and SeaweedFS."""

import base64
import contextlib
import hashlib
import hmac
import http.server
import json
import os
import re
import shutil
import subprocess
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any

from lib import eventually, temp_folder
from redis_peers import free_port

Answer = tuple[int, bytes, dict[str, str]]


def error(status: int, code: str) -> Answer:
    return status, f"<Error><Code>{code}</Code><Message>as told</Message></Error>".encode(), {}


@contextlib.contextmanager
def settings(port: int, token: str = "") -> Iterator[None]:
    """Sets the variables for all commands that are started meanwhile."""
    before = dict(os.environ)
    for name in [name for name in before if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(AWS_ENDPOINT_URL=f"http://127.0.0.1:{port}", AWS_ENDPOINT_URL_S3="", AWS_PROFILE="",
                      AWS_ENDPOINT_URL_STS=f"http://127.0.0.1:{port}/sts", AWS_WEB_IDENTITY_TOKEN_FILE="",
                      AWS_CONFIG_FILE="/dev/null", AWS_SHARED_CREDENTIALS_FILE="/dev/null", AWS_ACCESS_KEY_ID="key",
                      AWS_SECRET_ACCESS_KEY="secret", AWS_SESSION_TOKEN=token, AWS_REGION="eu-test-1", no_proxy="127.0.0.1")
    try:
        yield
    finally:
        os.environ.clear()
        os.environ.update(before)


class Mock(http.server.ThreadingHTTPServer):
    """Has the bucket `bucket`. fault(method, target) returns an answer, "lose" (it is done, but not answered), "hang" or None."""

    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects: dict[str, bytes] = {}
        self.metadata: dict[str, dict[str, str]] = {}
        self.uploads: dict[str, tuple[str, dict[int, bytes]]] = {}
        self.fault: Callable[[str, str], Any] = lambda method, target: None
        self.is_locked: Callable[[str], bool] = lambda key: False  # some services refuse a DELETE under Object Lock
        self.is_versioned = False  # S3 does not, but adds a delete marker
        self.history: dict[str, list[bytes | None]] = {}  # versions other than `objects`, oldest first; None is a delete marker
        self.lock = threading.Lock()
        self.before: Callable[[str, str, Any], Any] = lambda method, target, fields: None  # may block this one request
        self.tokens = {"token": float("inf")}  # session tokens, and when they expire
        self.sts: Callable[[dict[str, str]], Answer] = lambda form: error(403, "AccessDenied")
        self.agent: Callable[[str | None], Answer] = lambda token: (404, b"", {})  # serves a container's credentials
        self.page = 3
        self.blanks: list[float] = []  # the completion of an upload sends a blank after each of these pauses

    def handle_error(self, *_: Any) -> None:
        """A client that is killed breaks its connection."""

    def delete(self, key: str) -> None:
        content = self.objects.pop(key, None)
        if self.is_versioned:
            self.history.setdefault(key, []).extend([None] if content is None else [content, None])

    def versions_of(self, key: str) -> dict[str, bytes | None]:
        """By their ids, newest first."""
        contents = self.history.get(key, []) + ([self.objects[key]] if key in self.objects else [])
        return {f"v+/{number}" if self.is_versioned else "null": contents[number] for number in reversed(range(len(contents)))}

    def version_listing(self, query: dict[str, str]) -> Answer:
        rows = [(key, name, content, age == 0) for key in sorted({*self.objects, *self.history}) if key.startswith(query["prefix"])
                for age, (name, content) in enumerate(self.versions_of(key).items())]
        after, last = query.get("key-marker", ""), query.get("version-id-marker")
        passed = [i for i, row in enumerate(rows) if row[0] < after or (row[0] == after and last in (None, row[1]))]
        rows = rows[max(passed, default=-1) + 1:]
        text = ""
        for key, name, content, is_latest in rows[:self.page]:
            fields = f"<Key>{key}</Key><VersionId>{name}</VersionId><IsLatest>{str(is_latest).lower()}</IsLatest>"
            text += (f"<DeleteMarker>{fields}</DeleteMarker>" if content is None else
                     f"<Version>{fields}<Size>{len(content)}</Size></Version>")
        if len(rows) > self.page:
            key, name, _, _ = rows[self.page - 1]
            text += f"<IsTruncated>true</IsTruncated><NextKeyMarker>{key}</NextKeyMarker><NextVersionIdMarker>{name}</NextVersionIdMarker>"
        return 200, f"<ListVersionsResult>{text}</ListVersionsResult>".encode(), {}

    def listing(self, query: dict[str, str]) -> Answer:
        if "versions" in query:
            return self.version_listing(query)
        if "uploads" in query:
            items = [f"<Upload><Key>{key}</Key><UploadId>{name}</UploadId></Upload>" for name, (key, _) in self.uploads.items()]
            return 200, "".join(items).encode(), {}
        keys = sorted(key for key in self.objects if key.startswith(query["prefix"]) and "+&=" + key > query.get("continuation-token", ""))
        text = "".join(f"<Contents><Key>{key}</Key><Size>{len(self.objects[key])}</Size></Contents>" for key in keys[:self.page])
        if len(keys) > self.page:
            text += f"<IsTruncated>true</IsTruncated><NextContinuationToken>+&amp;={keys[self.page - 1]}</NextContinuationToken>"
        return 200, f"<ListBucketResult>{text}</ListBucketResult>".encode(), {}

    def multipart(self, method: str, key: str, query: dict[str, str], body: bytes) -> Answer:
        if "uploads" in query:
            self.uploads[name := f"+/{os.urandom(4).hex()}="] = key, {}
            return 200, f"<UploadId>{name}</UploadId>".encode(), {}
        if query["uploadId"] not in self.uploads:
            return error(404, "NoSuchUpload")
        if method == "PUT":
            self.uploads[query["uploadId"]][1][int(query["partNumber"])] = body
            return 200, b"", {"ETag": f'"tag{query["partNumber"]}"'}
        parts = self.uploads.pop(query["uploadId"])[1]
        if method == "POST":
            self.objects[key] = b"".join(parts[int(number)] for number in re.findall(rb'"tag(\d+)"', body))
        return 200, b"<CompleteMultipartUploadResult/>", {}

    def serve(self, method: str, key: str, query: dict[str, str], fields: Any, body: bytes) -> Answer:
        if method[0] == "P" and fields["Content-MD5"] != base64.b64encode(hashlib.md5(body).digest()).decode():
            return error(400, "InvalidRequest")  # as with Object Lock
        if "delete" in query:
            refusals = ""
            for each in re.findall("<Key>(.*?)</Key>", body.decode()):
                if self.is_locked(each):
                    refusals += f"<Error><Key>{each}</Key><Code>ObjectLocked</Code></Error>"
                else:
                    self.delete(each)
            return 200, f"<DeleteResult>{refusals}</DeleteResult>".encode(), {}
        if method == "DELETE" and self.is_locked(key):
            return error(403, "ObjectLocked")
        if key not in self.objects and method[0] == "P" and "uploadId" not in query:
            self.metadata[key] = {name: value for name, value in fields.items() if name.startswith("x-amz-meta-")}
        if query and "versionId" not in query:
            return self.multipart(method, key, query, body) if key else self.listing(query)
        if method == "PUT" and key in self.objects and fields["If-None-Match"] == "*":
            return error(412, "PreconditionFailed")
        if method == "PUT":
            self.objects[key] = body
        if method == "DELETE":
            self.delete(key)
        content = self.versions_of(key).get(query["versionId"]) if query else self.objects.get(key)
        if method != "GET" or content is None:
            return error(404, "NoSuchKey") if method == "GET" else (200, b"", {})
        first, last = map(int, re.findall(r"\d+", fields["Range"]))
        part = content[first:last + 1]
        return 206, part, {"Content-Range": f"bytes {first}-{first + len(part) - 1}/{len(content)}", **self.metadata.get(key, {})}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True
    server: Mock

    def log_message(self, *_: Any) -> None:
        pass

    def is_signed(self, path: str, query: dict[str, str], body: bytes) -> bool:
        scope, names, signature = re.findall(r"=key/(.*), SignedHeaders=(.*), Signature=(.*)", self.headers["Authorization"])[0]
        request = [self.command, path, urllib.parse.urlencode(sorted(query.items()), quote_via=urllib.parse.quote),
                   *(f"{name}:{self.headers[name]}" for name in sorted(names.split(";"))), "", names, hashlib.sha256(body).hexdigest()]
        text = "\n".join(["AWS4-HMAC-SHA256", self.headers["X-Amz-Date"], scope, hashlib.sha256("\n".join(request).encode()).hexdigest()])
        key = b"AWS4secret"
        for part in scope.split("/") + [text]:
            key = hmac.digest(key, part.encode(), "sha256")
        wanted = {"x-amz-content-sha256:" + request[-1], *(f"{name}:{value}" for name, value in self.headers.items() if "x-amz-" in name)}
        return key.hex() == signature and wanted <= set(request) and "/eu-test-1/s3/" in scope

    def do_GET(self) -> None:
        path, _, text = self.path.partition("?")
        query, body = dict(urllib.parse.parse_qsl(text, True)), self.rfile.read(int(self.headers.get("Content-Length", 0)))
        bucket, _, key = path[1:].partition("/")
        self.server.before(self.command, self.path, self.headers)
        with self.server.lock:
            answer = fault = self.server.fault(self.command, self.path)
            if bucket == "agent":
                answer = self.server.agent(self.headers["Authorization"])
            elif bucket == "sts":
                answer = self.server.sts(dict(urllib.parse.parse_qsl(body.decode())))
            elif self.server.tokens.get(self.headers["X-Amz-Security-Token"], 0) < time.time():
                answer = error(400, "ExpiredToken")
            elif not self.is_signed(path, query, body) or bucket != "bucket":
                answer = error(403, "SignatureDoesNotMatch") if bucket == "bucket" else error(404, "NoSuchBucket")
            elif fault in (None, "lose"):
                answer = self.server.serve(self.command, key, query, self.headers, body)
        if fault in ("lose", "hang"):
            self.close_connection = True
            self.rfile.read(fault == "hang")
            return
        self.send_response(answer[0])
        pauses = self.server.blanks if self.command == "POST" and "uploadId" in query else []
        for name, value in {**answer[2], "Content-Length": len(pauses) + len(answer[1])}.items():
            self.send_header(name, value)
        self.end_headers()
        for pause in pauses:
            time.sleep(pause)
            self.wfile.write(b" ")
        self.wfile.write(answer[1])

    do_PUT = do_POST = do_DELETE = do_GET


@contextlib.contextmanager
def mock() -> Iterator[Mock]:
    with Mock() as server, settings(server.server_port, "token"):
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def find_seaweed() -> str | None:
    """The program in PATH, or else conda-forge's. This needs the network, so it comes before cluster.private()."""
    if shutil.which("weed") is not None or shutil.which("micromamba") is None:
        return shutil.which("weed")
    folder = os.path.join(os.path.expanduser("~"), ".cache", "duramen", "seaweedfs")
    if not os.path.exists(folder + "/bin/weed"):
        subprocess.run(["micromamba", "create", "-qy", "-p", folder, "-c", "conda-forge", "seaweedfs"], check=False, timeout=600)
    return shutil.which("weed", path=folder + "/bin")


@contextlib.contextmanager
def seaweed(program: str) -> Iterator[None]:
    """Without these flags it would listen on the machine's address, and send telemetry."""
    folder = temp_folder()
    ports = {f"-{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")}
    with open(folder + "/s3.json", "w", encoding="ascii") as file:
        user = {"name": "test", "credentials": [{"accessKey": "key", "secretKey": "secret"}], "actions": ["Admin", "Read", "Write", "List"]}
        json.dump({"identities": [user]}, file)
    command = [program, "server", "-dir=" + folder, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-volume.max=20",
               "-master.volumeSizeLimitMB=64", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", *map("%s=%d".__mod__, ports.items())]
    create = ["curl", "-sfX", "PUT", "--aws-sigv4", "aws:amz:eu-test-1:s3", "-u", "key:secret", f"127.0.0.1:{ports['-s3.port']}/bucket"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server, settings(ports["-s3.port"]):
        try:
            eventually(lambda: subprocess.call(create, stdout=subprocess.DEVNULL) == 0, 120, "SeaweedFS creates a bucket")
            yield
        finally:
            server.kill()
