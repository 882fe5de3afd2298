[ -e verify ] || gcc -Wall -Werror -o verify "$(dirname "$0")/mbedtls.c" -lmbedx509 -lmbedcrypto
at ./verify "$TRUST/roots.pem" "$CRLS" "${@/%/.crt}"
