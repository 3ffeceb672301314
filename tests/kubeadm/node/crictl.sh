#!/usr/bin/env bash
# Replaces `crictl pull IMAGE` and the registry: imports the archive of the image.
set -euo pipefail
[ "$1" = pull ]
ctr --namespace k8s.io images import "$IMAGES/${2//\//_}.tar"
