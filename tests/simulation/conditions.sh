#!/usr/bin/env bash
# Runs the simulations for a group of conditions, until one fails:
#   tests/simulation/conditions.sh lasting|half-broken|lost-data|repairs
set -euo pipefail
. "$(dirname "$0")/../../scripts/environment.sh"
total=0

# simulate CONDITION FIRST_SEED COUNT [OPTION...]
simulate() {
  make --silent --directory "$root" simulate FAULTS= SEEDS="--conditions $1 --seeds $2..$(($2 + $3)) ${*:4}" | sed "s/^soak:/$1:/"
  total=$((total + $3))
}

case "$*" in
  lasting)
    for condition in round-trip:700 sync:1300 bandwidth:100 throttle:300 no-new-connections:2000 hanging-sync:{1,2,5}; do
      simulate "$condition" 1 300
    done
    ;;
  half-broken)
    for condition in half-broken:{1..24} needed-leader:30 slow-entry:20; do
      for members in 3 5; do simulate "$condition" 1 20 --members "$members" --seconds 2; done
    done
    ;;
  lost-data)
    for condition in {emptied,emptied-founder,flipped-bit,rolled-back,two-histories}:{100,2000}; do
      for members in 3 5; do simulate "$condition" 1 100 --members "$members" --seconds 2; done
    done
    ;;
  repairs)
    for step in {1..100}; do simulate "repair:$step" $((step * 10)) 5 --members $((3 + step % 2 * 2)) --seconds 2; done
    ;;
  *) die "usage: conditions.sh lasting|half-broken|lost-data|repairs" ;;
esac
echo "soak: $total simulations without an error"
