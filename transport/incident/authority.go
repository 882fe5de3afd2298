package incident

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// replaceAuthority notes what ends the trust in a CA, because verifiers do not see a key's state. conclave incident revokes at
// the parents in this cluster, and the rest is left to a person.
func (in *inquiry) replaceAuthority(ctx context.Context) {
	reply, err := in.issuers.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: in.key.GetName()})
	if err != nil {
		in.missing("the authority", err)
		in.yours("revoke", "have its certificates revoked above it: conclave help ca")
	}
	in.noteAuthority(ctx, reply)
}

func (in *inquiry) noteAuthority(ctx context.Context, reply *vaultpb.IssuerReply) {
	name, parent := in.key.GetName(), suggest.Args("--parent PARENT")
	in.Warnings = advice.IssuerWarnings(reply.GetIssuer())
	for _, rule := range reply.GetIssuer().GetTrustingRules() {
		in.noteRule(rule)
	}
	for _, provider := range reply.GetIssuer().GetTrustingProviders() {
		in.noteProvider(provider)
	}
	for _, c := range reply.GetUnrevoked() {
		in.noteRevocation(c)
	}
	for _, had := range reply.GetIssuer().GetCertificates() {
		block, above := pem.Decode([]byte(had.GetChain()))
		own, err := x509.ParseCertificate(cmp.Or(block, &pem.Block{}).Bytes)
		if err != nil || len(bytes.TrimSpace(above)) == 0 {
			in.yours("distrust", "take the root "+had.GetSubject()+" out of every verifier, and replace the authorities below it")
			parent = nil
			continue
		}
		serial := own.SerialNumber.Text(16)
		record := in.recordOf(ctx, serial, had.GetChain())
		if own.NotAfter.Before(in.now) { // it needs no revocation, and the cluster may have forgotten who signed it
			parent = suggest.Args("--parent %s", cmp.Or(record.GetIssuer(), "PARENT"))
			continue
		}
		if unread := in.parentOf(serial); record == nil && unread != "" {
			parent = suggest.Args("--parent %s", unread)
			continue
		}
		if record == nil {
			in.yours("revoke", "have "+own.Issuer.String()+" revoke the serial number "+hex.EncodeToString(own.SerialNumber.Bytes()))
			parent = suggest.Args("--request FILE")
			continue
		}
		if parent = suggest.Args("--parent %s", record.GetIssuer()); !fsm.Cause(record.GetCause()).Compromise() && in.parentOf(serial) == "" {
			in.noteRevocation(&vaultpb.UnrevokedCertificate{Parent: record.GetIssuer(), Serial: serial})
		}
	}
	in.yours("check", suggest.Command("conclave ca show %s", name)+
		"   # do what its warnings say: a version may have more certificates")
	in.yours("elsewhere", "have every authority outside this cluster that ever certified it revoke that, and authorities of SSH too")
	in.yours("certify", suggest.Args("conclave ca create %s %s", name, parent).String()) // it inherits the other terms
}

// Revocation is a step that revokes a certificate of the compromised CA at a parent in this cluster.
type Revocation struct {
	Step    *vaultpb.IncidentStep
	Request *vaultpb.RevokeIssuedRequest
	serial  string
}

// FindRevocations returns those of FollowUp for the key of an X.509 CA. It fails if the CA cannot be read.
func (a Analyst) FindRevocations(ctx context.Context, key *vaultpb.Key) ([]Revocation, error) {
	in := &inquiry{Analyst: a, key: key}
	reply, err := a.issuers.GetIssuer(ctx, &vaultpb.GetIssuerRequest{Name: key.GetName()})
	if err != nil {
		return nil, err
	}
	in.noteAuthority(ctx, reply)
	return in.Revocations, nil
}

func (in *inquiry) noteRevocation(c *vaultpb.UnrevokedCertificate) {
	req := &vaultpb.RevokeIssuedRequest{Name: c.GetParent(), Serial: c.GetSerial(), Cause: string(fsm.CauseCACompromise)}
	command := suggest.Command("conclave ca revoke %s %s --cause ca-compromise", c.GetParent(), c.GetSerial())
	if c.GetCertificate() != "" {
		req.Serial = ""
		req.Certificate = c.GetCertificate()
		command = suggest.Command("conclave ca revoke %s --certificate FILE --cause ca-compromise", c.GetParent()) +
			"   # with the certificate that has the serial number " + c.GetSerial()
	}
	todo := step("revoke", true, command)
	in.Steps = append(in.Steps, todo)
	in.Revocations = append(in.Revocations, Revocation{Step: todo, Request: req, serial: c.GetSerial()})
}

// parentOf returns the parent at which a serial number is already noted for revocation, or "".
func (in *inquiry) parentOf(serial string) string {
	for _, r := range in.Revocations {
		if r.serial == serial {
			return r.Request.GetName()
		}
	}
	return ""
}

// recordOf finds the first certificate of a chain among those that authorities of the cluster have issued; nil if the caller sees none.
func (in *inquiry) recordOf(ctx context.Context, serial, chain string) *vaultpb.Issued {
	next := func(q *vaultpb.ListIssuersRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, in.issuers.ListIssuers, &vaultpb.ListIssuersRequest{}, next) {
		in.missing("the list of issuers", err)
		for _, one := range page.GetItems() {
			if one.GetIssues() != string(fsm.IssuesX509) { // no other kind can be a parent, and a JWT issuer refuses the question
				continue
			}
			found, err := in.issuers.GetIssued(ctx, &vaultpb.GetIssuedRequest{Name: one.GetName(), Serial: serial})
			if kind.Of(err) == kind.NotFound || in.missing("the certificates of "+one.GetName(), err) {
				continue
			}
			if strings.HasPrefix(chain, found.GetCertificate()) {
				return found.GetIssued()
			}
		}
	}
	return nil
}
