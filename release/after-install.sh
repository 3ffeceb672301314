#!/bin/sh
# Creates the service's user. Does not start or restart the service: it has to be configured first, and the members of a cluster
# must restart one at a time.
set -e
if command -v systemd-sysusers >/dev/null; then systemd-sysusers metastore.conf; fi
if [ -d /run/systemd/system ]; then systemctl daemon-reload; fi
