"""docs/helm.md: a new release is closed, and an existing one keeps its clients.

The nodes' network plugin enforces no NetworkPolicy. So this shows what the certificates and the password do alone, and of the policy
only that the API server accepts it.
"""

import json

from .chart import (
    CHART,
    UPGRADE,
    Operator,
    create_cluster,
    require_login,
    upgrade_from_earlier,
)
from .cluster import Cluster, apply, get, step
from .nodes import require, until

INSTALL = f"helm install db {CHART} --set image.repository=localhost/synod"


def generated_secrets(operator: Operator) -> dict[str, object]:
    secrets = get(operator.node, "secrets")["items"]
    return {secret["metadata"]["name"]: secret["data"] for secret in secrets if "-generated-" in secret["metadata"]["name"]}


def allowed_ports(operator: Operator) -> list[list[int]]:
    """The first ports of each rule of the chart's NetworkPolicy."""
    rules = get(operator.node, "networkpolicy db-members")["spec"]["ingress"]
    return [[port["port"] for port in rule["ports"]] for rule in rules]


def keep_clients(operator: Operator) -> None:
    upgrade_from_earlier(operator)
    with step("the upgraded release has the NetworkPolicy, and still needs no login"):
        require(allowed_ports(operator) == [[2380], [2379, 2381, 1]], str(allowed_ports(operator)))
        operator.run(f"helm upgrade db {CHART} --reset-values --set image.repository=localhost/synod,podAnnotations.again=yes --wait")
        require(not generated_secrets(operator), "an existing release has got Secrets")
        operator.require_key("db")
    with step("the NetworkPolicy does not undo a stricter one"):
        spec = {"podSelector": {}, "policyTypes": ["Ingress"]}
        apply(operator.node, {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"}, "spec": spec})
        operator.run(f"{UPGRADE} --wait && kubectl delete networkpolicy deny")
        require(allowed_ports(operator) == [[2380]], str(allowed_ports(operator)))
    with step("a chart that was rendered without the cluster changes no pod, and says why"):
        rendered = f"helm template db {CHART} --set image.repository=localhost/synod --show-only templates/members.yaml"
        operator.require_refusal(f"({rendered} | kubectl apply --validate=false -f -)", "Name a Secret in tls.peerSecret")
    with step("an installation onto volumes without Secrets asks what they need"):
        operator.run("helm uninstall db --wait")
        said = operator.run(f"if {INSTALL} 2>&1; then exit 1; fi")
        require("volumes of this release exist" in said, said)
        operator.run("kubectl delete pvc,job -l app.kubernetes.io/instance=db")


def refuse_stranger(operator: Operator, login: str) -> None:
    """A pod of another namespace knows the release's name, and has no credentials."""
    host = "{}.db-members.default.svc.cluster.local"
    members = ",".join(f"db-{number}=https://{host.format(f'db-{number}')}:2380" for number in range(3))
    own = "https://$(ADDRESS):2380"
    arguments = [
        "serve", "--name=stranger", "--auto-replace", "--auto-scale", "--initial-cluster-token=default-db", "--peer-auto-tls",
        f"--initial-cluster={members},stranger={own}", f"--initial-advertise-peer-urls={own}", "--listen-peer-urls=https://0.0.0.0:2380",
    ]
    address = {"name": "ADDRESS", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}
    container = {"name": "synod", "image": f"localhost/synod:{operator.cluster.inputs.current.version}", "args": arguments, "env": [address]}
    operator.run("kubectl create namespace other")
    until("the namespace has its account", lambda: operator.run("kubectl -n other get serviceaccount default"))
    apply(operator.node, {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "stranger", "namespace": "other"}, "spec": {"containers": [container]}})
    until("a member refuses the stranger", lambda: "rejected connection on peer endpoint" in operator.run("kubectl logs db-0"))

    in_pod = "kubectl -n other exec stranger -- synod"
    for command in ("get greeting", "snapshot save /tmp/all.db", "member add x --peer-urls=https://x:2380"):
        said = operator.run(f"if {in_pod} --endpoints=http://db.default:2379 {command} 2>&1; then exit 1; fi")
        require("user name is empty" in said, said)
    said = operator.run(f"{in_pod} get greeting --consistency=s 2>&1 || true")
    require("hello" not in said, "the stranger has a copy")
    listed = operator.run(f"kubectl exec db-0 -- synod {login} member list")
    require(len(listed.splitlines()) == 3, listed)
    operator.run("kubectl -n other delete pod stranger")


def install_closed(operator: Operator) -> None:
    with step("a release with no values but the image: no pod accepts an anonymous put"):
        require_login(operator, f"{INSTALL} --wait")
        commands = [line for line in operator.run("helm get notes db").splitlines() if line.startswith("  ")]
        require("is healthy" in operator.run("exec 2>&1\n" + "\n".join(commands)), "the commands of the notes have failed")
        login = operator.login("db")
        operator.run(f"kubectl exec db-0 -- synod {login} put greeting hello")
    with step("a pod without credentials gets nothing"):
        refuse_stranger(operator, login)

    secrets = generated_secrets(operator)
    require(len(secrets) == 2, json.dumps(list(secrets)))
    with operator.writing("the generated Secrets survive an upgrade to 4 replicas", replicas=4, flags=f"--password {operator.password('db')}"):
        operator.run(f"{UPGRADE} --set replicas=4 --wait")
    with step("they survive a new installation onto the same volumes"):
        operator.run(f"helm uninstall db --wait && {INSTALL},replicas=4 --wait")
        require(generated_secrets(operator) == secrets, "a Secret has changed")
        operator.require_key("db", replicas=4, flags=login)


def access(cluster: Cluster) -> None:
    """An earlier release is upgraded, and a new one is installed with its defaults."""
    with step("kubeadm creates a control plane with Synod, and two workers"):
        operator = create_cluster(cluster)
    keep_clients(operator)
    install_closed(operator)
