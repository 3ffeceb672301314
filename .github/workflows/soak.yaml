# Runs some tests of `make soak` every night and for the commit of a release (release.yaml), and all of them within seven nights.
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
  rotation:
    # A release starts with the push of a tag.
    if: github.event_name != 'push'
    strategy:
      fail-fast: false
      matrix:
        job: [1, 2, 3, 4, 5]
    uses: ./.github/workflows/run.yaml
    with:
      # Seven runs of five jobs. Unlike the weekday, the number of the run is the same when a failed job is repeated.
      # The default number of simulations can exceed the six hours of a job.
      command: METASTORE_SOAK_SEEDS=20000 SOAK_PART=$((${{ github.run_number }} % 7 * 5 + ${{ matrix.job }}))/35 make soak
