"""Renders the output of `synod init --kubernetes` with the real Helm, and checks what each pod would get."""

import argparse
import base64
import json
import os
import shlex
import shutil
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

import yaml
from helm import CHART, Object, helm, parse

sys.path.insert(0, str(CHART.parent / "policy"))
from manifests import Region

NINE = "--region us-1=3 --region eu-1=3 --region ap-1=3"
CASES = [
    f"--network mcs {NINE} --peer-range 10.0.0.0/8,fd00::/8 --ipv6",
    "--network mcs-gke --region us-1=2,us-east1 --region eu-1=2 --region no=1 --survive region --storage gcp",
    f"--network lb-per-pod --domain db.acme.test {NINE} --system grid --namespace shop --release db",
    "--network host-network --domain db.acme.test --region 1=3 --region n2=3 --region or=4",
    "--region local=3 --survive zone",
]
DEFAULTS = {
    "SYNOD_ADMIN_CLIENT_PORT_OPERATIONS": "false",
    "SYNOD_CLIENT_TLS_TRUSTED_CA_FILE": "/etc/synod/certificates/ca.pem",
    "SYNOD_COMPACTION_MODE": "age",
    "SYNOD_COMPACTION_KEEP": "24h",
    "SYNOD_COMPACTION_EARLY": "true",
}


def run(synod: str, directory: Path, line: str) -> Object:
    command = [synod, *shlex.split(line), "--output=json"]
    done = subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, check=True)
    return dict(json.loads(done.stdout))


def render(command: str, has_secrets: bool = True) -> Region:
    """The objects of a printed `helm` command, without the hooks of the upgrade check."""
    _, _, region, _, namespace, _, _, *options = shlex.split(command)
    options = options if has_secrets else options[:-2]
    objects = parse(helm("template", "-n", namespace, "--kube-version=1.30.0", *options))
    lasting = [item for item in objects if "-preflight" not in item["metadata"]["name"]]
    return Region.load("", region, yaml.dump_all(lasting))


def mount(region: Region, root: Path) -> None:
    """Writes the ConfigMaps and Secrets of the pods to their paths below `root`."""
    volumes = {volume["name"]: volume for volume in region.pod["volumes"]}
    for entry in region.container["volumeMounts"]:
        volume, path = volumes.get(entry["name"], {}), root / entry["mountPath"].lstrip("/")
        path.mkdir(parents=True, exist_ok=True)
        files = (region.find("ConfigMap", volume.get("configMap", {}).get("name")) or {}).get("data", {})
        if secret := region.find("Secret", volume.get("secret", {}).get("secretName")):
            files = {name: base64.b64decode(text).decode() for name, text in secret["data"].items()}
            if items := volume["secret"].get("items"):
                files = {item["path"]: files[item["key"]] for item in items}
        for name, text in files.items():
            (path / name).write_text(text.replace('"/etc/synod/', f'"{root}/etc/synod/'))
            (path / name).chmod(0o440)


def handshake_error(tls: Path, ca: Path, host: str) -> str:
    """Connects a client that trusts `ca` to a server with the files in `tls`, in memory."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tls / "tls.crt", tls / "tls.key")
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = ssl.create_default_context(cafile=ca).wrap_bio(down, up, server_hostname=host)
    try:
        for end in (client, context.wrap_bio(up, down, server_side=True)):
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
        client.do_handshake()
    except ssl.SSLError as error:
        return str(error)
    return ""


def pod_faults(synod: str, region: Region, shop: Path) -> Iterator[str]:
    members = [member for member in region.settings["member"] if member["region"] == region.name]
    namespace = region.statefulset["metadata"]["namespace"]
    with TemporaryDirectory() as root:
        mount(region, Path(root))
        for index, member in enumerate(members):
            given = region.environment(index)
            if "SYNOD_BOOTSTRAP" in given or any(given.get(name) != value for name, value in DEFAULTS.items()):
                yield f"{member['name']} has a deadline, or lacks a default of a new cluster: {given}"
            variables = {name: value.replace("/etc/synod/", f"{root}/etc/synod/") for name, value in given.items()}
            command = [synod, "settings", "check", f"{root}/etc/synod/settings/synod.toml", "--output=json"]
            done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
            if json.loads(done.stdout) != {"valid": True, "cluster": "shop", "node": member["node"], "warnings": []}:
                yield f"{member['name']}: {done.stdout}"
        hosts = [f"synod.{namespace}.svc", f"synod-0.synod-peers.{namespace}.svc", "127.0.0.1"]
        tls = Path(root, "etc/synod/tls")
        for host in hosts + [member["address"].removesuffix(":7400") for member in members]:
            if error := handshake_error(tls, shop / "ca/ca.pem", host):
                yield f"{region.name} as {host}: {error}"
        if not handshake_error(tls, shop / "ca/ca.pem", "other.test"):
            yield "the handshake does not verify the name"
        hashed = subprocess.check_output([synod, "token", "hash", shop / "admin.token"], text=True)
        if [file.read_text() for file in Path(root, "etc/synod/operators").iterdir()] != [hashed]:
            yield f"the pods of {region.name} have more than the admin token's hash, or another one"


def scrape_faults(region: Region, shop: Path) -> Iterator[str]:
    file = shop / "prometheus.yaml"
    jobs = yaml.safe_load(file.read_text())["scrape_configs"]
    members = region.settings["member"]
    if "static_configs" in jobs[0]:
        found = [(*group["targets"], group["labels"]) for group in jobs[0]["static_configs"]]
        labels = [{"cluster": "shop", "region": member["region"], "node": member["name"]} for member in members]
        if found != list(zip([member["address"].replace(":7400", ":7480") for member in members], labels, strict=True)):
            yield f"the targets are not the members: {found}"
    elif len(jobs) != len({member["region"] for member in members}):
        yield "not every region has a job"
    if not shutil.which("promtool"):
        print("LEFT OUT: there is no promtool in the path", file=sys.stderr)
        return
    done = subprocess.run(["promtool", "check", "config", file], capture_output=True, text=True, check=False)
    if "kubernetes_sd_configs not found" in done.stderr:
        yield from load_faults(file)
    elif done.returncode:
        yield done.stdout + done.stderr


def load_faults(file: Path) -> Iterator[str]:
    """Loads the file with a Prometheus that has Kubernetes discovery. Its invalid address then ends it at once."""
    prometheus = os.environ.get("PROMETHEUS")
    if not prometheus:
        print("LEFT OUT: there is no Prometheus with Kubernetes discovery", file=sys.stderr)
        return
    command = [prometheus, f"--config.file={file}", "--web.listen-address=127.0.0.1:invalid"]
    command += ["--web.external-url=http://127.0.0.1"]
    done = subprocess.run(command, cwd=file.parent, capture_output=True, text=True, timeout=60, check=False)
    if "Unable to start web listener" not in done.stderr:
        yield done.stderr


def faults(synod: str, flags: str, directory: Path) -> Iterator[str]:
    shop = directory / "shop"
    common = f"--dir {shop} --kubernetes --image registry.test/synod --chart {CHART}"
    report = run(synod, directory, f"init shop {common} {flags}")
    install = report["install_commands"][-1]
    region = render(install)
    if region.settings["system"] != report["system"]:
        yield f"the chart bootstraps with {region.settings['system']}"
    yield from pod_faults(synod, region, shop)
    yield from scrape_faults(region, shop)

    bare = render(install, has_secrets=False)
    if bare.statefulset != region.statefulset or bare.find("Secret", "synod-operators"):
        yield "without secrets.yaml, the pods differ, or the chart invents a token"

    run(synod, directory, f"init {shop} --add-node {region.name}")
    renewed = run(synod, directory, f"certs renew --dir {shop}")
    grown = render(renewed["upgrade_commands"][-1])
    before, after = (one.one("Secret", "synod-certificates")["data"] for one in (region, grown))
    if grown.replicas != region.replicas + 1 or f"node-{region.replicas}.key" not in after:
        yield "the added node has no pod, or no key"
    if before["node-0.key"] == after["node-0.key"] or grown.pod != region.pod:
        yield "the renewal keeps a key, or restarts the pods"
    yield from pod_faults(synod, grown, shop)

    if region.replicas > 1:
        removed = run(synod, directory, f"init {shop} --remove-node {region.name} --remove-node {region.name}")
        if render(*removed["upgrade_commands"]).replicas != region.replicas - 1:
            yield "the region keeps an initial pod that was removed"
    if "--network" in flags:
        run(synod, directory, f"init {shop} --remove-region {report['regions'][0]['name']}")
        ranges = "--peer-range 10.9.0.0/16" if "--peer-range" in flags else ""
        new = render(*run(synod, directory, f"init {shop} --add-region new=2 {ranges}")["install_commands"])
        if new.replicas != 2 or any(new.environment(0).get(name) != value for name, value in DEFAULTS.items()):
            yield "the added region lacks a pod, or a setting of the others"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--synod", required=True, type=Path)
    synod = str(parser.parse_args().synod.resolve())
    found = []
    for flags in CASES:
        with TemporaryDirectory() as directory:
            found += [f"{flags}: {fault}" for fault in faults(synod, flags, Path(directory))]
    print(*found, f"synod init --kubernetes: {len(CASES)} installations, {len(found)} faults", sep="\n")
    sys.exit(bool(found))


if __name__ == "__main__":
    main()
