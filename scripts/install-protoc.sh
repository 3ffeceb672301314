#!/usr/bin/env bash
# Installs protoc, which the build of the etcd-client crate needs; the client SDK and the conformance tests use this crate.
set -euo pipefail
. "$(dirname "$0")/environment.sh"

# protoc must find the definitions of protobuf's own types, which are in the second package.
[ -n "${PROTOC:-}" ] || protoc --descriptor_set_out=/dev/null google/protobuf/descriptor.proto 2>/dev/null ||
  install_packages "the etcd-client crate" protobuf-compiler libprotobuf-dev
