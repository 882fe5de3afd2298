package vaulttest

import (
	"encoding/hex"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/policy"
)

// APIToken creates a token that can be renewed for the given life. It returns the token's holder, as the nodes see them,
// and the token's text.
func (c *Cluster) APIToken(role fsm.Role, name string, life time.Duration, terms warrant.Terms) (policy.Principal, string) {
	c.t.Helper()
	id := Request()
	secret, hash := warrant.NewSecret()
	g := warrant.Warrant{
		Issuer: string(c.Admin.ID), Request: string(id), Role: string(role), Name: name, Key: hash, Life: life, Token: &terms,
	}
	signature, err := g.Sign(c.AdminCertificate.PrivateKey)
	c.must(err)
	serial := g.Serial()
	credential := fsm.Credential{Serial: hex.EncodeToString(serial[:]), Key: hash, NotAfter: id.Second().Add(life)}
	token := fsm.Certificate{Credential: credential, Role: role, Name: name, NotBefore: id.Second()}
	create := fsm.CreateToken{Record: fsm.RecordCertificate{Certificate: token, Signature: signature}, Terms: terms}
	if terms.AWS {
		create.Sealed = []byte("a placeholder for the encrypted secret")
	}
	c.apply(id, create)
	holder := policy.Principal{ID: fsm.ActorOf(c.ID, role, name), Credential: credential, Factors: policy.FactorToken}
	return holder, warrant.FormatToken(credential.Serial, secret, terms.ClientKey != [32]byte{})
}
