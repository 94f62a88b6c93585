apiVersion: v2
name: synod
description: A strongly consistent key-value store with etcd's v3 API, in one Kubernetes cluster or over several regions
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.30.0-0"
keywords: [etcd, key-value, paxos]
