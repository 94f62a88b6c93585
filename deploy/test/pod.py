"""One pod of the rendered manifests, run on this machine.

A pod gets the arguments, the environment, the settings, the certificates and the user that the manifests give it. Only these things differ:

* Its address is one of its own in 127.0.0.0/8, with the ports of the manifests: "0.0.0.0" in the settings becomes that
  address, and so does every name that peers dial.
* Its files lie below a folder of its own: the mount paths in settings and arguments get that folder in front.
* The command before stopping (preStop) is told that address; `minReadySeconds` is not waited for.
"""

import ctypes
import json
import os
import shutil
import signal
import ssl
import subprocess
import time
import tomllib
import urllib.error
import urllib.request

from manifests import expand

FOUNDING = {"synod-founding": {"bootstrap": "true"}}
# The kubelet's probes verify no certificate.
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE


def die_with_parent():
    """Runs in the child process: if the test is killed, the node is killed too."""
    pr_set_pdeathsig = 1
    ctypes.CDLL(None).prctl(pr_set_pdeathsig, signal.SIGKILL)


class Pod:
    """A pod, its folder and, while it runs, its process."""

    def __init__(self, region, index, address, folder, synod):
        self.region, self.index, self.address, self.synod = region, index, address, synod
        self.root = folder / f"{region.name}-{index}"
        self.log = self.root / "log"
        self.process = self.farewell = None
        self.began = 0
        # How the last command before stopping ended.
        self.drained = None
        self.environment = region.environment(index)
        self.name = self.environment["SYNOD_NODE"]
        context = region.pod["securityContext"]
        # Only root can change the user.
        self.user = (context["runAsUser"], context["runAsGroup"]) if os.geteuid() == 0 else None

    def http(self, path, timeout=3):
        """The status and the text of a page."""
        scheme = self.region.container["readinessProbe"]["httpGet"].get("scheme", "HTTP").lower()
        url = f"{scheme}://{self.address}:{self.port('http')}{path}"
        try:
            with urllib.request.urlopen(url, timeout=timeout, context=UNVERIFIED) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, ""
        except OSError:
            return 0, ""

    def port(self, name):
        return next(port["containerPort"] for port in self.region.container["ports"] if port["name"] == name)

    @property
    def endpoint(self):
        return f"{self.address}:{self.port('clients')}"

    def probe(self, which):
        """Whether a probe of the manifests succeeds."""
        spec = self.region.container[f"{which}Probe"]
        return self.http(spec["httpGet"]["path"], spec["timeoutSeconds"])[0] == 200

    def prepare(self, secrets, addresses):
        """Fills the pod's files; `secrets` has the content of every Secret and of `synod-authority`, `addresses` an address for every name."""
        volumes = {volume["name"]: volume for volume in self.region.pod["volumes"]}
        for mount in self.region.container["volumeMounts"]:
            path = self.root / mount["mountPath"].lstrip("/")
            volume = volumes.get(mount["name"])
            if volume is None or "emptyDir" in volume:
                path.mkdir(parents=True, exist_ok=True)
                self.give(path, 0o770)
                continue
            files = self.content(volume, secrets, addresses)
            inside = mount.get("subPath") or expand(mount.get("subPathExpr", ""), self.environment)
            if inside:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_text(files[inside])
                self.give(path, 0o440)
            else:
                path.mkdir(parents=True, exist_ok=True)
                for name, text in files.items():
                    (path / name).write_text(text)
                    self.give(path / name, 0o440)

    def lose_disk(self):
        """The claim is deleted, and another, empty one is bound."""
        (claim,) = self.region.statefulset["spec"]["volumeClaimTemplates"]
        (mount,) = [m for m in self.region.container["volumeMounts"] if m["name"] == claim["metadata"]["name"]]
        path = self.root / mount["mountPath"].lstrip("/")
        shutil.rmtree(path)
        path.mkdir()
        self.give(path, 0o770)

    def content(self, volume, secrets, addresses):
        """The files of a volume, by name."""
        if "configMap" in volume:
            if volume["configMap"].get("optional") and not self.region.find("ConfigMap", volume["configMap"]["name"]):
                return {}
            data = self.region.one("ConfigMap", volume["configMap"]["name"])["data"]
            return {name: self.translate(text, addresses) for name, text in data.items()}
        if "secret" in volume:
            name = volume["secret"]["secretName"]
            files = secrets.get(name, {}) if volume["secret"].get("optional") else secrets[name]
            items = volume["secret"].get("items")
            return {item["path"]: files[item["key"]] for item in items} if items else files
        if volume["name"] == "kubernetes":
            return {}
        files = {}
        for source in volume["projected"]["sources"]:
            for made in source.values():
                for item in made["items"]:
                    files[item["path"]] = secrets[made["name"]][item["key"]]
        return files

    def translate(self, text, addresses):
        """The replacements that the first lines of this file describe."""
        for name, address in addresses.items():
            text = text.replace(f'"{name}:', f'"{address}:')
        text = text.replace('"0.0.0.0:', f'"{self.address}:')
        return self.below(text)

    def below(self, text):
        for mount in sorted({mount["mountPath"] for mount in self.region.container["volumeMounts"]}, key=len):
            text = text.replace(f'"{mount}', f'"{self.root}{mount}').replace(f"={mount}", f"={self.root}{mount}")
        return text

    def give(self, path, mode):
        if self.user:
            os.chown(path, *self.user)
        os.chmod(path, mode)

    def start(self, founding=False):
        """Starts the container; with `founding`, while the ConfigMap that founds a cluster is there."""
        environment = self.region.environment(self.index, FOUNDING if founding else {})
        environment = {name: self.inside(value) for name, value in environment.items()}
        arguments = [self.below(argument) for argument in self.region.container["args"]]
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                [self.synod, *arguments],
                env=environment,
                cwd=self.root,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                preexec_fn=die_with_parent,
                **self.identity(),
            )

    def identity(self):
        return {"user": self.user[0], "group": self.user[1], "extra_groups": []} if self.user else {}

    def inside(self, path):
        """The path on this machine for a path in the container; other texts stay."""
        mounts = [mount["mountPath"] for mount in self.region.container["volumeMounts"]]
        return f"{self.root}{path}" if any(path == mount or path.startswith(mount + "/") for mount in mounts) else path

    def terminate(self, drained=True):
        """Begins to stop the pod, as the kubelet does: first with the command of the manifests, unless there is no time for that."""
        if not self.process:
            return
        if not drained:
            self.process.terminate()
            return
        program, *arguments = self.region.container["lifecycle"]["preStop"]["exec"]["command"]
        assert program == "/usr/bin/synod", program
        environment = {name: self.inside(value) for name, value in self.region.environment(self.index).items()}
        environment["SYNOD_ENDPOINT"] = f"{self.address}:{self.port('http')}"
        self.began = time.monotonic()
        with self.log.open("ab") as log:
            self.farewell = subprocess.Popen(
                [self.synod, *arguments], env=environment, cwd=self.root, stdin=subprocess.DEVNULL, stdout=log,
                stderr=log, preexec_fn=die_with_parent, **self.identity(),
            )

    def said_farewell(self):
        """Whether the command before stopping has ended, or there is none; then the node is told to stop."""
        if not self.farewell:
            return True
        over = time.monotonic() - self.began > self.region.pod["terminationGracePeriodSeconds"]
        self.drained = self.farewell.poll()
        if self.drained is None and not over:
            return False
        self.farewell.kill()
        self.farewell.wait()
        self.farewell = None
        self.process.terminate()
        return True

    def wait(self):
        """The exit code; a pod that takes longer than its grace period is killed, and that is a fault."""
        if not self.process:
            return 0
        while not self.said_farewell():
            time.sleep(0.05)
        grace = self.region.pod["terminationGracePeriodSeconds"]
        left = grace - (time.monotonic() - self.began) if self.began else grace
        try:
            code = self.process.wait(max(left, 0.1))
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
            code = "still running after the grace period"
        self.process, self.began = None, 0
        return code

    def status(self):
        """The node's status; nothing while it does not answer."""
        code, text = self.http("/v1/status")
        return json.loads(text) if code == 200 else {}

    def last_words(self):
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-5:]) if self.log.exists() else ""


def wait_for(what, condition, seconds=90):
    """Polls until the condition holds; gives up with a sentence."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        result = condition()
        if result:
            return result
        time.sleep(0.1)
    raise TimeoutError(f"{what}: not within {seconds} s")


def addresses_of(regions, network):
    """A loopback address for every pod, by region and index, and by the name peers dial."""
    pods, names = {}, {}
    for number, region in enumerate(regions):
        here = [member for member in tomllib.loads(region.settings_text)["member"] if member["region"] == region.name]
        for index, member in enumerate(here):
            address = f"127.{network}.{number + 1}.{index + 1}"
            pods[region.name, index] = address
            names[member["address"].rsplit(":", 1)[0]] = address
    return pods, names


def readable_by_all(synod, folder):
    """The program under a path that another user may follow: a link if that is possible, for it is large."""
    path = folder / "synod"
    try:
        os.link(synod, path)
    except OSError:
        shutil.copy2(synod, path)
    return str(path)
