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
recorded=fsm/testdata/release-${commit:0:8}

[ -e "$stored" ] || cmd/conclave/testdata/write-corpus.sh "$program" "$stored"
[ -e "$recorded/entries.cbor.gz" ] || scripts/replay.sh corpus "$recorded/entries.cbor.gz"
[ -e "$recorded/words.sum" ] || go test -vet=off -run TestWordsAreThoseOfTheRelease ./fsm -freeze-words "$PWD/$recorded"
go test -vet=off -run 'OfAReleasedLevel' ./fsm -freeze "$level"

# The lines that the release had in its list "unreleased" move to a list with its number.
closed=scripts/schema/testdata/$number.schema open=scripts/schema/testdata/unreleased.schema
[ -e "$closed" ] || cp "$source/$open" "$closed"
LC_ALL=C comm -13 "$closed" "$open" >"$open.later"
mv "$open.later" "$open"

for file in $(find "$stored" "$recorded" fsm/testdata/level-"$level".* -type f | LC_ALL=C sort); do
  grep -q "  $file\$" scripts/corpus.sum || sha256sum "$file" >>scripts/corpus.sum
done
