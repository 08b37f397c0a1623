"""Certificates for tests of clients: those of `duramen cert`, and wrong ones of each kind."""

import os
import shutil
import subprocess

from lib import check, run, temp_folder


def cert(folder, *flags):
    result = run("cert", "--dir", folder, *flags)
    check(result.code == 0, result)
    return result


def _openssl(*words, stdin=b""):
    return subprocess.run(["openssl", *words], input=stdin, check=True, capture_output=True).stdout


class Pki:
    """NAME.crt and NAME.key. For nodes: server, and expired-, foreign- and misnamed-server; for clients: alice, client (who is no
    user), and expired- and foreign-alice. `ca` has signed all but the foreign ones, which are from `foreign-ca`."""

    def __init__(self):
        self.folder, other = temp_folder(), temp_folder()
        self.ca = self.crt("ca")
        cert(self.folder, "--client", "alice,client")
        cert(other, "--client", "alice")
        for name in ("ca", "server", "alice"):
            for end in (".crt", ".key"):
                shutil.copy(os.path.join(other, name + end), os.path.join(self.folder, "foreign-" + name + end))
        self._sign_anew("server", "expired-server", 0, "IP:127.0.0.1")
        self._sign_anew("alice", "expired-alice", 0, "DNS:alice")
        self._sign_anew("server", "misnamed-server", 1, "DNS:other.invalid")

    def _sign_anew(self, name, new, days, names):
        request = _openssl("req", "-new", "-key", self.key(name), "-subj", "/CN=" + name, "-addext", "subjectAltName=" + names)
        _openssl("x509", "-req", "-copy_extensions", "copy", "-days", str(days), "-CA", self.ca, "-CAkey", self.key("ca"),
                 "-out", self.crt(new), stdin=request)
        shutil.copy(self.key(name), self.key(new))

    def crt(self, name):
        return os.path.join(self.folder, name + ".crt")

    def key(self, name):
        return os.path.join(self.folder, name + ".key")

    def serve(self, name="server", clients=None):
        """Flags of a node that has ports with TLS beside those without."""
        flags = ["--tls-listen", "127.0.0.1:0", "--tls-http", "127.0.0.1:0", "--tls-cert", self.crt(name), "--tls-key", self.key(name)]
        return flags + (["--tls-ca", self.ca, "--tls-clients", clients] if clients else [])

    def show(self, name):
        return ["--cert", self.crt(name), "--key", self.key(name)]


def tls_port(node, door="resp"):
    return int(node.ready["tls-" + door].rsplit(":", 1)[1])
