#!/usr/bin/env bash
# Creates ConfigMaps one after another, and prints the Unix time, the HTTP status and the name of each attempt:
#   writer.sh URL TOKEN
set -u
for ((number = 1; ; number++)); do
  status="$(curl --silent --max-time 5 --cacert /etc/kubernetes/pki/ca.crt --oauth2-bearer "$2" --output /dev/null \
    --write-out '%{http_code}' --json "{\"metadata\": {\"name\": \"write-$number\"}}" "$1/api/v1/namespaces/default/configmaps")"
  echo "$EPOCHSECONDS $status write-$number"
  sleep 0.5
done
