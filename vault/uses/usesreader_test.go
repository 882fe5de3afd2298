package uses_test

import (
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/uses"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestAReaderSeesOnlyTheRecordsOfTheirKeys(t *testing.T) {
	w := cluster{vaulttest.Start(t), t}
	n := w.Node("n1")
	w.create(n, "shop/own", hsm.HMACSHA256)
	w.create(n, "pay/hidden", hsm.HMACSHA256)
	reader := w.user("reader", "shop", "key.usage")
	s := n.Replica.State()
	use := func(name fsm.KeyName, change func(*usage.Entry)) usage.Entry {
		e := usage.Entry{Kind: usage.KindUse, KeyID: string(s.KeyRecord(name).ID), Action: string(fsm.OpMAC), Principal: "app"}
		if change != nil {
			change(&e)
		}
		return e
	}
	own := use("shop/own", nil)
	batch := use("shop/own", func(e *usage.Entry) { e.Count = 7 })
	lost := usage.Entry{Kind: usage.KindLost}
	crash := usage.Entry{Kind: usage.KindCrash}
	gap := usage.Entry{Kind: usage.KindGap}
	view := uses.ReaderView(s, reader)
	for _, c := range []struct {
		name   string
		record usage.Entry
		want   *usage.Entry // nil: it is hidden
	}{
		{"a use of their key", own, &own},
		{"a use of another key", use("pay/hidden", nil), nil},
		{"a batch with their key", batch, &batch},
		{"a count of the refusals of all keys", use("shop/own", func(e *usage.Entry) { e.Missing = 3 }), &own},
		{"a read of the log", use("shop/own", func(e *usage.Entry) { e.Kind = usage.KindRead }), nil},
		{"a record without a key's id", usage.Entry{Kind: usage.KindUse, Key: "shop/own", Action: string(fsm.OpMAC)}, nil},
		{"a class with a key's name", usage.Entry{Kind: usage.KindUse, KeyID: "shop", Action: "class.update"}, nil},
		{"lost records", lost, &lost},
		{"a crash", crash, &crash},
		{"a gap", usage.Entry{Kind: usage.KindGap, Missing: 3}, &gap},
		{"a summary of all keys", usage.Entry{Kind: usage.KindUse, Count: 7, Principal: "app"}, &gap},
	} {
		for _, turn := range []string{"first", "second"} { // the view remembers its decision about a key
			got, shown := view(c.record)
			if shown != (c.want != nil) || (shown && got != *c.want) {
				t.Errorf("%s, the %s time: shown is %t, as %+v", c.name, turn, shown, got)
			}
		}
	}
}
