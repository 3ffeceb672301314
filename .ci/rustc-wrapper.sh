#!/usr/bin/env bash
# Compiles a crate of this project in .ci/run. clippy lints it meanwhile, so it needs no pass of its own over all dependencies.
exec "$(dirname "$0")/../scripts/wrapper/unoptimised-tests.sh" clippy-driver "$@"
