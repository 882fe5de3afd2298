package seal_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// slowAnswers calls a function between the commit of a proposal and its answer.
type slowAnswers struct {
	control.Proposer
	meanwhile func()
}

func (p slowAnswers) Forward(ctx context.Context, kind string, payload []byte) ([]byte, error) {
	defer p.meanwhile()
	return p.Proposer.Forward(ctx, kind, payload)
}

// The node's own report ends the ceremony, a moment before the node learns that it is unsealed.
func TestAShareThatArrivesAsTheUnsealCompletesIsAccepted(t *testing.T) {
	var (
		submit func() error
		once   sync.Once
		late   = make(chan error, 1)
	)
	c := vaulttest.FoundWith(t, func(cfg *vault.Config) {
		state := cfg.Replica.State
		cfg.Proposer = slowAnswers{cfg.Proposer, func() {
			if n, _ := state().Node("n1"); n.UnsealedAt != 0 {
				once.Do(func() {
					again := submit
					go func() { late <- again() }()
					time.Sleep(200 * time.Millisecond) // the delay of the answer
				})
			}
		}}
	}, "n1")
	c.Genesis()
	c.Overhear = func(again func() error) {
		if submit == nil {
			submit = again
		}
	}
	c.Unseal()
	if err := <-late; err != nil {
		t.Errorf("the custodian is told: %v", err)
	}
}
