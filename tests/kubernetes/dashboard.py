"""Runs every query of the Grafana dashboard against a real Prometheus."""

import json
import math
import urllib.parse
import urllib.request
from pathlib import Path

from cluster import Cluster
from commands import wait_for

DASHBOARD = Path("deploy/grafana/quorate.json")
JOB = "quorate"


def has_data(expression: str) -> bool:
    """Returns whether the query has a result that is a number."""
    query = expression.replace("$job", JOB).replace("$__rate_interval", "1m")
    url = "http://127.0.0.1:9090/api/v1/query?" + urllib.parse.urlencode({"query": query})
    with urllib.request.urlopen(url, timeout=10) as response:
        series = json.load(response)["data"]["result"]
    return any(math.isfinite(float(one["value"][1])) for one in series)


def check_dashboard(cluster: Cluster, addresses: list[str]) -> None:
    """Scrapes nodes that are under load, and waits until every panel has data."""
    job = {"job_name": JOB, "static_configs": [{"targets": [f"{it}:8848" for it in addresses]}]}
    config = cluster.write("prometheus.json", {"global": {"scrape_interval": "1s"}, "scrape_configs": [job]})
    prometheus = cluster.spawn("prometheus", f"--config.file={config}", "--storage.tsdb.path=/run/prometheus")
    try:
        panels = [panel for panel in json.loads(DASHBOARD.read_text())["panels"] if panel["type"] != "row"]
        assert panels and all(panel["targets"] for panel in panels)
        for panel in panels:
            for target in panel["targets"]:
                wait_for(f"data in {panel['title']}: {target['expr']}", lambda: has_data(target["expr"]), 60)
        assert not has_data("quorate_misspelled")
    finally:
        prometheus.kill()
