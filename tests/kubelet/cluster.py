"""What the scenarios share: a cluster that kubeadm creates on the nodes, and the report of each step."""

import json
import resource
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .images import Release
from .manual import Page
from .nodes import HERE, Lab, Node, require, until

# The name in `controlPlaneEndpoint`. Each node's /etc/hosts stands in for a load balancer.
ENDPOINT = "control-plane"

CONFIGURATION = """\
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {{taints: []}}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
cgroupDriver: cgroupfs
failCgroupV1: false
failSwapOn: false
enforceNodeAllocatable: [none]
evictionHard: {{memory.available: 0%, nodefs.available: 0%, nodefs.inodesFree: 0%, imagefs.available: 0%, imagefs.inodesFree: 0%}}
imageGCHighThresholdPercent: 100
makeIPTablesUtilChains: false
oomScoreAdj: 0
maxOpenFiles: {open_files}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: {version}
imageRepository: localhost/k8s
controlPlaneEndpoint: {endpoint}:6443
proxy: {{disabled: true}}
"""


@dataclass
class Inputs:
    images: Path
    current: Release
    earlier: Release
    kubeadm_page: Page
    helm_page: Page


@dataclass
class Writes:
    """The report of writer.py."""

    writes: int = 0
    lost: int = 0
    dropped: int = 0
    gap: float = 0

    def __str__(self) -> str:
        return f"{self.lost} of {self.writes} writes lost, {self.dropped} connections dropped, longest gap {self.gap:.1f} s"


@contextmanager
def step(title: str) -> Iterator[list[object]]:
    """Prints a row of the results. The body may append what it has measured."""
    began = time.monotonic()
    print(f"{time.strftime('%T')} {title}", file=sys.stderr, flush=True)
    notes: list[object] = []
    yield notes
    print(f"| {title} | {time.monotonic() - began:.0f} s | {'; '.join(map(str, notes))} |", flush=True)


@contextmanager
def writing(node: Node, arguments: str) -> Iterator[Writes]:
    """Runs writer.py during the body, and then fills in the report. Fails if an acknowledged write is lost."""
    stop = node.home / f"stop-{time.time_ns()}"
    job = node.start(f"/usr/bin/python3 '{HERE}/writer.py' --stop {stop.name} {arguments}")
    until("the first write", job.output, pause=0.2)
    report = Writes()
    try:
        yield report
    finally:
        stop.touch()
    vars(report).update(json.loads(job.finish().splitlines()[-1]))
    require(report.lost == 0, str(report))


class Cluster:
    def __init__(self, lab: Lab, inputs: Inputs) -> None:
        self.lab = lab
        self.inputs = inputs

    def manual(self, heading: str, number: int = 1, before: str = "") -> str:
        """A block of the page on kubeadm, in the shell that the page describes. `before` may change that shell's variables."""
        page = self.inputs.kubeadm_page
        return f"{page.block('The shell')}{before}\n{page.block(heading, number)}"

    def add_node(self, name: str, number: int, *images: str) -> Node:
        node = self.lab.add(name, number)
        for image in ("pause", *images):
            node.run(f"ctr --namespace k8s.io images import '{self.inputs.images}/{image}.tar'")
        self.set_endpoint(node, node)
        return node

    def set_endpoint(self, node: Node, api_server: Node) -> None:
        node.run("cat >/etc/hosts", f"127.0.0.1 localhost\n{node.address} {node.name}\n{api_server.address} {ENDPOINT}\n")

    def install(self, node: Node, release: Release) -> None:
        """Installs the program, and imports its images."""
        node.run(f"ln -sf '{release.program}' /usr/local/sbin/synod && ln -sf '{release.archive(node)}' .")
        node.run(self.manual("The image"))

    def configure(self, node: Node) -> None:
        """Writes a `kubeadm.yaml` that does not mention Synod."""
        text = CONFIGURATION.format(
            open_files=resource.getrlimit(resource.RLIMIT_NOFILE)[1],
            version=node.run("kubeadm version -o short"),
            endpoint=ENDPOINT,
        )
        (node.home / "kubeadm.yaml").write_text(text)

    def join(self, node: Node, member: Node, is_control_plane: bool) -> None:
        self.set_endpoint(node, member)
        command = member.run("kubeadm token create --print-join-command")
        if not is_control_plane:
            node.run(command)
            return
        key = member.run("kubeadm init phase upload-certs --upload-certs").split()[-1]
        node.run(f"{command} --control-plane --certificate-key {key}")
        self.set_endpoint(node, node)


def get(node: Node, what: str) -> Any:
    return json.loads(node.run(f"kubectl get --request-timeout=30s -o json {what}"))


def apply(node: Node, *objects: object) -> None:
    node.run("kubectl apply --validate=false -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
