module metastore.io/tests/kubernetes/provisioner

go 1.26.0
