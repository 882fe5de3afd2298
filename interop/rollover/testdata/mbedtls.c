// verify ROOTS CRLS CHAIN... prints the verdict of Mbed TLS on each chain, as its TLS server would reach it.
#include <stdio.h>

#include <mbedtls/error.h>
#include <mbedtls/x509_crl.h>
#include <mbedtls/x509_crt.h>

// parsed reports whether a file was read whole. A positive result counts the certificates that the library has skipped.
static int parsed(int result, const char *file) {
  char reason[200] = "some certificates were skipped";
  if (result < 0) {
    mbedtls_strerror(result, reason, sizeof reason);
  }
  if (result != 0) {
    printf("refused cannot parse %s: %s\n", file, reason);
  }
  return result == 0;
}

static void judge(mbedtls_x509_crt *chain, mbedtls_x509_crt *roots, mbedtls_x509_crl *crls) {
  uint32_t flags = 0;
  if (mbedtls_x509_crt_verify(chain, roots, crls, NULL, &flags, NULL, NULL) == 0) {
    puts("accepted");
  } else if (flags == MBEDTLS_X509_BADCERT_REVOKED) {
    puts("revoked");
  } else {
    char reasons[1000] = "";
    mbedtls_x509_crt_verify_info(reasons, sizeof reasons, "", flags);
    fputs("refused ", stdout);
    for (const char *c = reasons; *c != '\0'; c++) {
      putchar(*c == '\n' ? ';' : *c);
    }
    putchar('\n');
  }
}

int main(int argc, char **argv) {
  mbedtls_x509_crt roots;
  mbedtls_x509_crl crls;
  mbedtls_x509_crt_init(&roots);
  mbedtls_x509_crl_init(&crls);
  if (argc < 3 || !parsed(mbedtls_x509_crt_parse_file(&roots, argv[1]), argv[1]) ||
      !parsed(mbedtls_x509_crl_parse_file(&crls, argv[2]), argv[2])) {
    return 1;
  }
  for (int i = 3; i < argc; i++) {
    mbedtls_x509_crt chain;
    mbedtls_x509_crt_init(&chain);
    if (parsed(mbedtls_x509_crt_parse_file(&chain, argv[i]), argv[i])) {
      judge(&chain, &roots, &crls);
    }
    mbedtls_x509_crt_free(&chain);
  }
  return 0;
}
