{{- $policy := .Values.networkPolicy | default dict }}
{{- if ne (toString $policy.enabled) "false" }}
# The peer port has no users: whoever reaches it without TLS can join the cluster, and gets all data.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "synod.fullname" . }}-members
  labels: {{- include "synod.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "synod.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {{- include "synod.selector" . | nindent 14 }}
        - podSelector:
            matchLabels: {{- include "synod.hookSelector" . | nindent 14 }}
        {{- with $policy.extraPeers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- if include "synod.opensOtherPorts" . }}
    # All other ports, also those of sidecars. Some network plugins ignore endPort, so the ranges begin with the usual ports.
    - ports: [{port: 2379}, {port: 2381, endPort: 65535}, {port: 1, endPort: 2378}]
    {{- end }}
{{- end }}
