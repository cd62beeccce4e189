"""Renders the chart's monitoring objects, and converts them as the Prometheus Operator does."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any

Json = dict[str, Any]

REPOSITORY = Path(__file__).resolve().parents[2]
CHART = REPOSITORY / "charts/zab-operator"
ENABLED = "metrics.podMonitor.enabled=true,metrics.prometheusRule.enabled=true,metrics.dashboards.enabled=true"
# The fields that `scrape_config` converts. It must not silently ignore another one.
ENDPOINT_FIELDS = {"port", "interval", "relabelings", "metricRelabelings"}


class CommandError(Exception):
    """A command has failed. The message has its output."""


def run(*command: str | Path, stdin: str = "") -> str:
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise CommandError(f"{' '.join(map(str, command))} failed:\n{result.stdout}{result.stderr}")
    return result.stdout


def parse_objects(manifest: str) -> list[Json]:
    """Parses Kubernetes objects. kubectl reads the YAML, because Python's standard library cannot."""
    text = run("kubectl", "annotate", "--local", "--filename=-", "--output=json", "unused-", stdin=manifest)
    objects = []
    while text := text.lstrip():
        parsed, end = json.JSONDecoder().raw_decode(text)
        objects.append(parsed)
        text = text[end:]
    return objects


def read_yaml(path: Path) -> Json:
    """Parses a YAML file whose top level is a map."""
    (parsed,) = parse_objects("apiVersion: v1\nkind: File\nmetadata: {name: file}\n" + path.read_text())
    return {key: value for key, value in parsed.items() if key not in ("apiVersion", "kind", "metadata")}


def render(
    *options: str, chart: str | Path = CHART, release: str = "zab-operator", namespace: str = "zab-system"
) -> dict[str, list[Json]]:
    """Returns the monitoring objects by kind. `options` go to `helm template`."""
    shown = [f"--show-only=templates/{name}.yaml" for name in ("pod_monitors", "prometheus_rule", "dashboards")]
    manifest = run("helm", "template", release, chart, "--namespace", namespace, "--set", ENABLED, *shown, *options)
    objects: dict[str, list[Json]] = {}
    for parsed in parse_objects(manifest):
        objects.setdefault(parsed["kind"], []).append(parsed)
    return objects


def relabel_configs(relabelings: list[Json]) -> list[Json]:
    return [{re.sub("([A-Z])", r"_\1", key).lower(): value for key, value in step.items()} for step in relabelings]


def scrape_config(monitor: Json) -> Json:
    """Returns the job for a PodMonitor, without the labels `container` and `endpoint`, which no query uses."""
    metadata, spec = monitor["metadata"], monitor["spec"]
    (endpoint,) = spec["podMetricsEndpoints"]
    assert endpoint.keys() <= ENDPOINT_FIELDS, f"cannot convert {endpoint.keys() - ENDPOINT_FIELDS}"
    labels = ",".join(f"{name}={value}" for name, value in sorted(spec["selector"]["matchLabels"].items()))
    discovery: Json = {"role": "pod", "selectors": [{"role": "pod", "label": labels}]}
    namespaces = spec.get("namespaceSelector", {})
    if not namespaces.get("any"):
        discovery["namespaces"] = {"names": namespaces.get("matchNames", [metadata["namespace"]])}
    job = {
        "job_name": f"{metadata['namespace']}/{metadata['name']}",
        "scrape_interval": endpoint["interval"],
        "kubernetes_sd_configs": [discovery],
        "relabel_configs": [
            {"action": "drop", "source_labels": ["__meta_kubernetes_pod_phase"], "regex": "Failed|Succeeded"},
            {
                "action": "keep",
                "source_labels": ["__meta_kubernetes_pod_container_port_name"],
                "regex": endpoint["port"],
            },
            {"source_labels": ["__meta_kubernetes_namespace"], "target_label": "namespace"},
            {"source_labels": ["__meta_kubernetes_pod_name"], "target_label": "pod"},
            *relabel_configs(endpoint.get("relabelings", [])),
        ],
    }
    if "metricRelabelings" in endpoint:
        job["metric_relabel_configs"] = relabel_configs(endpoint["metricRelabelings"])
    return job
