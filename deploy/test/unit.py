#!/usr/bin/env python3
"""Installs the package, and starts and stops a node under its systemd unit, with each group of settings that names files or ports.

    unit.py --synod PATH

The node must serve, and be drained before it is stopped. Replaced files must take effect while it runs.

Each case has its own machine, in namespaces without access to the outside, and
all run at once. The test must notice units that lack a line.
"""

from __future__ import annotations

import argparse
import os
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import tomllib
import urllib.error
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import machines
from rig.repository import ROOT, released_deploy

PACKAGE = machines.HERE.parent / "package" / "build"
# The timeout of a case, in seconds. A node that cannot transfer leadership needs most of it to stop.
PATIENCE = 90
# A file is copied within a second, and the node reloads every five.
RELOAD_TIMEOUT = 15
COPY = Path("/run/synod-certificates/files")

SETTINGS = """
cluster = "unit"
node = 1
data_dir = "/var/lib/synod"
system = "majority"
storage = { reserve_bytes = "16MiB" }
listen = { clients = "0.0.0.0:2379", http = "0.0.0.0:HTTP" }
certificates = { ca_file = "certificates/ca.pem", cert_file = "certificates/node.pem", key_file = "certificates/node.key" }
member = [{ node = 1, name = "a", region = "r", address = "127.0.0.1:7400", client_url = "SCHEME://127.0.0.1:2379" }]
"""
CLIENT_TLS = """
[client_tls]
cert_file = "certificates/clients/server.pem"
key_file = "certificates/clients/server.key"
trusted_ca_file = "certificates/ca.pem"
"""
HTTP_TLS = """
[http_tls]
cert_file = "certificates/node.pem"
key_file = "certificates/node.key"
trusted_ca_file = "certificates/ca.pem"
"""
OPERATORS = """
[admin]
token_file = "certificates/operators.token"
"""
# With those that the unit sets, these are all settings that name a file or a directory; a test in node/settings/src/keys.rs checks that.
EVERY_PATH = """
SYNOD_JOIN=/etc/synod/certificates/joining
SYNOD_ADMIN_TOKEN_FILE=/etc/synod/certificates/operators.token
SYNOD_AUDIT_FILE=/var/lib/synod/audit.jsonl
SYNOD_CLIENT_TLS_CERT_FILE=/etc/synod/certificates/clients/server.pem
SYNOD_CLIENT_TLS_KEY_FILE=/etc/synod/certificates/clients/server.key
SYNOD_CLIENT_TLS_TRUSTED_CA_FILE=/etc/synod/certificates/ca.pem
SYNOD_CLIENT_TLS_CLIENT_CRL_FILE=/etc/synod/certificates/revoked.crl
SYNOD_CLIENT_TLS_KEYSPACE_CA_DIR=/etc/synod/certificates/keyspaces
SYNOD_HTTP_TLS_CERT_FILE=/etc/synod/certificates/node.pem
SYNOD_HTTP_TLS_KEY_FILE=/etc/synod/certificates/node.key
SYNOD_HTTP_TLS_TRUSTED_CA_FILE=/etc/synod/certificates/ca.pem
SYNOD_HTTP_TLS_CLIENT_CRL_FILE=/etc/synod/certificates/revoked.crl
"""
RELEASED_UNIT = "under the unit of the last release"
# Settings, and additional variables for node.env.
CASES = {
    "as installed": ("", ""),
    "written by synod init": ("", ""),
    "client_tls": (CLIENT_TLS, ""),
    "http_tls": (HTTP_TLS, ""),
    "operators, at another port": (OPERATORS, ""),
    "everything, switched on before a restart": ("", ""),
    "everything, from the environment": (CLIENT_TLS + HTTP_TLS, EVERY_PATH),
    "with replaced files": (CLIENT_TLS + HTTP_TLS, EVERY_PATH),
    RELEASED_UNIT: (CLIENT_TLS + HTTP_TLS, EVERY_PATH),
}
# A case, the lines that are removed from the unit, and the expected fault.
MUTANTS = {
    "without copies": ("client_tls", ("BindReadOnlyPaths=", "Environment=SYNOD_CREDENTIALS"), "Permission denied"),
    "with replaced files, but only credentials": ("with replaced files", ("BindReadOnlyPaths=",), "a replaced token"),
    "without a drain": ("operators, at another port", ("ExecStop=",), "not drained"),
}
# The case that only upgrades a package, whose settings were never edited.
UPGRADE = "upgraded by dpkg"


def install(root: Path, packages: Path, archive: bool) -> None:
    """Installs one of the packages; without dpkg there is only the archive."""
    found = sorted(packages.glob("*.deb"))
    if archive or not found:
        found = sorted(packages.glob("*.tar.gz"))
        options = ("--strip-components=1", "--no-overwrite-dir", "--keep-directory-symlink")
        machines.run("tar", "--extract", f"--file={found[0]}", f"--directory={root}", *options)
        return
    shutil.copy(found[0], root / "tmp/synod.deb")
    # Without triggers: manual pages are not tested here.
    machines.run("chroot", str(root), "dpkg", "--no-triggers", "--install", "/tmp/synod.deb")


def closes_client_port(root: Path) -> bool:
    return tomllib.loads((root / "etc/synod/synod.toml").read_text())["admin"].get("client_port_operations") is False


def upgrade_fault(root: Path, packages: Path, folder: Path) -> str:
    """dpkg replaces the settings of an earlier package, which must not change the node's behaviour."""
    files = {
        "DEBIAN/control": "Package: synod\nVersion: 0.0.1\nArchitecture: all\nMaintainer: test\nDescription: test\n",
        "DEBIAN/conffiles": "/etc/synod/synod.toml\n",
        "etc/synod/synod.toml": "",
    }
    for name, text in files.items():
        (folder / "earlier" / name).parent.mkdir(0o755, parents=True, exist_ok=True)
        (folder / "earlier" / name).write_text(text)
    machines.run("dpkg-deb", "--build", str(folder / "earlier"))
    for source in (folder, packages):
        install(root, source, archive=False)
    return "the upgrade closes the client port" if closes_client_port(root) else ""


def furnish(root: Path, packages: Path, certificates: Path, case: str) -> None:
    """Prepares a machine for its node, as the manual describes."""
    mutated, without, _ = MUTANTS.get(case, (case, (), ""))
    more, environment = CASES[mutated]
    install(root, packages, archive=case != "as installed")
    assert closes_client_port(root), "a new installation leaves the client port open"
    shutil.copytree(certificates, root / "etc/synod/certificates", dirs_exist_ok=True)
    text = SETTINGS.replace("HTTP", "9480" if "port" in mutated else "7480").replace("SCHEME", "https" if "client_tls" in more else "http")
    (root / "etc/synod/synod.toml").write_text(text + more)
    if "synod init" in case:
        machines.run(str(root / "usr/bin/synod"), "init", "unit", "--node=localhost,r", f"--dir={root}/tmp/unit")
        shutil.copytree(root / "tmp/unit/n1", root / "etc/synod", dirs_exist_ok=True)
    (root / "etc/synod/node.env").write_text(f"SYNOD_BOOTSTRAP=true\n{environment}")
    source = root / "usr/lib/systemd/system" if case != RELEASED_UNIT else packages.parent / "deploy/systemd"
    lines = [line for line in (source / "synod.service").read_text().splitlines() if not line.startswith(without)]
    # This test does not wait until the node is ready.
    unit = "\n".join(lines).replace("--linger=5s", "--linger=0s")
    folder = root / "etc/systemd/system"
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "synod.service").write_text(unit)


def switch_on() -> None:
    """Writes settings and files for the node's next start. The running process does not see them."""
    token = Path("/etc/synod/certificates/newer.token")
    token.write_text("another-word-that-is-long-enough\n")
    token.chmod(0o600)
    with Path("/etc/synod/synod.toml").open("a") as settings:
        settings.write(CLIENT_TLS + HTTP_TLS)
    Path("/etc/synod/node.env").write_text(f"SYNOD_ADMIN_TOKEN_FILE={token}\n")


def replace_files(log: Path) -> str:
    """Changes each kind of file, which only root may read, and returns the first change that has no effect."""
    os.umask(0o077)
    os.chdir("/etc/synod/certificates")

    def accepts(token: str) -> bool:
        Path("/tmp/token").write_text(token)
        tls = ("--cacert=ca.pem", "--cert=node.pem", "--key=node.key", "--endpoints=https://127.0.0.1:7480")
        command = ["/usr/bin/synod", "token", "list", "--token-file=/tmp/token", *tls]
        return subprocess.run(command, capture_output=True, check=False).returncode == 0

    def happens(condition: Callable[[], bool]) -> bool:
        deadline = time.monotonic() + RELOAD_TIMEOUT
        while not (result := condition()) and time.monotonic() < deadline:
            time.sleep(0.5)
        return result

    old, new = Path("operators.token").read_text(), "a-token-that-replaces-the-first\n"
    assert accepts(old), "the first token is rejected"
    Path("next.token").write_text(new)
    Path("next.token").replace("operators.token")
    if not happens(lambda: accepts(new) and not accepts(old)):
        return "a replaced token has no effect"

    # A new file in a subdirectory, and a peer certificate that is now a symbolic link.
    shutil.copy("ca.pem", "keyspaces/added.pem")
    issue = ("certs", "node", "--cluster=unit", "--dir=.", "--node=1", "--region=r", "--host=127.0.0.1")
    machines.run("/usr/bin/synod", *issue)
    for kind in ("pem", "key"):
        Path(f"node.{kind}").unlink()
        Path(f"node.{kind}").symlink_to(shutil.move(f"node-1.{kind}", "/var/lib"))
    if not happens(lambda: "added.pem is unused" in log.read_text()):
        return "a keyspace's new CA has no effect"
    trust = ssl.create_default_context(cafile="ca.pem")
    trust.load_cert_chain("node.pem", "node.key")

    def presents_new_certificate() -> bool:
        with trust.wrap_socket(socket.create_connection(("127.0.0.1", 7480)), server_hostname="127.0.0.1") as port:
            return ssl.DER_cert_to_PEM_cert(port.getpeercert(True) or b"") in Path("node.pem").read_text()

    if not happens(presents_new_certificate):
        return "a renewed certificate has no effect"
    revoke(Path.cwd(), Path("/tmp"), "clients/server.pem")
    if not happens(lambda: not serves("clients/server")) or not serves():
        return "a new revocation list has no effect"
    Path("keyspaces/added.pem").unlink()
    if not happens(lambda: not (COPY / "keyspaces/added.pem").exists()):
        return "a deleted file stays"
    stranger = subprocess.run(["cat", str(COPY / "node.key")], user=65534, group=65534, capture_output=True, check=False)
    return "" if b"Permission denied" in stranger.stderr else "other users can read the node's key"


def fault(log: Path) -> str:
    """Waits until the node serves; returns its last message if it exits instead."""
    while not serves():
        said = log.read_text()
        if "the process ended" in said:
            return " ".join(said.splitlines()[-2:])
        time.sleep(0.1)
    return ""


def serves(client: str = "node") -> bool:
    """Whether a write would succeed, as a client on the machine sees it."""
    certificates = Path("/etc/synod/certificates")
    encrypted = "client_tls" in tomllib.loads(Path("/etc/synod/synod.toml").read_text())
    trust = ssl.create_default_context(cafile=str(certificates / "ca.pem")) if encrypted else None
    if trust:
        trust.load_cert_chain(certificates / f"{client}.pem", certificates / f"{client}.key")
    try:
        with urllib.request.urlopen(f"http{'s' if encrypted else ''}://127.0.0.1:2379/health", timeout=3, context=trust) as answer:
            return answer.status == 200
    except (OSError, urllib.error.URLError):
        return False


def play(packages: Path, certificates: Path, case: str, folder: Path) -> str:
    """What went wrong in a case; nothing if the node serves and is drained."""
    machines.run("mount", "--make-rprivate", "/")
    machines.run("ip", "link", "set", "lo", "up")
    root = machines.root(folder)
    if case == UPGRADE:
        return upgrade_fault(root, packages, folder)
    furnish(root, packages, certificates, case)
    machines.run("sh", "-c", machines.ENTER, str(root))
    os.chdir("/")
    log = Path("/var/log/synod.log")
    machines.run("/usr/bin/systemctl", "start", "synod")
    if said := fault(log):
        return said
    if "replaced files" in case and (said := replace_files(log)):
        return said
    if case == RELEASED_UNIT:
        # After an upgrade, the new unit must drain the node that the old one has started.
        Path("/etc/synod/node.env").write_text(EVERY_PATH)
        unit = Path("/usr/lib/systemd/system/synod.service").read_text()
        Path("/etc/systemd/system/synod.service").write_text(unit.replace("--linger=5s", "--linger=0s"))
        machines.run("/usr/bin/systemctl", "restart", "synod")
        if said := fault(log):
            return said
    if "before a restart" in case:
        switch_on()
        machines.run("/usr/bin/systemctl", "restart", "synod")
        if said := fault(log):
            return said
    machines.run("/usr/bin/systemctl", "stop", "synod")
    said = log.read_text()
    # A node that was not drained drains itself as it stops, in 4 s.
    drained = said.count("timeout=20s") == said.count('reason="SIGTERM"') > 0 and "clients still connected" not in said
    return "" if drained else f"it was not drained: {said[-600:]}"


def revoke(certificates: Path, folder: Path, *revoked: str) -> None:
    """Writes a certificate revocation list of the CA."""
    (folder / "index").touch()
    (folder / "ca.cnf").write_text(f"[ca]\ndefault_ca = own\n[own]\ndatabase = {folder}/index\ncrlnumber = {folder}/number\ndefault_md = default\n")
    (folder / "number").write_text("01\n")
    authority = ("-cert", str(certificates / "ca.pem"), "-keyfile", str(certificates / "ca.key"))
    for name in revoked:
        machines.run("openssl", "ca", "-revoke", name, "-config", str(folder / "ca.cnf"), *authority)
    machines.run("openssl", "ca", "-gencrl", "-config", str(folder / "ca.cnf"), *authority, "-crldays", "1", "-out", str(certificates / "revoked.crl"))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--synod", required=True, type=lambda path: str(Path(path).resolve()))
    parser.add_argument("--case", nargs=4, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.case:
        case, packages, certificates, folder = arguments.case
        print(play(Path(packages), Path(certificates), case, Path(folder)))
        return 0
    if os.geteuid() != 0:
        # sudo removes PYTHONPATH from the environment.
        command = ["sudo", "-n", "env", f"PYTHONPATH={ROOT / 'testing'}", sys.executable, "-B", *sys.argv]
        return subprocess.run(command, check=False).returncode
    folder = Path(tempfile.mkdtemp(prefix="synod-unit-"))
    machines.run(str(PACKAGE), arguments.synod, str(folder / "packages"))
    certificates = folder / "certificates"
    certs = [arguments.synod, "certs"]
    name = ["--cluster", "unit", "--dir", str(certificates)]
    machines.run(*certs, "ca", *name)
    machines.run(*certs, "node", "--node", "1", "--region", "r", "--host", "127.0.0.1", *name)
    (certificates / "clients").mkdir()
    for kind in ("pem", "key"):
        shutil.copy(certificates / f"node-1.{kind}", certificates / f"clients/server.{kind}")
        (certificates / f"node-1.{kind}").rename(certificates / f"node.{kind}")
    for name in ("keyspaces", "joining"):
        (certificates / name).mkdir()
    shutil.copy(certificates / "ca.pem", certificates / "keyspaces/orders.pem")
    (certificates / "joining/2.toml").write_text("# for another node\n")
    revoke(certificates, folder)
    (certificates / "operators.token").write_text("a-word-that-is-long-enough\n")
    for path in (certificates, *certificates.rglob("*")):
        path.chmod(0o700 if path.is_dir() else 0o600)
    faults = 0
    if not shutil.which("dpkg-deb"):
        print("LEFT OUT: the upgrade of a package, because dpkg-deb is not in the path")
    try:
        released_deploy(folder)
    except subprocess.CalledProcessError:
        print("LEFT OUT: the unit of the last release, because this clone does not have its commit")
        del CASES[RELEASED_UNIT]
    try:
        running = {}
        # Each case unpacks the binary. All at once, they exceed their timeout on a busy machine.
        pool = ThreadPoolExecutor(max_workers=3)
        for number, case in enumerate([*CASES, *MUTANTS, *([UPGRADE] if shutil.which("dpkg-deb") else [])]):
            line = [sys.executable, __file__, "--synod", arguments.synod, "--case", case, *(str(folder / part) for part in ("packages", "certificates", str(number)))]
            alone = ["timeout", "--kill-after=5", str(PATIENCE), *machines.ALONE, *line]
            running[case] = pool.submit(subprocess.run, alone, stdout=subprocess.PIPE, stdin=subprocess.DEVNULL, text=True, check=False)
        for case, future in running.items():
            process = future.result()
            said = process.stdout.strip()
            if process.returncode:
                said = f"ended with {process.returncode}, in time or not: {said}"
            wanted = MUTANTS[case][2] if case in MUTANTS else ""
            if (wanted not in said) if wanted else said:
                faults += 1
                print(f"unit: {case}: {said or 'goes unnoticed'}", file=sys.stderr)
    finally:
        shutil.rmtree(folder, ignore_errors=True)
    print(f"unit: a confined node with {len(CASES)} groups of settings, {len(MUTANTS)} broken units, {faults} faults")
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
