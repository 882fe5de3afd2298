#!/usr/bin/env bash
# Writes everything that guards the last row of the table of releases: freeze.sh PROGRAM, where PROGRAM is that release's conclave.
# See cmd/e2e/releases/README.md. Files that exist are kept, so you can run it again after a failure.
set -euo pipefail
program=$(realpath -e "${1:?name the program of the release}")
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. scripts/test/released.sh

read -r number commit level < <(newest_release)
source=$(released_source "$commit")
stored=cmd/conclave/testdata/release-${commit:0:8}
entries=fsm/testdata/release-${commit:0:8}/entries.cbor.gz
interfaces=cmd/conclave/testdata/interfaces

go test -vet=off -run '^TestTheOpenLevelFollowsTheNewestRelease$' ./cmd/e2e/releases
[ -e "$stored" ] || cmd/conclave/testdata/write-corpus.sh "$program" "$stored"
[ -e "$entries" ] || scripts/replay.sh corpus "$entries"
go test -vet=off -run 'OfAReleasedLevel' ./fsm -freeze
if [ ! -e "$interfaces/$number.txt" ]; then
  cp "$source/$interfaces/unreleased.txt" "$interfaces/$number.txt"
  LC_ALL=C comm -13 "$interfaces/$number.txt" "$interfaces/unreleased.txt" >"$interfaces/later"
  mv "$interfaces/later" "$interfaces/unreleased.txt"
fi
touch "scripts/schema/testdata/level-$((level + 1)).schema"

for file in $(find "$stored" "$entries" fsm/testdata/level-"$level".* -type f | LC_ALL=C sort); do
  grep -q "  $file\$" scripts/corpus.sum || sha256sum "$file" >>scripts/corpus.sum
done
