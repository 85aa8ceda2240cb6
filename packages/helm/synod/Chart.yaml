apiVersion: v2
name: synod
description: A replicated key-value store that speaks the etcd v3 API
type: application
version: 0.7.0
appVersion: 0.7.0
