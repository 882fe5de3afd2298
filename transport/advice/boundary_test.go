package advice_test

import (
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/hsm/protection"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestWhichNodesRemoveADevicesBoundary(t *testing.T) {
	const device = "Luna"
	soft := protection.SoftModel("")
	for _, test := range []struct {
		firstHSM string
		second   *vaultpb.NodeStatus
		want     string
	}{
		{device, &vaultpb.NodeStatus{Hsm: device, Seal: "ceremony"}, ""},
		{device, &vaultpb.NodeStatus{Hsm: device, Seal: "persistent"}, ""},
		{device, &vaultpb.NodeStatus{Hsm: device, Seal: "peers"}, "controls n2 (seal: peers) can"},
		{device, &vaultpb.NodeStatus{Hsm: device}, "controls n2 (seal mode not reported) may"},
		{device, &vaultpb.NodeStatus{Hsm: protection.SoftModel("TPM"), Seal: "ceremony"}, "controls n2 (embedded token) can"},
		{device, &vaultpb.NodeStatus{Hsm: soft, Standing: "witness"}, ""},
		{soft, &vaultpb.NodeStatus{Hsm: device, Seal: "peers"}, "n2 (seal: peers) or n1 (embedded token) can"},
		{soft, &vaultpb.NodeStatus{Hsm: device, Standing: "witness"}, ""},
		{soft, &vaultpb.NodeStatus{Hsm: soft, Seal: "peers"}, ""},
	} {
		test.second.Id = "n2"
		s := &vaultpb.StatusReply{Nodes: []*vaultpb.NodeStatus{{Id: "n1", Hsm: test.firstHSM, Seal: "ceremony"}, test.second}}
		if got := strings.Join(advice.Notices(s), "\n"); !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%v: got %q, want %q", s, got, test.want)
		}
	}
}
