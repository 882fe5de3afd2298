#!/usr/bin/env bash
# Builds the image of a node with the host's Go and the local Docker engine. It needs no network: the image starts from scratch.
#
#   ./scripts/image.sh                     conclave:dev
#   ./scripts/image.sh -t registry/x:1.2   another tag
#   ./scripts/image.sh -o bin/conclave     keep the program itself too, built for this machine
#   ./scripts/image.sh -c roots.pem        trust these CAs, instead of this machine's copy of the public roots
#
# Prints the image's id and size.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

tag=conclave:dev
program=
roots=()
while getopts t:o:c: option; do
  case $option in
    t) tag=$OPTARG ;;
    o) program=$OPTARG ;;
    c) roots=("$OPTARG") ;;
    *) sed -n '2,9s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2; exit 2 ;;
  esac
done

# Debian's directory comes first, because a machine's bundle also has the private CAs that were added to it.
if [ ${#roots[@]} = 0 ]; then
  roots=(/usr/share/ca-certificates/mozilla/*.crt)
  for bundle in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem; do
    [ -e "${roots[0]}" ] || roots=("$bundle")
  done
fi
grep -qs 'BEGIN CERTIFICATE' "${roots[@]}" || {
  echo "image.sh: no CA certificates in ${roots[0]}; install ca-certificates, or name a PEM file with -c" >&2
  exit 1
}

engine=$(docker version --format '{{.Server.Os}}/{{.Server.Arch}}') || {
  echo "image.sh: no Docker engine answers; start one, or see: docker info" >&2
  exit 1
}
context=$(mktemp -d)
trap 'rm -rf "$context"' EXIT

build() { GOOS=$1 GOARCH=$2 ./scripts/build.sh "${@:3}"; }

revision=$(git rev-parse HEAD 2>/dev/null || echo unknown)
committed=$(git log -1 --format=%ct 2>/dev/null || echo 0)
install -d -m 0755 "$context/rootfs" "$context/rootfs/var" "$context/rootfs/var/lib"
install -d -m 0755 "$context"/rootfs/etc{,/ssl,/ssl/certs}
awk '/BEGIN CERTIFICATE/,/END CERTIFICATE/' "${roots[@]}" >"$context/rootfs/etc/ssl/certs/ca-certificates.crt"
chmod 0644 "$context/rootfs/etc/ssl/certs/ca-certificates.crt"
install -d -m 1777 "$context/rootfs/var/lib/conclave"
build "${engine%/*}" "${engine#*/}" "$context/rootfs/conclave"
build "${engine%/*}" "${engine#*/}" "$context/rootfs/conclave-acme" conclave-acme
chmod 0755 "$context"/rootfs/conclave{,-acme}
# A fixed time: the same program makes the same layer.
find "$context/rootfs" -exec touch -h -d "@$committed" {} +
cp Dockerfile .dockerignore "$context"

docker build --quiet --network none --tag "$tag" \
  --build-arg VERSION="$(<cmd/internal/process/version/VERSION)" \
  --build-arg REVISION="$revision" \
  --build-arg CREATED="$(date -u -d "@$committed" +%Y-%m-%dT%H:%M:%SZ)" \
  "$context" >/dev/null

if [ -n "$program" ]; then
  mkdir -p "$(dirname "$program")"
  host="$(go env GOHOSTOS)/$(go env GOHOSTARCH)"
  if [ "$host" = "$engine" ]; then
    install -m 0755 "$context/rootfs/conclave" "$program"
  else
    build "${host%/*}" "${host#*/}" "$program"
  fi
fi
docker image inspect --format "$tag  {{.Id}}  {{.Size}} bytes" "$tag"
