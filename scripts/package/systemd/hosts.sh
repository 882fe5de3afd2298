# Debian hosts with a real systemd, in containers. Host N is named nN, and has the address 192.0.2.N on a bridge.
# Source this as root, in new network and mount namespaces. Set work to an empty directory, and call halt_hosts at the end.

spawned=() inits=()
cgroups=$(ls -d /sys/fs/cgroup/{systemd,unified} 2>/dev/null) || cgroups=${cgroups:-/sys/fs/cgroup}

# soon COMMAND… repeats a command until it succeeds, for up to three minutes.
soon() {
  local end=$((SECONDS + 180))
  until "$@" >"$work/soon.log" 2>&1; do
    ((SECONDS < end)) || { cat "$work/soon.log" >&2; return 1; }
    sleep 0.5
  done
}

# on N SCRIPT runs a script as root on a host.
on() {
  nsenter -t "${inits[$1]}" -a env -i HOME=/root PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive bash -ec "cd; $2"
}

booted() { inits[$1]=$(pgrep -P "${spawned[$1]}" -x systemd) && on "$1" 'systemctl is-active multi-user.target'; }
booted_or_gone() { booted "$1" || ! kill -0 "${spawned[$1]}"; }

# boot_hosts ROOT boots three copies of a root file system. They see $work/share as /share.
boot_hosts() {
  local n group
  mkdir -p "$work/share"
  mount -t tmpfs tmpfs /run && ip link add hosts up type bridge || return # systemd-nspawn leaves files in /run
  for n in 1 2 3; do
    cp -a "$1" "$work/n$n" || return
    echo "127.0.0.1 localhost n$n" >"$work/n$n/etc/hosts"
    echo "n$n" >"$work/n$n/etc/hostname"
    rm -f "$work/n$n/etc/resolv.conf"
    (
      for group in $cgroups; do
        mkdir "$group/conclave-$$-$n" && echo $BASHPID >"$group/conclave-$$-$n/cgroup.procs" || exit
      done
      exec systemd-nspawn --boot --directory "$work/n$n" --machine "n$n" --register=no --keep-unit --network-bridge=hosts \
        --bind-ro "$work/share:/share" --resolv-conf=off --link-journal=no --console=passive --system-call-filter=@memlock \
        --rlimit=NOFILE="$(ulimit -Hn)" --rlimit=MEMLOCK=8M --rlimit=CORE=0
    ) >>"$work/boot.log" 2>&1 &
    spawned[n]=$!
  done
  for n in 1 2 3; do
    soon booted_or_gone $n && booted $n >/dev/null &&
      nsenter -t "${inits[n]}" -n sh -c "ip address add 192.0.2.$n/24 dev host0 && ip link set host0 up" || return
  done
}

halt_hosts() {
  local group
  [ ${#spawned[@]} -gt 0 ] || return 0
  # An orderly shutdown sends SIGSTOP to commands that still run. nsenter would stop with them, and never reap them.
  kill -KILL ${inits[*]} 2>/dev/null || true
  kill "${spawned[@]}" 2>/dev/null || true
  wait "${spawned[@]}" || true
  for group in $cgroups; do find "$group/conclave-$$"-? -depth -type d -exec rmdir {} + || true; done
}

# form_cluster [FLAGS] makes an unsealed cluster of hosts that have the package, and a key k. FLAGS are for the join of n3.
# Root on n1 is the administrator, and has the custodians' identity files.
form_cluster() {
  local n flags=([2]='' [3]="${1:-}")
  on 1 'mkdir -m 700 admin
    sudo -u conclave conclave init --api 192.0.2.1 --out - | tar -x -C admin
    systemctl enable --now conclave
    conclave context add test --addr 192.0.2.1:7443,192.0.2.2:7443,192.0.2.3:7443 \
      --cacert admin/ca.crt --cert admin/admin.crt --key admin/admin.key'
  soon on 1 'conclave node list'
  for n in 2 3; do
    on 1 "conclave node token n$n" | on $n "sudo -u conclave conclave join --api 192.0.2.$n ${flags[n]}"
    on $n 'systemctl enable --now conclave'
  done
  on 1 'umask 077
    echo walnut lantern meadow trumpet >pass
    for who in alice bob carol; do conclave custodian new --name $who --out $who --passphrase-file pass; done
    conclave ceremony generate --threshold 2 --custodian={alice,bob,carol}.pub
    roster=$(conclave ceremony status --field roster_sha256)
    printf "%s\n" alice bob carol | xargs -P 3 -n 1 conclave ceremony generate --roster $roster --passphrase-file pass --identity
    for who in alice bob; do conclave unseal --identity $who --passphrase-file pass; done'
  for n in 1 2 3; do soon on 1 "conclave node can-restart n$n"; done
  on 1 'conclave client-cert authority --out admin/ca.crt
    conclave key create k --algorithm ecdsa-p256
    conclave client-cert issue --role user --name app --out app/
    conclave grant app user k'
}
