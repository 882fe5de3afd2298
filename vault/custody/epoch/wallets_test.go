package epoch_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

func TestSharesForWalletsOpenOnlyForThoseWallets(t *testing.T) {
	c := convene(t)
	r := c.request(true)
	r.Rehearsal, r.Wallets = true, []fsm.KeyName{"treasury/hot"}
	r = c.parsed(r)
	if shown := r.Describe(); !strings.Contains(shown, "treasury/hot") || strings.Contains(shown, "rehearsal") {
		t.Errorf("custodians read:\n%s", shown)
	}
	var answers []epoch.Answer
	for _, who := range c.people[:2] {
		a, err := r.Answer(who, asked)
		c.must(err)
		answers = append(answers, a)
	}
	_, _, err := r.Secret(c.machine, c.master, answers)
	c.must(err)
	if _, err := r.Signed(answers); !errors.Is(err, epoch.ErrAnswer) {
		t.Errorf("an epoch begins: %v", err)
	}
	for _, r.Wallets = range [][]fsm.KeyName{nil, {"treasury/cold"}, {"treasury/hot", "treasury/cold"}} {
		if _, _, err := r.Secret(c.machine, c.master, answers); !errors.Is(err, epoch.ErrAnswer) {
			t.Errorf("the shares open for %q: %v", r.Wallets, err)
		}
	}
}

func TestARequestForWalletsCannotMisleadCustodians(t *testing.T) {
	c := convene(t)
	for what, spoil := range map[string]func(*epoch.Request){
		"a new epoch too": func(r *epoch.Request) { r.Rehearsal = false },
		"a line break":    func(r *epoch.Request) { r.Wallets[0] = "hot\n  result       nothing" },
		"too many names":  func(r *epoch.Request) { r.Wallets = slices.Repeat(r.Wallets, 65) },
	} {
		r := c.request(true)
		r.Rehearsal, r.Wallets = true, []fsm.KeyName{"hot"}
		spoil(&r)
		text, err := r.EncodeAnyway()
		c.must(err)
		if _, err := epoch.ParseRequest(text); !errors.Is(err, epoch.ErrRequest) {
			t.Errorf("a request with %s: %v", what, err)
		}
	}
}
