#!/usr/bin/env bash
# Rewrites every generated file. They are all committed, and the tests fail while one is out of date.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# The Go code and the OpenAPI document, from the .proto files. scripts/generated.sum lets the quick run see that they fit without the
# generators. Each generator is pinned in a go.mod of its own, because their dependencies do not agree with each other.
. scripts/test/googleapis.sh
copy_googleapis .
go tool -modfile=scripts/tools/buf/go.mod buf generate --path transport
git ls-files -z --deduplicate '*.proto' '*.pb.go' '*/openapi.json' | xargs -0 sha256sum >scripts/generated.sum

# These tests write the files that they otherwise compare. They still fail if something that is released has changed.
export CONCLAVE_GENERATE=1
go test -vet=off -count=1 -run '^TestThePrometheusRulesAreCurrent$' ./vault/health/alert # the alert rules for Prometheus
go test -vet=off -count=1 ./scripts/schema                                        # the messages and files that are not released
go test -vet=off -count=1 -run '^TestTheReferenceIsCurrent$' ./cmd/conclave       # docs/reference
