# Checks the dependencies for known vulnerabilities: every day, because new ones are found in unchanged dependencies, and when they change.
name: advisories
on:
  schedule:
    - cron: "17 5 * * *"
  pull_request:
    paths: ["**/Cargo.lock", deny.toml]
permissions:
  contents: read

jobs:
  advisories:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: make advisories
