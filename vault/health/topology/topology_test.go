package topology_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/health/topology"
)

func TestWhatFitsTheRoundTrips(t *testing.T) {
	const ms = time.Millisecond
	link := func(to fsm.NodeID, d time.Duration) topology.Link {
		return topology.Link{To: to, RoundTrip: d, Steady: true, Distant: d > 10*ms}
	}
	busy, silent, relayed := link("same", 200*ms), link("same", 200*ms), link("same", 200*ms)
	busy.Steady, silent.Silent, relayed.Via = false, true, "other"
	labels := map[fsm.NodeID]string{"n1": "eu", "same": "eu", "other": "us"}
	type links = []topology.Link
	for name, c := range map[string]struct {
		setting string
		links   links
		want    string
	}{
		"zones with their own labels":   {"", links{link("other", ms), link("same", ms)}, ""},
		"sites with their own labels":   {"", links{link("other", 80*ms), link("same", ms)}, ""},
		"one label on two sites":        {"", links{link("same", 11*ms)}, "label"},
		"sites with wan":                {"wan", links{link("other", 80*ms), link("same", ms)}, ""},
		"lan, just near enough":         {"lan", links{link("other", 49*ms)}, ""},
		"lan, too far":                  {"lan", links{link("other", 50*ms)}, "short"},
		"wan in one site":               {"wan", links{link("other", 5*ms)}, "long"},
		"wan on a single node":          {"wan", nil, ""},
		"wan while the far site is off": {"wan", links{link("same", ms), {To: "other", Silent: true}}, ""},
		"a busy machine":                {"lan", links{busy}, ""},
		"a silent node":                 {"lan", links{silent}, ""},
		"a relayed link":                {"lan", links{relayed}, ""},
	} {
		v := topology.View{Node: "n1", Setting: c.setting, AcrossSites: c.setting != "lan", Links: c.links}
		var got []string
		for finding, holds := range map[string]bool{
			"short": v.TimersTooShort(), "long": v.TimersTooLong(), "label": v.Mislabelled(labels) == "eu",
		} {
			if holds {
				got = append(got, finding)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
