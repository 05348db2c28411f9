apiVersion: v2
name: taranis
description: A Taranis cluster, which implements Aeron Cluster
type: application
version: 0.6.0
appVersion: "0.3.0"
# Pods have their ordinal as a label since this version.
kubeVersion: ">=1.28.0-0"
keywords: [aeron, messaging, raft, low-latency]
