package pipeline

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/internal/wholefile"
)

// writeHostCertificate replaces two files with a certificate that expires in the given year, and its RSA key.
func writeHostCertificate(t *testing.T, certFile, keyFile, host string, year int) {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{host}, NotAfter: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err := errors.Join(err, wholefile.Replace(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		wholefile.Replace(keyFile, pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})),
	); err != nil {
		t.Fatal(err)
	}
}

func TestAHostCertificateIsChosenByNameAndFollowsItsFiles(t *testing.T) {
	dir, quiet := t.TempDir(), slog.New(slog.DiscardHandler)
	certFile, keyFile := filepath.Join(dir, "crt"), filepath.Join(dir, "key")
	writeHostCertificate(t, certFile, keyFile, "*.example.com", 2100)
	if _, err := LoadHostCertificate("example.org", certFile, keyFile, quiet); err == nil ||
		!strings.Contains(err.Error(), "not example.org") {
		t.Errorf("a certificate for another name: %v", err)
	}
	host, err := LoadHostCertificate("xks.example.com", certFile, keyFile, quiet)
	if err != nil {
		t.Fatal(err)
	}
	own, all := &tls.Certificate{}, HostCertificates{host}
	config := serverTLS(func() *tls.Certificate { return own }, nil)
	allowTLS12(config)
	all.addToConfig(config)
	for _, hello := range []*tls.ClientHelloInfo{{ServerName: "n1.example.com"}, {}, {ServerName: "xks.example.com",
		SupportedProtos: []string{"h2"}}} {
		if got, _ := config.GetCertificate(hello); got.Leaf != nil {
			t.Errorf("%+v gets the operator's certificate", hello)
		}
	}
	expiry := func(version uint16) int {
		t.Helper()
		here, there := net.Pipe()
		ended := make(chan error, 1)
		go func() { ended <- tls.Server(there, config).Handshake() }()
		c := tls.Client(here, &tls.Config{ServerName: "XKS.example.com", InsecureSkipVerify: true, MaxVersion: version})
		if err := errors.Join(c.Handshake(), <-ended, here.Close()); err != nil {
			t.Fatal(err)
		}
		return c.ConnectionState().PeerCertificates[0].NotAfter.Year()
	}
	if old, current := expiry(tls.VersionTLS12), expiry(tls.VersionTLS13); old != 2100 || current != 2100 {
		t.Errorf("clients get certificates until %d and %d", old, current)
	}
	writeHostCertificate(t, certFile, keyFile+".next", "xks.example.com", 2101)
	if got := expiry(tls.VersionTLS13); got != 2100 {
		t.Errorf("while the key does not fit, the certificate lasts until %d", got)
	}
	if err := os.Rename(keyFile+".next", keyFile); err != nil {
		t.Fatal(err)
	}
	if got := expiry(tls.VersionTLS13); got != 2101 || all.NotAfter().Year() != 2101 {
		t.Errorf("after the renewal, the certificate lasts until %d", got)
	}
}
