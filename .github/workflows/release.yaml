# Publishes a release when a tag such as v0.1.0 is pushed, and its commit has passed the tests. Each step that does not need GitHub is
# a target of the Makefile.
name: release
on:
  push:
    tags: ["v*"]
permissions: {}

jobs:
  ci:
    uses: ./.github/workflows/ci.yaml
    permissions:
      contents: read
  soak:
    uses: ./.github/workflows/soak.yaml
    permissions:
      contents: read
  plugin:
    uses: ./.github/workflows/plugin.yaml
    permissions:
      contents: read
  release:
    needs: [ci, soak, plugin]
    runs-on: ubuntu-24.04
    permissions:
      contents: write # the files of the release
      packages: write # images and charts
      id-token: write # signatures with the identity of this workflow instead of a key
      attestations: write
    env:
      # The names of symbols depend on this path, and so do the profile and the checksums. CONTRIBUTING.md tells others to use the same one.
      METASTORE_CACHE: /opt/metastore-release
    steps:
      - run: sudo install --directory --owner="$USER" "$METASTORE_CACHE"
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
        with:
          go-version: "1.26"
          check-latest: true
          cache: false
      - uses: sigstore/cosign-installer@6f9f17788090df1f26f669e9d70d6ae9567deba6 # v4.1.2
      - name: Compare the tag with the version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: make advisories
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: ${{ runner.temp }}/plugins
      - run: make release check-release conformance-release RELEASE_PLUGINS="$RUNNER_TEMP/plugins"

      - name: Push images and charts
        env:
          PASSWORD: ${{ secrets.GITHUB_TOKEN }}
        run: |
          . release/settings.sh
          docker login "${REGISTRY%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$PASSWORD"
          make --silent publish >published
      - name: Sign
        run: |
          awk '{ print $2 "@sha256:" $1 }' published | xargs cosign sign --yes
          cosign sign-blob --yes --bundle dist/SHA256SUMS.sigstore.json dist/SHA256SUMS
          cat dist/SHA256SUMS published >subjects
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-checksums: subjects
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes dist/*
