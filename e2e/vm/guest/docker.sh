# shellcheck shell=bash
# Tests of the images and the Compose file under Docker.

remove_containers() { docker ps --all --quiet | xargs --no-run-if-empty docker rm --force --volumes > /dev/null; }

load() { docker load --quiet --input "$1" | sed -n 's/^Loaded image: //p' | grep .; } # FILE: prints the image's name

compose() { docker compose --file dist/compose.yaml "$@"; }
all_are_healthy() { [[ $(compose ps --format '{{.Health}}' | grep -cx healthy) = 3 ]]; }

test_compose_file_keeps_its_data_in_new_containers() {
  local file
  for file in dist/zab-compatible-image-*.tar; do [[ $file = *-bitnami.tar ]] || load "$file"; done
  compose up --detach
  wait_until all_are_healthy
  zab --server localhost:2181 create /kept value
  compose down
  compose up --detach
  wait_until all_are_healthy
  [[ $(zab --server localhost:2183 get /kept) = value ]]
  compose down --volumes
}

# Writes with the image's own command, and stops the container as Docker does.
expect_container_to_serve() {
  wait_until docker exec server zab --server localhost:2181 ls /
  docker exec server zab --server localhost:2181 create /kept value
  docker stop --time 120 server
  [[ $(docker inspect --format '{{.State.ExitCode}}' server) = 0 ]]
}

test_server_image_serves() {
  install -d --owner=65532 /var/lib/zab
  printf '%s\n' dataDir=/data clientPort=2181 > /var/lib/zab/zoo.cfg
  docker run --detach --name server --read-only --volume /var/lib/zab:/data "$(load dist/zab-server-image-*.tar)" /data/zoo.cfg
  expect_container_to_serve
}

test_bitnami_image_serves() {
  docker run --detach --name server --env ALLOW_ANONYMOUS_LOGIN=yes "$(load dist/zab-compatible-image-*-bitnami.tar)"
  expect_container_to_serve
}

test_operator_image_runs() {
  prints '^zab-operator [0-9]' docker run --rm "$(load dist/zab-operator-image-*.tar)" --version
}
