"""The members of a control plane as kubeadm configures them, moved to loopback.

kubeadm writes the certificates and each node's static Pod manifest. It refuses loopback addresses, so it is given addresses that
are reserved for documentation, and these are replaced before anything starts.
"""

import http.client
import json
import os
import re
import ssl
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

CLIENT, PEER, PROBES = 2379, 2380, 2381


@dataclass
class Node:
    """A member, from its manifest."""

    name: str
    command: list[str]
    client_port: int
    peer_url: str
    probe_port: int
    probe_paths: list[str]

    def passes_probes(self) -> bool:
        """Whether the kubelet would count the member as started, alive and ready."""
        for path in self.probe_paths:
            connection = http.client.HTTPConnection("127.0.0.1", self.probe_port, timeout=5)
            try:
                connection.request("GET", path)
                if connection.getresponse().status != 200:
                    return False
            except (OSError, http.client.HTTPException):
                return False
            finally:
                connection.close()
        return True


class ControlPlane:
    """Nodes that share one certificate authority; each knows those before it."""

    def __init__(self, kubeadm: Path, program: Path, directory: Path, free_port: Callable[[], int]) -> None:
        self.kubeadm, self.directory, self.free_port = kubeadm, directory, free_port
        self.nodes: list[Node] = []
        self.pki = directory / "cp1/pki"
        # The manifest runs `etcd`, which is a link in the image too.
        (directory / "bin").mkdir()
        (directory / "bin/etcd").symlink_to(Path(program).resolve())

    def add(self) -> Node:
        """Configures one more node, as `kubeadm init` does the first one and `kubeadm join --control-plane` the others."""
        name = f"cp{len(self.nodes) + 1}"
        address = f"192.0.2.{len(self.nodes) + 1}"
        ports = {port: self.free_port() for port in (CLIENT, PEER, PROBES)}
        manifest = self.manifest(name, address)
        program, *flags = re.findall(r"^    - (etcd|--.*)$", manifest, re.MULTILINE)
        command = [str(self.directory / "bin" / program)]
        for flag in flags:
            for port, own in ports.items():
                flag = re.sub(rf"(127\.0\.0\.1|{re.escape(address)}):{port}\b", f"127.0.0.1:{own}", flag)
            key, _, value = flag.partition("=")
            # The node's address and loopback are now the same.
            command.append(f"{key}={','.join(dict.fromkeys(value.split(',')))}")
        if any("192.0.2." in word for word in command):
            raise AssertionError(f"the manifest has an address that was not replaced: {command}")
        probes = re.findall(r"^        path: (/\S+)$", manifest, re.MULTILINE)
        if not probes:
            raise AssertionError("the manifest has no probes")
        self.nodes.append(Node(name, command, ports[CLIENT], f"https://127.0.0.1:{ports[PEER]}", ports[PROBES], probes))
        return self.nodes[-1]

    def manifest(self, name: str, address: str) -> str:
        home = self.directory / name
        (home / "pki/etcd").mkdir(parents=True)
        everyone = [f"{node.name}={node.peer_url}" for node in self.nodes] + [f"{name}=https://{address}:{PEER}"]
        joining = {"initial-cluster": ",".join(everyone), "initial-cluster-state": "existing"} if self.nodes else {}
        version = subprocess.run([self.kubeadm, "version", "-o", "short"], check=True, capture_output=True, text=True).stdout.strip()
        documents = [
            {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": address},
             "nodeRegistration": {"name": name, "criSocket": f"unix://{home}/unused.sock"}},
            # With a version, kubeadm does not look for the newest one online.
            {"kind": "ClusterConfiguration", "kubernetesVersion": version, "certificatesDir": str(home / "pki"),
             "etcd": {"local": {"dataDir": str(home / "data"), "extraArgs": [{"name": key, "value": value} for key, value in joining.items()]}}},
        ]
        config = home / "kubeadm.yaml"
        config.write_text("\n---\n".join(json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4", **each}) for each in documents))

        def phase(*words: str) -> None:
            subprocess.run([self.kubeadm, "init", "phase", *words, "--config", config], check=True, capture_output=True,
                           env={**os.environ, "KUBEADM_INIT_DRYRUN_DIR": str(home / "manifests")})

        if self.nodes:
            for file in ("etcd/ca.crt", "etcd/ca.key"):
                (home / "pki" / file).write_bytes((self.pki / file).read_bytes())
        for certificate in ("etcd-ca", "etcd-server", "etcd-peer", "apiserver-etcd-client"):
            phase("certs", certificate)
        # A real run would write into /etc/kubernetes.
        phase("etcd", "local", "--dry-run")
        return next((home / "manifests").rglob("etcd.yaml")).read_text()

    def context(self, with_certificate: bool) -> ssl.SSLContext:
        """TLS to a member, as the API server or as nobody."""
        context = ssl.create_default_context(cafile=self.pki / "etcd/ca.crt")
        if with_certificate:
            context.load_cert_chain(self.pki / "apiserver-etcd-client.crt", self.pki / "apiserver-etcd-client.key")
        return context

    def apiserver_flags(self) -> list[str]:
        client = self.pki / "apiserver-etcd-client"
        return [f"--etcd-cafile={self.pki}/etcd/ca.crt", f"--etcd-certfile={client}.crt", f"--etcd-keyfile={client}.key"]
