# shellcheck shell=bash disable=SC2154 # the directories are set in common.sh
# The lab's persistent volumes: a provisioner, or a fixed set for `make demo` and `make test`.

provide_volumes() {
  if [[ $has_fixed_volumes == no ]]; then
    start_provisioner
  elif [[ ! -e $provisioner ]]; then
    create_fixed_volumes
  fi
}

# The control plane runs the provisioner once this link exists. A claim would still prefer an unused fixed volume.
start_provisioner() {
  [[ ! -e $provisioner ]] || return 0
  build_provisioner
  ln -s "$(components_dir)/local-path-provisioner" "$provisioner"
  kubectl get pv --output jsonpath='{range .items[?(@.status.phase=="Available")]}{.metadata.name}{"\n"}{end}' |
    while read -r volume; do kubectl delete pv "$volume" > /dev/null; done
}

# A used volume keeps its data and is never bound again, so each call adds new ones.
create_fixed_volumes() {
  local zone number
  for zone in "${zones[@]}"; do
    for number in "$EPOCHSECONDS"-{1..4}; do
      install -d -m 777 "$(machine_dir "$zone")/volumes/fixed-$number"
      cat << END
---
apiVersion: v1
kind: PersistentVolume
metadata:
  name: fixed-$zone-$number
spec:
  storageClassName: local-path
  accessModes: [ReadWriteOnce]
  capacity: {storage: 100Gi}
  hostPath: {path: /run/lab/volumes/fixed-$number}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions:
        - {key: topology.kubernetes.io/zone, operator: In, values: [$zone]}
END
    done
  done | kubectl apply --filename - > /dev/null
}
