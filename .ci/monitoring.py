"""Runs three members under load and a Prometheus that scrapes them. `.ci/monitoring` calls this."""

import contextlib
import json
import math
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from pathlib import Path

TARANIS = sys.argv[1]
SHIPPED = Path("cluster/deploy/monitoring")
TIMEOUT_S = 90
# A proxy in the environment must not get the requests for the loopback address.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
SELECTOR = re.compile(r"\b(?:up|aeron_\w+|taranis_\w+)\b(?:\{[^}]*\})?")


def get(endpoint, path):
    with HTTP.open(f"http://{endpoint}{path}", timeout=TIMEOUT_S) as response:
        return response.read().decode()


def until(what, condition):
    deadline, last = time.monotonic() + TIMEOUT_S, None
    while time.monotonic() < deadline:
        try:
            if last := condition():
                return last
        except OSError as error:
            last = error
        time.sleep(0.2)
    sys.exit(f"Timed out waiting until {what}. The last result was: {last}")


def free_endpoints(count, kind):
    with contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(socket.socket(type=kind)) for _ in range(count)]
        for one in sockets:
            one.bind(("127.0.0.1", 0))
        return [f"127.0.0.1:{one.getsockname()[1]}" for one in sockets]


class Site:
    """The processes and directories of one run."""

    def __init__(self, stack):
        self.stack = stack
        self.disk = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.shm = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
        *self.targets, self.prometheus = free_endpoints(4, socket.SOCK_STREAM)
        stack.push(self.show_logs)

    def show_logs(self, failure, *_):
        for log in sorted(self.disk.glob("*.log")) if failure else []:
            print(f"--- {log.name}", *log.read_text().splitlines()[-15:], sep="\n", file=sys.stderr)

    def start(self, name, *command, stdout=None):
        with open(self.disk / f"{name}.log", "w") as log:
            process = subprocess.Popen(
                command, stdout=stdout or log, stderr=log, env={"PATH": os.environ["PATH"]}
            )
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def start_members(self):
        udp = free_endpoints(12, socket.SOCK_DGRAM)
        self.ingress = ",".join(f"{n}={udp[4 * n]}" for n in range(3))
        self.consensus = ",".join(udp[1::4])
        members = "|".join(
            f"{n},{','.join(udp[4 * n : 4 * n + 3])},127.0.0.1:0,{udp[4 * n + 3]}" for n in range(3)
        )
        self.members = []
        for n, target in enumerate(self.targets):
            settings = {
                "process.metrics_endpoint": target,
                "process.threading_mode": "SHARED",
                "driver.dir": self.shm / str(n),
                "driver.term_buffer_length": "1m",
                "driver.ipc_term_buffer_length": "1m",
                "archive.dir": self.disk / f"archive-{n}",
                "cluster.dir": self.disk / f"cluster-{n}",
                "cluster.log_channel": "aeron:udp?term-length=1m",
                "cluster.members": members,
                "cluster.member_id": n,
                "cluster.service": "auction",
            }
            flags = [f"--set={key}={value}" for key, value in settings.items()]
            self.members.append(self.start(f"member-{n}", TARANIS, "node", *flags))

    def start_backup(self) -> None:
        """Members have the metric of a backup only once one has queried them."""
        endpoint, catchup, archive = free_endpoints(3, socket.SOCK_DGRAM)
        settings = {
            "process.threading_mode": "SHARED",
            "driver.dir": self.shm / "backup",
            "driver.term_buffer_length": "1m",
            "driver.ipc_term_buffer_length": "1m",
            "archive.dir": self.disk / "archive-backup",
            "archive.control_channel": f"aeron:udp?endpoint={archive}",
            "cluster.dir": self.disk / "cluster-backup",
            "backup.endpoint": endpoint,
            "backup.catchup_endpoint": catchup,
            "backup.consensus_endpoints": self.consensus,
        }
        self.start("backup", TARANIS, "backup", *(f"--set={key}={value}" for key, value in settings.items()))

    def start_prometheus(self):
        """Uses the shipped configuration, with this run's targets and shorter intervals."""
        config = (SHIPPED / "prometheus.yml").read_text().replace("interval: 5s", "interval: 1s")
        config = re.sub(r"targets: \[.*\]", f"targets: {json.dumps(self.targets)}", config)
        (self.disk / "prometheus.yml").write_text(config)
        shutil.copy(SHIPPED / "alerts.yml", self.disk)
        self.start(
            "prometheus",
            "prometheus",
            f"--config.file={self.disk / 'prometheus.yml'}",
            f"--storage.tsdb.path={self.disk / 'tsdb'}",
            f"--web.listen-address={self.prometheus}",
        )

    def api(self, path, **parameters):
        query = urllib.parse.urlencode(parameters)
        return json.loads(get(self.prometheus, f"/api/v1/{path}?{query}"))["data"]

    def query(self, expression):
        """Returns the series of a query that have a number as their value."""
        series = self.api("query", query=expression)["result"]
        return [one for one in series if math.isfinite(float(one["value"][1]))]

    def rules(self):
        return [rule for group in self.api("rules")["groups"] for rule in group["rules"]]


def lint(text):
    result = subprocess.run(
        ["promtool", "check", "metrics"], input=text, capture_output=True, text=True
    )
    return result.returncode, (result.stdout + result.stderr).splitlines()


def check_metrics(site):
    for target in site.targets:
        text = get(target, "/metrics")
        status, complaints = lint(text)
        if status or complaints or " untyped\n" in text:
            sys.exit(f"{target} has an untyped metric, or promtool complains: {complaints}")
    print(f"promtool accepts all {text.count('# TYPE ')} metrics.")


def check_dashboard(site):
    dashboard = json.loads((SHIPPED / "dashboard.json").read_text())
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            metric, label = re.fullmatch(r"label_values\((.+), (\w+)\)", variable["query"]).groups()
            values = lambda: site.api(f"label/{label}/values", **{"match[]": metric})
            until(f"the variable {variable['name']} has a value", lambda: values() == ["taranis"])
    targets = [one for panel in dashboard["panels"] for one in panel.get("targets", [])]
    for target in targets:
        expression = target["expr"].replace("$job", "taranis").replace("$__rate_interval", "20s")
        series = until(f"`{expression}` returns data", lambda: site.query(expression))
        for label in re.findall(r"\{\{(\w+)\}\}", target["legendFormat"]):
            if any(label not in one["metric"] for one in series):
                sys.exit(f"`{expression}` lacks the label {label} of its legend.")
        # One side of an `or` can hide a metric that does not exist.
        for selector in SELECTOR.findall(expression):
            until(f"`{selector}` returns data", lambda: site.query(selector))
    print(f"All {len(targets)} dashboard queries return data.")


def check_alerts(site):
    until("all rules evaluate", lambda: {rule["health"] for rule in site.rules()} == {"ok"})
    rules, tests = site.rules(), (SHIPPED / "alerts.test.yml").read_text()
    for rule in rules:
        selectors = SELECTOR.findall(rule["query"])
        if not selectors or f"alertname: {rule['name']}\n" not in tests:
            sys.exit(f"{rule['name']} has no known metric, or no test.")
        for selector in selectors:
            until(f"`{selector}` of {rule['name']} returns data", lambda: site.query(selector))
    print(f"The metrics of all {len(rules)} alerts return data.")


def check_failure(site, follower):
    expected = {"TaranisDown", "TaranisNoRedundancy"}
    raised = lambda: {rule["name"] for rule in site.rules() if rule["state"] != "inactive"}
    until("the cluster looks healthy", lambda: not raised() & (expected | {"TaranisNoLeader"}))
    site.members[follower].kill()
    until(f"{expected} are pending", lambda: raised() >= expected)
    lag = f'taranis_cluster_member_lag_bytes{{member_id="{follower}"}} > 0'
    until("the killed member lags", lambda: site.query(lag))
    print("A killed member raises its alerts.")


def main(stack):
    site = Site(stack)
    site.start_members()
    site.start_backup()
    site.start_prometheus()
    until("all members are ready", lambda: all(get(one, "/readyz") for one in site.targets))
    (leader,) = until("a member leads", lambda: site.query("taranis_cluster_leader == 1"))
    leader = int(leader["metric"]["member_id"])
    driver = f"--dir={site.shm / str(leader)}"
    bids = ["auction", "bid", driver, "--bids=1000000000", f"--endpoints={site.ingress}"]
    site.start("load", TARANIS, *bids, stdout=subprocess.DEVNULL)
    subprocess.run([TARANIS, "cluster", "snapshot", driver], check=True)
    check_dashboard(site)
    check_alerts(site)
    check_metrics(site)
    check_failure(site, (leader + 1) % 3)


signal.signal(signal.SIGTERM, lambda *_: sys.exit("Terminated."))
with contextlib.ExitStack() as cleanup:
    main(cleanup)
