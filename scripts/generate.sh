#!/usr/bin/env bash
# Regenerates every *.pb.go from the .proto beside it. Generated code is committed; scripts/generated.sum says what it is of,
# so that nobody needs the generators to see that it fits.
# The generators are pinned, each in a go.mod of its own, because their dependencies do not agree with each other.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

. scripts/test/googleapis.sh
copy_googleapis .

go tool -modfile=scripts/tools/buf/go.mod buf generate --path transport

git ls-files -z --deduplicate '*.proto' '*.pb.go' '*/openapi.json' | xargs -0 sha256sum >scripts/generated.sum
