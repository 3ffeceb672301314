# Runs a command for ci.yaml and soak.yaml, as root in a privileged Debian 12 container. The runner's Ubuntu would not do: the tests
# put the binaries that they compile into images with Debian 12's glibc.
name: run
on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
          fetch-depth: 0 # released commits are built and compared
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version: "1.26"
          check-latest: true
          cache: false
      - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none
      # RocksDB, jemalloc and etcd are small, take long to compile, and rarely change. The scripts notice if they are outdated. The
      # target directory exceeds GitHub's cache limit. Pull requests can read what the nightly run has saved.
      - uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: |
            ~/.cache/metastore/libraries
            ~/.cache/metastore/reference
          key: metastore-${{ hashFiles('Cargo.lock', 'scripts/native-library.sh', 'scripts/rocksdb-compiler.sh', 'tests/reference/**') }}
          restore-keys: metastore-
      - name: Free disk space
        run: sudo rm -rf /usr/local/lib/android /usr/local/.ghcup /usr/share/dotnet /usr/share/swift /opt/hostedtoolcache/CodeQL
      - name: Allow user namespaces, and load the kernel modules
        run: |
          sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
          sudo modprobe --all br_netfilter fuse loop overlay
      # `make test` runs in a user namespace that maps only root, so root must own all files. The lab needs the host's cgroups,
      # and directories that are not on an overlay. New loop devices appear only in the host's /dev.
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }}
        run: |
          rust="$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)"
          mkdir -p ~/.cache/metastore "$RUNNER_TEMP/tmp"
          chmod 1777 "$RUNNER_TEMP/tmp"
          trap 'sudo chown --recursive "$(id -u):$(id -g)" . ~/.cache/metastore "$RUNNER_TEMP/tmp"' EXIT
          sudo chown --recursive root:root . ~/.cache/metastore "$RUNNER_TEMP/tmp"
          docker run --rm --init --privileged --cgroupns=host --volume /dev:/dev --volume "$RUNNER_TEMP/tmp:/tmp" \
            --volume "$PWD:/metastore" --workdir /metastore --volume ~/.cache/metastore:/root/.cache/metastore \
            --volume "$(go env GOROOT):/usr/local/go:ro" --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" \
            "rust:$rust-bookworm" bash -c "$COMMAND"
