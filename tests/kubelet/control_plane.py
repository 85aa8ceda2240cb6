"""docs/kubeadm.md: Synod as the store of three control plane nodes."""

import statistics
import time

from .cluster import Cluster, get, step, writing
from .nodes import Node, require, until

POWER_CUTS = 3
# How much later than with etcd the API server may write again after a power cut.
LATER_SECONDS_MAX = 5
NUMBERS = (1, 2, 3)
IMAGES = ("servers", "coredns")


def await_members(cluster: Cluster, nodes: list[Node], release: str) -> None:
    """Waits until all members are healthy voters of this release, and all API servers are ready."""

    def are_healthy() -> bool:
        table = nodes[-1].run(cluster.manual("Checking the members"))
        header, *rows = ([cell.strip() for cell in line.split("|")] for line in table.splitlines() if line.startswith("|"))
        require([row[header.index("RELEASE")] for row in rows] == [release] * len(nodes), table)
        members = nodes[-1].run(cluster.inputs.kubeadm_page.block("The shell") + "synod member list").splitlines()
        require(all(line.endswith("false") for line in members), f"a learner remains: {members}")
        return all(node.run("kubectl get --raw /readyz --request-timeout=10s") == "ok" for node in nodes)

    until("all members are healthy", are_healthy)


def require_current_image(cluster: Cluster, nodes: list[Node]) -> None:
    """Compares the running programs, because two builds can have one version."""
    for node in nodes:
        manifest = node.run("cat /etc/kubernetes/manifests/etcd.yaml")
        require(f"image: localhost/synod/etcd:3.7.0-synod.{cluster.inputs.current.version}\n" in manifest, manifest)
        node.run(f"cmp /proc/$(pidof -s etcd)/exe '{cluster.inputs.current.program}'")


def require_a_pod_runs(node: Node, name: str) -> None:
    """That needs the scheduler, the controller manager and a kubelet to follow the store."""
    node.run(f"kubectl create deployment {name} --image localhost/k8s/pause:lab")
    until("a pod runs", lambda: get(node, f"deployment {name}")["status"].get("readyReplicas"))


def join_others(cluster: Cluster, nodes: list[Node]) -> None:
    # Nothing here looks up a name, but `kubeadm upgrade` needs the Deployment.
    nodes[0].run("kubectl -n kube-system scale deployment coredns --replicas=0")
    for node in nodes[1:]:
        cluster.join(node, nodes[0], is_control_plane=True)
    # `kubeadm join` returns before the node is ready, and `kubeadm upgrade` refuses such a node.
    nodes[0].run("kubectl wait nodes --all --for condition=Ready --timeout 120s")
    nodes[0].run("kubectl create configmap written")


def upgrade_all(cluster: Cluster, nodes: list[Node]) -> None:
    nodes[0].run(cluster.manual("Upgrading Synod", 1))
    for node in nodes[1:]:
        node.run(cluster.manual("Upgrading Synod", 2))


def switch_data(cluster: Cluster, nodes: list[Node]) -> None:
    for number in (1, 2):
        jobs = [node.start(cluster.manual("Switching to the new data", number)) for node in nodes]
        for job in jobs:
            job.finish()


def cut_power(cluster: Cluster, nodes: list[Node], release: str) -> float:
    """Returns the seconds from the boot of two nodes to the first write. The third node drops all packets meanwhile."""
    *returning, silent = nodes
    for node in nodes:
        node.power_off()
    began = time.monotonic()
    for node in returning:
        node.boot()
        # Without this entry, the failure of ARP would soon report the address as unreachable.
        node.run(f"ip neighbour replace {silent.address} lladdr {silent.hardware_address} dev eth0 nud permanent")
    with writing(nodes[0], f"{nodes[0].address} --config-map written"):
        seconds = time.monotonic() - began
    silent.boot()
    await_members(cluster, nodes, release)
    return seconds


def measure_power_cuts(cluster: Cluster, nodes: list[Node], store: str, release: str) -> float:
    with step(f"{store}: all nodes lose power, and one stays silent") as notes:
        times = [cut_power(cluster, nodes, release) for _ in range(POWER_CUTS)]
        median = statistics.median(times)
        notes.append(f"the API server writes after {median:.1f} s ({min(times):.1f} to {max(times):.1f} s in {POWER_CUTS} rounds)")
    return median


def migrate(cluster: Cluster, nodes: list[Node]) -> None:
    copies = [node.start(cluster.manual("Migrating from etcd", 1)) for node in nodes[:-1]]
    until("the copies follow etcd", lambda: all("up to date" in copy.output() for copy in copies))
    nodes[-1].run(cluster.manual("Migrating from etcd", 2))
    for copy in copies:
        copy.finish()
    switch_data(cluster, nodes)


def migration(cluster: Cluster) -> None:
    """A cluster on etcd is migrated, upgraded and restored."""
    current = cluster.inputs.current
    with step("kubeadm creates three nodes with etcd"):
        nodes = [cluster.add_node(f"cp{number}", number, *IMAGES, "etcd") for number in NUMBERS]
        first = nodes[0]
        for node in nodes:
            cluster.install(node, current)
        cluster.configure(first)
        first.run("kubeadm init --config kubeadm.yaml --upload-certs")
        join_others(cluster, nodes)
        await_members(cluster, nodes, "-")
    with_etcd = measure_power_cuts(cluster, nodes, "etcd", "-")

    with step("the migration to Synod") as notes:
        first.run(cluster.manual("Backing up"))
        first.run(cluster.manual("Naming the image in kubeadm-config"))
        with writing(first, f"{first.address} --config-map written") as writes:
            migrate(cluster, nodes)
            await_members(cluster, nodes, current.version)
        notes.append(f"{writes.lost} of {writes.writes} writes lost, longest gap {writes.gap:.1f} s")
        require_a_pod_runs(first, "migrated")

    with step("`kubeadm upgrade` keeps Synod and its data"):
        upgrade_all(cluster, nodes)
        await_members(cluster, nodes, current.version)
        require_current_image(cluster, nodes)
        get(first, "deployment migrated")

    with_synod = measure_power_cuts(cluster, nodes, "Synod", current.version)
    require(with_synod <= with_etcd + LATER_SECONDS_MAX, f"after a power cut, Synod needs {with_synod:.1f} s and etcd {with_etcd:.1f} s")
    restore(cluster, nodes)


def restore(cluster: Cluster, nodes: list[Node]) -> None:
    first = nodes[0]
    with step("a snapshot is restored"):
        first.run(cluster.manual("Backing up"))
        first.run("kubectl create configmap later && kubectl delete deployment migrated")
        snapshot = (first.home / "backup.db").read_bytes()
        for node in nodes:
            (node.home / "backup.db").write_bytes(snapshot)
            node.run(cluster.manual("Restoring"))
        switch_data(cluster, nodes)
        await_members(cluster, nodes, cluster.inputs.current.version)
        get(first, "deployment migrated")
        require(not first.run("kubectl get configmap later --ignore-not-found"), "a write after the snapshot has survived")
        require_a_pod_runs(first, "restored")


def served_serial(node: Node) -> str:
    # The handshake fails without a client certificate, but only after the member has sent its own.
    return node.run("{ openssl s_client -connect 127.0.0.1:2379 </dev/null || true; } | openssl x509 -noout -serial")


def upgrade(cluster: Cluster) -> None:
    """A cluster on the earlier release is upgraded, and loses nodes."""
    current, earlier = cluster.inputs.current, cluster.inputs.earlier
    with step("kubeadm creates three nodes with the earlier release"):
        nodes = [cluster.add_node(f"cp{number}", number, *IMAGES) for number in NUMBERS]
        first, second, third = nodes
        for node in nodes:
            cluster.install(node, earlier)
            # As the manual of that release says.
            node.run(f"ctr --namespace k8s.io images tag localhost/synod:{earlier.version}-kubeadm localhost/earlier/etcd:3.7.0-synod")
        cluster.configure(first)
        first.run("cat >>kubeadm.yaml", "etcd: {local: {imageRepository: localhost/earlier, imageTag: 3.7.0-synod}}\n")
        first.run("kubeadm init --config kubeadm.yaml --upload-certs")
        join_others(cluster, nodes)
        await_members(cluster, nodes, earlier.version)

    with step("`kubeadm upgrade` from the earlier release") as notes:
        for node in nodes:
            cluster.install(node, current)
        first.run(cluster.manual("Naming the image in kubeadm-config"))
        with writing(second, f"{second.address} --config-map written") as writes:
            upgrade_all(cluster, nodes)
            await_members(cluster, nodes, current.version)
        notes.append(writes)
        require_current_image(cluster, nodes)

    with step("`kubeadm certs renew` needs no restart of the member"):
        before = served_serial(second)
        second.run("kubeadm certs renew all")
        until("the new certificate is served", lambda: served_serial(second) != before, 60)

    with step("the first node is lost and replaced") as notes:
        with writing(second, f"{second.address} --config-map written") as writes:
            first.destroy()
            # A removal is refused until the other members have been connected for 5 s.
            until("the member is removed", lambda: second.run(cluster.manual("Replacing a node")), 60)
            first = cluster.add_node("cp1", 1, *IMAGES)
            cluster.install(first, current)
            cluster.join(first, second, is_control_plane=True)
            await_members(cluster, [first, second, third], current.version)
        notes.append(writes)
        require_current_image(cluster, [first])

    with step("`kubeadm reset` removes a member"):
        third.run("kubeadm reset --force")
        await_members(cluster, [first, second], current.version)

    with step("a majority is lost, and the remaining node is restored"):
        second.destroy()
        first.run(cluster.manual("Backing up").replace("snapshot save", "snapshot save --consistency=s"))
        first.run(cluster.manual("Restoring", before=f"MEMBERS={first.name}=https://{first.address}:2380"))
        switch_data(cluster, [first])
        await_members(cluster, [first], current.version)
        first.run("kubectl delete node cp2 cp3")
        first.run("kubectl taint node cp1 node-role.kubernetes.io/control-plane-")
        require_a_pod_runs(first, "remaining")
