#!/usr/bin/env bash
# Assembles the Debian package. All three paths are absolute.
#
#   ./scripts/package/deb.sh PROGRAMS DOCS FILE
#
# PROGRAMS has conclave, conclave-acme and conclave-extract. DOCS has what "conclave docs" writes, with the manual pages compressed.
set -euo pipefail
umask 022
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
programs=$1 docs=$2 file=$3 work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(date +%s)}

# A tilde sorts before everything else, so 0.4 upgrades 0.4~dev. With a hyphen, dpkg would take "dev" for a later revision.
version=$(tr - '~' <cmd/internal/process/version/VERSION)
maintainer='The Conclave authors <conclave@users.noreply.github.com>'
arch=$(dpkg --print-architecture)
root=$work/deb
install -d "$root"/{DEBIAN,usr/bin,usr/lib/systemd/system,usr/lib/sysusers.d,usr/lib/tmpfiles.d,usr/share/doc/conclave,usr/share/man,usr/share/bash-completion/completions,usr/share/zsh/vendor-completions}
install -m 0755 "$programs"/conclave{,-acme,-extract} "$root/usr/bin"
install -m 0644 scripts/package/conclave{,-acme}.service scripts/package/conclave-renew@.{service,timer} "$root/usr/lib/systemd/system"
install -m 0644 scripts/package/conclave.sysusers "$root/usr/lib/sysusers.d/conclave.conf"
install -m 0644 scripts/package/conclave.tmpfiles "$root/usr/lib/tmpfiles.d/conclave.conf"
install -m 0644 scripts/package/README.md CHANGELOG{,-ARCHIVE}.md SECURITY.md scripts/package/node.yaml "$docs/commands.md" "$root/usr/share/doc/conclave"
install -d "$root/usr/share/conclave"
install -m 0644 scripts/package/monitoring/{alerts.yml,dashboard.json} scripts/package/policy.yaml "$root/usr/share/conclave"
install -m 0644 scripts/package/copyright "$root/usr/share/doc/conclave"
install -D -m 0644 scripts/package/lintian-overrides "$root/usr/share/lintian/overrides/conclave"
install -D -m 0644 scripts/package/needrestart.conf "$root/etc/needrestart/conf.d/conclave.conf"
echo /etc/needrestart/conf.d/conclave.conf >"$root/DEBIAN/conffiles"
gzip -n -9 >"$root/usr/share/doc/conclave/changelog.gz" <<CHANGELOG
conclave ($version) stable; urgency=medium

  * The changes are listed in CHANGELOG.md in this directory.

 -- $maintainer  $(date -uRd "@$SOURCE_DATE_EPOCH")
CHANGELOG
cp -r "$docs/man1" "$root/usr/share/man"
"$root/usr/bin/conclave" completion bash >"$root/usr/share/bash-completion/completions/conclave"
"$root/usr/bin/conclave" completion zsh >"$root/usr/share/zsh/vendor-completions/_conclave"
install -m 0755 scripts/package/{preinst,postinst,prerm,postrm} "$root/DEBIAN"
glibc=$(objdump -T "$root/usr/bin/conclave" | grep -o 'GLIBC_[0-9.]*' | sort -uV | tail -n 1)
cat >"$root/DEBIAN/control" <<CONTROL
Package: conclave
Version: $version
Architecture: $arch
Maintainer: $maintainer
Section: admin
Priority: optional
Depends: libc6 (>= ${glibc#GLIBC_}), systemd
Installed-Size: $(find "$root/usr" -type f -printf '%s\n' | awk '{ kib += int(($1 + 1023) / 1024) } END { print kib }')
Description: distributed, replicated key vault
 Makes, keeps, uses, rotates and destroys cryptographic keys on several machines
 at once. Custodians share the master key, and nobody opens it alone.
CONTROL
find "$root" -exec touch -h -d "@$SOURCE_DATE_EPOCH" {} +
dpkg-deb --build --root-owner-group -Zxz "$root" "$file" >&2
