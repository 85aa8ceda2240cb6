{{- if or (gt (int .Values.replicas) 2) (and (eq (int .Values.replicas) 2) (.Values.witness | default dict).url) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "synod.name" . }}
  labels: {{- include "synod.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "synod.selector" . | nindent 6 }}
{{- end }}
