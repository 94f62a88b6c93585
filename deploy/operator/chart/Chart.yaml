apiVersion: v2
name: synod-operator
description: Upgrades, members, keyspaces and evictions for the Synod nodes of one namespace
type: application
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.30.0-0"
keywords: [etcd, key-value, operator]
