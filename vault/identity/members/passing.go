package members

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// PassingAuthority is by which clients know the nodes of a cluster that has no master yet. Its founder keeps it, and destroys it when a key of the vault has taken its place.
type PassingAuthority struct {
	Certificate []byte `json:"certificate"` // DER
	Key         []byte `json:"key"`         // PKCS#8 DER, sealed to the founder's exchange key
}

func newPassing(cluster string, now time.Time) (*pki.Authority, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	return pki.NewAuthority(cluster, key, pki.PassingLife, now)
}

func passingInfo(cluster string, node fsm.NodeID) ceremony.Info {
	return ceremony.Info{ClusterID: cluster, Node: node, Purpose: ceremony.PurposeAuthority}
}

func sealPassing(a *pki.Authority, t hsm.Token, cluster string, node fsm.NodeID) (PassingAuthority, error) {
	der, err := x509.MarshalPKCS8PrivateKey(a.Key)
	if err != nil {
		return PassingAuthority{}, err
	}
	defer clear(der)
	sealed, err := ceremony.SealToNode(t.Exchange().PublicKey().Bytes(), passingInfo(cluster, node), der)
	return PassingAuthority{Certificate: a.Certificate.Raw, Key: sealed}, err
}

// Open returns the authority, with the founder's HSM.
func (p PassingAuthority) Open(t hsm.Token, cluster string, node fsm.NodeID) (*pki.Authority, error) {
	der, err := ceremony.OpenAtNode(t.Exchange(), passingInfo(cluster, node), p.Key)
	if err != nil {
		return nil, err
	}
	defer clear(der)
	key, err := x509.ParsePKCS8PrivateKey(der)
	ec, ok := key.(*ecdsa.PrivateKey)
	if err != nil || !ok {
		return nil, errors.New("the temporary CA's key is damaged") // the cause may quote it
	}
	c, err := x509.ParseCertificate(p.Certificate)
	return &pki.Authority{Certificate: c, Key: ec}, err
}
