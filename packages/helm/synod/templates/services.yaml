# For clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "synod.name" . }}
  labels: {{- include "synod.labels" . | nindent 4 }}
spec:
  selector: {{- include "synod.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: metrics, port: 2381}
---
# Gives each member a name, also before it is ready: members must find each other to become so.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "synod.fullname" . }}-members
  labels: {{- include "synod.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "synod.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379}
    - {name: peer, port: 2380}
