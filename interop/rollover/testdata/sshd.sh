# sshd runs as ssh's proxy command, so it opens no port. As root it would want a user and a folder of its own on this machine.
uid=$(id -u)
gid=$(id -g)
as=()
if [ "$uid" -eq 0 ]; then
  uid=65534
  gid=65534
  as=(setpriv --reuid $uid --regid $gid --clear-groups)
fi
[ -e host ] || ssh-keygen -q -t ed25519 -N '' -f host
cp "$(command -v sshd)" "$TRUST/ca.pub" "$TRUST/revoked.krl" .
echo "bob:x:$uid:$gid::$PWD:/bin/sh" >passwd
echo "staff:x:$gid:" >group
echo "server $(cat host.pub)" >known_hosts
cat >config <<END
HostKey $PWD/host
TrustedUserCAKeys $PWD/ca.pub
RevokedKeys $PWD/revoked.krl
AuthorizedKeysFile none
AuthenticationMethods publickey
KexAlgorithms curve25519-sha256
StrictModes no
END
chown -R "$uid:$gid" .
echo 'trap "" HUP' >proxy # ssh hangs up on its proxy, and faketime must still clean up
printf '%q ' exec "${as[@]}" env -u FAKETIME -u FAKETIME_SHARED LD_PRELOAD=libnss_wrapper.so NSS_WRAPPER_PASSWD="$PWD/passwd" \
  NSS_WRAPPER_GROUP="$PWD/group" faketime --exclude-monotonic -f "$FAKETIME" "$PWD/sshd" -i -f "$PWD/config" -E "$PWD/sshd.log" >>proxy
for credential; do
  rm -f sshd.log
  said=$(ssh -n -F none -o ProxyCommand='bash proxy' -o BatchMode=yes -o UserKnownHostsFile=known_hosts -o IdentitiesOnly=yes \
    -i "$RECORDING/id" -o CertificateFile="$credential.pub" bob@server echo logged in 2>&1) || true
  verdict "$said $(cat sshd.log)" 'logged in' 'revoked by file'
done
