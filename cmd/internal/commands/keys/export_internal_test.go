package keys

import (
	"testing"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestTheStatusShowsWhichExporterMayPad(t *testing.T) {
	status := &vaultpb.StatusReply{Nodes: []*vaultpb.NodeStatus{
		{Id: "old", Version: "0.4.0", Understands: 3},
		{Id: "new", Version: "0.5.0", Understands: 4},
		{Id: "device", Version: "0.5.0", Understands: 4, Hsm: "SoftHSM v2"},
	}}
	for node, want := range map[string]bool{"old": true, "new": false, "device": true} {
		if got := mayPad(status, &vaultpb.ExportKeyReply{Node: node, Algorithm: "ecdsa-p256"}); got != want {
			t.Errorf("%s: %t", node, got)
		}
	}
}
