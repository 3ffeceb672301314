# `make help` lists the targets: it prints the comments that begin with `##`.

CARGO := scripts/cargo.sh
E2E_CASES := tls:: members::a_dead_leader scaling:: spec_changes::a_change backup::a_backup_on_a_volume \
	quorum_recovery:: charts::the_
CONFORMANCE_ROCKSDB := METASTORE_TARGETS=rocksdb METASTORE_SIZES=1 tests/conformance/run.sh
# These cases need user namespaces, which some systems allow only to root.
DNS_CASES := discovery::dns::

SHELL := /bin/bash

.PHONY: $(shell sed -n 's/^\#\# \([a-z0-9-]*\): .*/\1/p' Makefile)

### Build

## run: start a member on 127.0.0.1:2379 with data in ./default.etcd; ENGINE=memory builds it without RocksDB, ARGS are its flags
run:
	@scripts/run.sh $(ARGS)

## etcdctl: build etcd's client, and install it next to cargo; keeps an existing one
etcdctl:
	@scripts/install-etcdctl.sh

## build: build the optimised server binary, and print its path; PGO=1 builds the last commit as a release does, with a profile
build:
ifeq ($(PGO),1)
	@release/member.sh
else ifneq ($(filter-out 0,$(PGO)),)
	$(error PGO must be 0 or 1, not $(PGO))
else ifneq ($(RELEASE_PROFILE),)
	$(error RELEASE_PROFILE needs PGO=1)
else
	@$(CARGO) build --release --package metastore
	@. scripts/environment.sh && echo "$$CARGO_TARGET_DIR/release/metastore"
endif

## crds: generate crds/, its copy in the operator's chart, docs/*/reference.md and the schema of charts/metastore from operator/crd
crds:
	@$(CARGO) run --quiet --manifest-path operator/Cargo.toml --package metastore-crd --example crds
	@$(CARGO) run --quiet --manifest-path operator/Cargo.toml --package metastore-crd --example reference
	@rm -rf charts/metastore-operator/files && cp -r crds charts/metastore-operator/files

## manifests: render manifests/ from the operator's chart
manifests:
	@scripts/manifests.sh

## commands: generate docs/*/commands.md from the help of metastore and of the kubectl plugin
commands:
	@UPDATE_EXPECT=1 scripts/test-units.sh kubectl-metastore the_help_is_unchanged
	@UPDATE_EXPECT=1 scripts/test-units.sh metastore --test commands_page

## site: build the manual in both languages as a searchable site, in target/site
site:
	@scripts/site/build.sh

## clean: delete what cargo has compiled
clean:
	@. scripts/environment.sh && rm -rf "$$CARGO_TARGET_DIR"

## help: list the targets
help:
	@sed -n 's/^### \(.*\)/\n\1/p; s/^## \([^:]*\): /\1\t/p' Makefile | awk -F '\t' 'NF < 2 { print; next } { printf "  %-22s%s\n", $$1, $$2 }'

### Tier 1: `make test`, unprivileged

## test: run the targets of this tier
test:
	@scripts/phases.sh build-tests unit "simulations cluster-unprivileged conformance-rocksdb"

## build-tests: build the binaries of this tier
build-tests:
	@scripts/build-tests.sh

## unit: run the unit tests of both workspaces; CRATE=mvcc selects one crate, ARGS are passed to `cargo test`
unit:
	@scripts/test-units.sh "$(CRATE)" $(ARGS)

## simulations: run clusters with faults in virtual time, with 30 fixed seeds
simulations:
	@nice -n 5 tests/simulation/run.sh --faults --seeds 1..31

## cluster-unprivileged: test crashes, failovers and snapshot transfers with real processes
cluster-unprivileged:
	@tests/cluster/run.sh --unprivileged

## conformance-rocksdb: compare MetaStore on RocksDB with a real etcd; with three members only where a case needs them
conformance-rocksdb:
	@$(CONFORMANCE_ROCKSDB) --skip=$(DNS_CASES)

### Tier 2: `.ci/run`, which runs tier 1 and these as root

## lint: run the next six targets
lint:
	@scripts/phases.sh documents directions features licenses scripts check

## documents: check that all pages exist in both languages and have no broken links
documents:
	@scripts/check-documents.sh

## directions: check the layering of the crates, and that no crate has an import cycle
directions:
	@scripts/check-directions.sh
	@$(CARGO) run --quiet --locked --package metastore-layout

## features: check that testing a single crate does not rebuild any dependency
features:
	@scripts/check-features.sh

## licenses: check the licences and sources of all dependencies
licenses:
	@scripts/check-licenses.sh

## scripts: test the build scripts, and check all shell scripts, the GitHub workflows, the simulation's injected bugs and the list of fuzzed decoders
scripts:
	@scripts/test-scripts.sh
	@scripts/check-workflows.sh
	@tests/simulation/bugs.sh --check
	@fuzz/run.sh --check

## check: check the formatting, and run clippy; in .ci/run, clippy runs as a part of build-ci
check:
	@scripts/check.sh

## format: check only the formatting
format:
	@scripts/check.sh --format

## build-ci: build the binaries of both tiers
build-ci:
	@scripts/build-tests.sh --ci
	@tests/cluster/run.sh --privileged --build
	@scripts/test-pages.sh --build
	@tests/kubernetes/run.sh --build $(E2E_CASES)

## test-without-root: run `make test` in a user namespace, as a user without privileges who cannot create another one
test-without-root:
	@unshare --user --map-root-user sh -c 'echo 1 >/proc/sys/user/max_user_namespaces && exec "$$@"' sh \
		unshare --user --map-user=1000 --map-group=1000 $(MAKE) --no-print-directory test

## cluster-privileged: test full disks, power failures, memory limits, locked memory and DNS; needs loop devices, FUSE, cgroups and user namespaces
cluster-privileged:
	@tests/cluster/run.sh --privileged
	@scripts/test-units.sh --namespaces
	@$(CONFORMANCE_ROCKSDB) $(DNS_CASES)
	@scripts/test-units.sh metastore --test flags memory_is_locked_with_the_flag

## pages: run the commands of the manual on hosts with systemd, and compare their output; ARGS selects pages
pages:
	@scripts/test-pages.sh $(ARGS)

## e2e: start a real Kubernetes that stores its objects in a member, and test the operator's main features on it
e2e:
	@LAB_STORE="$${LAB_STORE:-member}" E2E_THREADS="$${E2E_THREADS:-5}" tests/kubernetes/run.sh $(E2E_CASES)

## charts: test what the Helm charts render; a part of e2e
charts:
	@tests/charts/run.sh

## operator: lint and test only the operator's workspace; a part of check and unit
operator:
	@scripts/check.sh --operator
	@scripts/test-units.sh --operator

### Tier 3: `make soak`, which takes hours and uses fresh seeds

## soak: run the tests in tests/soak/list.txt, and write results.md next to it; SOAK=<pattern> selects some; resumes after an interruption
soak:
	@tests/soak/run.sh

## coverage: measure the line coverage of the server's unit tests; fails below 80 %
coverage:
	@scripts/coverage.sh

## cost: count the instructions per operation; fails on a 3 % regression against docs/performance/cost.md
cost:
	@benches/cost/run.sh

## cost-update: like cost, and update that page
cost-update:
	@benches/cost/run.sh --update

## conformance: compare MetaStore with a real etcd, for both engines, with one member and three
conformance:
	@tests/conformance/run.sh

## conformance-all: like conformance, with more generated calls and the slow cases, and only four cases at a time
conformance-all:
	@METASTORE_DIFFERENTIAL_SECONDS=300 TEST_THREADS="$${TEST_THREADS:-4}" tests/conformance/run.sh --include-ignored

## cluster: run the cluster tests of both other tiers
cluster:
	@tests/cluster/run.sh

FAULTS ?= --faults
## simulate: run the optimised simulation with ten seeds; SEEDS="--seed 7 --trace" replays one and prints its trace
simulate:
	@$(CARGO) run --quiet --profile simulation --package metastore-simulation --locked -- $(FAULTS) $(SEEDS)

## apiserver: test kube-apiserver 1.34 and 1.37 on MetaStore
apiserver:
	@tests/apiserver/run.sh

## kubeadm: switch three nodes of the real kubeadm to MetaStore, upgrade them, and return to etcd; needs root
kubeadm:
	@tests/kubeadm/run.sh

## e2e-full: like e2e, with all cases
e2e-full:
	@tests/kubernetes/run.sh

## e2e-self-hosted: like e2e-full, on a Kubernetes that stores its own objects in a three-member MetaStore cluster
e2e-self-hosted:
	@LAB_STORE=metastore tests/kubernetes/run.sh

## circle: an alias of e2e-self-hosted
circle: e2e-self-hosted

## site-layout: check in Chromium that each page of the site is readable at 400 and 1,280 pixels; ARGS selects pages, SCREENSHOTS=<directory> saves pictures
site-layout:
	@tests/site/run.sh $(ARGS)

## arm64: run the tests of the engine and the raft log for arm64, in qemu
arm64:
	@release/test-arm64.sh

## reproduce: compile and pack a release twice, and compare the checksums; RELEASE_PROFILE=<file> selects a published profile
reproduce:
	@release/reproduce.sh --compile

### Benchmarks

## bench: measure MetaStore and etcd, with fsync
bench:
	@benches/load/run.sh $(ARGS)

## bench-kubernetes: measure Kubernetes with 1,000 simulated nodes on both, and write docs/performance/kubernetes.md
bench-kubernetes:
	@benches/kubernetes/run.sh

## bench-neighbours: measure what one client's load does to another on both, and write docs/performance/neighbours.md; needs root
bench-neighbours:
	@benches/load/neighbours.sh $(ARGS)

## bench-reads: measure consistent lists of kube-apiserver on both, and write docs/performance/reads.md
bench-reads:
	@benches/reads/run.sh

## bench-huge: measure a store of 10 M keys and 50 GB with 8 GiB of memory; needs root and 170 GB of disk
bench-huge:
	@benches/huge/run.sh

### Releases

## advisories: check whether dependencies have known vulnerabilities; needs GitHub
advisories:
	@scripts/check-licenses.sh advisories

## release: write binaries, packages, images and charts of the last commit to dist/, for x86-64 and arm64; without Docker. PGO=0 skips the training
release:
	@release/build.sh

## check-release: test every file in dist/, the binaries for arm64 in qemu
check-release:
	@release/check.sh

## conformance-release: like conformance, with the member of this machine's archive in dist/
conformance-release:
	@release/conformance.sh

## publish: push the images and charts of dist/ to a registry
publish:
	@release/publish.sh
