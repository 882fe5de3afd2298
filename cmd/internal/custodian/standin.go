package custodian

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
)

// standInCA returns a certificate that names a cluster and vouches for nothing, because its key is discarded. A connection takes the
// cluster's id from a CA certificate, which a request does not have. A custodian who has pinned the cluster relies on the signatures of
// rosters instead, and one who has not cannot connect with this.
func standInCA(clusterID string) []byte {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil // the connection reports that it has no CA
	}
	template := &x509.Certificate{Subject: pkix.Name{Organization: []string{clusterID}}, IsCA: true, BasicConstraintsValid: true}
	der, _ := x509.CreateCertificate(rand.Reader, template, template, public, private) // nil with an error, as above
	return der
}
