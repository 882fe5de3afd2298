package issuer

import (
	"crypto/x509"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// Unrevoked is a certificate for a compromised version of a CA's key, which its parent in this cluster has not revoked as compromised.
type Unrevoked struct {
	Parent fsm.KeyName
	Serial string
	// Certificate is in PEM. It is set only if the parent has no record of it, as after an import or a restore.
	Certificate string
}

// Unrevoked lists those of a CA that have not expired, whether or not they are installed. Like the CA's warnings, it also names
// parents that the caller may not read, because someone must go and ask them.
func (i Issuer) Unrevoked() (all []Unrevoked) {
	for _, v := range i.Record.Versions {
		if v.CompromisedAt.IsZero() || i.Record.Issues != fsm.IssuesX509 {
			continue
		}
		for _, c := range i.survey.certifying(fingerprint(v)) {
			if c.Key != i.Key && !c.Cause.Compromise() {
				all = append(all, Unrevoked{Parent: c.Key, Serial: c.Serial})
			}
		}
		if chain, installed := i.Chain(v.Version); installed {
			all = append(all, i.withoutRecord(chain)...)
		}
	}
	return all
}

// withoutRecord returns an installed certificate for each parent in this cluster that has signed it and has no record of that.
func (i Issuer) withoutRecord(chain fsm.Chain) (all []Unrevoked) {
	links := linksOf(chain.Certificates)
	own, err := x509.ParseCertificate(chain.Certificates[0])
	if err != nil || len(links) < 2 || !links[0].notAfter.After(i.State.Time()) {
		return nil
	}
	serial := own.SerialNumber.Text(16)
	signed := func(v fsm.KeyVersion) bool { return fingerprint(v) == links[1].key }
	for _, parent := range i.State.Issuers().All() {
		record := i.State.KeyRecord(parent.Key)
		isParent := parent.Key != i.Key && len(parent.Chains) > 0 && slices.ContainsFunc(record.Versions, signed)
		if isParent && i.State.Issuers().Issued(parent.Key, serial) == nil {
			all = append(all, Unrevoked{Parent: parent.Key, Serial: serial, Certificate: certificatePEM(own.Raw)})
		}
	}
	return all
}
