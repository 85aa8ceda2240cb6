# Members, 1 to 31. Change it with `helm upgrade`, not with `kubectl scale`: a hook removes members before their pods stop.
replicas: 3
# Pods without data join by themselves, and members follow `replicas`. Without it, and with paxos or causal, use `synod member add|remove`.
autoReplace: true
# new: pods create the cluster if none of them has data. existing: they only join.
clusterState: new

# The objects are named after the release. Under a parent chart, set one of these two.
# They cannot change later: other names mean other volumes, and so an empty cluster.
nameOverride: ""  # Gives RELEASE-NAME.
fullnameOverride: ""
# For all objects and pods.
commonLabels: {}

auth:
  # Whether the chart generates a password for the user root. Unset: a new release gets one unless it has tls.clientSecret, and an
  # existing release keeps what it has. false: clients need no login.
  enabled: null
  # Your own secret with that password. With a password, no member ever serves a client without a login.
  rootPasswordSecret: ""
  rootPasswordKey: password

image:
  repository: synod
  tag: ""  # The chart's appVersion.
  pullPolicy: IfNotPresent
imagePullSecrets: []  # Such as [{name: registry}].

# raft, multipaxos, paxos, primary-backup or causal. It cannot change later.
protocol: raft
# More flags of `synod serve`: ["--auto-compaction-retention=1h"].
extraFlags: []

storage:
  size: 8Gi
  className: ""  # The cluster's default; "-" for a volume without a class.

resources:
  requests: {cpu: 250m, memory: 128Mi}

# Secrets with tls.crt, tls.key and ca.crt (as cert-manager writes them).
tls:
  # For clients, who need a certificate of the same CA. Without it, the client port speaks plain text.
  clientSecret: ""
  # For members among themselves. Must name *.NAME-members.NAMESPACE.svc.cluster.local, where NAME is the StatefulSet's.
  # Set it at the installation. To add it later, follow docs/helm.md.
  peerSecret: ""
  # Whether the chart generates that secret. Unset: a new release gets one, and an existing release keeps what it has. false: plain text.
  peerEnabled: null

# Lets only the members and the chart's hook reach the peer port.
networkPolicy:
  enabled: true
  # Further sources for the peer port, such as a read replica: [{podSelector: {matchLabels: {app: replica}}}].
  extraPeers: []
  # Whether the policy allows all other ports. Unset: unless another policy selects the pods, because it would undo that one.
  allowClients: null

# With `replicas: 2`, a witness lets either member continue alone (docs/witness.md).
witness:
  url: ""  # Such as s3://bucket/prod, or https://HOST:2390 for `synod witness`. Empty: no witness.
  # A secret with variables such as AWS_ACCESS_KEY_ID. Backup and witness share one environment.
  credentialsSecret: ""
  # For `synod witness`: a secret with tls.crt, tls.key and ca.crt.
  tlsSecret: ""

# Continuous backup.
backup:
  url: ""  # Such as s3://bucket/prod. Empty: no backup.
  interval: ""  # 400ms. A longer one needs fewer requests.
  retention: 168h  # 0 deletes nothing.
  # A secret with variables such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  credentialsSecret: ""
  # A secret whose entry `key` encrypts the backup.
  keySecret: ""

# Start a new cluster from a continuous backup or a snapshot file, with backup.credentialsSecret. Pods with data ignore it.
restore:
  url: ""  # Such as s3://bucket/prod, or s3://bucket/old.db.
  # Of a continuous backup: the newest state, unless one of these two is set.
  revision: ""
  time: ""  # Such as 2026-03-01T14:30:00Z.
  # If `synod backup list` shows several.
  cluster: ""
  branch: ""
  # By default the new cluster skips all revisions that clients can have seen. 0 keeps the revision and the history.
  bumpRevision: ""
  keySecret: ""  # If it differs from backup.keySecret.

# For the members' pods: a file with credentials, a private CA, a shared directory, or a label for workload identity.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []
podLabels: {}

# An existing service account for the members, for example one with a workload identity for the bucket.
serviceAccountName: ""

# It is part of the peer URLs, which the members store.
clusterDomain: cluster.local
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
