"""Runs the commands of docs/kubeadm.md and docs/helm.md on nodes with a real kubelet, containerd and runc, and prints a row for each step.

Each scenario gets three new nodes, and ends at its first failure. Needs root, x86-64, cgroups v1, overlayfs and Debian 12.
"""

import argparse
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

from . import access, chart, control_plane
from .cluster import Cluster, Inputs
from .images import ROOT, Release, earlier_release, write_kubernetes_images
from .manual import Page
from .nodes import Failure, Lab

SCENARIOS = {"access": access.access, "chart": chart.chart, "upgrade": control_plane.upgrade, "migration": control_plane.migration}


def absolute(text: str) -> Path:
    return Path(text).resolve(strict=True)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python3 -m tests.kubelet", description=__doc__)
    parser.add_argument("--synod", type=absolute, required=True, help="the program to check")
    parser.add_argument("--earlier", nargs=2, metavar=("COMMIT", "PROGRAM"), required=True, help="the release to upgrade from")
    parser.add_argument("--etcd", type=absolute, required=True, help="a directory with etcd and etcdctl")
    parser.add_argument("--tools", type=absolute, required=True, help="the directory that tests/kubelet/fetch has written")
    parser.add_argument("--only", choices=SCENARIOS, action="append", help="run this scenario instead of all")
    return parser.parse_args()


def prepare(options: argparse.Namespace, directory: Path) -> Inputs:
    images = directory / "images"
    images.mkdir()
    write_kubernetes_images(images, options.tools, options.etcd)
    # Copies, so that a build during the run changes nothing.
    commit, program = options.earlier
    current = Release(Path(shutil.copy(options.synod, images / "synod")), ROOT / "packages", images)
    earlier = earlier_release(commit, Path(shutil.copy(program, images / "synod-earlier")), images / "earlier")
    return Inputs(images, current, earlier, Page(ROOT / "docs/kubeadm.md"), Page(ROOT / "docs/helm.md"))


def passes(name: str, directory: Path, tools: Path, inputs: Inputs) -> bool:
    lab = Lab(directory, tools)
    try:
        SCENARIOS[name](Cluster(lab, inputs))
        return True
    except Failure as failure:
        print(f"{name} has failed: {failure}", flush=True)
        return False
    finally:
        lab.close()


def main() -> None:
    options = parse_options()
    if os.geteuid():
        sys.exit("needs root, to create namespaces and cgroups")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    directory = Path(tempfile.mkdtemp(prefix="kubelet-"))
    names = options.only or list(SCENARIOS)
    print("| step | duration | result |\n|---|--:|---|", flush=True)
    try:
        inputs = prepare(options, directory)
        failed = [name for name in names if not passes(name, directory, options.tools, inputs)]
    finally:
        shutil.rmtree(directory / "images")
    if failed:
        sys.exit(f"failed: {', '.join(failed)}. The nodes' logs are in {directory}/logs")
    shutil.rmtree(directory)

    pages = [inputs.kubeadm_page, inputs.helm_page]
    unused = [f"{page.name}: {heading}" for page in pages for heading, _ in sorted(page.unused)]
    if unused and not options.only:
        sys.exit(f"no scenario runs the commands of {'; '.join(unused)}")
    print(f"{len(names)} scenarios passed, with {sum(len(page.blocks) for page in pages) - len(unused)} blocks of the manual")


if __name__ == "__main__":
    main()
