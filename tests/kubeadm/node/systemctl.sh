#!/usr/bin/env bash
# Replaces systemd for kubeadm, which only starts and stops the kubelet. The flags are those of the unit in kubeadm's packages.
set -euo pipefail

stop() {
  [ -e /run/kubelet.pid ] || return 0
  while kill "$(cat /run/kubelet.pid)" 2>/dev/null; do sleep 0.2; done
  rm /run/kubelet.pid
}

start() {
  # shellcheck disable=SC1091 # kubeadm writes it
  . /var/lib/kubelet/kubeadm-flags.env
  # shellcheck disable=SC2086 # a list of flags
  setsid kubelet --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --kubeconfig=/etc/kubernetes/kubelet.conf \
    --config=/var/lib/kubelet/config.yaml --cgroup-root="/$GROUP" $KUBELET_KUBEADM_ARGS >>"$LAB/log/kubelet.log" 2>&1 </dev/null &
  echo $! >/run/kubelet.pid
}

case "$*" in
  "stop kubelet") stop ;;
  "start kubelet" | "restart kubelet") stop; start ;;
  daemon-reload | "status kubelet" | "is-enabled kubelet") ;;
  *) echo "Loaded: not-found"; exit 1 ;;
esac
