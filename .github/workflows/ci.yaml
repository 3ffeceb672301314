# Tests each pull request, and the commit of a release (release.yaml).
name: ci
on:
  pull_request:
  workflow_call:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  ci:
    uses: ./.github/workflows/run.yaml
    with:
      command: .ci/run
