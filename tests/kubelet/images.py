"""The container images, built from programs on this machine. Nothing is pulled."""

import hashlib
import io
import json
import re
import subprocess
import tarfile
from dataclasses import dataclass
from pathlib import Path

from .nodes import HERE, Node

ROOT = HERE.parent.parent
PAUSE_SOURCE = b"#include <unistd.h>\nint main(int count, char **words) { while (count < 2) pause(); }\n"


def output(*command: str | Path) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()


def write_image(archive: Path, tags: list[str], programs: dict[str, Path]) -> None:
    """Writes an image with these programs and their libraries. The first program is the entry point."""
    files = dict(programs)
    for program in programs.values():
        linked = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout
        files |= {library: Path(library) for library in re.findall(r"/\S+", linked)}
        if linked:
            files["/lib64/ld-linux-x86-64.so.2"] = Path("/lib64/ld-linux-x86-64.so.2")
            # The loader needs its cache to find a library outside its default directories.
            files["/etc/ld.so.cache"] = Path("/etc/ld.so.cache")
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as tar:
        for target, source in files.items():
            tar.add(source, target.lstrip("/"))
    config = {
        "architecture": "amd64",
        "os": "linux",
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer.getbuffer()).hexdigest()}"]},
        "config": {"Env": ["PATH=/usr/local/bin"], "Entrypoint": list(programs)[:1]},
    }
    manifest = [{"Config": "config.json", "RepoTags": tags, "Layers": ["layer.tar"]}]
    contents = {"manifest.json": json.dumps(manifest).encode(), "config.json": json.dumps(config).encode(), "layer.tar": layer.getvalue()}
    with tarfile.open(archive, "w") as tar:
        for name, data in contents.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            tar.addfile(entry, io.BytesIO(data))


def write_kubernetes_images(directory: Path, tools: Path, etcd: Path) -> None:
    """Writes the archives `pause`, `servers`, `etcd` and `coredns`, with the tags that kubeadm asks for."""
    kubeadm = tools / "kube/bin/kubeadm"
    version = output(kubeadm, "version", "-o", "short")
    wanted = output(kubeadm, "config", "images", "list", "--kubernetes-version", version, "--image-repository", "localhost/k8s").split()

    def tags(*names: str) -> list[str]:
        return [tag for tag in wanted if any(f"/{name}:" in tag for name in names)]

    pause = directory / "pause"
    subprocess.run(["gcc", "-static", "-O1", "-x", "c", "-o", pause, "-"], input=PAUSE_SOURCE, check=True)
    write_image(directory / "pause.tar", [*tags("pause"), "localhost/k8s/pause:lab"], {"/pause": pause})
    servers = ["kube-apiserver", "kube-controller-manager", "kube-scheduler"]
    write_image(directory / "servers.tar", tags(*servers), {f"/usr/local/bin/{name}": tools / "kube/bin" / name for name in servers})
    write_image(directory / "etcd.tar", tags("etcd"), {f"/usr/local/bin/{name}": etcd / name for name in ("etcd", "etcdctl")})
    write_image(directory / "coredns.tar", tags("coredns"), {"/coredns": tools / "dns/bin/coredns"})


@dataclass
class Release:
    """A program of Synod, and the directory `packages` of its commit. `directory` gets its archive of images."""

    program: Path
    packages: Path
    directory: Path

    @property
    def version(self) -> str:
        return output(self.program, "--version").split()[1]

    def archive(self, builder: Node) -> Path:
        """Builds the images with the release's own script, once. Only a node has Podman."""
        archive = self.directory / f"synod-{self.version}-images.tar"
        if not archive.exists():
            builder.run(f"'{self.packages}/container/build' '{self.program}' '{self.directory}'")
        return archive


def earlier_release(commit: str, program: Path, directory: Path) -> Release:
    directory.mkdir()
    sources = subprocess.run(["git", "archive", commit, "packages", "LICENSE"], cwd=ROOT, check=True, capture_output=True).stdout
    subprocess.run(["tar", "-x", "-C", directory], input=sources, check=True)
    return Release(program, directory / "packages", directory)
