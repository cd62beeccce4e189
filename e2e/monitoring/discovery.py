"""Finds the pods of a Prometheus job, because Debian builds Prometheus without `kubernetes_sd_configs`."""

import json
import re
from pathlib import Path

import chart
from chart import Json


def list_pods() -> list[Json]:
    pods: list[Json] = json.loads(chart.run("kubectl", "get", "--raw=/api/v1/pods", "--request-timeout=10s"))["items"]
    return pods


def is_selected(pod: Json, discovery: Json) -> bool:
    metadata = pod["metadata"]
    (selector,) = discovery["selectors"]
    labels = {f"{name}={value}" for name, value in metadata.get("labels", {}).items()}
    is_in_namespace = "namespaces" not in discovery or metadata["namespace"] in discovery["namespaces"]["names"]
    return is_in_namespace and labels >= set(selector["label"].split(","))


def targets(pod: Json) -> list[Json]:
    """Returns one target per container port, with the labels that Prometheus's role `pod` gives it."""
    metadata, status = pod["metadata"], pod["status"]
    if "podIP" not in status:
        return []
    labels = {"namespace": metadata["namespace"], "pod_name": metadata["name"], "pod_phase": status["phase"]}
    labels |= {f"pod_label_{re.sub('[^a-zA-Z0-9]', '_', name)}": value for name, value in metadata["labels"].items()}
    found = []
    for container in pod["spec"]["containers"]:
        for port in container.get("ports", []):
            of_port = labels | {"pod_container_port_name": port.get("name", "")}
            prefixed = {f"__meta_kubernetes_{name}": value for name, value in of_port.items()}
            found.append({"targets": [f"{status['podIP']}:{port['containerPort']}"], "labels": prefixed})
    return found


def write_targets(discoveries: dict[Path, Json]) -> None:
    """Writes a file for `file_sd_configs` for each entry of `kubernetes_sd_configs`."""
    pods = list_pods()
    for path, discovery in discoveries.items():
        found = [target for pod in pods if is_selected(pod, discovery) for target in targets(pod)]
        # Prometheus reads the file whenever it changes, so it must never be incomplete.
        temporary = path.with_suffix(".new")
        temporary.write_text(json.dumps(found))
        temporary.replace(path)
