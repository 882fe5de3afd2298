package issuer

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	_ "crypto/sha1" // by which most clients of OCSP name the authority (RFC 5019 §2.1.1); nothing is signed with it
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	"golang.org/x/crypto/ocsp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/issuer/cahealth"
)

// Limits of one request. The size leaves room for that many certificates with SHA-512 hashes.
const maxOCSPCertificates, maxOCSPRequest = 100, 24 << 10

// The messages of RFC 6960 §4. x/crypto/ocsp reads and writes only one certificate in each.
type (
	certID struct {
		Hash              pkix.AlgorithmIdentifier
		NameHash, KeyHash []byte
		Serial            *big.Int
	}
	ocspRequest struct {
		Body struct {
			Version   int           `asn1:"optional,explicit,default:0,tag:0"`
			Requestor asn1.RawValue `asn1:"optional,explicit,tag:1"`
			List      []struct{ ID certID }
		}
	}
	singleResponse struct {
		ID         certID
		Status     asn1.RawValue
		ThisUpdate time.Time `asn1:"generalized"`
		NextUpdate time.Time `asn1:"generalized,explicit,tag:0"`
	}
	revokedInfo struct {
		At     time.Time       `asn1:"generalized"`
		Reason asn1.Enumerated `asn1:"optional,explicit,tag:0"`
	}
	responseData struct {
		Responder  asn1.RawValue
		ProducedAt time.Time `asn1:"generalized"`
		Responses  []singleResponse
	}
	basicResponse struct {
		Data      asn1.RawValue
		Algorithm pkix.AlgorithmIdentifier
		Signature asn1.BitString
	}
	responseBytes struct {
		Type     asn1.ObjectIdentifier
		Response []byte
	}
	ocspResponse struct {
		Status asn1.Enumerated
		Bytes  responseBytes `asn1:"explicit,tag:0"`
	}
)

// Tags of CertStatus.
const statusGood, statusRevoked, statusUnknown = 0, 1, 2

var (
	oidBasicResponse = asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 48, 1, 1}

	certIDHashes = map[string]crypto.Hash{
		"1.3.14.3.2.26": crypto.SHA1, "2.16.840.1.101.3.4.2.1": crypto.SHA256, "2.16.840.1.101.3.4.2.2": crypto.SHA384,
		"2.16.840.1.101.3.4.2.3": crypto.SHA512,
	}
)

// readOCSP returns the certificates that a request asks about; nil if it is malformed. An answer repeats these fields under the CA's
// signature, so each is held to its size.
func readOCSP(query []byte) (ids []certID) {
	var r ocspRequest
	if len(query) > maxOCSPRequest {
		return nil
	}
	if rest, err := asn1.Unmarshal(query, &r); err != nil || len(rest) > 0 || len(r.Body.List) > maxOCSPCertificates {
		return nil
	}
	for _, one := range r.Body.List {
		id := one.ID
		hash, known := certIDHashes[id.Hash.Algorithm.String()]
		if !known || len(id.NameHash) != hash.Size() || len(id.KeyHash) != hash.Size() || id.Serial.BitLen() > 160 { // RFC 5280 §4.1.2.2
			return nil
		}
		if id.Hash.Parameters.FullBytes != nil {
			id.Hash.Parameters = asn1.NullRawValue
		}
		ids = append(ids, id)
	}
	return ids
}

// names reports whether the ID has the hashes of an authority's name and key.
func (id certID) names(ca *x509.Certificate) bool {
	sum := func(data []byte) []byte {
		h := certIDHashes[id.Hash.Algorithm.String()].New()
		h.Write(data)
		return h.Sum(nil)
	}
	return bytes.Equal(id.NameHash, sum(ca.RawSubject)) && bytes.Equal(id.KeyHash, sum(keyBits(ca)))
}

// keyBits is the public key in a parsed certificate, without its algorithm.
func keyBits(c *x509.Certificate) []byte {
	var spki struct {
		Algorithm pkix.AlgorithmIdentifier
		Key       asn1.BitString
	}
	_, _ = asn1.Unmarshal(c.RawSubjectPublicKeyInfo, &spki) // crypto/x509 has read it
	return spki.Key.RightAlign()
}

// answerOCSP answers for every certificate of a request, without a nonce. One response has one signer: the version that issued the first
// certificate of which there is a record. Any certificate that this version did not issue is "unknown", and never "good". If none has a
// record, the answer is the unsigned refusal of RFC 5019 §2.2.3, so that guessing serial numbers costs no signature.
func (k *Keeper) answerOCSP(ctx context.Context, i Issuer, query []byte) ([]byte, error) {
	ids := readOCSP(query)
	if ids == nil {
		return ocsp.MalformedRequestErrorResponse, nil
	}
	records := make([]*fsm.Issued, len(ids))
	err := k.settled(ctx, i.Key, func(s *fsm.State) error { // one may have been issued a moment ago, through another node
		for n, id := range ids {
			records[n] = s.Issuers().Issued(i.Key, id.Serial.Text(16))
		}
		if slices.Contains(records, nil) {
			return guard.ErrNotFound
		}
		return nil
	})
	if err != nil && !errors.Is(err, guard.ErrNotFound) {
		return nil, err
	}
	by, found := i.responder(ids, records)
	if !found {
		return ocsp.UnauthorizedErrorResponse, nil
	}
	now, answers := k.now(ctx), make([]singleResponse, len(ids))
	for n, id := range ids {
		if c := records[n]; c != nil && (c.Version != by.version || !id.names(by.chain[0])) {
			records[n] = nil
		}
		if answers[n], err = statusOf(id, cahealth.AsPublished(i.State, records[n]), now); err != nil {
			return nil, err
		}
	}
	asked, badIDs := asn1.Marshal(ids)
	says, badAnswers := asn1.Marshal(answers)
	if err := errors.Join(badIDs, badAnswers); err != nil {
		return nil, err
	}
	cache := k.signed.answers
	if len(ids) > 1 {
		cache = k.signed.batches
	}
	about, content := fmt.Sprintf("%x", sha256.Sum256(asked)), fmt.Sprintf("%x", sha256.Sum256(says))
	return k.signStatus(ctx, i, by.version, cache, about, content, func(key crypto.Signer) ([]byte, error) {
		byName := asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: 1, IsCompound: true, Bytes: by.chain[0].RawSubject}
		return signResponse(responseData{Responder: byName, ProducedAt: now, Responses: answers}, key)
	})
}

// responder is the version that issued the first certificate with a record.
func (i Issuer) responder(ids []certID, records []*fsm.Issued) (authority, bool) {
	for n, c := range records {
		if c == nil {
			continue
		}
		chain, has := i.Chain(c.Version)
		if by, err := parseChain(chain); has && err == nil && ids[n].names(by.chain[0]) {
			return by, true
		}
	}
	return authority{}, false
}

// statusOf takes nil for a certificate without a record.
func statusOf(id certID, c *fsm.Issued, now time.Time) (singleResponse, error) {
	status, at := asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: statusUnknown}, thisUpdate(now, 0)
	if c != nil {
		status.Tag, at = statusGood, thisUpdate(now, max(c.At.Add(-backdate), c.RevokedAt))
	}
	var err error
	if c != nil && c.Revoked() {
		info := revokedInfo{c.RevokedAt.Time().UTC(), asn1.Enumerated(c.Cause.Code())}
		status.FullBytes, err = asn1.MarshalWithParams(info, fmt.Sprint("tag:", statusRevoked))
	}
	return singleResponse{id, status, at.UTC(), at.Add(ocspLife).UTC()}, err
}

// responseAlgorithm is the one that crypto/x509 chooses for certificates. A CA's key is RSA, or ECDSA on a NIST curve.
func responseAlgorithm(public crypto.PublicKey) (pkix.AlgorithmIdentifier, crypto.Hash) {
	key, is := public.(*ecdsa.PublicKey)
	if !is {
		sha256WithRSA := asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 1, 11}
		return pkix.AlgorithmIdentifier{Algorithm: sha256WithRSA, Parameters: asn1.NullRawValue}, crypto.SHA256
	}
	hash, arc := crypto.SHA256, 2
	switch key.Params().BitSize {
	case 384:
		hash, arc = crypto.SHA384, 3
	case 521:
		hash, arc = crypto.SHA512, 4
	}
	return pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 2, 840, 10045, 4, 3, arc}}, hash
}

func signResponse(data responseData, key crypto.Signer) ([]byte, error) {
	body, err := asn1.Marshal(data)
	if err != nil {
		return nil, err
	}
	algorithm, hash := responseAlgorithm(key.Public())
	signature, err := crypto.SignMessage(key, rand.Reader, body, hash)
	if err != nil {
		return nil, err
	}
	bits := asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
	basic, err := asn1.Marshal(basicResponse{asn1.RawValue{FullBytes: body}, algorithm, bits})
	if err != nil {
		return nil, err
	}
	return asn1.Marshal(ocspResponse{Bytes: responseBytes{oidBasicResponse, basic}})
}
