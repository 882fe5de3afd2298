#!/usr/bin/env bash
# Makes two trial releases of what is here, committed or not, in two places and by two different shells: they must be the same files. Then does with them what a user does.
#
#   ./scripts/package/test.sh deb    leaves out the archives and the SBOM, and so compiles for one platform instead of eight
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
die() { echo "release test: $*" >&2; exit 1; }

case $* in
  '') only=() archives=(amd64 arm64 amd64_fips) clients=({windows,darwin}_{amd64,arm64}) ;;
  deb) only=(--target deb) archives=() clients=() ;;
  *) die "the only argument is deb" ;;
esac

dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
repository=$PWD a=$dir/a b=$dir/another/place
commit=$(git stash create)
for place in "$a" "$b"; do
  git clone -q --no-tags . "$place"
  git -C "$place" checkout -q --detach "${commit:-HEAD}"
done
version=$(<cmd/internal/process/version/VERSION)

# refused TEXT ARGUMENT...: release.sh fails, and says this.
refused() {
  if "$a/scripts/release.sh" "${@:2}" 2>"$dir/log"; then die "release.sh ${*:2} succeeded, but should have said: $1"; fi
  grep -qF "$1" "$dir/log" || die "release.sh ${*:2} did not say \"$1\": $(tail "$dir/log")"
}
git -C "$a" tag v0.0.1
refused "has the tag v0.0.1, but cmd/internal/process/version/VERSION says $version" --trial
git -C "$a" tag -d v0.0.1 >/dev/null
[[ $version != *-dev ]] || refused "$version is a build between releases"
refused "there is no target 'rpm'" --trial --target rpm

ssh-keygen -q -t ed25519 -N '' -C test -f "$dir/key"

# A database with one vulnerability, which the program contains.
mkdir "$dir/db"
cat >"$dir/db/GO-2000-0001.json" <<'OSV'
{"schema_version": "1.3.1", "id": "GO-2000-0001", "modified": "2000-01-01T00:00:00Z", "published": "2000-01-01T00:00:00Z", "summary": "Invented", "details": "Invented",
 "database_specific": {"url": "https://example.com/GO-2000-0001"},
 "affected": [{"package": {"name": "go.etcd.io/bbolt", "ecosystem": "Go"}, "ranges": [{"type": "SEMVER", "events": [{"introduced": "0"}]}],
  "ecosystem_specific": {"imports": [{"path": "go.etcd.io/bbolt", "symbols": ["Open"]}]}}]}
OSV
GOTOOLCHAIN=$(go env GOVERSION)   # what the other tests have compiled is used again
export DPKG_DEB_COMPRESSOR_LEVEL=1 # spares half of the time
export GOTOOLCHAIN CONCLAVE_RELEASE_KEY=$dir/key CONCLAVE_VULNDB=file://$dir/db
refused 'the program contains GO-2000-0001' --trial

export CONCLAVE_VULNREASON="GO-2000-0001 is invented."
"$a/scripts/release.sh" --trial "${only[@]}"

# The second release is made in parts, which must add up to the first.
again() {
  (umask 077 && TMPDIR=$dir/another TZ=Asia/Tokyo GOFLAGS=-buildvcs=false "$b/scripts/release.sh" --trial "$@") 2>"$dir/log" ||
    die "the second release failed: $(cat "$dir/log")"
  cat "$b/dist/SHA256SUMS" >>"$dir/sums"
}
again --target deb
[ "$(wc -l <"$dir/sums")" -eq 2 ] || die "--target deb made more than the package and the vulnerability report: $(cat "$dir/sums")"
[ $# -gt 0 ] || CONCLAVE_VULNDB='' again --target amd64 --target arm64 --target amd64_fips --target sbom $(printf -- '--target %s ' "${clients[@]}")
LC_ALL=C sort -k 2 "$dir/sums" | diff "$a/dist/SHA256SUMS" - || die "the same commit made two different releases"

cd "$a/dist"
grep -qx "$CONCLAVE_VULNREASON" vulnerabilities.txt
grep -qx 'Program: conclave-acme' vulnerabilities.txt && [ "$(grep -c 'Found in: go.etcd.io/bbolt' vulnerabilities.txt)" -eq 2 ] ||
  die "the vulnerability report is incomplete"

# holds FILE...: the list on standard input has these, and besides them folders and the commands' manual pages only.
holds() { diff <(printf '%s\n' "$@" | sort) <(grep -v -e '/$' -e '/conclave-[a-z0-9-]*[.]1[.]gz$' | sort) || die "an archive holds other files than it should"; }
has_version() { env -i "$1" version | grep -x "version *$version" >/dev/null || die "$1 does not say its version: $(env -i "$1" version)"; }
for kind in "${archives[@]}"; do
  name=conclave_${version}_linux_$kind arch=${kind%_fips}
  tar -tzf "$name.tar.gz" | holds $name/{CHANGELOG{,-ARCHIVE}.md,LICENSE,README.md,SECURITY.md,alerts.yml,commands.md,conclave,conclave-extract,conclave.service,dashboard.json,man1/conclave.1.gz,node.yaml,policy.yaml}
  tar -xzf "$name.tar.gz" -C "$dir"
  go version -m "$dir/$name/conclave" | grep -q "GOARCH=$arch" || die "$name has a program for another machine"
  [ "$arch" != "$(go env GOARCH)" ] || has_version "$dir/$name/conclave"
  [ "$kind" != "$(go env GOARCH)_fips" ] || "$a/scripts/package/fips.sh" "$dir/$name/conclave"
done
for kind in "${clients[@]}"; do
  name=conclave_${version}_$kind
  if [[ $kind == windows_* ]]; then
    unzip -Z1 "$name.zip" | holds $name/{CHANGELOG{,-ARCHIVE}.md,LICENSE,README.md,SECURITY.md,commands.md,conclave.exe,conclave-extract.exe}
    unzip -q "$name.zip" -d "$dir"
  else
    tar -tzf "$name.tar.gz" | holds $name/{CHANGELOG{,-ARCHIVE}.md,LICENSE,README.md,SECURITY.md,commands.md,conclave,conclave-extract,man1/conclave.1.gz}
    tar -xzf "$name.tar.gz" -C "$dir"
  fi
  [ "$(go version -m "$dir/$name"/conclave* | grep -cE "GOOS=${kind%_*}|GOARCH=${kind#*_}")" -eq 4 ] ||
    die "$name has a program for another machine"
done
deb=./conclave_${version}_$(dpkg --print-architecture).deb
[ "$(dpkg-deb --field "$deb" Version)" = "${version/-/\~}" ] || die "the Debian package has version $(dpkg-deb --field "$deb" Version)"
dpkg-deb --fsys-tarfile "$deb" | tar -t | holds ./usr/{bin/conclave{,-acme,-extract},lib/{systemd/system/conclave{{,-acme}.service,-renew@.{service,timer}},{sysusers,tmpfiles}.d/conclave.conf}} \
  ./etc/needrestart/conf.d/conclave.conf ./usr/share/{lintian/overrides/conclave,doc/conclave/changelog.gz} \
  ./usr/share/{conclave/{alerts.yml,dashboard.json,policy.yaml},man/man1/conclave.1.gz,bash-completion/completions/conclave,zsh/vendor-completions/_conclave,doc/conclave/{CHANGELOG{,-ARCHIVE}.md,README.md,SECURITY.md,commands.md,copyright,node.yaml}}
lintian --fail-on error "$deb" >"$dir/log" 2>&1 || die "lintian: $(grep -v ^W: "$dir/log")"
dpkg-deb -x "$deb" "$dir/deb"
[ -z "$(find "$dir/deb" ! -perm -a=r)" ] || die "the Debian package has files that only root can read"

# The ACME server accepts its unit's options, and then stops for lack of a cluster.
read -ra start < <(sed -n 's/^ExecStart=//; T; s/ $OPTIONS//p' "$dir/deb/usr/lib/systemd/system/conclave-acme.service")
env -i "$dir/deb${start[0]}" "${start[@]:1}" --authority a --template t --name localhost 2>"$dir/log" || true
grep -q CONCLAVE_ADDR "$dir/log" || die "conclave-acme does not start as its unit says: $(cat "$dir/log")"

vector=$a/cmd/conclave-extract/offline/testdata/post-quantum
env -i "$dir/deb/usr/bin/conclave-extract" "$vector/backup" --share="$vector/"{bob,carol}.paper >"$dir/log" 2>&1 ||
  die "conclave-extract does not open a backup: $(cat "$dir/log")"

# The package's README refers only to what is installed.
readme=$dir/deb/usr/share/doc/conclave/README.md
if grep -E 'go (build|install)|git clone|\]\(' "$readme"; then die "the package's README needs a checkout"; fi
grep -oE '/usr/[A-Za-z/.-]+' "$readme" | while read -r path; do
  [ -e "$dir/deb$path" ] || die "the package's README names $path, which it lacks"
done
grep -oE 'conclave help [a-z-]+' "$readme" | while read -r _ _ topic; do
  "$dir/deb/usr/bin/conclave" help "$topic" >/dev/null
done

# What SECURITY.md tells users to do accepts the release, and neither a changed file nor a changed list.
sed -n '/^```$/,/^```$/{/^```$/!p}' "$a/SECURITY.md" >"$dir/check"
grep -q ssh-keygen "$dir/check"
bash "$dir/check" || die "the release is not what its signature says"
for file in "$deb" SHA256SUMS; do
  cp "$file" "$dir/kept"
  echo >>"$file"
  if bash "$dir/check" >"$dir/log" 2>&1; then die "a changed $file was accepted: $(cat "$dir/log")"; fi
  mv "$dir/kept" "$file"
done

# go install fetches the module's URL, which git redirects to the first clone. It gets a module cache of its own, so that the invented
# version stays out of the real one, which serves the dependencies. Those are compiled already, and our packages are not optimised.
module=$(go -C "$a" list -m) downloads=$(go env GOMODCACHE)/cache/download
go -C "$a" mod download
git -C "$a" tag v0.0.1
cd "$dir"
GIT_ALLOW_PROTOCOL=file GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0="url.file://$a.insteadOf" GIT_CONFIG_VALUE_0="https://$module" \
  GOPROXY=file://$downloads GONOPROXY=$module GOSUMDB=off GOMODCACHE=$dir/modules GOBIN=$dir/bin GOFLAGS=-modcacherw \
  go install -trimpath -gcflags='all=-dwarf=false -c=1' -gcflags="$module/...=-dwarf=false -c=1 -N -l" -ldflags=-s \
  "$module/cmd/conclave@latest" 2>"$dir/log" || die "go install failed: $(tail "$dir/log")"

rm -rf "$a" "$b" "$dir/modules" # an installed program needs no sources
for program in "$dir/deb/usr/bin/conclave" "$dir/bin/conclave"; do
  has_version "$program"
  "$repository/scripts/package/quickstart.sh" "$program"
done
