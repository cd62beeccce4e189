# A kind cluster with one node in each of three zones, for the operator's demo:
#
#   kind create cluster --config e2e/demo/kind.yaml
#   make demo CONTEXT=kind-zab
#   kind delete cluster --name zab
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
name: zab
nodes:
  - role: control-plane
  - role: worker
    labels:
      topology.kubernetes.io/zone: zone-a
  - role: worker
    labels:
      topology.kubernetes.io/zone: zone-b
  - role: worker
    labels:
      topology.kubernetes.io/zone: zone-c
