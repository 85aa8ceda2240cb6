{{- /*
Not empty if the chart's NetworkPolicy allows all ports but the peer port. Policies add up, so that rule would undo another policy that
restricts the members' clients. Without any such policy, the rule is what keeps the clients connected.
*/ -}}
{{- define "synod.opensOtherPorts" -}}
{{- $choice := toString (.Values.networkPolicy | default dict).allowClients }}
{{- $opens := ne $choice "false" }}
{{- if and $opens (ne $choice "true") (.Capabilities.APIVersions.Has "networking.k8s.io/v1") }}
  {{- $labels := fromYaml (include "synod.podLabels" .) }}
  {{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "").items }}
    {{- $isOwn := eq .metadata.name (print (include "synod.fullname" $) "-members") }}
    {{- $restrictsIngress := has "Ingress" (.spec.policyTypes | default (list "Ingress")) }}
    {{- if and (not $isOwn) $restrictsIngress (include "synod.selects" (dict "selector" (.spec.podSelector | default dict) "labels" $labels)) }}
      {{- $opens = false }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if $opens }}true{{ end }}
{{- end }}

{{- /* Not empty if a label selector matches these labels. */ -}}
{{- define "synod.selects" -}}
{{- $matches := true }}
{{- range $key, $value := .selector.matchLabels }}
  {{- if not (and (hasKey $.labels $key) (eq (get $.labels $key) $value)) }}{{ $matches = false }}{{ end }}
{{- end }}
{{- range .selector.matchExpressions }}
  {{- $exists := hasKey $.labels .key }}
  {{- $isIn := and $exists (has (get $.labels .key) (.values | default list)) }}
  {{- if not (get (dict "In" $isIn "NotIn" (not $isIn) "Exists" $exists "DoesNotExist" (not $exists)) .operator) }}{{ $matches = false }}{{ end }}
{{- end }}
{{- if $matches }}true{{ end }}
{{- end }}
