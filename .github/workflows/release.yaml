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
  release:
    needs: [ci, soak]
    runs-on: ubuntu-24.04
    permissions:
      contents: write # the files of the release
      packages: write # images and charts
      id-token: write # signatures with the identity of this workflow instead of a key
      attestations: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false
      - uses: sigstore/cosign-installer@v4.1.2 # it has no tag v4
      - name: Compare the tag with the version
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: make advisories
      - run: make release check-release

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
      - uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: subjects
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes dist/*
