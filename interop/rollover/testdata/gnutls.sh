for credential; do
  said=$(at certtool --verify --load-ca-certificate "$TRUST/roots.pem" --load-crl "$CRLS" \
    --verify-purpose 1.3.6.1.5.5.7.3.2 --infile "$credential.crt" 2>&1) || true
  # What comes before the result is about single links of the chain.
  verdict "${said##*Chain verification output:}" ' Verified.' 'chain is revoked'
done
