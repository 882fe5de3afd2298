package epoch_test

import (
	"bytes"
	"encoding/pem"
	"errors"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

func planFor(r epoch.Request) epoch.Plan {
	return epoch.Plan{
		Contact: ceremony.Contact{ClusterID: r.Roster().ClusterID, Addresses: []string{"127.0.0.1:7443"}, Authority: []byte{1}},
		Roster:  fsm.RosterHash(r.Begin.Roster), Administrator: []byte{2}, Nodes: []fsm.NodeID{"n2", "n3"},
	}
}

func TestPlanSurvivesEditors(t *testing.T) {
	c := convene(t)
	want := planFor(c.request(true))
	text, err := want.Encode()
	c.must(err)
	wide := []byte{0xff, 0xfe}
	for _, b := range text {
		wide = append(wide, b, 0)
	}
	for _, saved := range [][]byte{text, wide, append([]byte("\ufeff"), bytes.ReplaceAll(text, []byte("\n"), []byte("\r\n"))...)} {
		if got, err := epoch.ParsePlan(saved); err != nil || !cmp.Equal(got, want) {
			t.Errorf("%.20q: %+v, %v", saved, got, err)
		}
	}
}

func TestInvalidPlans(t *testing.T) {
	c := convene(t)
	for name, spoil := range map[string]func(*epoch.Plan){
		"no address":               func(p *epoch.Plan) { p.Contact.Addresses = nil },
		"a line break in a name":   func(p *epoch.Plan) { p.Nodes[0] = "n2\nType yes" },
		"a node that occurs twice": func(p *epoch.Plan) { p.Nodes[0] = p.Nodes[1] },
	} {
		p := planFor(c.request(true))
		spoil(&p)
		body, err := cbor.Marshal(p)
		c.must(err)
		text := pem.EncodeToMemory(&pem.Block{Type: "CONCLAVE RECOVERY PLAN", Bytes: body})
		if _, err := epoch.ParsePlan(text); !errors.Is(err, epoch.ErrPlan) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
