for credential; do
  said=$(at openssl verify -CAfile "$TRUST/roots.pem" -CRLfile "$CRLS" -crl_check_all -purpose sslclient \
    -untrusted "$credential.crt" "$credential.crt" 2>&1) || true
  verdict "$said" '.crt: OK' 'certificate revoked'
done
