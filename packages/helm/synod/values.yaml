# Members. To add one to a running cluster, run `synod member add` and raise this by one. A pod that was not added stays unready.
replicas: 3
# new: pods without data ask the first pod whether to create the cluster or to join it. existing: they only join.
clusterState: new

image:
  repository: synod
  tag: ""  # The chart's appVersion.
  pullPolicy: IfNotPresent

# raft, multipaxos, paxos, primary-backup or causal.
protocol: raft
# More flags of `synod serve`: ["--auto-compaction-retention=1h"].
extraFlags: []

storage:
  size: 8Gi
  className: ""  # The cluster's default.

resources:
  requests: {cpu: 250m, memory: 256Mi}

# Secrets with tls.crt, tls.key and ca.crt (as cert-manager writes them). Without one, the port speaks plain text.
tls:
  # For clients, who need a certificate of the same authority.
  clientSecret: ""
  # For members among themselves. Must name *.RELEASE-members.NAMESPACE.svc.cluster.local.
  peerSecret: ""

clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
