#!/usr/bin/env bash
# Stops the lab and deletes its state. The logs remain until the next start.
set -euo pipefail
. "$(dirname "$0")/lab.sh"
. "$here/machine.sh"

for worker in "$LAB"/workers/worker-*; do
  if [ -d "$worker" ]; then "$here/worker.sh" off "${worker##*/}"; fi
done
halt_node
ip link delete "$LINK" 2>/dev/null || true
rm -rf "${LAB:?}"/{run,var,volumes,workers,configuration,init.pid,init.namespace}
