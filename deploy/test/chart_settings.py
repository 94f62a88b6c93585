"""Compares the chart's validation of settings with the node's own: they must reject the same values."""

import json
import re
import subprocess
from collections.abc import Iterator

import yaml
from helm import CHART, HelmError, Object, template

# Each is tried for every setting. CI tries the first few.
SAMPLES = [
    "soon", "0", "1.5s", "64MiB", "5000", "true", "off", "-1", "1", "1h 30m", "2w", "50ms", "2GB", "1Gi", "2000GiB", "80%", "81%", "a b", "debug",
    "a=loud", "warn,synod::transport=debug", "https://a.test", "a=0.0.0.0:2479", "a=2479", "5000000000",
]
COMBINATIONS: list[Object] = [
    {"timing.heartbeat_interval": "334ms"},
    {"timing.heartbeat_interval": "500ms", "timing.election_timeout": "1.5s"},
    {"limits.max_request_bytes": "2MiB"},
    {"limits.max_request_bytes": "2MiB", "limits.max_batch_bytes": "2.5MiB"},
    {"compaction.mode": "age", "compaction.keep": "1000"},
    {"compaction.mode": "revisions", "compaction.keep": "1000"},
    {"client_tls.min_version": "TLS1.3"},
    {"client_tls.cert_file": "a", "client_tls.key_file": "b", "client_tls.client_cert_auth": "true"},
]
# The chart's defaults would add settings that the node is not given.
WITHOUT_DEFAULTS: Object = {"tls": {"enabled": False}, "topology": "four-node-2-2/eu-west-1"}
# The node's errors about a combination of settings.
CONFLICTS = "three heartbeats|a request of limits"


def node_errors(synod: str, settings: Object) -> list[Object]:
    command = [synod, "settings", "check", str(CHART.parent / "synod.toml"), "--node=1", "--skip-certificates", "--output=json"]
    done = subprocess.run(command + [f"--set={key}={value}" for key, value in settings.items()], capture_output=True, text=True, check=False)
    return list(json.loads(done.stdout)["faults"]) if done.returncode else []


def patch(settings: Object) -> Object:
    """The values that set these settings with a patch of the nodes' variables."""
    variables = [{"name": f"SYNOD_{key.replace('.', '_').upper()}", "value": value} for key, value in settings.items()]
    pod = {"containers": [{"name": "synod", "env": variables}]}
    return {"patches": {"StatefulSet/synod": {"spec": {"template": {"spec": pod}}}}}


def chart_error(settings: Object) -> str:
    """Sets them with a patch, because the checks of other values would stop at the first error."""
    try:
        template(patch(settings) | WITHOUT_DEFAULTS)
    except HelmError as error:
        return str(error)
    return ""


def faults(synod: str, quick: bool) -> Iterator[str]:
    types, keys = (yaml.safe_load((CHART / f"files/{name}.yaml").read_text()) for name in ("setting-types", "settings"))
    fixed = r"cluster|node|data_dir|join|system|alpha|(member|certificates)\..*|listen\.(peers|clients|http)"
    yield from (f"files/setting-types.yaml lacks {key}" for key in keys if key not in types and not re.fullmatch(fixed, key))
    for sample in SAMPLES[:5] if quick else SAMPLES:
        # The node would read the token file.
        settings = dict.fromkeys(types.keys() - {"admin.token_file"}, sample)
        by_node = {error["key"] for error in node_errors(synod, settings) if not re.search(CONFLICTS, error["reason"])}
        # It checks this interval only under a valid compaction.mode.
        by_node |= {error["key"] for error in node_errors(synod, {"compaction.interval": sample})}
        by_chart = set(re.findall(r'([\w.]+) is "', chart_error(settings)))
        if by_node != by_chart:
            yield f"{sample!r} is rejected only by the node for {by_node - by_chart}, and only by the chart for {by_chart - by_node}"
    for settings in COMBINATIONS:
        if bool(node_errors(synod, settings)) != bool(chart_error(settings)):
            yield f"the node and the chart disagree about {settings}"
