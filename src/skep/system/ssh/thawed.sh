#!/usr/bin/env bash
# Watches the health of a Swarm's container after a freeze. freeze.sh starts it in a unit of its own.
#
#     thawed.sh CONTAINER HEALTH_BEFORE
#
# Docker marks a frozen container as unhealthy, and sends no event for that. If its next checks fail, its state stays
# the same, so Swarm never learns of them. Until a check passes, this script therefore acts in Swarm's place.
set -euo pipefail

readonly container=$1 health_before=$2
readonly DEFAULT_RETRIES=3

# Stops the container once it has used up its check's retries. Ends when it is healthy or gone.
watch_health() {
  local found state health failures retries started period_ns excused=0
  local format='{{with .State}}{{.Status}} {{.Health.Status}} {{.Health.FailingStreak}} {{.StartedAt}}{{end}}'
  format+=' {{with .Config.Healthcheck}}{{.Retries}} {{json .StartPeriod}}{{end}}'
  while sleep 3 && found=$(docker container inspect --format "$format" "$container"); do
    read -r state health failures started retries period_ns <<<"$found"
    [[ $state != paused ]] || continue
    [[ $state == running && $health == unhealthy ]] || return 0
    # After a freeze, Docker also counts the failures of a container that is still in its start period.
    if [[ $health_before != healthy ]] && (($(date +%s%N) < $(date --date "$started" +%s%N) + period_ns)); then
      excused=$failures
    elif ((failures - excused >= (retries ? retries : DEFAULT_RETRIES))); then
      echo "stopping container $container, because $failures health checks in a row have failed"
      docker stop "$container" >/dev/null || true
    fi
  done
}

watch_health
