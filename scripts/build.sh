#!/usr/bin/env bash
# Builds the program, and says how far it is: the first build compiles some hundreds of packages. The same source and Go make the same bytes.
#
#   ./scripts/build.sh FILE              static, for this machine; GOOS and GOARCH name another one
#   CGO_ENABLED=1 ./scripts/build.sh FILE    with PKCS#11 devices, for machines with glibc
#   GOFIPS140=v1.0.0 ./scripts/build.sh FILE    with Go's frozen FIPS 140-3 module: see conclave help reports
#   ./scripts/build.sh FILE conclave-acme    the ACME server instead, or likewise conclave-extract
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
[[ $# == 1 || ($# == 2 && $2 =~ ^conclave-(acme|extract)$) ]] || { sed -n '2,7s/^# \{0,1\}//p' "${BASH_SOURCE[0]}" >&2; exit 2; }
file=$1
[[ $file == /* ]] || file=$PWD/$file
export CGO_ENABLED=${CGO_ENABLED:-0}
echo "building for $(go env GOOS)/$(go env GOARCH)" >&2
# The linker drops the debug information, so the compiler need not make it. Packages compile side by side, so one thread each is enough.
# With -v the compiler names each package as it begins it; everything else is an error, and is shown.
go build -C "cmd/${2:-conclave}" -v -trimpath -buildvcs=auto -gcflags='all=-dwarf=false -c=1' -ldflags='-s -w' -o "$file" . 2>&1 |
  awk '/^[^ :]+$/ { if (++n % 50 == 0) print "  " n " packages compiled"; next } { print }' >&2
