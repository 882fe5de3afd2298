package commands_test

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"net/url"
	"os"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// company URI makes a certificate authority that is not the cluster's, and a program's certificate of it for an hour: company.crt, program.crt and program.key.
func company(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: company URI")
	}
	name, err := url.Parse(args[0])
	ts.Check(err)
	t := ts.Value(clusterKey{}).(*testCluster).t
	from, to := time.Now().Add(-time.Minute), time.Now().Add(time.Hour)
	authority := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: from, NotAfter: to, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	authority.Subject.CommonName = "Example CA"
	program := &x509.Certificate{SerialNumber: big.NewInt(0x7f), NotBefore: from, NotAfter: to, URIs: []*url.URL{name}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}
	signer, key := vaulttest.NewKey(t), vaulttest.NewKey(t)
	root, err := x509.CreateCertificate(rand.Reader, authority, authority, signer.Public(), signer)
	ts.Check(err)
	leaf, err := x509.CreateCertificate(rand.Reader, program, authority, key.Public(), signer)
	ts.Check(err)
	ts.Check(os.WriteFile(ts.MkAbs("company.crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root}), 0o600))
	transporttest.Files(t, tls.Certificate{Certificate: [][]byte{leaf}, PrivateKey: key}, ts.MkAbs("program.crt"), ts.MkAbs("program.key"))
}
