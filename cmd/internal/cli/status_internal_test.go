package cli

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestTheStatusOfAClusterAcrossSites(t *testing.T) {
	link := func(to string, ms time.Duration, via string) *vaultpb.NodeLink {
		return &vaultpb.NodeLink{To: to, RoundTrip: durationpb.New(ms * time.Millisecond), Steady: true, Distant: true, Via: via}
	}
	s := &vaultpb.StatusReply{
		Epoch: 1, LeaseLength: durationpb.New(10 * time.Second), RevocationWait: durationpb.New(12222 * time.Millisecond),
		Nodes: []*vaultpb.NodeStatus{
			{Id: "n1", Datacenter: "eu", Seal: "peers", Links: []*vaultpb.NodeLink{link("n2", 80, ""), link("n3", 240, "n2")}},
			{Id: "n2", Datacenter: "us", Seal: "persistent", Links: []*vaultpb.NodeLink{link("n1", 81, ""), link("n3", 180, "")}},
			{Id: "n3", Datacenter: "ap"}, // of release 0.3
		},
	}
	const want = `keys             0
seal             peers (n1), persistent (n2)
round_trips      up to 240ms
cut_links        n1 to n3 (via n2)
lease_length     10s
revocation_wait  12.2s for a lost node or site, after any election

BETWEEN  AND  ROUND TRIP
ap       eu   240ms
ap       us   180ms
eu       us   81ms
`
	if got := (Look{}).describe(brief(s, Message(s.ProtoReflect())).Without("nodes"), nil); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
