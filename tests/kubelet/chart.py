"""docs/helm.md: the chart's pods on three nodes, with local volumes, kube-proxy and CoreDNS."""

import base64
import json
import re
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager

from .cluster import Cluster, Writes, apply, get, step, writing
from .nodes import Failure, Node, require, until

CHART = "packages/helm/synod"
UPGRADE = f"helm upgrade db {CHART} --reuse-values"
PASSWORD = "sesame"
VOLUMES_PER_NODE = 12

PARENT_FILES = {
    "Chart.yaml": """\
apiVersion: v2
name: shop
version: 1.0.0
dependencies:
  - {name: synod, version: ">=0.0.0-0", alias: etcd}
  - {name: synod, version: ">=0.0.0-0", alias: locks}
""",
    "values.yaml": """\
etcd: {nameOverride: etcd, replicas: 1, image: {repository: localhost/synod}, commonLabels: {team: 7}}
locks: {fullnameOverride: locks, replicas: 1, image: {repository: localhost/synod}, autoReplace: false, auth: {enabled: false}}
""",
    "templates/service.yaml": """\
apiVersion: v1
kind: Service
metadata: {name: "{{ .Release.Name }}"}
spec: {ports: [{port: 80}]}
""",
}


class Operator:
    """Runs kubectl and Helm on the control plane node."""

    def __init__(self, cluster: Cluster, node: Node) -> None:
        self.cluster = cluster
        self.node = node
        self.run = node.run

    def manual(self, heading: str, number: int = 1, **variables: str) -> None:
        assignments = "".join(f"{name}='{value}'\n" for name, value in variables.items())
        self.run(assignments + self.cluster.inputs.helm_page.block(heading, number))

    def pods(self, name: str) -> dict[str, str]:
        """The UID of each pod of a StatefulSet."""
        pods = [pod["metadata"] for pod in get(self.node, "pods")["items"]]
        return {pod["name"]: pod["uid"] for pod in pods if re.fullmatch(rf"{name}-\d+", pod["name"])}

    def await_settled(self, name: str, replicas: int) -> None:
        """Waits until exactly these pods exist, and are ready and up to date."""

        def is_settled() -> bool:
            found = get(self.node, f"statefulset {name}")
            status = found["status"]
            counts = [status.get(count) for count in ("replicas", "readyReplicas", "updatedReplicas")]
            require(status["observedGeneration"] == found["metadata"]["generation"] and counts == [replicas] * 3, json.dumps(status))
            return not any("deletionTimestamp" in pod["metadata"] for pod in get(self.node, "pods")["items"])

        until(f"{name} has {replicas} ready pods", is_settled)

    def await_outage(self) -> None:
        until("the quorum is lost", lambda: not get(self.node, "statefulset db")["status"].get("readyReplicas"))

    def address(self, service: str) -> str:
        return str(get(self.node, f"service {service}")["spec"]["clusterIP"])

    def password(self, name: str) -> str:
        """The password that the chart has generated."""
        return base64.b64decode(get(self.node, f"secret {name}-generated-password")["data"]["password"]).decode()

    def login(self, name: str) -> str:
        return f"--user root:{self.password(name)}"

    @contextmanager
    def writing(self, title: str, replicas: int = 3, name: str = "db", flags: str = "") -> Iterator[Writes]:
        """A step during which a client writes through the Service, until the pods have settled."""
        with step(title) as notes:
            with writing(self.node, f"{self.address(name)} {flags}") as writes:
                yield writes
                self.await_settled(name, replicas)
            notes.append(writes)

    def require_refusal(self, command: str, reason: str) -> None:
        """The command fails with this reason, in its output or in the hook's, and restarts no pod."""
        before = self.pods("db")
        revision = get(self.node, "statefulset db")["status"]["updateRevision"]
        said = self.run(f"if {command} 2>&1; then exit 1; fi; kubectl logs job/db-scale 2>&1 || true")
        require(reason in said, f"expected '{reason}' from {command}:\n{said}")
        require(self.pods("db") == before, f"{command} has restarted a pod")
        require(get(self.node, "statefulset db")["status"]["updateRevision"] == revision, f"{command} has changed the pods' template")

    def require_key(self, name: str, replicas: int = 3, flags: str = "") -> None:
        for number in range(replicas):
            value = self.run(f"kubectl exec {name}-{number} -- synod {flags} get greeting --print-value-only")
            require(value == "hello", f"{name}-{number} has '{value}' for the key")

    def create_peer_secret(self, name: str) -> None:
        """A certificate for the members of `db`, from a new CA."""
        create = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 2"
        self.run(f"""
            {create} -subj /CN=ca -keyout ca.key -out ca.crt
            {create} -subj /CN=member -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \\
              -addext 'subjectAltName=DNS:*.db-members.default.svc.cluster.local'
            kubectl create secret generic {name} --from-file=ca.crt --from-file=tls.crt --from-file=tls.key""")

    def uninstall(self, release: str) -> None:
        self.run(f"helm uninstall {release} --wait && kubectl delete pvc,job,secret -l app.kubernetes.io/instance={release}")


def create_volumes(first: Node, nodes: list[Node]) -> None:
    """Local volumes, which the kubelet gives to the pod's fsGroup. None is used twice."""
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    objects: list[object] = [{
        "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "local", "annotations": default},
        "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer",
    }]
    for node in nodes:
        on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}]}
        for number in range(VOLUMES_PER_NODE):
            path = f"var/lib/volumes/{number}"
            (node.directory / path).mkdir(parents=True)
            spec = {
                "storageClassName": "local", "capacity": {"storage": "8Gi"}, "accessModes": ["ReadWriteOnce"],
                "local": {"path": f"/{path}"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [on_node]}},
            }
            objects.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{node.name}-{number}"}, "spec": spec})
    apply(first, *objects)


def create_cluster(cluster: Cluster) -> Operator:
    current, earlier = cluster.inputs.current, cluster.inputs.earlier
    first = cluster.add_node("cp1", 1, "servers", "coredns", "etcd")
    nodes = [first, cluster.add_node("worker2", 2), cluster.add_node("worker3", 3)]
    for node in nodes:
        cluster.install(node, earlier)
        # The two builds can have one version.
        node.run(f"ctr --namespace k8s.io images tag localhost/synod:{earlier.version} localhost/synod:earlier")
        cluster.install(node, current)
    cluster.configure(first)
    first.run(cluster.manual("A new cluster"))

    # conda-forge's CoreDNS cannot exempt the cluster's names from its cache, as kubeadm's Corefile does.
    corefile = get(first, "-n kube-system configmap coredns")
    corefile["data"]["Corefile"] = re.sub(r"cache 30 \{.*?\}", "", corefile["data"]["Corefile"], flags=re.DOTALL)
    first.run("kubectl replace -f -", json.dumps(corefile))
    on_first = json.dumps({"spec": {"replicas": 1, "template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": first.name}}}}})
    first.run(f"kubectl -n kube-system patch deployment coredns --patch '{on_first}'")

    for node in nodes[1:]:
        cluster.join(node, first, is_control_plane=False)
    credentials = first.run("cat /etc/kubernetes/admin.conf")
    for node in nodes:
        node.run("cat >/etc/kubernetes/proxy.conf", credentials)
    create_volumes(first, nodes)
    first.run("kubectl -n kube-system rollout status deployment coredns --timeout 5m && kubectl wait nodes --all --for condition=Ready --timeout 5m")
    first.run("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
    shutil.copytree(current.packages / "helm", first.home / "packages/helm")
    first.run(f"helm package '{earlier.packages}/helm/synod' --app-version earlier --destination earlier")
    return Operator(cluster, first)


def upgrade_from_earlier(operator: Operator) -> None:
    with step("the earlier release's chart is installed"):
        operator.run("helm install db earlier/synod-*.tgz --set image.repository=localhost/synod --wait")
        operator.run("kubectl exec db-0 -- synod put greeting hello")
    with operator.writing("`helm upgrade` from the earlier release"):
        operator.manual("Upgrading")
    images = {pod["spec"]["containers"][0]["image"] for pod in get(operator.node, "pods")["items"]}
    require(images == {f"localhost/synod:{operator.cluster.inputs.current.version}"}, f"the pods run {images}")

    with operator.writing("a rolling update") as writes:
        before = operator.pods("db")
        operator.run(f"{UPGRADE} --set podAnnotations.again=yes --wait")
    require(not set(before.values()) & set(operator.pods("db").values()), "a pod was not replaced")
    require(writes.dropped == 0, str(writes))
    for pod in before:
        require("other users can" not in operator.run(f"kubectl logs {pod}"), f"{pod} warns of its volume's mode")


def drain(operator: Operator) -> None:
    nodes = {pod["spec"]["nodeName"] for pod in get(operator.node, "pods")["items"]}
    require(len(nodes) == 3, f"the pods run on {nodes}")
    with operator.writing("a node is drained, and the drain of a second one waits") as writes:
        operator.run("kubectl drain worker2 --timeout 2m")
        said = operator.run("if kubectl drain worker3 --timeout 10s 2>&1; then exit 1; fi")
        require("disruption budget" in said, said)
        operator.run("kubectl uncordon worker2 worker3")
    require(writes.dropped == 0, str(writes))


def change_members(operator: Operator) -> None:
    with operator.writing("a pod and its volume are deleted"):
        operator.manual("Scaling and replacing", 2)
    with operator.writing("3 to 5 replicas", replicas=5):
        operator.manual("Scaling and replacing", 1)
    with operator.writing("5 to 3 replicas"):
        operator.run(f"{UPGRADE} --set replicas=3 --wait")
    operator.require_key("db")


def turn_on_tls(operator: Operator) -> None:
    operator.create_peer_secret("db-peers")
    with step("the earlier chart loses the quorum to `tls.peerSecret`, and is rolled back"):
        values = f"tls.peerSecret=db-peers,image.tag={operator.cluster.inputs.current.version}"
        # The chart refuses this change if it finds the StatefulSet.
        operator.run("kubectl delete statefulset db --cascade=orphan")
        operator.run(f"helm upgrade db earlier/synod-*.tgz --reuse-values --no-hooks --set {values}")
        # Otherwise the update can stall at the first pod, with the quorum intact.
        operator.run("kubectl delete pod db-0 db-1 --wait=false")
        until("all pods have the new values", lambda: get(operator.node, "statefulset db")["status"].get("updatedReplicas") == 3)
        until("the members cannot connect", lambda: "speaks TLS" in operator.run("kubectl logs db-0"))
        operator.await_outage()
        operator.manual("Upgrading", 2)
        operator.await_settled("db", 3)
        operator.require_key("db")

    with operator.writing("changes of stored values are refused"):
        for value in ("tls.peerSecret=db-peers", "tls.peerEnabled=true", "clusterDomain=example.org", "protocol=multipaxos", "nameOverride=other", "fullnameOverride=other"):
            operator.require_refusal(f"{UPGRADE} --set {value}", value.partition("=")[0])
    plain_revision = json.loads(operator.run("helm status db -o json"))["version"]

    with operator.writing("TLS between members is turned on"):
        operator.manual("Turning on TLS between members")
    members = operator.run("kubectl exec db-0 -- synod member list").splitlines()
    require([line.split(", ")[3].startswith("https://") for line in members] == [True] * 3, str(members))
    operator.require_key("db")

    with operator.writing("the hook refuses another CA, and a rollback to plain text"):
        operator.create_peer_secret("other-peers")
        operator.require_refusal(f"{UPGRADE} --set tls.peerSecret=other-peers", "a peer port is open")
        operator.require_refusal(f"helm rollback db {plain_revision}", "a peer port is open")


def lose_majority(operator: Operator) -> None:
    with step("two of three volumes are lost"):
        operator.run("kubectl delete pvc data-db-0 data-db-1 --wait=false && kubectl delete pod db-0 db-1")
        until("the empty pods wait", lambda: all("waiting" in operator.run(f"kubectl logs db-{number}") for number in (0, 1)))
        operator.await_outage()
        operator.manual("When a majority is lost")
        operator.await_settled("db", 3)
        operator.require_key("db")
        require("FORCE" not in json.dumps([pod["spec"] for pod in get(operator.node, "pods")["items"]]), "a pod keeps the variable")


def start_from_file(operator: Operator, name: str, flags: str = "") -> None:
    operator.manual("Starting from a snapshot", URL=f"http://{operator.node.address}:8000/{name}")
    operator.await_settled("new", 3)
    operator.require_key("new", flags=flags or operator.login("new"))
    operator.uninstall("new")


def start_etcd(operator: Operator) -> None:
    """A pod of real etcd with a root password, as Bitnami's chart has by default."""
    images = operator.run("ctr --namespace k8s.io images list -q").split()
    image = next(name for name in images if name.startswith("localhost/k8s/etcd:"))
    operator.run(f"""
        kubectl label namespace default pod-security.kubernetes.io/enforce-
        kubectl run old-etcd --image {image} --overrides '{{"spec": {{"nodeName": "{operator.node.name}"}}}}' --port 2379 --expose
        kubectl wait pod/old-etcd --for condition=Ready --timeout 2m""")
    until("etcd serves", lambda: operator.run("kubectl exec old-etcd -- etcdctl put greeting hello"))
    operator.run(f"kubectl exec old-etcd -- etcdctl user add root:{PASSWORD} && kubectl exec old-etcd -- etcdctl auth enable")


def start_from_snapshots(operator: Operator) -> None:
    operator.run("mkdir served")
    operator.node.start(f"/usr/bin/python3 -m http.server --bind {operator.node.address} --directory served 8000")
    with step("a release starts from a snapshot of Synod"):
        operator.run(f"synod snapshot save served/saved.db --endpoints http://{operator.address('db')}:2379")
        operator.uninstall("db")
        start_from_file(operator, "saved.db")
    with step("a release starts from a pod of etcd, with its password"):
        start_etcd(operator)
        operator.manual("Coming from Bitnami's chart", PASSWORD=PASSWORD)
        operator.run("mv old.db served && kubectl delete pod,service old-etcd")
        start_from_file(operator, "old.db", f"--user root:{PASSWORD}")


def require_login(operator: Operator, command: str) -> None:
    """Runs the command. Meanwhile no new pod may accept an anonymous put, and all three must refuse some."""
    old = set(operator.pods("db").values())
    job = operator.node.start(command)
    refusing: set[str] = set()
    deadline = time.monotonic() + 300
    while job.process.poll() is None or len(refusing) < 3:
        require(time.monotonic() < deadline, f"only {refusing} have refused an anonymous put")
        for pod in get(operator.node, "pods")["items"]:
            address = pod["status"].get("podIP")
            if not address or pod["metadata"]["uid"] in old or not re.fullmatch(r"db-\d", pod["metadata"]["name"]):
                continue
            # A call that comes before the member serves waits in the port's queue.
            said = operator.run(f"curl --silent --max-time 3 --data '{{\"key\": \"aw==\"}}' http://{address}:2379/v3/kv/put || true")
            if "revision" in said:
                raise Failure(f"{pod['metadata']['name']} has accepted an anonymous put")
            if "user name is empty" in said:
                refusing.add(pod["metadata"]["name"])
        time.sleep(0.5)
    job.finish()


def install_new(operator: Operator) -> None:
    with step("`helm install`"):
        operator.manual("Installing")
        operator.require_key("db", flags=operator.login("db"))
        operator.uninstall("db")
    with step("with a root password, no pod accepts an anonymous put"):
        operator.run(f"kubectl create secret generic root --from-literal=password={PASSWORD}")
        require_login(operator, f"helm install db {CHART} --set image.repository=localhost/synod,auth.rootPasswordSecret=root --wait")
        operator.uninstall("db")


def install_under_parent(operator: Operator) -> None:
    with step("two copies of the chart under a parent"):
        parent = operator.node.home / "shop"
        shutil.copytree(operator.node.home / CHART, parent / "charts/synod")
        (parent / "templates").mkdir()
        for name, text in PARENT_FILES.items():
            (parent / name).write_text(text)
        operator.run("helm install shop ./shop --wait")
        login = operator.login("shop-etcd")
        operator.run(f"kubectl exec shop-etcd-0 -- synod {login} put greeting hello")
        operator.run("helm upgrade shop ./shop --set etcd.commonLabels.team=8 --wait")
        operator.require_key("shop-etcd", replicas=1, flags=login)
        require(not operator.run("kubectl exec locks-0 -- synod get greeting"), "the two copies are one cluster")
        said = operator.run("if helm upgrade shop ./shop --set locks.fullnameOverride=other 2>&1; then exit 1; fi")
        require("would replace the cluster locks" in said, said)


def chart(cluster: Cluster) -> None:
    """The chart is upgraded, drained, scaled, given TLS, recovered and restored."""
    with step("kubeadm creates a control plane with Synod, and two workers"):
        operator = create_cluster(cluster)
    upgrade_from_earlier(operator)
    drain(operator)
    change_members(operator)
    turn_on_tls(operator)
    lose_majority(operator)
    start_from_snapshots(operator)
    install_new(operator)
    install_under_parent(operator)
