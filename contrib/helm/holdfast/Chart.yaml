apiVersion: v2
name: holdfast
description: A cluster of Holdfast, a replacement for etcd, that replaces lost members and scales by itself
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.27.0-0"
