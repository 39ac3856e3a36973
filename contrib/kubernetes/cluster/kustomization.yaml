# Three members: kubectl apply -k contrib/kubernetes/cluster
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - networkpolicy.yaml
  - services.yaml
  - statefulset.yaml
