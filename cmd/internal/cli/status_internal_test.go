package cli

import (
	"strings"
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

func TestTheStatusWordsItsAlertsAndItsRotation(t *testing.T) {
	alerts := []*vaultpb.Alert{
		{Name: "node-alone", Severity: "critical", Node: "n1", What: "the node reaches no leader", Why: "it stops", Next: "conclave status"},
		{Name: "decoy-touched", Severity: "critical", What: "a decoy was used", Event: &vaultpb.AlertEvent{Id: "e1", Actor: "eve"}},
	}
	for want, rotation := range map[string]*vaultpb.Rotation{
		"master key generation 1 is being replaced (step: rewrap)": {FormerGeneration: 1, Step: "rewrap", Versions: 9, VersionsLeft: 4},
		"master key generation 2 is erased":                        {FormerGeneration: 2, Step: "done", Receipts: []string{"n1"}},
		"master key generation 2 is erased, except on n2, n3":      {FormerGeneration: 2, Step: "done", Except: []string{"n2", "n3"}},
	} {
		for format, table := range map[string]string{
			formatTable: `NAME           SEVERITY  NODE  WHAT
node-alone     critical  n1    the node reaches no leader
decoy-touched  critical  -     a decoy was used
`,
			formatWide: `NAME           SEVERITY  NODE  SINCE  WHAT                        WHY       NEXT             EVENT
node-alone     critical  n1    -      the node reaches no leader  it stops  conclave status  -
decoy-touched  critical  -     -      a decoy was used            -         -                e1
`,
		} {
			var out strings.Builder
			e := &Env{looks: &Look{Wide: format == formatWide}}
			e.Deps.Stdout, e.Flags.Output = &out, format
			if err := e.Print(&vaultpb.StatusReply{Alerts: alerts, Rotation: rotation}); err != nil {
				t.Fatal(err)
			}
			if got := out.String(); !strings.Contains(got, "  "+want+"\n") || !strings.Contains(got, table) || strings.Contains(got, "=") {
				t.Errorf("-o %s lacks %q or the table of alerts:\n%s", format, want, got)
			}
		}
	}
}
