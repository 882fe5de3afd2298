#!/usr/bin/env bash
# Measures a cluster across sites, and prints the tables of docs/design/performance.md. It needs root, /dev/net/tun and nsenter.
# The table "sick" also needs strace and SoftHSM.
#
#   ./scripts/sites.sh                                  three sites with a node each
#   ./scripts/sites.sh -layout five                     five sites with nine nodes
#   ./scripts/sites.sh -only create,cut -binary FILE    some rows, with a program that is already built
#   ./scripts/sites.sh -only sick                       slow disks, a lost HSM, a wrong MTU and a DNS outage
#   ./scripts/sites.sh -help                            all flags, and the names of the rows
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

work=$(mktemp -d -t conclave-sites-XXXXXX)
trap 'rm -rf "$work"' EXIT
go build -C "$root" -o "$work/sites" ./cmd/e2e/sites
"$work/sites" "$@"
