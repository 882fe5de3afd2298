package uses_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// cluster is three unsealed nodes and their administrator.
type cluster struct {
	*vaulttest.Cluster
	t *testing.T
}

func start(t *testing.T) cluster {
	t.Helper()
	return cluster{vaulttest.Start(t, "n1", "n2", "n3"), t}
}

func (w cluster) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w cluster) create(n *vaulttest.Node, name fsm.KeyName, a hsm.Algorithm) {
	w.t.Helper()
	_, _, err := n.Keys.Create(w.t.Context(), w.Admin, vaulttest.Request(), vault.NewKey{Name: name, Algorithm: a})
	w.must(err)
}

// logged are the events of an action on a subject; of any if it is empty.
func (w cluster) logged(a fsm.Action, subject string) (all []fsm.Event) {
	w.t.Helper()
	page, err := w.Node("n1").Record.Events(w.t.Context(), w.Admin, record.EventQuery{Subject: subject}, "", 1000)
	w.must(err)
	for _, e := range page.Events {
		if e.Action == a {
			all = append(all, e)
		}
	}
	return all
}
