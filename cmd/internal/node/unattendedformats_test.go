package node

import (
	"bytes"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// credentialCheck verifies a credential offline, as in its last second, with the files of one refresh.
type credentialCheck func(*signedCredential) error

var (
	errUnknownSigner   = errors.New("its signer's public key or CRL is missing")
	errListedAsRevoked = errors.New("it is listed as revoked")
)

func (c *unattendedCompany) fetchFile(issuer, file string) ([]byte, error) {
	r, err := c.api().GetPublished(c.ctx(), &vaultpb.GetPublishedRequest{Name: issuer, File: "-/" + file})
	return r.GetBody(), err
}

func (c *unattendedCompany) fetchIssuerJWKS(name string) (credentialCheck, error) {
	return checkByJWKS(c.fetchFile(name, "jwks.json"))
}

func (c *unattendedCompany) fetchKeyJWKS(name string) (credentialCheck, error) {
	return checkByJWKS(c.api().Keys().JWKS(c.ctx(), name))
}

func checkByJWKS(body []byte, err error) (credentialCheck, error) {
	var set jose.JSONWebKeySet
	if err == nil {
		err = json.Unmarshal(body, &set)
	}
	return func(issued *signedCredential) error {
		token, err := jose.ParseSignedCompact(issued.text, []jose.SignatureAlgorithm{jose.ES256, jose.RS256})
		if err != nil {
			return err
		}
		keys := set.Key(token.Signatures[0].Header.KeyID)
		if len(keys) == 0 {
			return errUnknownSigner
		}
		_, err = token.Verify(keys[0])
		return err
	}, err
}

func (c *unattendedCompany) fetchSSHTrust(name string) (credentialCheck, error) {
	trusted, err := c.fetchFile(name, "ca.pub")
	if err != nil {
		return nil, err
	}
	krl, err := c.fetchFile(name, "revoked.krl")
	return func(issued *signedCredential) error {
		parsed, _, _, _, err := ssh.ParseAuthorizedKey([]byte(issued.text))
		c.must(err)
		cert := parsed.(*ssh.Certificate)
		if !bytes.Contains(trusted, bytes.TrimSpace(ssh.MarshalAuthorizedKey(cert.SignatureKey))) {
			return errUnknownSigner
		}
		if c.krlRevokes(krl, cert) {
			return errListedAsRevoked
		}
		checker := ssh.CertChecker{Clock: func() time.Time { return issued.expires.Add(-time.Second) }}
		return checker.CheckCert("bob", cert)
	}, err
}

// krlRevokes reads lists of serial numbers and of keys, as defined in OpenSSH's PROTOCOL.krl.
func (c *unattendedCompany) krlRevokes(krl []byte, cert *ssh.Certificate) bool {
	const explicitKeys = 2
	var header struct {
		Fixed             [36]byte
		Reserved, Comment string
		Rest              []byte `ssh:"rest"`
	}
	c.must(ssh.Unmarshal(krl, &header))
	for rest := header.Rest; len(rest) > 0; {
		var section struct {
			Type byte
			Data []byte
			Rest []byte `ssh:"rest"`
		}
		c.must(ssh.Unmarshal(rest, &section))
		rest = section.Rest
		if !bytes.Contains(section.Data, cert.SignatureKey.Marshal()) {
			continue
		}
		if section.Type == explicitKeys {
			return true
		}
		var list struct {
			CA, Reserved []byte
			Type         byte
			Serials      []byte
		}
		c.must(ssh.Unmarshal(section.Data, &list))
		for serial := range slices.Chunk(list.Serials, 8) {
			if binary.BigEndian.Uint64(serial) == cert.Serial {
				return true
			}
		}
	}
	return false
}

// fetchX509Trust needs a CRL for each level of a chain, like openssl verify -crl_check_all.
func (c *unattendedCompany) fetchX509Trust(name string) (credentialCheck, error) {
	roots, err := c.fetchFile(name, "roots.pem")
	if err != nil {
		return nil, err
	}
	lists, err := c.fetchCRLs(name)
	return func(issued *signedCredential) error {
		block, _ := pem.Decode([]byte(issued.text))
		leaf, err := x509.ParseCertificate(block.Bytes)
		c.must(err)
		options := x509.VerifyOptions{
			Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: issued.expires.Add(-time.Second),
		}
		options.Roots.AppendCertsFromPEM(roots)
		options.Intermediates.AppendCertsFromPEM([]byte(issued.chain))
		chains, err := leaf.Verify(options)
		if err != nil {
			return err
		}
		chain := chains[0]
		return errors.Join(statusIn(lists, chain[0], chain[1]), statusIn(lists, chain[1], chain[2]))
	}, err
}

// fetchCRLs checks the lists' dates at once, because one fetch stands for those of all days that are then skipped.
func (c *unattendedCompany) fetchCRLs(name string) (lists []*x509.RevocationList, err error) {
	bundle, err := c.fetchFile(name, "crls.pem")
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		list, err := x509.ParseRevocationList(block.Bytes)
		c.must(err)
		if list.ThisUpdate.After(time.Now()) || time.Until(list.NextUpdate) < longestDisruption+2*oneDay {
			return nil, fmt.Errorf("a CRL is valid only from %s to %s", list.ThisUpdate, list.NextUpdate)
		}
		lists = append(lists, list)
	}
	return lists, err
}

func statusIn(lists []*x509.RevocationList, cert, issuer *x509.Certificate) error {
	for _, list := range lists {
		if !bytes.Equal(list.AuthorityKeyId, issuer.SubjectKeyId) {
			continue
		}
		for _, entry := range list.RevokedCertificateEntries {
			if entry.SerialNumber.Cmp(cert.SerialNumber) == 0 {
				return errListedAsRevoked
			}
		}
		return list.CheckSignatureFrom(issuer)
	}
	return errUnknownSigner
}
