{{- if gt (int .Values.replicas) 0 }}
{{- $peerSecret := include "synod.peerSecret" . }}
# Fails if the running members could not work with pods of the new values.
# Removes members while their pods still run: the StatefulSet stops them all at once, which could cost the quorum.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "synod.fullname" . }}-scale
  labels: {{- include "synod.labels" . | nindent 4 }}
  annotations:
    {{- if and (has "peers" .Values.decided.generated) (not .Values.decided.peersData) }}
    # This upgrade creates the Secret, after the hook would have needed it.
    helm.sh/hook: pre-rollback
    {{- else }}
    helm.sh/hook: pre-upgrade,pre-rollback
    {{- end }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 1
  template:
    metadata:
      labels: {{- include "synod.hookSelector" . | nindent 8 }}
        {{- range $name, $value := .Values.commonLabels }}
        {{ $name | quote }}: {{ $value | quote }}
        {{- end }}
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: scale
          image: {{ include "synod.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- $args := list "scale" (include "synod.initialCluster" .) (print "--initial-cluster-token=" (include "synod.token" .)) "--if-running" }}
          {{- /* The first surplus pod reveals a larger cluster, even if the pods that stay are down. */}}
          {{- $next := include "synod.host" (dict "pod" (printf "%s-%d" (include "synod.fullname" .) (int .Values.replicas)) "root" .) }}
          {{- $args = append $args (printf "--also-ask=%s://%s:2380" (include "synod.peerScheme" .) $next) }}
          {{- $args = append $args (print "--protocol=" .Values.protocol) }}
          {{- if not (include "synod.automatic" .) }}
          {{- $args = append $args "--check-only" }}
          {{- end }}
          {{- if $peerSecret }}
          {{- $args = concat $args (list "--peer-cert-file=/tls/peer/tls.crt" "--peer-key-file=/tls/peer/tls.key" "--peer-trusted-ca-file=/tls/peer/ca.crt") }}
          {{- end }}
          args: {{ toJson $args }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
      {{- with $peerSecret }}
          volumeMounts:
            - {name: peer-tls, mountPath: /tls/peer, readOnly: true}
      volumes:
        - {name: peer-tls, secret: {secretName: {{ . | quote }}}}
      {{- end }}
{{- end }}
