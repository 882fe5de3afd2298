# With --dev null, OpenVPN makes no interface and no route.
both=(--dev null --proto udp4 --disable-dco --verb 3 --tls-exit --cipher AES-256-GCM)
for credential; do
  rm -f server.log
  "${faketime[@]}" openvpn "${both[@]}" --local 127.0.0.1 --lport "$PORT" --tls-server --dh none \
    --cert server.crt --key server.key --ca "$TRUST/roots.pem" --crl-verify "$CRLS" --remote-cert-tls client >server.log &
  server=$!
  await 'link remote|Exiting' server.log
  openvpn "${both[@]}" --remote 127.0.0.1 "$PORT" --nobind --tls-client \
    --cert "$credential.crt" --key "$credential.key" --ca server.crt >client.log &
  client=$!
  await 'Peer Connection Initiated|[Ee]xiting' server.log
  kill -KILL $server $client || true
  wait $server $client || true
  verdict "$(grep -iE 'Peer Connection|error' server.log)" 'Peer Connection Initiated' 'certificate revoked'
done
