apiVersion: v2
name: holdfast
description: Holdfast, an etcd replacement, as a cluster that replaces lost members automatically
type: application
version: 0.2.1
appVersion: 0.2.1
kubeVersion: ">=1.27.0-0"
