cat >nginx.conf <<END
daemon off;
master_process off;
pid $PWD/nginx.pid;
events {}
http {
  access_log off;
  $(printf "%s_temp_path $PWD/temp;\n" client_body proxy fastcgi uwsgi scgi)
  server {
    listen 127.0.0.1:$PORT ssl;
    ssl_certificate $PWD/server.crt;
    ssl_certificate_key $PWD/server.key;
    ssl_client_certificate $TRUST/roots.pem;
    ssl_crl $CRLS;
    ssl_verify_client on;
    ssl_verify_depth 2;
    error_page 495 /verdict;
    return 200 \$ssl_client_verify;
  }
}
END
"${faketime[@]}" nginx -e stderr -c "$PWD/nginx.conf" &
server=$!
await "^$server\$" nginx.pid
for credential; do
  said=$(curl -sS --cacert server.crt --cert "$credential.crt" --key "$credential.key" "https://127.0.0.1:$PORT")
  verdict "$said" SUCCESS 'certificate revoked'
done
kill -KILL $server
wait $server || true
