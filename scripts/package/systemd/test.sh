#!/usr/bin/env bash
# Takes three hosts with the Debian package through routine maintenance. Their network has no way out.
#
#   ./scripts/package/systemd/test.sh [DEB]    without a package, it builds one in dist/
#
# The hosts' root file system comes from this machine's Debian mirror, and is kept in CONCLAVE_SYSTEMD_CACHE.
set -Eeuo pipefail
umask 022
self=$(realpath "${BASH_SOURCE[0]}") deb=${1:+$(realpath "$1")}
cd "$(dirname "$self")/../../.."
cache=${CONCLAVE_SYSTEMD_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/conclave-systemd}
not_run() { printf 'systemd hosts: NOT RUN\nreason: %s\n' "$*"; exit 0; }

make_root() {
  local suite mirror
  suite=$(. /etc/os-release && echo "${VERSION_CODENAME:-}")
  apt-get update -qq || true
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' "Codename: $suite" | sed -n 1p)
  mkdir -p "$cache"
  [ -n "$mirror" ] && (cd "$cache" && apt-get download -qq libc6 && mv libc6_*.deb libc6.deb) ||
    not_run "apt's settings name no Debian mirror that answers"
  rm -rf --one-file-system "$cache/new"
  unshare --mount mmdebstrap --quiet --variant=apt --dpkgopt=force-unsafe-io \
    --include=systemd-sysv,dbus,sudo,needrestart,softhsm2 "$suite" "$cache/new" "$mirror" || not_run "mmdebstrap failed"
  mv -T "$cache/new" "$cache/root"
}

if [ "${2:-}" != isolated ]; then
  [ "$(id -u)" -eq 0 ] || not_run "this needs root"
  unshare --net --mount true || not_run "this machine does not allow namespaces"
  ./scripts/packages.sh install mmdebstrap systemd-container:systemd-nspawn iproute2:ip procps:pgrep ||
    not_run "the tools could not be installed from a Debian mirror"
  [ -d "$cache/root" ] || make_root
  if [ -z "$deb" ]; then
    GOTOOLCHAIN=$(go env GOVERSION) DPKG_DEB_COMPRESSOR_LEVEL=1 ./scripts/release.sh --trial --target deb
    deb=$(echo dist/*.deb)
  fi
  exec unshare --net --mount "$self" "$deb" isolated
fi

work=$(mktemp -d)
. scripts/package/systemd/hosts.sh
finish() {
  if [ $? -ne 0 ]; then
    for n in "${!inits[@]}"; do on "$n" 'journalctl -u conclave -n 15' || true; done
    tail -n 40 "$work/log"
  fi >&3 2>&3
  halt_hosts
  rm -rf --one-file-system "$work"
}
exec 3>&1
trap finish EXIT
trap 'echo "FAILED at ${BASH_SOURCE[0]}:$LINENO, called from line ${BASH_LINENO[0]}" >&2' ERR
boot_hosts "$cache/root" || not_run "a container does not boot: $(tail -n 1 "$work/boot.log")"
exec >"$work/log" 2>&1 </dev/null

step() { echo "$SECONDS s: $*" >&3; }
fails() { ! "$@"; }
# says N SCRIPT TEXT: the script prints the text, however it wraps its lines, and whatever its exit code is.
says() {
  local said
  said=$(on "$1" "$2" 2>&1 | tr -s ' \n' ' ' || true)
  echo "$said"
  [[ $said == *"$3"* ]]
}
# drop_in N LINE replaces the host's drop-in.
drop_in() {
  printf '[Service]\n%s\n' "$2" | on "$1" 'dir=/etc/systemd/system/conclave.service.d
    mkdir -p $dir; cat >$dir/override.conf; systemctl daemon-reload'
}
pids() { for n in 1 2 3; do on $n 'systemctl show -P MainPID conclave'; done; }
config='--config /etc/conclave/node.yaml'
doctor="sudo -u conclave conclave doctor $config"
serves="sudo -u conclave conclave health $config --service serving"
sign='echo hello | conclave sign k --cert app/app.crt --key app/app.key --timeout 2m >/dev/null'

step "installation; n3 has SoftHSM, and its archive in /mnt"
install -m 644 "$deb" "$work/share/conclave.deb"
install -m 644 "$cache/libc6.deb" "$work/share"
for n in 1 2 3; do on $n 'dpkg -i /share/conclave.deb'; done
on 3 'usermod -aG softhsm conclave
  install -d -o conclave /mnt/backups
  echo walnut-lantern-1 | install -o conclave -m 600 /dev/stdin /etc/conclave/pin
  sudo -u conclave softhsm2-util --init-token --free --label n3 --pin walnut-lantern-1 --so-pin meadow-trumpet-2'
form_cluster '--pkcs11-module /usr/lib/softhsm/libsofthsm2.so --pkcs11-token n3 --seal peers --backup-dir /mnt/backups'
says 1 'journalctl -u conclave -p warning..warning' 'no master key yet'
fails says 1 'journalctl -u conclave -p warning' 'hsm opened'

step "an update of libc6 and of Conclave restarts nothing"
before=$(pids)
for n in 1 2 3; do
  on $n 'NEEDRESTART_MODE=a apt-get install -y --reinstall --allow-downgrades /share/libc6.deb /share/conclave.deb'
done
[ "$(pids)" = "$before" ]
says 1 'needrestart -b -r l' conclave.service
says 1 "$doctor" 'replaced on disk (/usr/bin/conclave'
says 1 "$doctor" libc.so

step "ten rolling restarts under load"
on 1 "until [ -e enough ]; do $sign; echo >>signed; done" &
load=$!
for _ in {1..10}; do
  for n in 1 2 3; do on $n 'systemctl restart conclave'; done
done
on 1 'touch enough'
wait $load
for n in 1 2 3; do
  soon on $n "$serves"
  [ "$(on $n 'journalctl -u conclave | grep -c "started, but not ready"')" = 1 ] # the first start
done
fails says 1 "$doctor" 'replaced on disk'
fails says 3 'journalctl -u conclave' 'token is lost'
step "all $(on 1 'wc -l <signed') calls succeeded"

step "a wrong PIN fails the start"
on 2 'cp /etc/conclave/pin pin; echo this-is-not-the-right-one >/etc/conclave/pin'
fails on 2 'systemctl restart conclave'
soon says 2 'journalctl -u conclave -p err' PIN

step "the PIN in a credential, and a start that outlasts TimeoutStartSec"
on 2 'systemctl stop conclave
  systemd-creds encrypt --with-key=host --name=pin pin /etc/conclave/node.cred
  sed -i s,/etc/conclave/pin,/run/credentials/conclave.service/pin, /etc/conclave/node.yaml'
credential=LoadCredentialEncrypted=pin:/etc/conclave/node.cred
drop_in 2 "$credential"$'\nTimeoutStartSec=30'
on 1 'systemctl kill -s STOP conclave'
on 3 'systemctl kill -s STOP conclave'
on 2 'systemctl start conclave'
says 2 'systemctl status conclave' 'not ready: this node reaches no leader'
for n in 1 3; do on $n 'systemctl kill -s CONT conclave'; done
for n in 1 2 3; do soon on 1 "conclave node can-restart n$n"; done
soon fails says 2 'systemctl show -P StatusText conclave' 'not ready'

step "an absent archive does not stop the node, which uses it once it is mounted"
on 3 'systemctl stop conclave; mv /mnt/backups /srv; touch unmounted; systemctl start conclave'
soon on 3 "$serves"
on 3 'mount --bind /srv /mnt'
soon on 3 'find /mnt/backups/archive -type f -newer unmounted | grep .'

step "a device that comes and goes is reported"
drop_in 3 ProtectSystem=strict
on 3 'systemctl restart --no-block conclave'
soon says 1 'conclave alerts' hsm-failing
soon says 3 "$doctor" hsm-failing

step "a removal stops the node, and keeps its data"
on 1 'cp /usr/bin/conclave program; apt-get remove -y conclave'
on 3 'apt-get purge -y conclave'
for n in 1 3; do
  fails on $n 'grep -qsx conclave /proc/[0-9]*/comm'
  on $n 'ls /etc/conclave/{node.yaml,pin} /var/lib/conclave/data/membership.json'
done

step "the last node recovers with its PIN in a credential"
on 1 'mv program /usr/bin/conclave'
on 2 'systemctl stop conclave'
recover="conclave recover $config --guide /var/tmp/recovery --reason test --admin dora --complete"
says 2 "sudo -u conclave $recover" systemd-run
on 2 "systemd-run --pipe --collect --uid conclave -p $credential $recover" 2>&1 | tee "$work/guide" &
guide=$!
# words prints the 16 verification words that the guide shows.
words() { grep -m 2 -E '^ +([a-z]+ ){7}[a-z]+$' "$work/guide" | xargs | grep -E '( .*){15}'; }
soon words
soon cp "$work/n2/var/tmp/recovery/request.txt" "$work/share"
custodians=()
for who in alice bob; do
  on 1 "timeout 300 conclave ceremony recover /share/request.txt --identity $who --passphrase-file pass \
    --fingerprint '$(words)' --give-up n1,n3 --complete" &
  custodians+=($!)
  soon cp "$work/n1/root/$who.answer" "$work/share"
done
on 2 'install -o conclave -m 600 /share/*.answer /var/tmp/recovery'
soon grep systemctl "$work/guide"
on 2 'systemctl enable --now conclave'
for pid in "${custodians[@]}" $guide; do wait "$pid"; done
soon on 2 "$serves"
step PASS
