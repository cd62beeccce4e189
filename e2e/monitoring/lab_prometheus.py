#!/usr/bin/env -S python3 -B
"""Runs Prometheus on the lab with the chart's PodMonitors and alerts, and prints each change of an alert.

Start it with `e2e/lab/lab exec -- e2e/monitoring/lab_prometheus.py`, and stop it with Ctrl-C.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

import chart
import discovery
from chart import Json

# The scrape and evaluation interval. It is short, so that a fault shows soon.
INTERVAL_S = 2


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--chart", default=chart.CHART, help="chart directory or package (default: the checkout's)")
    parser.add_argument("--release", default="zab-operator", help="the operator's Helm release (default: %(default)s)")
    parser.add_argument("--namespace", default="zab-system", help="the release's namespace (default: %(default)s)")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a chart value, as for helm")
    parser.add_argument("--port", type=int, default=9090, help="loopback port of Prometheus (default: %(default)s)")
    parser.add_argument("--directory", type=Path, help="keep the configuration, dashboards and data in this directory")
    return parser.parse_args()


def write_files(arguments: argparse.Namespace, directory: Path) -> dict[Path, Json]:
    """Writes the configuration, rules and dashboards. Returns the pod discovery that each target file needs."""
    values = [f"--set={value}" for value in [f"metrics.podMonitor.interval={INTERVAL_S}s", *arguments.set]]
    objects = chart.render(*values, chart=arguments.chart, release=arguments.release, namespace=arguments.namespace)
    jobs = [chart.scrape_config(monitor) for monitor in objects["PodMonitor"]]
    discoveries = {}
    for number, job in enumerate(jobs):
        path = directory / f"targets-{number}.json"
        (discoveries[path],) = job.pop("kubernetes_sd_configs")
        job["file_sd_configs"] = [{"files": [path.name], "refresh_interval": "10s"}]
    config = {"global": {"evaluation_interval": f"{INTERVAL_S}s"}, "rule_files": ["rules.yml"], "scrape_configs": jobs}
    (directory / "prometheus.yml").write_text(json.dumps(config, indent=2))
    (directory / "rules.yml").write_text(json.dumps(objects["PrometheusRule"][0]["spec"], indent=2))
    for config_map in objects["ConfigMap"]:
        for name, text in config_map["data"].items():
            (directory / name).write_text(text)
    return discoveries


def get(port: int, path: str) -> Json:
    without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with without_proxy.open(f"http://127.0.0.1:{port}/api/v1/{path}", timeout=10) as response:
        data: Json = json.load(response)["data"]
    return data


def read_state(port: int) -> dict[str, tuple[str, str]]:
    """Returns the state and the details of each target and alert, by name."""
    state = {}
    for target in get(port, "targets?state=active")["activeTargets"]:
        labels = target["labels"]
        if target["health"] != "unknown":
            state[f"target {labels['namespace']}/{labels['pod']}"] = (target["health"], "")
    for alert in get(port, "alerts")["alerts"]:
        labels, annotations = dict(alert["labels"]), alert["annotations"]
        name = " ".join([labels.pop("alertname"), *(f"{key}={value}" for key, value in labels.items())])
        details = f"\n    {annotations['description']}\n    Runbook: {annotations['runbook_url']}"
        state[name] = (alert["state"], details if alert["state"] == "firing" else "")
    return state


def follow(prometheus: subprocess.Popen[bytes], port: int, discoveries: dict[Path, Json]) -> None:
    """Keeps the targets current and prints each change, until Prometheus exits."""
    before: dict[str, tuple[str, str]] = {}
    while prometheus.poll() is None:
        time.sleep(INTERVAL_S)
        try:
            discovery.write_targets(discoveries)
        except chart.CommandError as error:
            print(f"The targets stay as they are, because {error}", flush=True)
        try:
            after = read_state(port)
        except OSError as error:
            print(f"Prometheus does not answer yet: {error}", flush=True)
            continue
        for name in sorted(before.keys() | after.keys()):
            state, details = after.get(name, ("gone", ""))
            if name not in before or before[name][0] != state:
                print(f"{time.strftime('%T')} {state:7} {name}{details}", flush=True)
        before = after
    sys.exit(f"Prometheus exited with code {prometheus.returncode}")


def run_prometheus(arguments: argparse.Namespace, directory: Path) -> None:
    discoveries = write_files(arguments, directory)
    discovery.write_targets(discoveries)
    address = f"127.0.0.1:{arguments.port}"
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    with subprocess.Popen(["prometheus", *options, "--log.level=error"], cwd=directory) as prometheus:
        try:
            print(f"Prometheus listens on http://{address} in the lab's network. Stop it with Ctrl-C.", flush=True)
            follow(prometheus, arguments.port, discoveries)
        finally:
            prometheus.terminate()


def main() -> None:
    arguments = parse_arguments()
    if "KUBECONFIG" not in os.environ:
        sys.exit(f"KUBECONFIG is not set; run this on the lab: e2e/lab/lab exec -- {sys.argv[0]}")
    if not shutil.which("prometheus"):
        sys.exit("prometheus is missing; install it with: apt-get install prometheus")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if arguments.directory:
        arguments.directory.mkdir(parents=True, exist_ok=True)
        run_prometheus(arguments, arguments.directory)
    else:
        with tempfile.TemporaryDirectory(prefix="zab-prometheus-") as directory:
            run_prometheus(arguments, Path(directory))


if __name__ == "__main__":
    try:
        main()
    except (chart.CommandError, OSError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        pass
