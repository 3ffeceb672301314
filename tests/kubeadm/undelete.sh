# Sourced after workload.sh. Brings back deleted namespaces with the commands of docs/en/deleted-objects.md.
# shellcheck disable=SC2154 # environment.sh sets root
MAX_UNDELETE_SECONDS=600

# create_shop NAMESPACE: creates a pod with a password and a retained volume.
create_shop() {
  kubectl create namespace "$1"
  kubectl create secret generic password --namespace="$1" --from-literal=password=secret
  kubectl create --namespace="$1" --filename=- <<END
apiVersion: v1
kind: PersistentVolume
metadata: { name: $1 }
spec:
  accessModes: [ReadWriteOnce]
  capacity: { storage: 1Gi }
  claimRef: { namespace: $1, name: data-db-0 }
  hostPath: { path: /var/lib/$1, type: DirectoryOrCreate }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db }
spec:
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
      - { name: db, image: "lab/init:1", envFrom: [{ secretRef: { name: password } }], volumeMounts: [{ name: data, mountPath: /data }] }
  volumeClaimTemplates:
  - { metadata: { name: data }, spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } } }
END
  expect_shop "$1"
}

expect_shop() {
  eventually "the pod of $1" kubectl wait statefulset db --namespace="$1" --for=jsonpath='{.status.readyReplicas}'=1
  [ "$(shop_field "$1" pvc/data-db-0 spec.volumeName)" = "$1" ] || die "$1 has another volume"
  [ "$(shop_field "$1" secret/password data.password)" = c2VjcmV0 ] || die "$1 has another password"
}

shop_field() { kubectl get "$2" --namespace="$1" --output=jsonpath="{.$3}"; }

undelete_namespace() {
  create_shop shop
  kubectl delete namespace shop --wait=false
  eventually "shop to be deleted" kubectl wait namespace shop --for=delete
  etcdctl cp1 compact "$(etcdctl cp1 get none --write-out=fields | sed -n 's/"Revision" : //p')"
  follow_page shop serve start connect look plan undelete clean
  expect_shop shop
}

# A finalizer of the pod keeps the namespace Terminating, and its other objects alive.
stop_deletion() {
  local uid
  create_shop stuck
  uid="$(shop_field stuck secret/password metadata.uid)"
  kubectl patch pod db-0 --namespace=stuck --patch='{ "metadata": { "finalizers": ["example.com/wait"] } }'
  kubectl delete namespace stuck --wait=false
  eventually "the deletion of the pod" kubectl wait pod db-0 --namespace=stuck --for=jsonpath='{.metadata.deletionTimestamp}'
  follow_page stuck serve stop-deletion start connect undelete clean
  kubectl patch pod db-0 --namespace=stuck --patch='{ "metadata": { "finalizers": null } }'
  expect_shop stuck
  [ "$(shop_field stuck secret/password metadata.uid)" = "$uid" ] || die "the Secret of stuck was deleted"
}

# follow_page NAMESPACE BLOCK...: finds the revision like a reader, and runs these blocks in the same shell.
follow_page() {
  local page="$root/docs/en/deleted-objects.md" began="$EPOCHSECONDS" script block
  # The default reserve would need a share of the test machine's disk.
  script="$(page_block "$page" variables)
    namespace=$1 backups+=' --reserve-bytes 1Gi'
    until $(page_block "$page" find) | grep 'the namespace $1' >found; do sleep 2; done
    revision=\$(awk '{ print \$3 }' found)"
  for block in "${@:2}"; do script+=$'\n'"$(page_block "$page" "$block")"; done
  on cp1 timeout "$MAX_UNDELETE_SECONDS" bash -euc "$script" || die "the commands of $page have failed; logs are in $STATE/log"
  echo "soak: the commands of deleted-objects.md for the namespace $1 took $((EPOCHSECONDS - began)) s"
  eventually "the second API server to stop" on cp1 sh -c '! pgrep -f "secure-port=1644[3]"'
}
