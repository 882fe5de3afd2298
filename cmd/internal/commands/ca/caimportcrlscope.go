package ca

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// Extensions of a CRL (RFC 5280 §5.2).
const (
	oidDeltaCRL          = "2.5.29.27"
	oidDistributionPoint = "2.5.29.28"
)

// neutralExtensions say nothing about what a CRL covers: the issuer's other names, the number, and the authority key identifier.
var neutralExtensions = []string{"2.5.29.18", "2.5.29.20", "2.5.29.35"}

// reasonNames are the bits of ReasonFlags (RFC 5280 §4.2.1.13) from bit 1 on. Bit 0 is unused.
var reasonNames = [...]string{
	"keyCompromise", "cACompromise", "affiliationChanged", "superseded", "cessationOfOperation", "certificateHold", "privilegeWithdrawn",
	"aACompromise",
}

// reasons is a set, with bit n for reasonNames[n].
type reasons uint8

const allReasons reasons = 1<<len(reasonNames) - 1

func (r reasons) String() string {
	var names []string
	for n, name := range reasonNames {
		if r&(1<<n) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// issuingDistributionPoint is the extension of RFC 5280 §5.2.5.
type issuingDistributionPoint struct {
	Name           asn1.RawValue  `asn1:"optional,tag:0"`
	OnlyLeaves     bool           `asn1:"optional,tag:1"`
	OnlyCAs        bool           `asn1:"optional,tag:2"`
	OnlyReasons    asn1.BitString `asn1:"optional,tag:3"`
	Indirect       bool           `asn1:"optional,tag:4"`
	OnlyAttributes bool           `asn1:"optional,tag:5"`
}

// crlScope says which revocations a CRL has.
type crlScope struct {
	file        string
	leaves, cas reasons
	delta       bool
	limits      []string  // what narrows it, in words that follow the file's name
	point       string    // its distribution point; empty if it names none
	nextUpdate  time.Time // zero if it has none
}

func scopeOf(file string, list *x509.RevocationList) (crlScope, error) {
	s := crlScope{file: file, leaves: allReasons, cas: allReasons, nextUpdate: list.NextUpdate}
	for _, extension := range list.Extensions {
		switch id := extension.Id.String(); {
		case id == oidDeltaCRL:
			s.delta = true
			s.limit(0, 0, "is a delta CRL, which lacks the earlier revocations")
		case id == oidDistributionPoint:
			if err := s.readDistributionPoint(extension.Value); err != nil {
				return s, err
			}
		case extension.Critical && !slices.Contains(neutralExtensions, id):
			s.limit(0, 0, fmt.Sprintf("has the unknown critical extension %.60s, which may limit what it covers", id))
		}
	}
	return s, nil
}

func (s *crlScope) limit(leaves, cas reasons, words string) {
	s.leaves &= leaves
	s.cas &= cas
	s.limits = append(s.limits, words)
}

func (s *crlScope) readDistributionPoint(der []byte) error {
	var p issuingDistributionPoint
	if rest, err := asn1.Unmarshal(der, &p); err != nil || len(rest) > 0 {
		return errors.New("the CRL's issuing distribution point cannot be read; check it with: openssl crl -noout -text")
	}
	if p.OnlyLeaves {
		s.limit(allReasons, 0, "covers only end-entity certificates")
	}
	if p.OnlyCAs {
		s.limit(0, allReasons, "covers only CA certificates")
	}
	if p.OnlyAttributes {
		s.limit(0, 0, "covers only attribute certificates")
	}
	if p.OnlyReasons.Bytes != nil {
		var some reasons
		for n := range reasonNames {
			some |= reasons(p.OnlyReasons.At(n+1)) << n
		}
		if some != allReasons {
			s.limit(some, some, "covers only some reasons")
		}
	}
	if p.Name.FullBytes != nil {
		s.point = pointName(p.Name.Bytes)
	}
	return nil
}

// pointName returns the URIs and directory names in a DistributionPointName.
func pointName(der []byte) string {
	const directoryName, uri = 4, 6
	var general []asn1.RawValue
	if _, err := asn1.UnmarshalWithParams(der, &general, "tag:0"); err != nil {
		return "a name relative to the CA's"
	}
	var names []string
	for _, name := range general {
		var directory pkix.RDNSequence
		if name.Tag == uri {
			names = append(names, fmt.Sprintf("%.300q", name.Bytes))
		} else if _, err := asn1.Unmarshal(name.Bytes, &directory); err == nil && name.Tag == directoryName {
			names = append(names, fmt.Sprintf("%.300q", directory))
		}
	}
	return cmp.Or(strings.Join(names, ", "), "a name that is neither a URI nor a directory name")
}

// mayHaveCAsBelow reports whether the path lengths in a chain, which begins with the CA's own certificate, allow a CA below it.
func mayHaveCAsBelow(chain []*x509.Certificate) bool {
	for levelsBelow, c := range chain {
		if c.BasicConstraintsValid && c.MaxPathLen >= 0 && c.MaxPathLen <= levelsBelow {
			return false
		}
	}
	return true
}

// missingRevocations says why the lists together cannot have all revocations of a CA. It returns nothing if they can. Lists that
// are partitioned by distribution point alone look complete, because only the certificates show which points exist.
func missingRevocations(lists []crlScope, chain []*x509.Certificate, now time.Time) (why []string) {
	var leaves, cas reasons
	var limits []string
	for _, s := range lists {
		leaves |= s.leaves
		cas |= s.cas
		if len(s.limits) > 0 {
			limits = append(limits, s.file+" "+strings.Join(s.limits, " and "))
		}
		if !s.nextUpdate.IsZero() && s.nextUpdate.Before(now) {
			why = append(why, fmt.Sprintf("%s expired on %s, and lacks any later revocation", s.file, plain.Stamp(s.nextUpdate)))
		}
	}
	var uncovered []string
	note := func(certificates string, covered reasons) {
		if covered == 0 {
			uncovered = append(uncovered, certificates)
		} else if covered != allReasons {
			uncovered = append(uncovered, fmt.Sprintf("%s that were revoked for %s", certificates, allReasons&^covered))
		}
	}
	switch {
	case !mayHaveCAsBelow(chain):
		note("end-entity certificates", leaves)
	case leaves == cas:
		note("the certificates", leaves)
	default:
		note("end-entity certificates", leaves)
		note("subordinate CAs", cas)
	}
	if len(uncovered) > 0 {
		why = append(why, fmt.Sprintf("%s, so no list covers %s", strings.Join(limits, ", and "), strings.Join(uncovered, ", or ")))
	}
	return why
}
