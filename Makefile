# Main targets: `make run`, `make test` and `make e2e`.

CARGO := scripts/cargo.sh

SHELL := /bin/bash

.PHONY: run build test directions scripts documents licenses advisories check unit coverage operator charts e2e e2e-full circle crds manifests conformance conformance-all pages cluster apiserver simulate simulations soak bench bench-kubernetes bench-huge cost cost-update release check-release reproduce arm64 publish clean

## run: build and start a member on 127.0.0.1:2379 with data in ./default.etcd
run:
	@$(CARGO) run --release --package metastore -- $(ARGS)

## build: build the release binary and print its path
build:
	@$(CARGO) build --release --package metastore
	@. scripts/environment.sh && echo "$$CARGO_TARGET_DIR/release/metastore"

## test: run all tests that do not need Kubernetes
test:
	@scripts/phases.sh directions scripts documents licenses check operator coverage simulations cluster conformance pages cost

## directions: check the directions of dependencies between crates
directions:
	@scripts/check-directions.sh

## scripts: test the scripts on machines without the required packages, the workflows of GitHub, the patches in tests/simulation/bugs,
## and the list of decoders for libFuzzer
scripts:
	@scripts/test-scripts.sh
	@scripts/check-workflows.sh
	@tests/simulation/bugs.sh --check
	@fuzz/run.sh --check

## documents: check that all pages exist in both languages and have no broken links
documents:
	@scripts/check-documents.sh

## licenses: check the licences and sources of all dependencies
licenses:
	@scripts/check-licenses.sh

## advisories: check whether dependencies have known vulnerabilities; needs GitHub
advisories:
	@scripts/check-licenses.sh advisories

## check: check the formatting, and run clippy
check:
	@scripts/check.sh

## unit: run the tests of all crates; those of the test harness start a real etcd
unit:
	@scripts/install-protoc.sh
	@tests/reference/build.sh >/dev/null
	@$(CARGO) test --workspace --exclude metastore-simulation --locked
	@$(CARGO) test --package metastore-simulation --locked

## operator: lint and test the crates of the operator, which have a separate workspace
operator:
	@diff --recursive --no-dereference crds charts/metastore-operator/files || { echo "the chart has other CRDs: run \`make crds\`" >&2; exit 1; }
	@$(CARGO) clippy --manifest-path operator/Cargo.toml --workspace --all-targets --locked -- -D warnings
	@$(CARGO) clippy --manifest-path operator/Cargo.toml --workspace --test e2e --locked -- -D warnings
	@$(CARGO) test --manifest-path operator/Cargo.toml --workspace --locked

## charts: test what the Helm charts render; needs the Helm of `make e2e`, which runs this too
charts:
	@tests/charts/run.sh

## e2e: test the main functions of the operator on a real Kubernetes, which it starts; needs root, and 17 minutes of a core the first time
e2e:
	@tests/kubernetes/run.sh tls:: serial::member_crash:: serial::volume_loss:: scaling:: spec_changes::a_change backup::a_backup_on_a_volume quorum_recovery:: charts::the_

## e2e-full: like e2e, with all cases
e2e-full:
	@tests/kubernetes/run.sh

## circle: like e2e-full, on a Kubernetes that stores its own objects in three members of MetaStore
circle:
	@LAB_STORE=metastore tests/kubernetes/run.sh

## crds: generate crds/, its copy in the operator's chart, docs/*/reference.md and the schema of charts/metastore from operator/crd;
## `make operator` compares them
crds:
	@$(CARGO) run --quiet --manifest-path operator/Cargo.toml --package metastore-crd --example crds
	@$(CARGO) run --quiet --manifest-path operator/Cargo.toml --package metastore-crd --example reference
	@rm -rf charts/metastore-operator/files && cp -r crds charts/metastore-operator/files

## manifests: render manifests/ from the operator's chart; `make e2e-full` compares them
manifests:
	@scripts/manifests.sh

## coverage: like unit, and measure the line coverage of each crate; fails below 80 % in total
coverage:
	@scripts/install-protoc.sh
	@tests/reference/build.sh >/dev/null
	@scripts/coverage.sh
	@$(CARGO) test --package metastore-simulation --locked

## conformance: compare MetaStore with a real etcd, for both engines, with one member and three
conformance:
	@tests/conformance/run.sh

## conformance-all: like conformance, with more generated calls
conformance-all:
	@METASTORE_DIFFERENTIAL_SECONDS=300 tests/conformance/run.sh

## pages: run the commands of the pages for getting started and for operations; needs root
pages:
	@scripts/test-pages.sh

## apiserver: test kube-apiserver 1.34 and 1.37 on MetaStore (building them takes about 15 minutes, once per machine)
apiserver:
	@tests/apiserver/run.sh

## cluster: test crashes, power failures, full disks and snapshot transfers; needs root, loop devices and FUSE
cluster:
	@tests/cluster/run.sh

## simulate: run clusters with virtual time under ten seeds; SEEDS="--seed 7 --story" repeats one and describes what happened
simulate:
	@$(CARGO) run --quiet --profile simulation --package metastore-simulation --locked -- --faults $(SEEDS)

## simulations: run clusters with virtual time under 60 seeds, and under new ones for two minutes; uses the program that `make coverage` builds
simulations:
	@$(CARGO) run --quiet --package metastore-simulation --locked -- --faults --seeds 1..61 --for 2m

## soak: run the long tests, which take hours, and write docs/soak.md
soak:
	@tests/soak/run.sh

## bench: measure MetaStore and etcd, with fsync
bench:
	@benches/load/run.sh

## bench-kubernetes: measure Kubernetes on MetaStore and on etcd, with 1,000 simulated nodes, and write docs/performance/kubernetes.md
bench-kubernetes:
	@benches/kubernetes/run.sh

## bench-huge: measure a store of 10 M keys and 50 GB with 8 GiB of memory, for docs/performance.md; needs root and 170 GB of disk
bench-huge:
	@benches/huge/run.sh

## cost: instructions per operation; one that costs 3 % more than docs/performance/cost.md says fails
cost:
	@benches/cost/run.sh

## cost-update: as cost, and writes that page
cost-update:
	@benches/cost/run.sh --update

## release: write a release of the last commit to dist/: programs, packages, images and charts, for x86-64 and arm64; without Docker
release:
	@release/build.sh

## check-release: test every file in dist/, the programs for arm64 in qemu
check-release:
	@release/check.sh

## reproduce: compile and pack a release twice, and compare the checksums
reproduce:
	@release/reproduce.sh --compile

## arm64: run the tests of the engine and the raft log for arm64, in qemu
arm64:
	@release/test-arm64.sh

## publish: push the images and charts of dist/ to a registry
publish:
	@release/publish.sh

clean:
	@. scripts/environment.sh && rm -rf "$$CARGO_TARGET_DIR"
