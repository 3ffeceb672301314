#!/bin/bash
# The entry point of etcd's image. kubeadm 1.33 sets experimental flags that etcd 3.7 does not have.
flags=()
for flag; do [[ "$flag" == --experimental-* ]] || flags+=("$flag"); done
exec etcd-reference "${flags[@]}"
