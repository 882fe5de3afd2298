package console

import (
	"encoding/base64"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// handlePasskeys adds the routes that only a node has: a passkey works at the cluster's address, and not on a person's own machine.
func (c *Console) handlePasskeys() {
	c.handle("GET passkeys", func(v *visit) error { return v.showPasskeys(nil) })
	c.handle("POST passkeys", addPasskey)
	c.handle("POST passkeys/revoke", revokePasskey)
	c.handle("POST request/passkey", decideWithPasskey)
}

// passkeys are the visitor's own.
type passkeys struct {
	Items   []*vaultpb.Passkey
	Address string   // of the cluster; empty: it has none
	Here    bool     // the page is served at that address
	Groups  []string // for which a new one would count
}

// Party is the relying party's id.
func (p passkeys) Party() string { return warrant.RelyingParty(p.Address) }

// Credentials lists their credential ids for the script: in base64, with spaces between.
func (p passkeys) Credentials() string {
	var all []string
	for _, k := range p.Items {
		all = append(all, base64.StdEncoding.EncodeToString(k.GetCredentialId()))
	}
	return strings.Join(all, " ")
}

// passkeys lists those with which the visitor can decide a request, or all of theirs for an empty id.
func (v *visit) passkeys(request string) (passkeys, error) {
	reply, err := v.ListPasskeys(v.ctx(), &vaultpb.ListPasskeysRequest{Request: request})
	own := slices.DeleteFunc(reply.GetItems(), func(k *vaultpb.Passkey) bool { return k.GetWho() != v.session.Who })
	return passkeys{own, reply.GetAddress(), reply.GetAddress() == "https://"+strings.ToLower(v.r.Host), reply.GetGroups()}, err
}

type passkeysView struct {
	passkeys
	Challenge []byte // for a new one
}

func (v *visit) showPasskeys(problem error) error {
	own, err := v.passkeys("")
	if err != nil {
		return err
	}
	self, err := v.GetSelf(v.ctx(), &vaultpb.GetSelfRequest{})
	if err != nil {
		return err
	}
	return v.render("passkeys", frame{Title: "Your passkeys", Section: "you"}.with(problem), passkeysView{own, self.GetChallenge()})
}

var errNoAnswer = kind.New(kind.InvalidArgument, "the form has no answer from a passkey, which needs JavaScript", nil)

func addPasskey(v *visit) error {
	if v.get("answer") == "" {
		return v.showPasskeys(errNoAnswer)
	}
	_, err := v.AddPasskey(v.ctx(), &vaultpb.AddPasskeyRequest{Name: v.get("name"), Credential: v.get("answer")})
	if kind.Of(err) == kind.NeedsApproval {
		return v.unfinished(err, "", v.showPasskeys)
	}
	return v.showPasskeys(err)
}

func revokePasskey(v *visit) error {
	revoke := &vaultpb.RevokePasskeysRequest{RequestId: newRequestID(), Who: v.session.Who, Id: v.get("id"), Reason: "by its holder"}
	if _, err := v.RevokePasskeys(v.ctx(), revoke); err != nil {
		return v.showPasskeys(err)
	}
	return v.confirm(to("passkeys"), "Revoked the passkey.")
}

// passkeyVerdict is the form with which a passkey decides a request.
type passkeyVerdict struct {
	passkeys
	Request         string
	Approve, Reject []byte // the challenges
	Reviewing       bool
}

// passkeyVerdict returns nil if the visitor has no passkey for the request, or cannot approve it any more.
func (v *visit) passkeyVerdict(r request) (*passkeyVerdict, error) {
	if v.local != nil || !r.Decides {
		return nil, nil
	}
	own, err := v.passkeys(r.GetId())
	if err != nil || len(own.Items) == 0 {
		return nil, err
	}
	return &passkeyVerdict{own, r.GetId(), warrant.Challenge(r.Hash, true), warrant.Challenge(r.Hash, false), v.reviewing()}, nil
}

// assertion reads what the script has put into the form. It verifies nothing, because every replica does.
func (v *visit) assertion() (*vaultpb.PasskeyAssertion, error) {
	own, err := v.passkeys("")
	if err != nil {
		return nil, err
	}
	read := func(field string) []byte {
		b, bad := base64.StdEncoding.DecodeString(v.get(field))
		if bad != nil || len(b) == 0 {
			err = errNoAnswer
		}
		return b
	}
	credential := read("credential")
	a := &vaultpb.PasskeyAssertion{Signature: read("signature"), AuthenticatorData: read("authenticator"), ClientData: read("client")}
	if err != nil {
		return nil, err
	}
	for _, k := range own.Items {
		if slices.Equal(k.GetCredentialId(), credential) {
			a.PublicKey = k.GetPublicKey()
			return a, nil
		}
	}
	return nil, kind.New(kind.Denied, "this is not one of your passkeys, or it was revoked", nil)
}

func decideWithPasskey(v *visit) error {
	r, err := v.named()
	if err != nil {
		return err
	}
	a, err := v.assertion()
	if err == nil {
		_, err = v.DecideRequest(v.ctx(), &vaultpb.DecideRequestRequest{
			RequestId: newRequestID(), Id: v.get("id"), Approve: v.get("verdict") == "approve", Reason: v.get("reason"), Passkey: a,
		})
	}
	if err != nil {
		return v.showRequest(err)
	}
	if v.get("verdict") == "approve" {
		return v.confirmDecision(r, "approve")
	}
	return v.confirmDecision(r, "reject")
}
