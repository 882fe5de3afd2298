package custodian

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Approver is a candidate for the place that they had in a group until their certificate expired. The custodian states the role,
// so that no node can turn a signature for a user into one for an administrator of the same name.
type Approver struct {
	Candidate
	Role fsm.Role
}

func (a Approver) is(record *vaultpb.Certificate) bool {
	return record.GetRole() == string(a.Role) && record.GetName() == a.Name && record.GetKeySha256() == hex.EncodeToString(a.Key[:])
}

// Reappoint is Appoint for approvers whose certificates have expired. A life of 0 is the cluster's default.
func Reappoint(
	ctx context.Context, api vaultpb.CeremoniesClient, holders []*Holder, who []Approver, life time.Duration, o Options, say Progress,
) (*vaultpb.Ceremony, error) {
	return appointment{talk: newTalk(api, o, say), who: Candidate{Life: life}, approvers: who}.hold(ctx, holders)
}

// checkApprovers accepts a ceremony for exactly the custodian's approvers, in any order, and returns what is to be signed.
func (f appointment) checkApprovers(c *vaultpb.Ceremony) (fsm.Appointment, error) {
	var signed fsm.Appointment
	shown := c.GetAppointment().GetApprovers()
	left := slices.Clone(f.approvers)
	for _, r := range shown {
		if i := slices.IndexFunc(left, func(a Approver) bool { return a.is(r.GetRecord()) }); i >= 0 {
			signed.Approvers = append(signed.Approvers, fsm.Reappointment{Certificate: recordToSign(r.GetRecord(), left[i].Key)})
			left = slices.Delete(left, i, i+1)
		}
	}
	if len(left) > 0 || len(signed.Approvers) != len(shown) {
		return signed, fmt.Errorf("%w: another appointment is waiting for signatures: ceremony %s is for %s, which differs from "+
			"the requests that you gave", ErrCeremony, c.GetId(), quote.Line(appointees(c)))
	}
	all := signed.Certificates()
	for _, other := range all { // the custodian is asked about one date
		if other.NotBefore != all[0].NotBefore || other.NotAfter != all[0].NotAfter {
			return signed, fmt.Errorf("%w: the certificates of ceremony %s have different lifetimes", ErrShown, c.GetId())
		}
	}
	return signed, nil
}

// appointees says whom a ceremony is for.
func appointees(c *vaultpb.Ceremony) string {
	describe := func(r *vaultpb.Certificate) string {
		return fmt.Sprintf("%s %s (key %.16s…)", r.GetRole(), r.GetName(), r.GetKeySha256())
	}
	approvers := each(c.GetAppointment().GetApprovers(), (*vaultpb.Reappointment).GetRecord)
	if len(approvers) == 0 {
		return "a new " + describe(c.GetAppointment().GetRecord())
	}
	return "the approvers " + strings.Join(each(approvers, describe), ", ")
}

// approversQuestion says what a signature gives, and asks what only a person can check. terms are the lines that every appointment has.
func (f appointment) approversQuestion(terms string) string {
	var text strings.Builder
	text.WriteString("These approvers are to get new certificates, because theirs have expired and a rule has too few approvers left:\n\n")
	for _, a := range f.approvers {
		fmt.Fprintf(&text, "  %s, with the role %s\n", a.Name, a.Role)
	}
	text.WriteString("\nAnyone who holds one of the keys below can approve in that person's name, in all their groups, and has all their\n" +
		"permissions. Their passkeys work again. Do not sign for someone who has left. No rule changes.\n\n" + terms)
	for _, a := range f.approvers {
		fmt.Fprintf(&text, "  SHA-256 of the key of %s:%s", a.Name, spoken(a.Key))
	}
	return text.String() + "Did each of them generate their own key, and read you its two lines themselves, in person or by telephone?"
}
