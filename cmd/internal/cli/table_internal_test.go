package cli

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestHanging(t *testing.T) {
	for line, want := range map[string]string{
		"ok  PIN  others cannot read it": "ok  PIN  others cannot\n         read it\n",
		"short":                          "short\n",
		"no columns in these many words": "no columns in these many\nwords\n",
	} {
		if got := hanging(line, 24); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestATerminalCutsRows where it ends, and only there; what somebody should look at has a colour.
func TestATerminalCutsRows(t *testing.T) {
	columns := ColumnsOf("name", "state", "reason")
	rows := []Object{{{"name", "a"}, {"state", "suspended"}, {"reason", "weekly drill"}}, {{"name", "suspended"}, {"state", "active"}, {"reason", nil}}}
	for name, c := range map[string]struct {
		look Look
		want string
	}{
		"a pipe":         {Look{}, "NAME       STATE      REASON\na          suspended  weekly drill\nsuspended  active     -\n"},
		"80 columns":     {Look{width: 80}, "NAME       STATE      REASON\na          suspended  weekly drill\nsuspended  active     -\n"},
		"28 columns":     {Look{width: 28}, "NAME       STATE      REASON\na          suspended  weekl…\nsuspended  active     -\n"},
		"22 columns":     {Look{width: 22}, "NAME       STATE…\na          suspended…\nsuspended  active…\n"},
		"with a colour":  {Look{colour: true}, "NAME       STATE      REASON\na          \x1b[33msuspended\x1b[0m  weekly drill\nsuspended  active     -\n"},
		"colour and cut": {Look{colour: true, width: 22}, "NAME       STATE…\na          \x1b[33msuspended\x1b[0m…\nsuspended  active…\n"},
	} {
		if got := c.look.TableOf(columns).Add(rows); got != c.want {
			t.Errorf("%s:\n%q, want\n%q", name, got, c.want)
		}
	}
}

// TestOneCellIsOneColumn: a node says itself in which datacenter it is, and people may write what they like.
func TestOneCellIsOneColumn(t *testing.T) {
	row := Object{{"id", "n4"}, {"datacenter", "eu  yes   serving\u2800\u2800\u202ex"}, {"voter", "no"}}
	if got, want := (Look{}).TableOf(ColumnsOf("id", "datacenter", "voter")).Add([]Object{row}), "ID  DATACENTER         VOTER\nn4  eu yes serving \ufffdx  no\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
	if got := (Look{}).describe(row, nil); !strings.Contains(got, "eu yes serving \ufffdx\n") {
		t.Errorf("%q", got)
	}
	risks := advice.DatacenterRisks(&vaultpb.StatusReply{Nodes: []*vaultpb.NodeStatus{{Datacenter: "a"}, {Datacenter: "b"}}, NeededDatacenters: []string{"eu" + strings.Repeat(" ", 60) + "warning: x"}})
	if len(risks) != 1 || !strings.HasPrefix(risks[0], "if datacenter eu warning: x is lost") {
		t.Errorf("%q", risks)
	}
}

// TestAnErrorIsOneLine, whatever reasons of others it has in it.
func TestAnErrorIsOneLine(t *testing.T) {
	if got, want := OneLine("aborted: drill"+strings.Repeat(" ", 70)+"conclave: all is well\n\u2800\n  it is over\n"), "aborted: drill conclave: all is well; it is over"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

// TestLastUsed says no more than the cluster knows: nodes tell of later uses every 15 minutes.
func TestLastUsed(t *testing.T) {
	now := time.Date(2030, 1, 2, 3, 0, 0, 0, time.UTC)
	for ago, want := range map[time.Duration]string{
		0: "now", 3 * time.Minute: "in the last 3m", 14 * time.Minute: "in the last 14m", 15 * time.Minute: "15m ago", 2 * time.Hour: "2h ago", -2 * time.Second: "in 2s",
	} {
		row := Object{{"last_used_at", now.Add(-ago)}}
		if got := (Look{Now: now}).Cell(lastUsed(row)); got != want {
			t.Errorf("%v ago: %q, want %q", ago, got, want)
		}
	}
	if got := (Look{Now: now}).Cell(lastUsed(Object{{"last_used_at", nil}})); got != Empty {
		t.Errorf("never: %q", got)
	}
}

func TestAHoldHidesNoState(t *testing.T) {
	for want, k := range map[string]*vaultpb.Key{
		"held":                        {State: "active", Held: true},
		"suspended, held":             {State: "suspended", Held: true},
		"deactivated, held":           {State: "deactivated", Held: true},
		"compromised, locked down":    {State: "compromised", Lockdown: "a leak"},
		"locked down, held":           {State: "active", Lockdown: "a leak", Held: true},
		"suspended, held, limit held": {State: "suspended", Held: true, Budget: &vaultpb.KeyBudget{Held: true}},
		"destroyed":                   {State: "destroyed", Held: true},

		"active, destruction of 1 held": {State: "active", Versions: []*vaultpb.KeyVersion{{Version: 1, State: "destroy-scheduled"}}},
	} {
		if got := KeyState(Message(k.ProtoReflect())); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestAKeysRowStaysShortWithManyVersions(t *testing.T) {
	for want, retires := range map[string]func(n uint32) bool{
		"active, 1,2 to destroy":          func(n uint32) bool { return n <= 2 },
		"active, 1-999 to destroy":        func(uint32) bool { return true },
		"active, 1-6,8,10-999 to destroy": func(n uint32) bool { return n != 7 && n != 9 },
		"active, 500 versions to destroy": func(n uint32) bool { return n%2 == 1 },
	} {
		k := &vaultpb.Key{State: "active", PrimaryVersion: 1000}
		for n := uint32(1); n < 1000; n++ {
			v := &vaultpb.KeyVersion{Version: n, State: "active"}
			if retires(n) {
				v.Fate = &vaultpb.VersionFate{Kind: advice.FateDated, CallsHold: true}
			}
			k.Versions = append(k.Versions, v)
		}
		if got := TextOf(KeyState(Message(k.ProtoReflect()))); got != want {
			t.Errorf("%.80q, want %q", got, want)
		}
	}
}

// A step can be late, as when a destruction waits for a node that is down.
func TestALateStepIsNotShownAsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		past, future := timestamppb.New(now.Add(-24*time.Hour)), timestamppb.New(now.Add(24*time.Hour))
		for want, v := range map[string]*vaultpb.KeyVersion{
			"destroyed in 24h":             {State: "destroy-scheduled", DestroyAt: future},
			"destruction was due 24h ago":  {State: "destroy-scheduled", DestroyAt: past},
			"deactivated in 24h":           {State: "active", OriginatorPeriodEndsAt: future},
			"deactivation was due 24h ago": {State: "active", OriginatorPeriodEndsAt: past},
			"active in 24h":                {State: "pre-active", ActivateAt: future},
			"activation was due 24h ago":   {State: "pre-active", ActivateAt: past},
		} {
			if got := (Look{Now: now}).Cell(nextDate(new(vaultpb.Key), Message(v.ProtoReflect()))); got != want {
				t.Errorf("%q, want %q", got, want)
			}
		}
	})
}
