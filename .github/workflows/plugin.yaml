# Compiles the kubectl plugin for macOS and Windows: for a release (release.yaml), and for each pull request that can break it there.
name: plugin
on:
  pull_request:
    paths: ["operator/Cargo.*", "operator/crd/**", "operator/kubectl/**", "operator/plan/**", .github/workflows/plugin.yaml]
  workflow_call:
permissions:
  contents: read

jobs:
  plugin:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15, target: aarch64-apple-darwin }
          - { runner: macos-15-intel, target: x86_64-apple-darwin }
          - { runner: windows-2025, target: x86_64-pc-windows-msvc }
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - name: Compile and start the plugin
        shell: bash
        env:
          TARGET: ${{ matrix.target }}
          # Otherwise the binary needs the runtime library of Visual C++.
          CARGO_TARGET_X86_64_PC_WINDOWS_MSVC_RUSTFLAGS: -C target-feature=+crt-static
        run: |
          rust="$(awk -F '"' '/^rust-version = / { print $2 }' operator/Cargo.toml)"
          rustup toolchain install "$rust" --profile minimal --no-self-update
          cargo "+$rust" install --locked --path operator/kubectl --target "$TARGET" --root plugin
          plugin/bin/kubectl-metastore --version
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.target }}
          path: plugin/bin
          if-no-files-found: error
