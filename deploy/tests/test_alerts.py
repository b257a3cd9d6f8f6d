"""Checks that alerts and the dashboard keep clusters apart, and that promtool's tests cover every alert."""

import json
import re
import subprocess

import pytest
import yaml
from conftest import MONITORED, OFFLINE, ROOT, find_object, render

PROMETHEUS = ROOT / "deploy" / "prometheus"
# Labels that distinguish the clusters in one Prometheus.
CLUSTER_LABELS = ["cluster", "namespace", "service", "job"]


def parse_rules(text: str) -> list[dict]:
    return [rule for group in yaml.safe_load(text)["groups"] for rule in group["rules"]]


def static_rules() -> list[dict]:
    return parse_rules((PROMETHEUS / "alerts.yaml").read_text())


def test_rules_aggregate_each_cluster_separately():
    aggregations = 0
    for rule in static_rules():
        assert not re.search(r"\b(sum|min|max|count|avg|group)\s*\(", rule["expr"]), f"{rule['alert']} aggregates over all clusters"
        for labels in re.findall(r"\bby \(([^)]*)\)", rule["expr"]):
            # Only the job tells whether a target is a process of Omma.
            expected_labels = ["cluster", "job"] if rule["alert"] == "OmmaProcessDown" else CLUSTER_LABELS
            assert labels.split(", ")[: len(expected_labels)] == expected_labels, rule["alert"]
            aggregations += 1
    assert aggregations > 10


def test_every_alert_has_a_promtool_test():
    tests = (PROMETHEUS / "alerts.test.yaml").read_text()
    names = [rule["alert"] for rule in static_rules()]
    assert len(names) == len(set(names)) > 20
    for name in names:
        assert re.search(rf'alertname="{name}"[^}}]*}}\', value: [1-9]|alertname="{name}".*\n.*\n\s+exp_samples: \[.*value: 1', tests), name


def test_one_scrape_per_minute_is_enough_for_rates():
    windows = [w for rule in static_rules() for w in re.findall(r"\[(\w+)(?::\w*)?\]", rule["expr"])]
    assert len(windows) > 10
    for window in windows:
        assert window.endswith(("h", "d")) or int(window.removesuffix("m")) >= 5, window


def test_every_alert_has_a_runbook():
    groups = find_object(render(MONITORED | OFFLINE), "PrometheusRule", "omma")["spec"]["groups"]
    for rule in (rule for group in groups for rule in group["rules"]):
        assert rule["labels"]["severity"] in ("critical", "warning"), rule["alert"]
        assert {"summary", "description", "runbook_url"} == rule["annotations"].keys(), rule["alert"]
        page, anchor = rule["annotations"]["runbook_url"].split("#")
        headings = re.findall(r"^##+ (.+)", (ROOT / page).read_text(), re.MULTILINE)
        assert anchor in [heading.lower().replace(" ", "-") for heading in headings], rule["alert"]

    runbooks = re.findall(r"^### (Omma\w+)\n\n[^#]", (ROOT / "docs/operations/runbooks.md").read_text(), re.MULTILINE)
    assert sorted(runbooks) == sorted(rule["alert"] for group in groups for rule in group["rules"])


def test_the_base_url_applies_to_every_runbook():
    monitoring = MONITORED["monitoring"] | {"prometheusRule": {"enabled": True, "runbookBaseUrl": "https://git.example.com/omma/"}}
    groups = find_object(render(OFFLINE | MONITORED | {"monitoring": monitoring}), "PrometheusRule", "omma")["spec"]["groups"]
    urls = [rule["annotations"]["runbook_url"] for group in groups for rule in group["rules"]]
    assert {url.partition("/docs/")[0] for url in urls} == {"https://git.example.com/omma"}


def test_the_dashboard_shows_one_cluster():
    dashboard = json.loads((ROOT / "deploy" / "grafana" / "omma.json").read_text())
    variables = {v["name"]: v for v in dashboard["templating"]["list"]}
    selector_count = 0
    for panel in dashboard["panels"]:
        for target in panel.get("targets", []):
            for selector in re.findall(r"omma_\w+(\{[^}]*\})?", target["expr"]):
                for label in CLUSTER_LABELS:
                    assert f'{label}="${label}"' in selector, f"{panel['title']}: {target['expr']}"
                selector_count += 1
    assert selector_count > 45
    for name in CLUSTER_LABELS:
        assert not variables[name]["includeAll"] and not variables[name]["multi"], name
    assert all(f'{label}=\"${label}\"' in variables["instance"]["query"] for label in CLUSTER_LABELS)


def test_promtool_accepts_the_dashboard_queries(tmp_path):
    panels = json.loads((ROOT / "deploy" / "grafana" / "omma.json").read_text())["panels"]
    queries = [target["expr"].replace("$__rate_interval", "5m") for panel in panels for target in panel.get("targets", [])]
    rules = [{"record": f"query_{n}", "expr": query} for n, query in enumerate(queries)]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}))
    result = subprocess.run(["promtool", "check", "rules", "rules.yaml"], cwd=tmp_path, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr


def release_alerts(values: dict) -> list[dict]:
    """Returns the alerts that the chart adds for a release."""
    groups = find_object(render(values), "PrometheusRule", "omma")["spec"]["groups"]
    return [rule for group in groups if group["name"] == "omma-release" for rule in group["rules"]]


def test_the_chart_reports_missing_pods():
    values = MONITORED | {"shard": {"replicas": 5}, "coordinator": {"autoscaling": {"enabled": True, "minReplicas": 4}}}
    expressions = {rule["alert"]: rule["expr"] for rule in release_alerts(values)}
    assert expressions["OmmaShardNodesMissing"].endswith("< 5") and expressions["OmmaCoordinatorsMissing"].endswith("< 4")
    for expression in expressions.values():
        assert '{namespace="search",service="omma-metrics"}' in expression, "the alert must select only this release"
    assert release_alerts({"monitoring": {"prometheusRule": {"enabled": True}}}) == [], "without the ServiceMonitor, the labels are unknown"


RELEASE_ALERT_TESTS = """
rule_files: [rules.yaml]
evaluation_interval: 15s
tests:
  - interval: 15s
    input_series:
      - {series: 'omma_node_info{namespace="search",service="omma-metrics",pod="omma-shard-0"}', values: 1x120}
      - {series: 'omma_node_info{namespace="search",service="omma-metrics",pod="omma-shard-1"}', values: 1x120}
      # The third pod goes away. Later there is one that has not joined.
      - {series: 'omma_node_info{namespace="search",service="omma-metrics",pod="omma-shard-2"}', values: 1x40 _x20 0x60}
      - {series: 'omma_node_info{namespace="other",service="omma-metrics",pod="omma-shard-2"}', values: 1x120}
      - {series: 'omma_cluster_map_known{namespace="search",service="omma-metrics",pod="omma-coordinator-x"}', values: 1x40 _x80}
      - {series: 'omma_cluster_map_known{namespace="search",service="omma-metrics",pod="omma-coordinator-y"}', values: 0x40 _x80}
      - series: omma_process_start_time_seconds{namespace="search",service="omma-metrics",pod="omma-shard-0"}
        values: 100x80 200x40
      - {series: 'omma_process_start_time_seconds{namespace="search",service="omma-metrics",pod="omma-shard-1"}', values: 100x120}
    promql_expr_test:
      - {expr: 'ALERTS{alertname=~"OmmaShardNodesMissing|OmmaCoordinatorsMissing|OmmaContainerRestarted"}', eval_time: 10m, exp_samples: []}
      - expr: count by (alertname, pod) (ALERTS{alertname=~"OmmaShard.*|OmmaCoordinatorsMissing|OmmaContainer.*", alertstate="firing"})
        eval_time: 28m
        exp_samples:
          - {labels: '{alertname="OmmaShardNodesMissing"}', value: 1}
          - {labels: '{alertname="OmmaCoordinatorsMissing"}', value: 1}
          - {labels: '{alertname="OmmaContainerRestarted", pod="omma-shard-0"}', value: 1}
"""


def test_promtool_accepts_the_rules(tmp_path):
    groups = find_object(render(MONITORED), "PrometheusRule", "omma")["spec"]["groups"]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": groups}))
    (tmp_path / "test.yaml").write_text(RELEASE_ALERT_TESTS)
    for folder, file in ((PROMETHEUS, "alerts.test.yaml"), (tmp_path, "test.yaml")):
        result = subprocess.run(["promtool", "test", "rules", file], cwd=folder, capture_output=True, text=True)
        assert result.returncode == 0, result.stdout + result.stderr
    result = subprocess.run(["promtool", "check", "rules", "rules.yaml"], cwd=tmp_path, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr


@pytest.mark.parametrize(
    ("hours", "fires"),
    [
        ({"created": 0, "status_last_successful_time": 5}, False),
        ({"created": 0, "status_last_successful_time": 3}, True),
        ({"created": 5}, False),
        ({"created": 3}, True),
        ({}, True),
    ],
)
def test_a_backup_is_too_old_after_26_hours(tmp_path, hours, fires):
    """`hours` maps each CronJob metric to its timestamp in hours. The alert is evaluated at hour 30."""
    groups = find_object(render(MONITORED | OFFLINE), "PrometheusRule", "omma")["spec"]["groups"]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [g for g in groups if g["name"] == "omma-backup"]}))
    times = [(name, "search", hour) for name, hour in hours.items()] + [("status_last_successful_time", "other", 29)]
    series = [
        {"series": f'kube_cronjob_{name}{{namespace="{namespace}",cronjob="omma-backup"}}', "values": f"{hour * 3600}x360"}
        for name, namespace, hour in times
    ]
    firing = {"expr": 'count(ALERTS{alertstate="firing"})', "eval_time": "30h", "exp_samples": [{"labels": "{}", "value": 1}] * fires}
    test = {"interval": "5m", "input_series": series, "promql_expr_test": [firing]}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "evaluation_interval": "5m", "tests": [test]}))
    result = subprocess.run(["promtool", "test", "rules", "test.yaml"], cwd=tmp_path, capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
