# Hidden steps of return-to-etcd.md: those of migration.md.
# shellcheck shell=bash disable=SC1091 # the path is that on the hosts
. /.pages/steps/migration.sh
