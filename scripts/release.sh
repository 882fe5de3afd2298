#!/usr/bin/env bash
# Makes a release in dist/, from a clean checkout of its tag: static archives, a Debian package, an SBOM, a report of known vulnerabilities, checksums
# and their signature. The same tag makes the same files, with the Go that go.mod names; the Debian package also needs the same gcc and glibc.
#
#   CONCLAVE_RELEASE_KEY=~/.ssh/release ./scripts/release.sh       signs with an SSH key (for verifying, see SECURITY.md)
#   ./scripts/release.sh --trial                                   any commit, and neither a key nor the network; GOTOOLCHAIN=local spares it the Go of go.mod
#   ./scripts/release.sh --trial --target deb                      only that target; repeatable
#
# The targets are amd64, arm64, amd64_fips and deb for Linux, windows_amd64, windows_arm64, darwin_amd64, darwin_arm64, and sbom.
# The number is in cmd/internal/process/version/VERSION. Go needs three parts in a tag, so release 0.4 has the tag v0.4.0.
# CONCLAVE_VULNDB=file:///FOLDER is a copy of the vulnerability database, where vuln.go.dev cannot be reached: golang.org/x/vulndb has one in data/osv.
set -euo pipefail
umask 022 # the packages' files have the modes they are made with
cd "$(dirname "${BASH_SOURCE[0]}")/.."

say() { printf '%s\n' "release: $*" >&2; }
die() { say "$*"; exit 1; }
usage() { say "$*"; sed -n '2,11s/^# \{0,1\}//p' scripts/release.sh >&2; exit 2; }

trial= targets=
while [ $# -gt 0 ]; do
  case $1 in
    --trial) trial=1 ;;
    --target)
      shift
      case ${1:-} in
        amd64 | arm64 | amd64_fips | deb | sbom | windows_amd64 | windows_arm64 | darwin_amd64 | darwin_arm64) targets+=" $1 " ;;
        *) usage "there is no target '${1:-}'" ;;
      esac ;;
    *) usage "unknown argument '$1'" ;;
  esac
  shift
done
wanted() { [[ -z $targets || $targets == *" $1 "* ]]; }

if wanted windows_amd64 || wanted windows_arm64; then
  command -v zip >/dev/null || die "the archives for Windows need the program zip"
fi

version=$(<cmd/internal/process/version/VERSION)
tag=v$(sed -E 's/^([0-9]+[.][0-9]+)(-|$)/\1.0\2/' <<<"$version")
# go install and the SBOM take their version from the tag, so it must agree with what the program says, even in a trial.
tags=$(git tag --points-at HEAD --list 'v[0-9]*' 2>/dev/null) || tags=
[[ -z $tags || $tags == "$tag" ]] || die "this commit has the tag ${tags//$'\n'/, }, but cmd/internal/process/version/VERSION says $version, whose tag is $tag"
if [ -z "$trial" ]; then
  [[ $version != *-dev ]] || die "$version is a build between releases; write the release's number to cmd/internal/process/version/VERSION, or add --trial"
  # The gate ignores changes to this file, but Go would mark the programs as modified.
  [ -z "$(git status --porcelain -- test-results.txt)" ] || die "test-results.txt has changed; commit it, which keeps the results, and tag that commit"
  [ -z "$(git status --porcelain)" ] || die "there are changes that are not committed; a release is made of what everybody can check out"
  [ -n "$tags" ] || die "this commit has no tag; make one: git tag -s $tag"
  [ -r "${CONCLAVE_RELEASE_KEY:-}" ] || die "name the SSH key to sign with in CONCLAVE_RELEASE_KEY"
  ./scripts/test.sh report >&2 || die "this commit has not passed the release gate; see the report above"
  GOTOOLCHAIN=
fi
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct 2>/dev/null || echo 0)
GOTOOLCHAIN=${GOTOOLCHAIN:-$(awk '$1 == "toolchain" { print $2 }' go.mod)}
export GOTOOLCHAIN SOURCE_DATE_EPOCH LC_ALL=C TZ=UTC GOFIPS140=off
export GOFLAGS="-trimpath '-gcflags=all=-dwarf=false -c=1' -ldflags=-w" # compiles as build.sh does, so that each package is compiled once

out=dist
rm -rf "$out"
mkdir "$out"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

still() { find "$1" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +; } # all files below a folder get the commit's time

# pack_tar NAME and pack_zip NAME make an archive of a folder in $work, which depends on nothing but its files.
pack_tar() {
  still "$work/$1"
  tar --sort=name --owner=0 --group=0 --numeric-owner --format=gnu -C "$work" -c "$1" | gzip -n -9 >"$out/$1.tar.gz"
}
pack_zip() {
  still "$work/$1"
  (cd "$work" && find "$1" -type f | sort | ZIPOPT='' zip -q -X -9 "$1.zip" -@)
  mv "$work/$1.zip" "$out"
}

# A release with a known vulnerability in code that the program contains is not made: raise the dependency, or the toolchain, in go.mod. Some have no mended version,
# or cannot be reached; then CONCLAVE_VULNREASON names each and says why, and users read it above the report.
if [ -z "$trial" ] || [ -n "${CONCLAVE_VULNDB:-}" ]; then
  say "known vulnerabilities"
  go build -modfile=scripts/tools/govulncheck/go.mod -o "$work/govulncheck" golang.org/x/vuln/cmd/govulncheck
  found=
  for program in conclave conclave-acme conclave-extract; do
    # In a program without symbols, all that its modules have would count.
    CGO_ENABLED=$([ $program = conclave ] && echo 1 || echo 0) go build -C "cmd/$program" -o "$work/symbols" .
    code=0
    "$work/govulncheck" -mode=binary -show=verbose ${CONCLAVE_VULNDB:+-db="$CONCLAVE_VULNDB"} "$work/symbols" >"$work/one" || code=$?
    [ "$code" -eq 0 ] || cat "$work/one" >&2
    ids=$(sed -n '/^=== Package Results/q; s/^Vulnerability #[0-9]*: //p' "$work/one")
    # Exit code 3 means findings. After any other failure the report may be incomplete.
    [[ $code == 0 || ($code == 3 && -n $ids) ]] || die "govulncheck failed; where vuln.go.dev cannot be reached, name a copy of it in CONCLAVE_VULNDB"
    found+=${ids:+ $ids}
    { echo "Program: $program"; cat "$work/one"; echo; } >>"$work/report"
  done
  for id in $found; do
    [[ ${CONCLAVE_VULNREASON:-} == *"$id"* ]] || die "the program contains $id: raise what has it in go.mod, or say in CONCLAVE_VULNREASON why $id does no harm"
  done
  { [ -z "$found" ] || printf '%s\n\n' "$CONCLAVE_VULNREASON"; cat "$work/report"; } >"$out/vulnerabilities.txt"
fi

if [ "$targets" != " sbom " ]; then
  say "manual pages, reference, completion"
  go run -tags docs ./cmd/conclave docs "$work/docs"
  gzip -n -9 "$work"/docs/man1/*
fi

# The archive that ends in _fips has Go's frozen FIPS 140-3 module. Its version is written out: "certified" would change its meaning with the toolchain.
for kind in amd64 arm64 amd64_fips; do
  wanted "$kind" || continue
  name=conclave_${version}_linux_$kind arch=${kind%_fips} module=off
  [ "$kind" = "$arch" ] || module=v1.0.0
  dir=$work/$name
  install -d "$dir"
  GOFIPS140=$module GOOS=linux GOARCH=$arch ./scripts/build.sh "$dir/conclave"
  GOFIPS140=$module GOOS=linux GOARCH=$arch ./scripts/build.sh "$dir/conclave-extract" conclave-extract
  install -m 0644 README.md CHANGELOG{,-ARCHIVE}.md LICENSE SECURITY.md scripts/package/conclave.service scripts/package/node.yaml "$dir"
  install -m 0644 scripts/package/monitoring/{alerts.yml,dashboard.json} scripts/package/policy.yaml "$dir"
  cp -r "$work/docs/man1" "$work/docs/commands.md" "$dir"
  pack_tar "$name"
done

# No node runs on these systems, so their archives have neither its settings nor its service.
for kind in {windows,darwin}_{amd64,arm64}; do
  wanted "$kind" || continue
  name=conclave_${version}_$kind
  dir=$work/$name
  install -d "$dir"
  install -m 0644 README.md CHANGELOG{,-ARCHIVE}.md LICENSE SECURITY.md "$work/docs/commands.md" "$dir"
  if [[ $kind == windows_* ]]; then
    GOOS=windows GOARCH=${kind#*_} ./scripts/build.sh "$dir/conclave.exe"
    GOOS=windows GOARCH=${kind#*_} ./scripts/build.sh "$dir/conclave-extract.exe" conclave-extract
    pack_zip "$name"
  else
    GOOS=darwin GOARCH=${kind#*_} ./scripts/build.sh "$dir/conclave"
    GOOS=darwin GOARCH=${kind#*_} ./scripts/build.sh "$dir/conclave-extract" conclave-extract
    cp -r "$work/docs/man1" "$dir"
    pack_tar "$name"
  fi
done

# The Debian package is for this machine's kind. Its program has PKCS#11, which needs glibc.
if wanted deb; then
  install -d "$work/bin"
  CGO_ENABLED=1 ./scripts/build.sh "$work/bin/conclave"
  CGO_ENABLED=0 ./scripts/build.sh "$work/bin/conclave-acme" conclave-acme
  CGO_ENABLED=0 ./scripts/build.sh "$work/bin/conclave-extract" conclave-extract
  ./scripts/package/deb.sh "$work/bin" "$work/docs" "$PWD/$out/conclave_${version}_$(dpkg --print-architecture).deb"
fi

if wanted sbom; then
  say "SBOM (CycloneDX)"
  # sbom PROGRAM MODULE PACKAGE
  sbom() {
    go tool -modfile=scripts/tools/cyclonedx-gomod/go.mod cyclonedx-gomod app -json -licenses -std -noserial -main "$3" -output "$work/sbom.json" "$2" 2>"$work/sbom.log" ||
      { cat "$work/sbom.log" >&2; exit 1; }
    # For conclave-acme our own module is a local folder, whose hash would cover .git and dist. Its version names the commit.
    sed -e "s/\"timestamp\": \"[^\"]*\"/\"timestamp\": \"$(date -d "@$SOURCE_DATE_EPOCH" +%FT%TZ)\"/" \
      -e "\\|\"name\": \"$(go list -m)\",|,/\"purl\"/ { /\"hashes\"/,/],/d }" "$work/sbom.json" >"$out/$1_${version}.sbom.json"
  }
  sbom conclave . cmd/conclave
  sbom conclave-acme cmd/conclave-acme .
fi

(cd "$out" && sha256sum -- * >SHA256SUMS)
if [ -n "${CONCLAVE_RELEASE_KEY:-}" ]; then
  ssh-keygen -q -Y sign -n conclave-release -f "$CONCLAVE_RELEASE_KEY" "$out/SHA256SUMS"
  cp "${CONCLAVE_RELEASE_KEY%.pub}.pub" "$out/conclave-release.pub"
else
  say "NOT SIGNED: this is a trial"
fi
say "$version is in $out/:"
ls -l "$out" >&2
