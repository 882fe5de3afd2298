package node

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/issuer"
)

// TestARuleWarnsOfAThiefAfterTheKeyIsDestroyed: the destruction takes nothing from him, and the authority is in no list any more.
func TestARuleWarnsOfAThiefAfterTheKeyIsDestroyed(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	for _, stolen := range []fsm.KeyName{"staff", "root"} {
		t.Run(string(stolen), func(t *testing.T) {
			t.Parallel()
			inWorld(t, func(w *world) { w.warnsAfterDestroying(stolen) })
		})
	}
}

func (w *world) warnsAfterDestroying(stolen fsm.KeyName) {
	t, c := w.t, w.withDays()
	p := w.unsealed(3)
	var root []byte
	for below, name := range []fsm.KeyName{"root", "staff"} {
		_, _, err := p.vault.Keys.Create(w.ctx(), w.admin, c.request(), vault.NewKey{Name: name, Algorithm: hsm.ECDSAP256, Issues: fsm.IssuesX509})
		w.must(err)
		a := issuer.Authority{Issuer: "root", PathLength: uint32(1 - below)}
		a.Key, a.Name = name, []fsm.Label{{Name: "CN", Value: string(name)}}
		signed, err := p.vault.Issuers.IssueAuthority(w.ctx(), w.admin, c.request(), a)
		w.must(err)
		_, err = p.vault.Issuers.Set(w.ctx(), w.admin, c.request(), name, nil, signed.Text+signed.Chain)
		w.must(err)
		if root == nil {
			root = signed.Certificate
		}
	}
	_, err := p.vault.Members.Trust(w.ctx(), w.admin, c.request(), fsm.TrustAuthority{
		Authority: fsm.ForeignAuthority{Name: "corp", Certificates: [][]byte{root}, Match: "cn:{name}", Identity: "{name}"},
	})
	w.must(err)
	if warnings := issuer.TrustWarnings(p.replica.State()); len(warnings) > 0 {
		t.Errorf("before any theft: %q", warnings)
	}
	public := mustKey(p, stolen).Versions[0].PublicKey
	for _, a := range []fsm.Action{fsm.ActionCompromise, fsm.ActionDestroy} {
		_, _, err = p.vault.Keys.Order(w.ctx(), w.admin, c.request(), stolen, fsm.ChangeKey{Name: stolen, Action: a, Reason: "stolen"})
		w.must(err)
	}
	c.pass(7 * 24 * time.Hour)
	c.destroyed(time.Minute, stolen, public)
	warning := issuer.TrustWarnings(c.leader().replica.State())["corp"]
	if !strings.Contains(warning, `"CN=`+string(stolen)+`" has a key that is recorded as compromised`) || !strings.Contains(warning, "the rule corp refuses") {
		t.Errorf("the rule says %q", warning)
	}
}
