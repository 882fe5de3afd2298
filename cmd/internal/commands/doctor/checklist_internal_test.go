package doctor

import (
	"testing"

	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestTheClustersChecklist(t *testing.T) {
	soft, sealed := protection.SoftModel(""), protection.SoftModel("TPM 2.0")
	s := &vaultpb.StatusReply{Nodes: []*vaultpb.NodeStatus{{Id: "n1"}, {Id: "n2"}, {Id: "w", Standing: "witness", Hsm: soft}}}
	for _, r := range checklist(s) {
		is(t, r, NotApplicable)
	}
	n1, n2 := s.Nodes[0], s.Nodes[1]
	n1.Hsm, n1.Seal, n2.Hsm, n2.Seal = sealed, "persistent", sealed, "peers"
	is(t, checklist(s)[0], OK, "sealed keystore: n1, n2")
	is(t, checklist(s)[1], OK, "peers: n2; persistent: n1")
	n1.Hsm = soft
	is(t, checklist(s)[0], Warn, "PIN only: n1; sealed keystore: n2")
	is(t, checklist(s)[1], Warn, "persistent: n1")

	s.MasterGeneration = 1
	is(t, checklist(s)[2], Warn, "classical")
	s.MasterPostQuantum = true
	is(t, checklist(s)[2], OK, "post-quantum")

	n1.Hsm, n2.Hsm = "Luna", "Luna"
	is(t, checklist(s)[3], Warn, "controls n2 (seal: peers) can", "conclave help device-boundary")
	n2.Seal = "ceremony"
	is(t, checklist(s)[3], OK, "only in ceremonies")
}
