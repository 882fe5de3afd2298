package pipeline

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// Each token here could be renewed for much longer than its TTL.
func TestEveryCredentialExpires(t *testing.T) {
	c := vaulttest.Start(t)
	n := c.Node("n1")
	certificate := c.Issue(fsm.RoleUser, "ada", time.Hour, 0).Leaf
	holder, token := c.APIToken(fsm.RoleUser, "ada", 9*time.Hour, warrant.Terms{TTL: 3 * time.Hour})
	aws, _ := c.APIToken(fsm.RoleUser, "ada", 9*time.Hour, warrant.Terms{TTL: 2 * time.Hour, AWS: true})

	secret, hash := warrant.NewSecret()
	child, _, err := n.Members.ExchangeToken(t.Context(), holder, fsm.ExchangeToken{Key: hash})
	if err != nil {
		t.Fatal(err)
	}
	c.Propose(fsm.TrustAuthority{Authority: fsm.ForeignAuthority{Name: "sso", MaxLife: 4 * time.Hour, Provider: &fsm.Provider{
		Issuer: "https://id.example", Audience: "conclave", SubjectClaim: "sub", IdentityClaim: "sub", RenewableFor: 9 * time.Hour,
	}}})
	login := fsm.OpenSession{Provider: "sso", Subject: "1", Name: "kim", Key: hash}
	login.Session.Vouched = n.Replica.State().Foreign().Authority("sso").Since
	c.Propose(login)

	s := n.Replica.State()
	sending := func(header string) *visitor { return (&visitor{proved: holder.Key}).bearer([]string{header}, s) }
	signing := &visitor{}
	signing.hold(s, s.CertificateRecord(aws.Serial))
	for name, w := range map[string]struct {
		visitor *visitor
		life    time.Duration
	}{
		"a certificate":     {showing(certificate), time.Hour},
		"a token":           {sending("Bearer " + token), 3 * time.Hour},
		"a proved token":    {sending("Proof " + holder.Serial), 3 * time.Hour},
		"a child token":     {sending("Bearer " + warrant.FormatToken(child.Serial, secret, false)), time.Hour},
		"a session":         {sending("Bearer " + warrant.FormatToken(login.Serial(), secret, false)), 4 * time.Hour},
		"an AWS credential": {signing, 2 * time.Hour},
	} {
		const margin = 10 * time.Minute // covers the time that the setup took
		for age, want := range map[time.Duration]error{w.life - margin: nil, w.life + margin: policy.ErrUnauthenticated} {
			w.visitor.clock = func() (time.Time, bool) { return s.Time().Time().Add(age), true }
			if _, err := w.visitor.principal(); !errors.Is(err, want) {
				t.Errorf("%s after %s: got %v, want %v", name, age, err, want)
			}
		}
	}
}

func TestATokenIsAcceptedOnlyOnItsTerms(t *testing.T) {
	c := vaulttest.Start(t)
	bearer := func(terms warrant.Terms) []string {
		terms.TTL = time.Hour
		_, token := c.APIToken(fsm.RoleUser, "ada", time.Hour, terms)
		return []string{"Bearer " + token}
	}
	holder, token := c.APIToken(fsm.RoleUser, "ada", time.Hour, warrant.Terms{TTL: time.Hour})
	proof := "Proof " + holder.Serial
	wrong, _ := warrant.NewSecret()
	certified := c.Client(fsm.RoleUser, "bob")
	refused := policy.ErrUnauthenticated
	for name, w := range map[string]struct {
		header []string
		proved [32]byte
		want   error
	}{
		"a token":                 {header: []string{"bearer " + token}},
		"two tokens":              {header: []string{"Bearer " + token, "Bearer " + token}, want: refused},
		"another scheme":          {header: []string{"Basic " + token}, want: refused},
		"a malformed token":       {header: []string{"Bearer " + token[1:]}, want: warrant.ErrToken},
		"another secret":          {header: []string{"Bearer " + warrant.FormatToken(holder.Serial, wrong, false)}, want: refused},
		"a proof":                 {[]string{proof}, holder.Key, nil},
		"two proofs":              {[]string{proof, proof}, holder.Key, refused},
		"a proof of another key":  {[]string{proof}, certified.Key, refused},
		"an id without its proof": {[]string{"Bearer " + holder.Serial}, holder.Key, refused},
		"a certificate's serial":  {[]string{"Proof " + certified.Serial}, certified.Key, refused},
		"an AWS credential":       {header: bearer(warrant.Terms{AWS: true}), want: refused},
		"its network":             {header: bearer(warrant.Terms{Networks: []string{"10.2.0.0/16", "10.1.0.0/16"}})},
		"another network":         {header: bearer(warrant.Terms{Networks: []string{"10.2.0.0/16"}}), want: refused},
		"a malformed network":     {header: bearer(warrant.Terms{Networks: []string{"10.1.2.3"}}), want: refused},
		"its client":              {bearer(warrant.Terms{ClientKey: certified.Key}), certified.Key, nil},
		"another client":          {bearer(warrant.Terms{ClientKey: certified.Key}), holder.Key, refused},
	} {
		v := showing()
		v.from = netip.MustParseAddr("10.1.2.3")
		v.proved = w.proved
		who, err := v.bearer(w.header, c.Node("n1").Replica.State()).principal()
		if !errors.Is(err, w.want) || (err == nil && who.ID != holder.ID) {
			t.Errorf("%s: got %q, %v; want %v", name, who.ID, err, w.want)
		}
	}
}

func TestTheLeaderDecidesAboutAnUnknownToken(t *testing.T) {
	c := vaulttest.Start(t)
	before := c.Node("n1").Replica.State()
	_, token := c.APIToken(fsm.RoleUser, "ada", time.Hour, warrant.Terms{TTL: time.Hour})
	noLeader := errors.New("no leader")
	for name, w := range map[string]struct {
		current   *fsm.State
		err, want error
	}{
		"the leader knows the token":   {current: c.Node("n1").Replica.State()},
		"the leader has no such token": {current: before, want: policy.ErrUnauthenticated},
		"the leader does not answer":   {err: noLeader, want: noLeader},
	} {
		v := showing().bearer([]string{"Bearer " + token}, before)
		v.settle(t.Context(), func(context.Context) (*fsm.State, error) { return w.current, w.err })
		if _, err := v.principal(); !errors.Is(err, w.want) {
			t.Errorf("%s: got %v, want %v", name, err, w.want)
		}
	}
}
