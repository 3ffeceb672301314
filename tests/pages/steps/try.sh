# Hidden steps of try.md.
# shellcheck shell=bash

# Writes keys as Kubernetes names them. One has old revisions.
write_objects() {
  local name
  for name in web-1 web-2 web-3; do
    etcdctl put "/registry/pods/shop/$name" "$(printf '%04000d' 0)"
    etcdctl put /registry/leases/kube-node-lease/node-1 "$(printf '%0500d' 0)"
  done
  etcdctl put /registry/configmaps/shop/settings "$(printf '%09000d' 0)"
}

# Compares the hash and the revision in the last output with those of etcdutl.
has_hash_of_etcd() {
  last_output | grep -F ", $(tail -n 1 etcd-hash | cut -d , -f 1,2)"
}

# Starts a member with the flags that envtest gives etcd, and waits for the same health check.
start_like_envtest() (
  local url=http://127.0.0.1:32379
  metastore --listen-peer-urls=http://localhost:0 --data-dir="$(mktemp -d)" \
    --advertise-client-urls=$url --listen-client-urls=$url --unsafe-no-fsync=true &
  wait_until curl --silent --fail $url/health
  kill $!
)
