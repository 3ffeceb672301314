# Sourced by the shell of scripts/test-pages.sh, in its namespaces. Runs the commands of docs/en/etcd-backups.md beside an etcd that
# requires client certificates as kubeadm's does, and checks the data directory that they restore.
#
# The directories of the page are below node/ here, and the time to restore is the last one of the backups.
# shellcheck shell=bash disable=SC1091,SC2016 # the page is extracted at run time, and expands the new time itself

# The default reserve would need a share of this machine's disk.
mkdir node
mount -t tmpfs -o size=2g tmpfs node
pki=node/etc/kubernetes/pki/etcd
mkdir -p $pki node/var/lib

new_certificate() {
  local name="$1"; shift
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj "/CN=$name" -keyout "$pki/$name.key" -out "$pki/$name.crt" "$@"
}
new_certificate ca
for name in server healthcheck-client; do
  new_certificate $name -CA $pki/ca.crt -CAkey $pki/ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:127.0.0.1
done

start_etcd() {
  etcd --name cp1 --data-dir "$1" --listen-client-urls https://127.0.0.1:2379 --advertise-client-urls https://127.0.0.1:2379 \
    --cert-file $pki/server.crt --key-file $pki/server.key --trusted-ca-file $pki/ca.crt --client-cert-auth 2>>etcd-of-node.log &
  etcd=$!
}
call_etcd() {
  etcdctl --endpoints https://127.0.0.1:2379 --command-timeout 60s --dial-timeout 60s \
    --cacert $pki/ca.crt --cert $pki/healthcheck-client.crt --key $pki/healthcheck-client.key "$@"
}
last_time() {
  until metastore snapshot status node/var/lib/etcd-backups | tail -n 1 | cut -d , -f 3 | grep .; do sleep 0.2; done
}

start_etcd node/var/lib/etcd
call_etcd put color blue
sed -i -E 's# /var/lib/# node/var/lib/#; s#=/etc/#=node/etc/#; s#--until-time 20m#--until-time $(last_time)#' ../docs/en/etcd-backups.md
# shellcheck source=/dev/null
. ../docs/en/etcd-backups.md
backup=$!
kill $backup; wait $backup || true
kill $etcd; wait $etcd || true

start_etcd node/var/lib/etcd-restored
[ "$(call_etcd get color --print-value-only)" = blue ]
kill $etcd; wait $etcd || true
rm state.db
