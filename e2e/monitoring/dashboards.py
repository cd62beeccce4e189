#!/usr/bin/env python3
"""Writes the chart's Grafana dashboards. Run it after a change to this file."""

import json
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

Json = dict[str, Any]

DIRECTORY = Path(__file__).resolve().parents[2] / "charts/zab-operator/dashboards"
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
# Grafana's grid has 24 columns.
COLUMNS = 24
RED, ORANGE, GREEN = "red", "orange", "green"
YES_OR_NO: Json = {"type": "value", "options": {"0": {"text": "No"}, "1": {"text": "Yes"}}}
NEEDS_OPERATOR = "Needs the operator"


@dataclass
class Panel:
    """A panel. `queries` maps each legend to its query, in which @ stands for the dashboard's label matchers."""

    kind: str
    title: str
    description: str
    unit: str
    queries: dict[str, str]
    width: int
    height: int
    defaults: Json = field(default_factory=dict)
    settings: Json = field(default_factory=dict)


def graph(title: str, description: str, unit: str, queries: dict[str, str], width: int = 8) -> Panel:
    defaults = {"min": 0, "custom": {"fillOpacity": 10, "showPoints": "never"}}
    options = {"legend": {"displayMode": "list", "placement": "bottom"}, "tooltip": {"mode": "multi", "sort": "desc"}}
    return Panel("timeseries", title, description, unit, queries, width, 8, defaults, {"options": options})


def stat(title: str, description: str, query: str, steps: tuple[str, ...] = ("text",), **defaults: Any) -> Panel:
    """Returns a single number. `steps` has the colors of the values 0, 1 and so on; the last covers the rest."""
    thresholds = [{"color": color, "value": value or None} for value, color in enumerate(steps)]
    defaults["thresholds"] = {"mode": "absolute", "steps": thresholds}
    options = {"graphMode": "none", "colorMode": "value", "reduceOptions": {"calcs": ["lastNotNull"]}}
    return Panel("stat", title, description, "short", {title: query}, 4, 4, defaults, {"options": options})


def measure(title: str, description: str, unit: str, query: str) -> Panel:
    return replace(stat(title, description, query), unit=unit)


def yes_or_no(title: str, description: str, query: str, color_of_no: str) -> Panel:
    mappings = [
        YES_OR_NO,
        {"type": "special", "options": {"match": "null+nan", "result": {"text": "Unknown", "color": ORANGE}}},
    ]
    return stat(title, description, query, (color_of_no, GREEN), mappings=mappings)


def table(title: str, description: str, query: str, columns: list[str], width: int = 12) -> Panel:
    """Returns a table with the labels `columns` of each series."""
    organize = {
        "excludeByName": {"Time": True, "Value": True},
        "indexByName": {column: index for index, column in enumerate(columns)},
    }
    settings: Json = {"transformations": [{"id": "organize", "options": organize}]}
    if "ensemble" in columns:
        url = (
            "/d/zab-ensemble?${datasource:queryparam}&${__url_time_range}"
            "&var-namespace=${__data.fields.namespace}&var-ensemble=${__data.fields.ensemble}"
        )
        links = {"id": "links", "value": [{"title": "Open the ensemble", "url": url}]}
        settings["overrides"] = [{"matcher": {"id": "byName", "options": "ensemble"}, "properties": [links]}]
    queries = {title: f"group by ({', '.join(columns)}) ({query})"}
    return Panel("table", title, description, "none", queries, width, 8, {"noValue": "-"}, settings)


def optional(no_value: str, panels: list[Panel]) -> list[Panel]:
    """Returns panels that show the text `no_value` without their feature or component."""
    for panel in panels:
        panel.defaults["noValue"] = no_value
    return panels


def if_empty(text: str, panel: Panel) -> Panel:
    """Returns a panel that shows `text` without data. A number must not have the color of a good value then."""
    panel.defaults["noValue"] = text
    if panel.kind == "stat":
        mapping = {"type": "special", "options": {"match": "null", "result": {"text": text, "color": ORANGE}}}
        panel.defaults["mappings"] = [mapping, *panel.defaults.get("mappings", [])]
    return panel


def labelled(query: str, **labels: str) -> str:
    for name, value in labels.items():
        query = f'label_replace({query}, "{name}", "{value}", "", "")'
    return query


def rate(metric: str, by: str = "pod", matchers: str = "") -> str:
    return f"sum by ({by}) (rate({metric}{{@{matchers}}}[$__rate_interval]))"


def quantile(fraction: float, histogram: str, by: str = "pod") -> str:
    return f"histogram_quantile({fraction}, {rate(histogram + '_bucket', by + ', le')})"


POD, OPERATION, ENSEMBLE = "{{pod}}", "{{operation}}", "{{namespace}}/{{ensemble}}"
BY_ENSEMBLE = "namespace, ensemble"
ALERTS = 'ALERTS{@, alertname=~"Zab.+"}'
DISK_USED = "1 - zab_disk_free_bytes{@} / zab_disk_size_bytes{@}"
TREE_USED = 'zab_memory_used_bytes{@, budget="tree"} / zab_memory_budget_bytes{@}'
# The archiver's pod has the ensemble's labels too.
SERVERS_UP = 'up{@, zab_component=~"voter|observer"}'
VOTERS_UP = 'up{@, zab_component="voter"}'
# The recording rule of alerts.yaml remembers the ensembles while no operator is active.
QUORUM_EXPECTED = "zab_operator_cluster_quorum_expected{@} or ensemble:zab_quorum_expected:last{@}"
# 1 or 0 for each ensemble. As in ZabQuorumLost, the operator's view counts only if Prometheus reaches no voter.
QUORUM = (
    f'(max by ({BY_ENSEMBLE}) (zab_serving{{@, zab_component="voter"}})'
    f" or group by ({BY_ENSEMBLE}) (zab_operator_cluster_quorum_healthy{{@}} == 1)"
    f" or 0 * group by ({BY_ENSEMBLE}) ({VOTERS_UP} or {QUORUM_EXPECTED}))"
)
# A pod without an IP address is no target. Its past counts only while voters are missing, which hides removed ones.
MISSING_VOTERS = (
    f'last_over_time({VOTERS_UP}[1d]) unless on () count({VOTERS_UP}) >= max(quorum_size{{@, zab_component="voter"}})'
)
# A table row. The text for an empty table would also appear if an operator has no such resources.
NO_OPERATOR_ROW = labelled("absent(zab_operator_lease_held == 1)", reason=NEEDS_OPERATOR)
# Only a leader knows which voters are in sync. That of a standby or of another site may have another Prometheus.
NO_LEADER_DATA = "Leader not scraped"

BACKUP_PANELS = [
    stat(
        "Archiving",
        "Whether the archive keeps up with the ensemble. The condition BackupReady has the cause if it does not.",
        "max(zab_backup_ready{@})",
        (RED, GREEN),
        mappings=[YES_OR_NO],
    ),
    measure(
        "Earliest restorable point",
        "Age of the oldest point that a restore can reach.",
        "dtdurations",
        "time() - max(zab_backup_restorable_from_timestamp_seconds{@} > 0)",
    ),
    measure(
        "Latest backup",
        "Age of the newest snapshot in the archive.",
        "dtdurations",
        "time() - max(zab_backup_last_backup_timestamp_seconds{@} > 0)",
    ),
    stat("Backups", "Snapshots in the archive.", "max(zab_backup_backups{@})"),
    stat("Gaps", "Periods in the archive that cannot be restored.", "max(zab_backup_gaps{@})", (GREEN, ORANGE)),
    measure("Archive size", "Bytes in the store.", "bytes", "max(zab_backup_stored_bytes{@})"),
    graph(
        "Writes at risk",
        "Age of the latest restorable point. A restore would lose the writes of this period.",
        "s",
        {"age": "min(zab_backup_lag_seconds{@})", "archive interval": "max(zab_backup_interval_seconds{@})"},
    ),
    graph("Uploads", "Bytes written to the store.", "Bps", {POD: rate("zab_backup_uploaded_bytes_total")}),
    graph(
        "Backup failures",
        "Failed operations of the archiver, which retries them. Its log has each error.",
        "ops",
        {OPERATION: rate("zab_backup_failures_total", "operation")},
    ),
]

STANDBY_PANELS = [
    graph(
        "Standby lag",
        "How far each server is behind its source. It grows while the server follows no leader.",
        "s",
        {POD: "zab_standby_lag_seconds{@}"},
        12,
    ),
    graph(
        "Standby servers",
        "Servers by their phase. Only those that follow serve clients.",
        "short",
        {"{{phase}}": "count by (phase) (zab_standby_info{@})"},
        12,
    ),
]

ENSEMBLE_ROWS = {
    "Health": [
        yes_or_no("Quorum", "Whether any voter serves clients.", f"max({QUORUM})", RED),
        if_empty(
            NEEDS_OPERATOR,
            yes_or_no(
                "Zone-safe",
                "Whether the quorum would survive the loss of any one zone, as the operator sees it.",
                "max(zab_operator_cluster_zone_failure_tolerant{@})",
                ORANGE,
            ),
        ),
        if_empty(
            NO_LEADER_DATA,
            stat(
                "Voters in sync",
                "Voters in sync with the leader, including it.",
                f"max(sum by (pod) (zab_voter_synced{{@}})) or max({QUORUM}) == 0",
                (RED, "text"),
            ),
        ),
        if_empty(
            NO_LEADER_DATA,
            stat(
                "Failures tolerated",
                "Voters that may still fail before the quorum is lost.",
                "clamp_min(min(sum by (pod) (zab_voter_synced{@}) - floor(count by (pod) (zab_voter_synced{@}) / 2)"
                f" - 1), -1) or (max({QUORUM}) == 0) - 1",
                (ORANGE, GREEN),
                mappings=[{"type": "value", "options": {"-1": {"text": "No quorum", "color": RED}}}],
            ),
        ),
        stat("Sessions", "Client sessions of the ensemble.", "max(global_sessions{@})"),
        stat("Znodes", "Znodes in the tree.", "max(znode_count{@})"),
        table(
            "Servers",
            "An unreachable server does not answer Prometheus. A missing voter had a running pod in the past day.",
            "zab_role{@} * on (job, instance) group_left (version) zab_build_info{@}"
            f" or on (pod) {labelled(SERVERS_UP, role='unreachable')}"
            f" or on (pod) {labelled(MISSING_VOTERS, role='missing')}",
            ["pod", "zone", "role", "version"],
            8,
        ),
        table(
            "Conditions",
            "The conditions of the ZabCluster. `kubectl zab status` shows their messages.",
            f"zab_operator_cluster_condition{{@}} or on () {NO_OPERATOR_ROW}",
            ["condition", "status", "reason"],
            8,
        ),
        table("Alerts", "Pending and firing alerts.", ALERTS, ["alertname", "alertstate", "severity", "pod"], 8),
    ],
    "Clients": [
        graph(
            "Requests",
            "Answered requests, by operation.",
            "reqps",
            {OPERATION: rate("zab_operation_duration_seconds_count", "operation")},
        ),
        graph(
            "Latency, median",
            "Time from the arrival of a request to its response.",
            "s",
            {OPERATION: quantile(0.5, "zab_operation_duration_seconds", "operation")},
        ),
        graph(
            "Latency, 99th percentile",
            "Time from the arrival of a request to its response. Writes wait for a majority of the disks.",
            "s",
            {OPERATION: quantile(0.99, "zab_operation_duration_seconds", "operation")},
        ),
        graph("Connections", "Open client connections.", "short", {POD: "num_alive_connections{@}"}),
        graph("Outstanding requests", "Requests without a response yet.", "short", {POD: "outstanding_requests{@}"}),
        graph("Watches", "Watches of each server's clients.", "short", {POD: "watch_count{@}"}),
    ],
    "Replication": [
        graph(
            "Serving",
            "1 while a server serves clients. 0 if it has no leader or is unreachable.",
            "short",
            {POD: f"max by (pod) (zab_serving{{@}} or 0 * {SERVERS_UP})"},
            6,
        ),
        graph("Epoch", "Rises with each new leader.", "none", {POD: "zab_epoch{@}"}, 6),
        graph(
            "Transactions", "Transactions that each server applies.", "ops", {POD: rate("zab_transactions_total")}, 6
        ),
        if_empty(
            "Needs a leader",
            graph(
                "Lag",
                "Proposals that a voter has not acknowledged. A disconnected voter has no value.",
                "short",
                {"server {{id}}": "max by (id) (zab_voter_lag_transactions{@})"},
                6,
            ),
        ),
        if_empty(
            "Needs a leader and a second server",
            graph(
                "Round trips",
                "From the leader to each other server, and back. A write takes at least one of them.",
                "s",
                {"{{pod}} to server {{id}}": "zab_peer_round_trip_seconds{@}"},
                24,
            ),
        ),
    ],
    "Disk": [
        graph(
            "Log sync, 99th percentile",
            "Duration of a sync of the transaction log. ZabSlowFsync fires above 100 ms.",
            "s",
            {POD: quantile(0.99, "zab_fsync_duration_seconds")},
        ),
        graph("Log writes", "Bytes appended to the transaction log.", "Bps", {POD: rate("zab_log_bytes_total")}),
        graph(
            "Volume use",
            "Used share of the volumes. A server exits when it cannot write its log.",
            "percentunit",
            {"{{pod}} {{directory}}": DISK_USED},
        ),
    ],
    "Memory and CPU": [
        graph(
            "Memory budgets",
            "Used share of each budget, on the server that uses the most. A full tree refuses writes.",
            "percentunit",
            {"{{budget}}": "max by (budget) (zab_memory_used_bytes{@} / zab_memory_budget_bytes{@})"},
        ),
        graph(
            "Resident memory",
            "Memory of each process, and the lowest limit.",
            "bytes",
            {POD: "process_resident_memory_bytes{@}", "limit": "min(zab_memory_limit_bytes{@})"},
        ),
        graph("CPU", "Cores in use.", "short", {POD: rate("process_cpu_seconds_total")}),
        graph("Data size", "Bytes of all paths and data.", "bytes", {POD: "approximate_data_size{@}"}),
        graph(
            "Limits reached",
            "Clients that a resource limit has affected.",
            "ops",
            {
                "writes refused": rate("zab_memory_writes_refused_total", "ensemble"),
                "connections closed": rate("zab_memory_connections_closed_total", "ensemble"),
                "sessions refused": rate("zab_sessions_refused_total", "ensemble"),
                "connections throttled": rate("zab_requests_held_back_total", "ensemble"),
            },
        ),
        graph(
            "Event-loop stalls",
            "Share of the time in which the core thread processed no peer messages for 2 ms or more.",
            "percentunit",
            {POD: rate("zab_core_held_seconds_sum")},
        ),
    ],
    "Backup": optional("No backup", BACKUP_PANELS),
    "Standby": optional("Not a standby", STANDBY_PANELS),
}


def ensembles_where(title: str, description: str, comparison: str, steps: tuple[str, ...] = ("text",)) -> Panel:
    """Returns the number of ensembles for which a `comparison` of the operator's metrics is 1."""
    return if_empty(NEEDS_OPERATOR, stat(title, description, f"sum(max by ({BY_ENSEMBLE}) ({comparison}))", steps))


def worst(title: str, description: str, unit: str, query: str) -> Panel:
    description += " Shows the ten highest ensembles."
    return graph(title, description, unit, {ENSEMBLE: f"topk(10, max by ({BY_ENSEMBLE}) ({query}))"})


OPERATOR_PANELS = [
    graph(
        "Reconciles",
        "Reconciles of all ensembles, by result.",
        "ops",
        {"{{result}}": "sum by (result) (rate(zab_operator_reconcile_duration_seconds_count[$__rate_interval]))"},
    ),
    graph(
        "Reconcile duration, 99th percentile",
        "Duration of one reconcile. Unreachable servers make it longer.",
        "s",
        {
            POD: "histogram_quantile(0.99,"
            " sum by (pod, le) (rate(zab_operator_reconcile_duration_seconds_bucket[$__rate_interval])))"
        },
    ),
    graph(
        "Watch errors",
        "Failed watches of the API server. The operator's log has each error.",
        "ops",
        {POD: "sum by (pod) (rate(zab_operator_watch_errors_total[$__rate_interval]))"},
    ),
]

FLEET_ROWS = {
    "Health": [
        stat("Ensembles", "Ensembles that have voters, or that an operator manages.", f"count({QUORUM})"),
        stat(
            "Without a quorum",
            "Ensembles that should have a quorum, but whose quorum is lost or unknown.",
            f"sum(1 - (group by ({BY_ENSEMBLE}) (({QUORUM_EXPECTED}) == 0 or zab_standby_info{{@}}) or {QUORUM}))",
            (GREEN, RED),
        ),
        ensembles_where(
            "Not zone-safe",
            "Ensembles whose quorum would not survive the loss of some zone, including those without zones.",
            "zab_operator_cluster_zone_failure_tolerant{@} == bool 0",
            (GREEN, ORANGE),
        ),
        ensembles_where(
            "Stalled",
            "Ensembles that need an administrator.",
            "zab_operator_cluster_stalled{@} == bool 1",
            (GREEN, RED),
        ),
        ensembles_where("Rolling", "Ensembles in a rollout.", 'zab_operator_cluster_rollout{@, phase="rolling"}'),
        stat(
            "Active operators",
            "Processes that hold a Lease.",
            "sum(zab_operator_lease_held) or vector(0)",
            (RED, GREEN),
        ),
        table(
            "Ensembles",
            "The condition Ready of each ZabCluster. Without an operator, the reason says whether a voter serves.",
            f'zab_operator_cluster_condition{{@, condition="Ready"}} or on ({BY_ENSEMBLE}) '
            + labelled(
                f"{labelled(QUORUM + ' == 1', reason='Serving')} or {labelled(QUORUM + ' == 0', reason='Not serving')}",
                status="Unknown",
            ),
            ["namespace", "ensemble", "status", "reason"],
        ),
        table(
            "Alerts",
            "Pending and firing alerts.",
            ALERTS + ' or ALERTS{alertname="ZabOperatorDown"}',
            ["namespace", "ensemble", "alertname", "alertstate"],
        ),
        table(
            "Observer pools",
            "The condition Ready of each ZabObserverPool.",
            'zab_operator_pool_condition{@, condition="Ready"} or on () ' + NO_OPERATOR_ROW,
            ["namespace", "ensemble", "name", "status", "reason"],
        ),
        table(
            "Users",
            "The condition Ready of each ZabUser.",
            'zab_operator_user_condition{@, condition="Ready"} or on () ' + NO_OPERATOR_ROW,
            ["namespace", "ensemble", "name", "status", "reason"],
        ),
    ],
    "Load and capacity": [
        worst("Requests", "Answered requests.", "reqps", rate("zab_request_duration_seconds_count", BY_ENSEMBLE)),
        worst(
            "Latency, 99th percentile",
            "Time from the arrival of a request to its response.",
            "s",
            quantile(0.99, "zab_request_duration_seconds", BY_ENSEMBLE),
        ),
        worst("Sessions", "Client sessions.", "short", "global_sessions{@}"),
        worst(
            "Log sync, 99th percentile",
            "Duration of a log sync on the slowest server.",
            "s",
            quantile(0.99, "zab_fsync_duration_seconds", BY_ENSEMBLE + ", pod"),
        ),
        worst("Volume use", "Used share of the fullest volume.", "percentunit", DISK_USED),
        worst("Tree memory", "Used share of the tree's memory budget.", "percentunit", TREE_USED),
        worst("Elections", "Elections in the past 15 minutes.", "short", "changes(zab_epoch{@}[15m])"),
        if_empty(
            "No certificates",
            graph(
                "Certificate validity",
                "Time until a certificate or its CA expires. Only the operator reports the CA."
                " Shows the ten lowest ensembles.",
                "dtdurations",
                {
                    ENSEMBLE: f"bottomk(10, min by ({BY_ENSEMBLE})"
                    " (zab_operator_cluster_certificate_expiry_timestamp_seconds{@}"
                    " or zab_tls_certificate_expiry_timestamp_seconds{@}) - time())"
                },
            ),
        ),
        graph("Versions", "Servers by version.", "short", {"{{version}}": "count by (version) (zab_build_info{@})"}),
    ],
    "Operator": optional(NEEDS_OPERATOR, OPERATOR_PANELS),
}


def panel_json(panel: Panel, matchers: str) -> Json:
    is_instant = panel.kind != "timeseries"
    targets = [
        {
            "refId": chr(ord("A") + index),
            "datasource": SOURCE,
            "expr": query.replace("@", matchers),
            "legendFormat": legend,
            "format": "table" if panel.kind == "table" else "time_series",
            "instant": is_instant,
            "range": not is_instant,
        }
        for index, (legend, query) in enumerate(panel.queries.items())
    ]
    settings = dict(panel.settings)
    fields = {"defaults": {"unit": panel.unit, **panel.defaults}, "overrides": settings.pop("overrides", [])}
    return {
        "type": panel.kind,
        "title": panel.title,
        "description": panel.description,
        "datasource": SOURCE,
        "targets": targets,
        "fieldConfig": fields,
        **settings,
    }


def layout(rows: dict[str, list[Panel]], matchers: str) -> list[Json]:
    """Places the panels from left to right. Those in one line must have the same height and fill it."""
    placed: list[Json] = []
    y = 0
    for title, panels in rows.items():
        position = {"x": 0, "y": y, "w": COLUMNS, "h": 1}
        placed.append({"type": "row", "title": title, "collapsed": False, "panels": [], "gridPos": position})
        x, y = 0, y + 1
        for panel in panels:
            position = {"x": x, "y": y, "w": panel.width, "h": panel.height}
            placed.append({**panel_json(panel, matchers), "gridPos": position})
            x += panel.width
            if x == COLUMNS:
                x, y = 0, y + panel.height
        assert x == 0, f"the panels of the row {title} do not fill their lines"
    return [{"id": number, **panel} for number, panel in enumerate(placed, 1)]


def variable(label: str, matchers: str, is_multiple: bool) -> Json:
    # The operator knows a stopped ensemble, and the servers are scraped while the operator is down.
    series = f'{{__name__=~"zab_build_info|zab_operator_cluster_quorum_expected"{matchers}}}'
    every = {"allValue": ".+", "current": {"text": "All", "value": "$__all"}} if is_multiple else {}
    return {
        "type": "query",
        "name": label,
        "label": label.capitalize(),
        "datasource": SOURCE,
        "query": f"label_values({series}, {label})",
        "refresh": 2,
        "sort": 1,
        "multi": is_multiple,
        "includeAll": is_multiple,
        **every,
    }


def dashboard(name: str, description: str, rows: dict[str, list[Panel]], is_multiple: bool) -> str:
    equals = "=~" if is_multiple else "="
    namespace = f'namespace{equals}"$namespace"'
    variables = [
        {"type": "datasource", "name": "datasource", "label": "Data source", "query": "prometheus"},
        variable("namespace", "", is_multiple),
        variable("ensemble", f", {namespace}", is_multiple),
    ]
    content = {
        "uid": f"zab-{name}",
        "title": f"Zab / {name.capitalize()}",
        "description": description,
        "tags": ["zab", "zookeeper"],
        "schemaVersion": 39,
        "graphTooltip": 1,
        "refresh": "30s",
        "time": {"from": "now-1h", "to": "now"},
        "links": [{"type": "dashboards", "title": "Zab", "tags": ["zab"], "keepTime": True}],
        "templating": {"list": variables},
        "panels": layout(rows, f'{namespace}, ensemble{equals}"$ensemble"'),
    }
    return json.dumps(content, indent=2) + "\n"


def files() -> dict[Path, str]:
    """Returns the content of each dashboard file."""
    return {
        DIRECTORY / "zab-ensemble.json": dashboard("ensemble", "One ensemble and its servers.", ENSEMBLE_ROWS, False),
        DIRECTORY / "zab-fleet.json": dashboard("fleet", "All ensembles and their operators.", FLEET_ROWS, True),
    }


if __name__ == "__main__":
    for path, text in files().items():
        path.write_text(text)
