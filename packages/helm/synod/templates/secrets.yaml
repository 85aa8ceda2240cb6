{{- include "synod.decide" . }}
{{- $decided := .Values.decided }}
{{- range $kind := $decided.generated }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ get $decided $kind }}
  labels: {{- include "synod.labels" $ | nindent 4 }}
  annotations:
    # The volumes outlive the release, and their members need the same Secret again.
    helm.sh/resource-policy: keep
data:
  {{- if get $decided (print $kind "Data") }}
  {{- toYaml (get $decided (print $kind "Data")) | nindent 2 }}
  {{- else if eq $kind "password" }}
  password: {{ randAlphaNum 32 | b64enc }}
  {{- else }}
  {{- /* Nothing would renew these, so they are valid for 100 years. The CA's key is not kept: it can sign no other certificate. */}}
  {{- $ca := genCA (print (include "synod.fullname" $) "-ca") 36500 }}
  {{- $member := genSignedCert (include "synod.fullname" $) nil (list (include "synod.host" (dict "pod" "*" "root" $))) 36500 $ca }}
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.crt: {{ $member.Cert | b64enc }}
  tls.key: {{ $member.Key | b64enc }}
  {{- end }}
{{- end }}
