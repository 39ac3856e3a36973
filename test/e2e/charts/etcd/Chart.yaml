# Stands in for Bitnami's chart: the same names, labels, variables and paths, but plain etcd without scripts.
apiVersion: v2
name: etcd
version: 12.0.18
