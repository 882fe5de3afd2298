package uses_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/uses"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// signingOff is one node whose key k has two versions. The user app has called the first.
type signingOff struct {
	cluster
	app policy.Principal
}

func newSigningOff(t *testing.T) signingOff {
	w := signingOff{cluster: cluster{vaulttest.Start(t), t}}
	n := w.Node("n1")
	w.create(n, "k", hsm.HMACSHA256)
	w.app = w.user("app", "k", "mac")
	_, err := n.Crypto.MAC(t.Context(), w.app, "k", 0, nil)
	w.must(err)
	_, _, err = n.Keys.Rotate(t.Context(), w.Admin, vaulttest.Request(), "k", time.Time{}, false)
	w.must(err)
	return w
}

// user returns a new user with one grant.
func (w cluster) user(name string, scope fsm.Scope, actions ...string) policy.Principal {
	w.t.Helper()
	p := w.Client(fsm.RoleUser, name)
	w.grant(name, scope, actions...)
	return p
}

func (w cluster) grant(name string, scope fsm.Scope, actions ...string) {
	w.t.Helper()
	r, err := fsm.Rule{Who: fsm.Who(name), Actions: actions, Scope: scope}.Normal()
	w.must(err)
	w.Propose(fsm.ChangeGrants{Add: []fsm.Grant{{Rule: r}}})
}

func (w signingOff) signOff(c policy.Principal, below fsm.Version, dry bool) (uses.SignedOff, error) {
	return w.Node("n1").Dependants.SignOff(w.t.Context(), c, vaulttest.Request(), fsm.SignOff{Name: "k", Below: below}, dry)
}

func (w signingOff) signedOff() bool {
	return w.Node("n1").Replica.State().KeyRecord("k").VersionRecord(1).SignedOff()
}

func TestASignOffAndItsDryRunAreRefusedAlike(t *testing.T) {
	w := newSigningOff(t)
	for _, dry := range []bool{true, false} {
		if _, err := w.signOff(w.app, 2, dry); !errors.Is(err, policy.ErrDenied) {
			t.Errorf("dry run %t, without the right: %v", dry, err)
		}
		_, err := w.signOff(w.Admin, 3, dry)
		if refused, is := errors.AsType[*control.Refused](err); !is || refused.Code != fsm.CodeInvalid {
			t.Errorf("dry run %t, of the primary version: %v", dry, err)
		}
	}
	if w.signedOff() {
		t.Fatal("a refused call has signed off")
	}
	for _, dry := range []bool{true, false} {
		out, err := w.signOff(w.Admin, 2, dry)
		if err != nil || !slices.Equal(out.Versions, []fsm.Version{1}) || w.signedOff() == dry {
			t.Errorf("dry run %t: it covers %v, and signed off is %t: %v", dry, out.Versions, w.signedOff(), err)
		}
	}
}

// The state of such a node may lack a deny, or the version that the caller means.
func TestANodeThatIsCutOffTriesNoSignOff(t *testing.T) {
	w := newSigningOff(t)
	n2 := w.Join("n2")
	w.Down("n2")
	_, err := n2.Dependants.SignOff(t.Context(), w.Admin, vaulttest.Request(), fsm.SignOff{Name: "k", Below: 2}, true)
	if !errors.Is(err, control.ErrUnavailable) {
		t.Errorf("got %v, want %v", err, control.ErrUnavailable)
	}
}

// The state machine trusts that the grant in the command is the caller's.
func TestACallerCannotNameTheGrantOfAnother(t *testing.T) {
	w := newSigningOff(t)
	job := w.user("job", "k", "sign-off")
	n := w.Node("n1")
	grant := policy.SignOffGrant(n.Replica.State(), job, n.Replica.State().KeyRecord("k"))
	_, err := n.Dependants.SignOff(t.Context(), w.Admin, vaulttest.Request(), fsm.SignOff{Name: "k", Below: 2, Grant: grant}, false)
	w.must(err)
	events := w.logged(fsm.ActionSignOff, "")
	if grant == "" || len(events) != 1 || !strings.Contains(events[0].Detail, "grant=none") {
		t.Errorf("the caller named the grant %q, and the log has %+v", grant, events)
	}
}

func TestWhoLearnsTheCallersOfASignOff(t *testing.T) {
	w := newSigningOff(t)
	for name, c := range map[string]struct {
		action string
		scope  fsm.Scope
		sees   bool
	}{
		"officer":   {"mac", "k", false},
		"job":       {"sign-off", "k", true},
		"owner":     {"key.usage", "k", true},
		"neighbour": {"key.usage", "other", false},
		"auditor":   {"usage.list", "*", true},
		"reviewer":  {"grant.get", "k", true},
	} {
		signer := w.user(name, "k", "destroy")
		w.grant(name, c.scope, c.action)
		out, err := w.signOff(signer, 2, true)
		var want []fsm.Actor
		if c.sees {
			want = []fsm.Actor{w.app.ID}
		}
		if err != nil || out.OtherCount != 1 || !slices.Equal(out.Others, want) {
			t.Errorf("%s learns of %d others, named %v: %v", name, out.OtherCount, out.Others, err)
		}
	}
}
