#!/bin/sh
# Operates the stack `hand` on its host. Each argument names a step, and IMAGE is the release.
set -eu
DUMP=/var/lib/docker/volumes/hand_dumps/_data/dump

restic() {
  docker run --rm --env-file=restic.env --volume=hand_cache:/cache --volume=hand_dumps:/hand/dumps \
    --volume=hand_media:/hand/media --volume=hand_redis:/hand/redis "$RESTIC_IMAGE" --cache-dir=/cache --quiet "$@"
}
in_db() { docker exec --interactive "$(docker ps --quiet --filter=name=hand_db)" "$@"; }
scale() { docker service scale --detach "hand_redis=$1" "hand_web=$1" "hand_worker=$1"; }

for step; do
  echo "$step"
  case $step in
    init)
      restic init
      chown 1000:1000 /var/lib/docker/volumes/hand_media/_data
      ;;
    dump) in_db pg_dump --username=album --create >"$DUMP" ;;
    save) restic backup --host=hand /hand ;;
    migrate) docker run --rm --network=hand_default --env-file=album.env "$IMAGE" python3 manage.py migrate ;;
    update)
      docker service update --detach --no-resolve-image --image="$IMAGE" hand_web
      docker service update --detach --no-resolve-image --image="$IMAGE" hand_worker
      ;;
    stop)
      scale 0
      while docker ps --format='{{.Names}}' | grep -qE '^hand_(redis|web|worker)'; do sleep 0.2; done
      ;;
    restore) restic restore latest:/hand --target=/hand --delete ;;
    load)
      in_db dropdb --username=album --force album
      in_db psql --username=album --dbname=postgres --set=ON_ERROR_STOP=1 --quiet <"$DUMP" >/dev/null
      ;;
    start) scale 1 ;;
    *) exit 2 ;;
  esac
done
