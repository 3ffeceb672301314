# The set-ups and hidden steps of the operator's pages. pages.sh gives these functions to the shell
# of each page. A command that fails ends its function.
# shellcheck shell=bash disable=SC2154 # pages.sh sets charts

# The charts of this checkout take the place of the published ones, in every version.
helm() { command helm "${@/#oci:\/\/ghcr.io\/metastore-io\/charts/$charts}"; }

# The runner calls this. Each page checks its own result.
after_page() { :; }

# wait_until COMMAND...: repeats a command until it succeeds. The step's time limit ends it.
wait_until() {
  until "$@"; do sleep 1; done
}

# wait_for OBJECT CONDITION
wait_for() { kubectl wait "$1" --for="condition=$2" --timeout=10m; }

# has_value KEY VALUE
has_value() {
  local value
  value="$(etcdctl get "$1" --print-value-only)" && [ "$value" = "$2" ]
}

# Waits until the operator has nothing left to do, and orders-0 leads, as in the pages' outputs.
settle() {
  wait_for metastorecluster/orders Progressing=false
  kubectl metastore move-leader orders orders-0
}

# node_of POD, zone_of POD
node_of() { kubectl get pod "$1" --output jsonpath='{.spec.nodeName}'; }
zone_of() {
  kubectl get node "$(node_of "$1")" \
    --output jsonpath='{.metadata.labels.topology\.kubernetes\.io/zone}'
}

# Set-ups

set_up_operator() {
  helm install metastore-operator "$charts/metastore-operator" --namespace metastore \
    --set replicas=1 --wait
  kubectl config set-context --current --namespace metastore
}

# The cluster of operator.md, with the key `greeting`.
set_up_cluster() {
  set_up_operator
  kubectl apply --filename - <<END
apiVersion: metastore.io/v1beta1
kind: MetaStoreCluster
metadata: { name: orders }
spec: { version: 0.1.0 }
END
  wait_for metastorecluster/orders Ready
  connect
  wait_until etcdctl put greeting hello
}

# That cluster with the schedule of backups.md, and its first backup.
set_up_backups() {
  start_s3
  set_up_cluster
  kubectl create secret generic backups \
    --from-literal=accessKeyId=ACCESS_KEY_ID --from-literal=secretAccessKey=SECRET_ACCESS_KEY
  use_local_s3
  kubectl apply --filename - <<END
apiVersion: metastore.io/v1beta1
kind: MetaStoreBackupSchedule
metadata: { name: orders-nightly }
spec:
  clusterName: orders
  schedule: "0 3 * * *"
  continuous: { intervalSeconds: 10 }
  destination:
    s3: { bucket: backups, path: orders, region: eu-central-1, credentialsSecretName: backups }
END
  wait_for_archive
}

# The operator, and an etcd with mutual TLS and the key `greeting`.
set_up_etcd() {
  local key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
  set_up_operator
  openssl req -x509 "${key[@]}" -subj /CN=ca -keyout ca.key -out ca.crt
  openssl req -x509 "${key[@]}" -subj /CN=etcd -keyout client.key -out client.crt \
    -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE \
    -addext subjectAltName=DNS:etcd.metastore.svc,IP:127.0.0.1
  kubectl create secret generic etcd --from-file=ca.crt,client.crt,client.key
  kubectl apply --filename - <<END
apiVersion: v1
kind: Pod
metadata: { name: etcd, labels: { app: etcd } }
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: etcd
      image: lab/etcd:1
      args:
        - --data-dir=/tmp/etcd
        - --listen-client-urls=https://0.0.0.0:2379
        - --advertise-client-urls=https://etcd.metastore.svc:2379
        - --cert-file=/tls/client.crt
        - --key-file=/tls/client.key
        - --trusted-ca-file=/tls/ca.crt
        - --client-cert-auth
      volumeMounts: [{ name: tls, mountPath: /tls }]
  volumes: [{ name: tls, secret: { secretName: etcd } }]
END
  kubectl expose pod etcd --port 2379
  wait_for pod/etcd Ready
  wait_until kubectl exec etcd -- etcdctl --endpoints=https://127.0.0.1:2379 --cacert=/tls/ca.crt \
    --cert=/tls/client.crt --key=/tls/client.key put greeting hello
}

# Clients

# connect [CLUSTER] [SECRET]: points etcdctl to a cluster, as operator.md does.
connect() {
  local cluster="${1:-orders}" file
  for file in ca.crt tls.crt tls.key; do
    kubectl get secret "${2:-$cluster-client-tls}" \
      --output go-template="{{ index .data \"$file\" | base64decode }}" >$file
  done
  export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379
  export ETCDCTL_CACERT=$PWD/ca.crt ETCDCTL_CERT=$PWD/tls.crt ETCDCTL_KEY=$PWD/tls.key

  stop_forwarding
  kubectl port-forward "service/$cluster" 2379 >forwarding.log 2>&1 &
  forwarding=$!
  wait_until grep -q Forwarding forwarding.log
}

stop_forwarding() {
  [ -n "${forwarding:-}" ] || return 0
  # It has already exited if its pod has.
  kill "$forwarding" || true
  wait "$forwarding" || true
  rm forwarding.log
  forwarding=""
}

expect_limited_access() {
  local error
  connect orders shop-tls
  has_value /shop/greeting hello
  error="$(etcdctl put /elsewhere hello 2>&1 || true)"
  grep 'etcdserver: permission denied' <<<"$error"
}

write_old_revisions() {
  local round
  connect
  for round in $(seq 20); do etcdctl put /shop/counter "$round"; done
}

# Backups

# Starts a real S3 server, whose access key is the placeholder of the pages. Each directory in its
# first volume is a bucket.
start_s3() {
  kubectl apply --namespace metastore --filename - <<END
apiVersion: v1
kind: Pod
metadata: { name: s3, labels: { app: s3 } }
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: s3
      image: lab/versitygw:1
      args: [--port=:7070, --region=eu-central-1, --health=/health, posix, --sidecar=/meta, /data]
      env:
        - { name: ROOT_ACCESS_KEY, value: ACCESS_KEY_ID }
        - { name: ROOT_SECRET_KEY, value: SECRET_ACCESS_KEY }
      readinessProbe: { httpGet: { path: /health, port: 7070 }, periodSeconds: 2 }
      volumeMounts:
        - { name: data, mountPath: /data }
        - { name: bucket, mountPath: /data/backups }
        - { name: meta, mountPath: /meta }
  volumes:
    - { name: data, emptyDir: {} }
    - { name: bucket, emptyDir: {} }
    - { name: meta, emptyDir: {} }
END
  kubectl expose pod s3 --namespace metastore --port 7070
}

# The pages name no endpoint, so that of the Secret applies.
use_local_s3() {
  wait_for pod/s3 Ready
  kubectl patch secret backups \
    --patch '{"stringData":{"AWS_ENDPOINT_URL":"http://s3.metastore.svc.cluster.local:7070"}}'
}

first_backup() {
  kubectl get metastorebackups --selector metastore.io/schedule \
    --output jsonpath='{.items[0].metadata.name}'
}

wait_for_archive() {
  wait_until first_backup
  wait_for "metastorebackup/$(first_backup)" Ready
  wait_for "metastorebackup/$(first_backup)" Continuous
}

# Writes a key after the backup, and deletes it after the time that `time_before_mistake` prints.
make_a_mistake() {
  local revision
  etcdctl put /orders/1 paid
  # A restore counts in whole seconds.
  sleep 2
  date '+%F %T' >time-before-mistake
  sleep 2
  etcdctl del /orders/1
  etcdctl put greeting newest
  revision="$(etcdctl get greeting --write-out=fields | sed -n 's/^"Revision" : //p')"
  wait_until has_archived "$revision"
}

has_archived() {
  local uid
  uid="$(kubectl get "metastorebackup/$(first_backup)" --output jsonpath='{.metadata.uid}')"
  kubectl logs "job/changes-$uid" | grep -E "revision[^0-9]*$1\\b"
}

time_before_mistake() { cat time-before-mistake; }

# Prints a value for `newest` that passes over the backup which the page has taken by hand.
newest_scheduled_backup() {
  echo "{ clusterName: orders, before: \"$(date --date "$(time_before_mistake)" +%FT%TZ)\" }"
}

# The cluster has the data from before `make_a_mistake`.
expect_the_backup() {
  connect
  has_value greeting hello
  has_value /orders/1 ""
}

hibernate() {
  kubectl patch metastorecluster orders --type merge --patch '{"spec":{"hibernated":true}}'
  kubectl wait pods --selector metastore.io/cluster=orders,apps.kubernetes.io/pod-index \
    --for=delete --timeout=5m
}

# Only the operator, the bucket and its access key remain.
lose_everything() {
  stop_forwarding
  kubectl delete metastore --all --cascade=foreground
  kubectl delete pvc --all
}

# Failures

# Only orders-2 keeps its data, which includes `greeting`.
lose_two_volumes() {
  stop_forwarding
  wait_until is_up_to_date orders-2
  # One command deletes all: the operator would move members away from terminating claims.
  kubectl delete pvc/data-orders-0 pvc/data-orders-1 pod/orders-0 pod/orders-1 --now
  wait_for metastorecluster/orders QuorumLost
}

is_up_to_date() {
  kubectl get --raw "/api/v1/namespaces/metastore/pods/$1:2381/proxy/metrics" |
    grep -x 'etcd_debugging_mvcc_keys_total 1'
}

is_halted() {
  kubectl get metastorecluster orders --output yaml | grep 'reason: MemberHalted'
}
