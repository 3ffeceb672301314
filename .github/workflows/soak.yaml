# Runs a part of `make soak` every night, and for the commit of a release (release.yaml).
name: soak
on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read

jobs:
  soak:
    strategy:
      fail-fast: false
      matrix:
        # Each selects lines of tests/soak/list.txt. scripts/check-workflows.sh checks that they exist.
        soak: [line coverage, instructions per operation, both engines, previous release, new seeds, limits of real time]
    uses: ./.github/workflows/run.yaml
    with:
      command: SOAK='${{ matrix.soak }}' make soak
