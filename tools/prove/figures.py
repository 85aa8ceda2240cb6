"""The tables and charts of the manual and the README, from the JSON that the benchmarks write."""

import math
from dataclasses import dataclass
from statistics import median
from typing import Any

from . import markup
from .medians import figure, rounded
from .records import Records, Table

MIB = 1024 * 1024
STORES = ("Synod", "etcd")
PEER_CHECKERS = ("Porcupine", "AWDIT")


@dataclass(frozen=True)
class Metric:
    """A field of the results of `synod bench kube`. Dividing it by `unit` gives the unit that the title names."""

    title: str
    field: str
    unit: float = 1


RATE = Metric("writes a second", "rate")
P50 = Metric("median latency, ms", "latency_us.p50", 1e3)
P99 = Metric("p99 latency, ms", "latency_us.p99", 1e3)
P99_BESIDE_LIST = Metric("p99 of writes during a list after a compaction, ms", "latency_during_list_us.p99", 1e3)
CPU = Metric("CPU time per write, µs", "server_cpu_us_per_write")
LIST = Metric("a full list, s", "list_us", 1e6)
MEMORY = Metric("anonymous memory, MiB", "anonymous_bytes", MIB)
MEMORY_RESTARTED = Metric("memory after a restart, MiB", "anonymous_bytes_restarted", MIB)
DISK = Metric("on disk, MiB", "disk_bytes", MIB)
WRITTEN = Metric("bytes written per byte", "written_per_byte")
RESTART = Metric("restart, s", "restart_us", 1e6)
UNSENT = Metric("writes that were due but never sent", "dropped")
FAILED = Metric("writes that were sent and failed", "failed")
QUIET_GET = Metric("a GET of a quiet resource, ms", "median_ms")
LOST = Metric("lost watch events", "events_lost")

# The columns of a table: the title, the load of bench/measure, and the store.
Columns = list[tuple[str, str, str]]
NODES = [
    ("Synod, 32,500 nodes", "nodes-32500", "Synod"),
    ("Synod, 130,000 nodes", "nodes-130000", "Synod"),
    ("etcd, 6,500 nodes", "nodes-etcd-6500", "etcd"),
    ("etcd, 13,000 nodes", "nodes-etcd-13000", "etcd"),
]
SIZES = [("0.3 GB", "size-0.3", "Synod"), ("3 GB", "size-3", "Synod"), ("30 GB", "size-30", "Synod")]
# The rows of `synod bench compare`, and their titles.
PEAK_ROWS = {
    "put": "puts, 1,000 in flight",
    "txn": "guarded transactions",
    "get": "linearizable reads",
    "get-serializable": "serializable reads",
    "put, one client": "puts of one client",
    "get, one client": "reads of one client",
}
FAULTS = {"kill": "is killed", "pause": "is paused", "disk": "has a hanging disk"}


def ratio(ours: list[float], theirs: list[float]) -> str:
    if not ours or not theirs or not median(theirs):
        return "-"
    text = rounded(median(ours) / median(theirs))
    # Two decimals show a small ratio as zero.
    return "< 0.01" if text == "0.00" else text


class Figures:
    """Every figure takes its values from all recorded runs."""

    def __init__(self, records: Records) -> None:
        self.records = records

    def runs(self, load: str, store: str) -> list[dict[str, Any]]:
        """The results of one load. One run of a part may run the load several times."""
        found = []
        for runs in self.records.values():
            for run in runs:
                if load in run.data:
                    found += run.data[load]["runs"].get(store.lower(), [])
        return found

    def values(self, load: str, store: str, metric: Metric) -> list[float]:
        """A run may lack a value: a short run completes no list. Of a value for each member, the largest counts."""
        values = []
        for run in self.runs(load, store):
            value: Any = run
            for key in metric.field.split("."):
                value = value and value.get(key)
            if isinstance(value, list):
                value = max(value, default=None)
            if value is not None:
                values.append(value / metric.unit)
        return values

    def cell(self, load: str, store: str, metric: Metric) -> str:
        values = self.values(load, store, metric)
        runs = len(self.runs(load, store))
        if 0 < len(values) < runs:
            # The slowest lists are those that did not finish, so the figure alone would flatter.
            return f"{figure(values)}, in {len(values)} of {runs} runs"
        return figure(values)

    def failover(self, fault: str, store: str, field: str) -> list[float]:
        """A field of the trials of one fault in one store, for each run."""
        values = []
        for run in self.records.get("failover-table", []):
            for series in run.data.get("results", []):
                if series["fault"] == fault and series["store"] == store:
                    values.append(series[field])
        return values

    def side_by_side(self, columns: Columns, metrics: list[Metric]) -> Table:
        rows = [["", *(title for title, _, _ in columns)]]
        for metric in metrics:
            rows.append([metric.title, *(self.cell(load, store, metric) for _, load, store in columns)])
        rows.append(["runs", *(str(len(self.runs(load, store))) for _, load, store in columns)])
        return rows

    def beside_etcd(self, load: str, metrics: list[Metric]) -> Table:
        """Both stores under a load, and under its variant with values that do not compress."""
        columns = [(store, load, store) for store in STORES]
        columns += [(f"{store}, `--random`", f"{load}-random", store) for store in STORES]
        rows = self.side_by_side(columns, metrics)
        ratios = [ratio(self.values(load, "Synod", metric), self.values(load, "etcd", metric)) for metric in metrics]
        for row, cell in zip(rows, ["ratio", *ratios, ""], strict=True):
            row.insert(3, cell)
        return rows

    def peak_rates(self, name: str, store: str) -> list[float]:
        """The rate of every turn of every run."""
        return [rate for run in self.runs("peak", store) for rate in run[f"{name}: rate"]]

    def peak_table(self) -> Table:
        rates = {title: [self.peak_rates(name, store) for store in STORES] for name, title in PEAK_ROWS.items()}
        rates["puts from h2load"] = [self.values("h2load", store, RATE) for store in STORES]
        rows = [["requests a second", *STORES, "ratio", "runs"]]
        for title, (ours, theirs) in rates.items():
            rows.append([title, figure(ours), figure(theirs), ratio(ours, theirs), str(len(ours))])
        return rows

    def operation_ratios(self) -> str:
        """Synod's share of etcd's CPU time, over all operations and both sizes."""
        shares = []
        for load in ("operations-100000", "operations-1000000"):
            ours, theirs = (self.runs(load, store) for store in STORES)
            for title in ours[0] if ours else []:
                if ": cpu us" in title:
                    own, other = (median(value for run in runs for value in run[title]) for runs in (ours, theirs))
                    shares.append(own / other)
        return figure(shares)

    def failover_table(self) -> Table:
        rows = [["the leader", "store", "median trial, ms", "worst trial, ms", "failed requests", "runs"]]
        for fault, title in FAULTS.items():
            for store in STORES:
                fields = [self.failover(fault, store, field) for field in ("median_ms", "worst_ms", "failed_requests")]
                rows.append([title, store, *map(figure, fields), str(len(fields[0]))])
        return rows

    def wait(self, fault: str, store: str) -> str:
        worst = sorted(self.failover(fault, store, "worst_ms"))[-1:]
        return f"{figure(self.failover(fault, store, 'median_ms'))} ms in the median trial, {figure(worst)} ms in the worst"

    def comparison(self) -> Table:
        """The README's table: what an operator feels. Each row repeats a figure of another page."""

        def measured(load: str, metric: Metric) -> list[list[float]]:
            return [self.values(load, store, metric) for store in STORES]

        def waits(fault: str) -> list[list[float]]:
            return [self.failover(fault, store, "median_ms") for store in STORES]

        values = {
            "peak rate with 1,000 in flight, puts a second": [self.peak_rates("put", store) for store in STORES],
            "rate of one client, puts a second": [self.peak_rates("put, one client", store) for store in STORES],
            f"5,000 Kubernetes nodes: {CPU.title}": measured("kube", CPU),
            f"5,000 Kubernetes nodes: {MEMORY.title}": measured("kube", MEMORY),
            f"5,000 Kubernetes nodes: {WRITTEN.title}": measured("kube", WRITTEN),
            f"Kubernetes 1.38: {QUIET_GET.title}": measured("quiet-get", QUIET_GET),
            f"2 GB: {MEMORY.title}": measured("2gb", MEMORY),
            f"2 GB: {RESTART.title}": measured("2gb", RESTART),
            "the leader is killed: a client's wait, ms": waits("kill"),
            "the leader is silent (paused): a client's wait, ms": waits("pause"),
        }
        rows = [["median (range) of all runs", *STORES, "ratio", "runs"]]
        for title, (ours, theirs) in values.items():
            rows.append([title, figure(ours), figure(theirs), ratio(ours, theirs), str(len(ours))])
        return rows

    def build_minutes(self, part: str, step: str) -> str:
        runs = self.records.get(part, [])
        return figure([math.ceil(run.data[step] / 60) for run in runs if step in run.data])

    def checker_ratios(self) -> str:
        """Over all histories on which both checkers reach a verdict."""
        runs = self.records.get("bench-checker-peers", [])
        porcupine, awdit = ([share for run in runs for share in run.data.get("ratios", {}).get(peer, [])] for peer in PEER_CHECKERS)
        return f"{figure(porcupine)} of Porcupine's CPU time, and {figure(awdit)} of AWDIT's"

    def tables(self) -> dict[str, Table]:
        """The generated tables, by the name in their markers."""
        return {
            "kube": self.beside_etcd("kube", [P50, P99, P99_BESIDE_LIST, CPU, LIST, MEMORY, WRITTEN, UNSENT, FAILED]),
            "nodes": self.side_by_side(NODES, [RATE, P50, P99, UNSENT, FAILED, LOST, MEMORY]),
            "peak": self.peak_table(),
            "2gb": self.beside_etcd("2gb", [MEMORY, MEMORY_RESTARTED, DISK, WRITTEN, RESTART, LIST, P99, UNSENT, FAILED]),
            "sizes": self.side_by_side(SIZES, [MEMORY, MEMORY_RESTARTED, DISK, RESTART, LIST, P99_BESIDE_LIST, UNSENT, FAILED]),
            "failover": self.failover_table(),
            "comparison": self.comparison(),
        }

    def phrases(self) -> dict[str, str]:
        """The generated figures within sentences, by the name in their markers."""
        return {
            "build-minutes": self.build_minutes("first-build", "first"),
            "test-minutes": self.build_minutes("first-build", "test"),
            "quiet-get": self.both("quiet-get", QUIET_GET, "ms"),
            "checker-ratios": self.checker_ratios(),
        }

    def results(self) -> dict[str, str]:
        """The results in words for the index, by part. They come from the same values as the tables."""
        return {
            "bench-kube": f"p99 latency of writes: {self.both('kube', P99, 'ms')}. CPU time per write: {self.both('kube', CPU, 'µs')}",
            "bench-quiet-get": self.both("quiet-get", QUIET_GET, "ms"),
            "bench-32500": f"p99 latency of writes: {self.cell('nodes-32500', 'Synod', P99)} ms",
            "bench-nodes": f"With 130,000 nodes, {self.load_verdict('nodes-130000', 'Synod')}. "
            f"With a tenth as many, {self.load_verdict('nodes-etcd-13000', 'etcd')}",
            "bench-2gb": f"Memory: {self.both('2gb', MEMORY, 'MiB')}. Restart: {self.both('2gb', RESTART, 's')}",
            "bench-sizes": f"With 30 GB a restart takes {self.cell('size-30', 'Synod', RESTART)} s, "
            f"and the member then has {self.cell('size-30', 'Synod', MEMORY_RESTARTED)} MiB of memory",
            "bench-peak": f"Puts from h2load: {self.both('h2load', RATE, 'a second')}",
            "bench-operations": f"Synod needs {self.operation_ratios()} of etcd's CPU time, by [operation](../reference/benchmarks.md#every-operation-beside-etcd)",
            "bench-checker-peers": f"Synod needs {self.checker_ratios()}",
            "failover-table": f"When the leader is killed, the longest wait on Synod is {self.wait('kill', 'Synod')}. "
            f"On etcd it is {self.wait('kill', 'etcd')}",
        }

    def load_verdict(self, load: str, store: str) -> str:
        """Says whether the store kept up with the load. Near its limit, a store does so only in some runs."""
        unsent = self.values(load, store, UNSENT)
        if not unsent:
            return f"{store} was not measured"
        backlogs = [count for count in unsent if count > 0]
        if not backlogs:
            return f"{store} kept up"
        share = f" in {len(backlogs)} of {len(unsent)} runs" if len(backlogs) < len(unsent) else ""
        return f"{store} fell behind{share}: {figure(backlogs)} writes were never sent"

    def both(self, load: str, metric: Metric, unit: str) -> str:
        return ", ".join(f"{store} {self.cell(load, store, metric)} {unit}" for store in STORES)

    def charts(self) -> dict[str, str]:
        """The SVG of each chart, by its path."""

        def medians(values: list[list[float]]) -> dict[str, float]:
            return {store: median(own) for store, own in zip(STORES, values, strict=True) if own}

        def bars(load: str, metrics: list[Metric]) -> dict[str, dict[str, float]]:
            return {metric.title: medians([self.values(load, store, metric) for store in STORES]) for metric in metrics}

        waits = {}
        for fault, title in FAULTS.items():
            waits[f"the leader {title}"] = medians([self.failover(fault, store, "median_ms") for store in STORES])
        kube = bars("kube", [P50, P99, CPU, LIST])
        size = bars("2gb", [MEMORY_RESTARTED, WRITTEN, P99])
        return {
            "docs/evidence/figures/kube.svg": markup.bar_chart("5,000 nodes on three members", kube),
            "docs/evidence/figures/2gb.svg": markup.bar_chart("2 GB of pods on one member", size),
            "docs/evidence/failover.svg": markup.bar_chart("A client's longest wait in the median trial, ms", waits),
        }
