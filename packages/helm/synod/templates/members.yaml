{{- $backup := .Values.backup | default dict -}}
{{- $restore := .Values.restore | default dict -}}
{{- $hasBucket := or $backup.url $restore.url -}}
{{- $backupKey := and $hasBucket $backup.keySecret -}}
{{- $restoreKey := and $restore.url $restore.keySecret -}}
{{- $witness := .Values.witness | default dict -}}
{{- $witnessTls := and $witness.url $witness.tlsSecret -}}
{{- $auth := .Values.auth | default dict -}}
{{- $passwordSecret := include "synod.passwordSecret" . -}}
{{- $peerSecret := include "synod.peerSecret" . -}}
{{- if and $witness.url (ne .Values.protocol "raft") }}{{ fail "witness.url needs protocol=raft" }}{{ end -}}
{{- if and $restore.url (ne .Values.protocol "raft") }}{{ fail "restore.url needs protocol=raft" }}{{ end -}}
{{- if and $restore.url .Release.IsInstall (ne .Values.clusterState "new") }}{{ fail "restore.url needs clusterState=new" }}{{ end -}}
{{- if and $restore.revision $restore.time }}{{ fail "set either restore.revision or restore.time" }}{{ end -}}
{{- if .Release.IsUpgrade }}{{ include "synod.checkUpgrade" . }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "synod.name" . }}
  labels: {{- include "synod.labels" . | nindent 4 }}
    {{- with include "synod.missingSecrets" . }}
    # This label is invalid on purpose. The API server refuses the StatefulSet and shows the text, so no open cluster is created, and a
    # running one is not changed. The chart can still be rendered to inspect or lint it.
    synod/error: {{ . | quote }}
    {{- end }}
  annotations:
    # Distinguishes several copies of this chart in one release, whatever their names are.
    synod/chart-path: {{ .Template.BasePath | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "synod.fullname" . }}-members
  # A member is ready only with a majority, so the first must not be waited for.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "synod.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "synod.podLabels" . | nindent 8 }}
      annotations:
        {{- $scraping := dict "prometheus.io/scrape" "true" "prometheus.io/port" "2381" }}
        {{- range $name, $value := mergeOverwrite $scraping (.Values.podAnnotations | default dict) }}
        {{ $name | quote }}: {{ $value | quote }}
        {{- end }}
    spec:
      # Variables of other services must not look like etcd's.
      enableServiceLinks: false
      {{- if $witness.url }}
      # A member that decides alone waits for its peer before it stops.
      terminationGracePeriodSeconds: 330
      {{- end }}
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ . | quote }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise each new pod opens all existing files to the group.
        fsGroupChangePolicy: OnRootMismatch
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
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "synod.selector" . | nindent 20 }}
      containers:
        - name: synod
          image: {{ include "synod.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          env:
            - name: POD
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with list (and $hasBucket $backup.credentialsSecret) (and $witness.url $witness.credentialsSecret) | compact | uniq }}
          envFrom:
            {{- range . }}
            - secretRef: {name: {{ . | quote }}}
            {{- end }}
          {{- end }}
          args:
            - serve
            - --name=$(POD)
            - --data-dir=/var/lib/synod/data
            - --protocol={{ .Values.protocol }}
            - --listen-client-urls={{ include "synod.clientScheme" . }}://0.0.0.0:2379
            - --advertise-client-urls={{ include "synod.clientScheme" . }}://{{ include "synod.host" (dict "pod" "$(POD)" "root" .) }}:2379
            - --listen-peer-urls={{ include "synod.peerScheme" . }}://0.0.0.0:2380
            - --initial-advertise-peer-urls={{ include "synod.peerScheme" . }}://{{ include "synod.host" (dict "pod" "$(POD)" "root" .) }}:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-cluster={{ include "synod.initialCluster" . }}
            - --initial-cluster-state={{ .Values.clusterState }}
            {{- if include "synod.automatic" . }}
            - --auto-replace
            - --auto-scale
            {{- else }}
            - --initial-cluster-founder={{ include "synod.fullname" . }}-0
            {{- end }}
            - --initial-cluster-token={{ include "synod.token" . }}
            {{- if $passwordSecret }}
            - --root-password-file=/auth/password
            {{- end }}
            {{- if .Values.tls.clientSecret }}
            - --cert-file=/tls/client/tls.crt
            - --key-file=/tls/client/tls.key
            - --trusted-ca-file=/tls/client/ca.crt
            - --client-cert-auth
            {{- end }}
            {{- if $peerSecret }}
            - --peer-cert-file=/tls/peer/tls.crt
            - --peer-key-file=/tls/peer/tls.key
            - --peer-trusted-ca-file=/tls/peer/ca.crt
            - --peer-client-cert-auth
            {{- if include "synod.automatic" . }}
            # New pods and the hook connect from addresses that no member has.
            - --peer-skip-client-san-verification
            {{- end }}
            {{- end }}
            {{- with $witness.url }}
            - {{ print "--witness-url=" . | quote }}
            - --witness-stop-timeout=5m
            {{- end }}
            {{- if $witnessTls }}
            - --witness-cert-file=/tls/witness/tls.crt
            - --witness-key-file=/tls/witness/tls.key
            - --witness-trusted-ca-file=/tls/witness/ca.crt
            {{- end }}
            {{- if $backup.url }}
            {{- $flags := dict "backup-url" $backup.url "backup-interval" $backup.interval "backup-retention" $backup.retention }}
            {{- include "synod.flags" $flags | trim | nindent 12 }}
            {{- end }}
            {{- if $restore.url }}
            {{- $flags := dict "restore-bump-revision" $restore.bumpRevision }}
            {{- range list "url" "revision" "time" "cluster" "branch" }}
            {{- $_ := set $flags (print "restore-" .) (get $restore .) }}
            {{- end }}
            {{- include "synod.flags" $flags | trim | nindent 12 }}
            {{- end }}
            {{- if $restoreKey }}
            - --restore-key-file=/restore/key
            {{- end }}
            {{- if $backupKey }}
            - --backup-key-file=/backup/key
            {{- end }}
            {{- range .Values.extraFlags }}
            - {{ . | quote }}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          {{- if semverCompare ">=1.30.0-0" .Capabilities.KubeVersion.Version }}
          # Nodes route new connections to a deleted pod until they learn of the deletion.
          lifecycle:
            preStop:
              sleep: {seconds: 5}
          {{- end }}
          # The time to read a large data directory. Not /readyz: a learner, or a member without a majority, is alive and not ready.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            # Ten minutes, or a day for a download.
            failureThreshold: {{ if $restore.url }}17280{{ else }}120{{ end }}
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
          # A member is not ready while its peer decides alone, so a rolling update never stops that peer.
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/synod}
            {{- if $passwordSecret }}
            - {name: root-password, mountPath: /auth, readOnly: true}
            {{- end }}
            {{- if .Values.tls.clientSecret }}
            - {name: client-tls, mountPath: /tls/client, readOnly: true}
            {{- end }}
            {{- if $peerSecret }}
            - {name: peer-tls, mountPath: /tls/peer, readOnly: true}
            {{- end }}
            {{- if $backupKey }}
            - {name: backup-key, mountPath: /backup, readOnly: true}
            {{- end }}
            {{- if $restoreKey }}
            - {name: restore-key, mountPath: /restore, readOnly: true}
            {{- end }}
            {{- if $witnessTls }}
            - {name: witness-tls, mountPath: /tls/witness, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      {{- if or .Values.tls.clientSecret $peerSecret $backupKey $restoreKey $witnessTls $passwordSecret .Values.extraVolumes }}
      volumes:
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- with $passwordSecret }}
        - name: root-password
          secret:
            secretName: {{ . | quote }}
            items: [{key: {{ and $auth.rootPasswordSecret $auth.rootPasswordKey | default "password" | quote }}, path: password}]
        {{- end }}
        {{- with $witnessTls }}
        - {name: witness-tls, secret: {secretName: {{ . | quote }}}}
        {{- end }}
        {{- with $restoreKey }}
        - {name: restore-key, secret: {secretName: {{ . | quote }}}}
        {{- end }}
        {{- with $backupKey }}
        - {name: backup-key, secret: {secretName: {{ . | quote }}}}
        {{- end }}
        {{- with .Values.tls.clientSecret }}
        - {name: client-tls, secret: {secretName: {{ . | quote }}}}
        {{- end }}
        {{- with $peerSecret }}
        - {name: peer-tls, secret: {secretName: {{ . | quote }}}}
        {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ ternary "" . (eq . "-") | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
