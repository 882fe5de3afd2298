package fsm_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cluster/lease"
	"github.com/conclave-vault/conclave/fsm"
)

// graceCommand understands decryptions without a quorum, and the rights that they rest on.
func (d *dialect) graceCommand(verb string) fsm.Command {
	node, boot := fsm.NodeID(d.word(1)), d.option("boot", "boot-2")
	rule := fsm.Rule{Who: fsm.Who(d.word(1)), Actions: []string{d.word(2)}, Scope: fsm.Scope(d.word(3)), Deny: d.has("deny")}
	switch verb {
	case "take": // take NODE [boot=B] [applied=INDEX] [asked=1h]
		return fsm.TakeGrace{Node: node, Boot: boot, Asked: d.duration("asked", fmt.Sprint(d.index, "s")), AskedAt: d.clock, Applied: d.number("applied", d.index)}
	case "end": // end NODE [boot=B]
		return fsm.EndGrace{Node: node, Boot: boot}
	case "age": // age NODE passed=1h [revision=N] [boot=B]
		c := fsm.AgeGrace{Node: node, Boot: boot, Passed: d.duration("passed", "0s")}
		if g := d.m.State().Graces().Of(node, boot); g != nil {
			c.Revision = d.number("revision", g.Revision)
		}
		return c
	case "grant": // grant WHO ACTION SCOPE [deny]
		return fsm.ChangeGrants{Add: []fsm.Grant{{Rule: rule}}}
	case "ungrant": // the same
		return fsm.ChangeGrants{Remove: []fsm.Rule{rule}}
	case "join": // join GROUP WHO
		return fsm.ChangeGroup{Name: d.word(1), Add: []fsm.Member{{Who: fsm.Who(d.word(2))}}}
	case "leave": // leave GROUP WHO
		return fsm.ChangeGroup{Name: d.word(1), Remove: []fsm.Who{fsm.Who(d.word(2))}}
	case "lockdown": // lockdown CLASS
		return fsm.StartLockdown{Selector: fsm.Selector{Class: d.word(1)}, Reason: "drill"}
	default:
		return nil
	}
}

func showGraces(s *fsm.State) string {
	out := ""
	for _, g := range s.Graces().All() {
		held, _ := s.Graces().Held(g)
		out += fmt.Sprintf("%s %s length=%s left=%s applied=%d holds=%d\n", g.Node, g.Boot, g.Length, g.Left, g.Applied, held)
	}
	if out == "" {
		return "none\n"
	}
	return out
}

// graced is a cluster in which n1 and n3 have graces for the class k8s, and n3 is lost.
func graced(t *testing.T) *dialect {
	d := newDialect(t)
	d.say("cluster")
	for line := range strings.SplitSeq(`unsealed n1 alone; unsealed n3 alone; issue user api c1; issue user api c2; issue user bob b1; issue user eve e1
		; trust corp; trust other ca=another; trust sibling; class-create k8s grace=24h for=api,corp/api; class-create plain; class-create unused
		; create k8s/etcd class=k8s alg=aes-256-gcm users=api,bob; create k8s-not alg=aes-256-gcm users=api; create pay class=plain users=api
		; join servers api; join servers eve; join people bob; grant @servers key.decrypt k8s; grant api key.decrypt class:k8s; grant api key.sign k8s; take n1; take n3`, ";") {
		d.order(line)
	}
	return d
}

// order plays a line that must succeed, lets the serving leases run out, and returns its index.
func (d *dialect) order(line string) uint64 {
	d.t.Helper()
	if heard := d.say(line); !strings.HasPrefix(heard, fmt.Sprint(d.index, " ok")) {
		d.t.Fatalf("%s: %s", line, heard)
	}
	index := d.index
	if !d.m.State().Barriers().LeasesOver(index) {
		d.say(fmt.Sprintf("barrier %d heard=n1 waited=n3", index))
	}
	return index
}

// TestWhatWaitsForAGrace: the last order of each row waits for the lost node or does not, whatever waits already.
func TestWhatWaitsForAGrace(t *testing.T) {
	const leaves, unnamed = "set-class k8s/etcd plain; ", "class-update k8s for=corp/api; "
	for waits, rows := range map[bool][]string{
		true: {
			"suspend k8s/etcd reason=r", "compromise k8s/etcd reason=r", "update k8s/etcd label=users:bob", "set-class k8s/etcd plain",
			"class-update k8s grace=1h", "class-update k8s grace=0s", "class-update k8s for=api", "class-update k8s log=durable",
			"revoke-certificate serial=c2", "revoke-certificate role=user name=api", "leave servers api", "join people api",
			"ungrant @servers key.decrypt k8s", "ungrant api key.decrypt class:k8s", "grant api user * deny", "grant api key.decrypt k8s/etcd deny", "grant @corp/any key.decrypt k8s deny",
			"distrust corp", "trust corp life=1h", "deny corp identity=api", "deny corp serial=f1", "deny sibling serial=f1", "lockdown k8s", "seal", "drain n3", "remove n3",
			// The lost node knows of none of the earlier orders.
			leaves + "suspend k8s/etcd reason=r", leaves + "class-update plain lease=strict", leaves + "lockdown plain", leaves + "grant api key.decrypt class:plain deny",
			leaves + "grant api key.decrypt k8s deny", leaves + "budget k8s/etcd operations=1 per=1h",
			leaves + "ungrant api key.decrypt class:k8s; class-delete k8s; revoke-certificate serial=c1",
			unnamed + "revoke-certificate serial=c1", unnamed + "leave servers api", unnamed + "leave servers api; ungrant @servers key.decrypt k8s",
			"class-update k8s grace=0s; suspend k8s/etcd reason=r", "class-update k8s grace=0s; revoke-certificate serial=c1",
			"leave servers api; ungrant @servers key.decrypt k8s", "drain n3; remove n3", "remove n3; suspend k8s/etcd reason=r", "seal; suspend k8s/etcd reason=r",
		},
		false: {
			"suspend pay reason=r", "suspend k8s-not reason=r", "rotate k8s/etcd 2", "update k8s/etcd description=d", "class-update plain lease=strict", "lockdown plain",
			"revoke-certificate serial=b1", "leave servers eve", "leave people bob", "ungrant api key.sign k8s", "grant bob key.decrypt * deny", "grant @people key.decrypt k8s deny",
			"grant api key.decrypt pay deny", "grant api key.decrypt k8s-not deny", "grant api key.decrypt class:plain deny", "grant @other/any key.decrypt k8s deny",
			"distrust other", "deny other serial=f1", "deny corp identity=web", "drain n1", "drain n2", "remove n2",
			leaves + "suspend pay reason=r", leaves + "class-update unused lease=strict", "seal; revoke-certificate serial=b1", "remove n3; token n3 label=again; admit n3 label=again identity=new; drain n3",
		},
	} {
		for _, row := range rows {
			t.Run(row, func(t *testing.T) {
				d, index := graced(t), uint64(0)
				for line := range strings.SplitSeq(row, ";") {
					index = d.order(line)
				}
				if done := d.m.State().Barriers().Done(index); done == waits {
					t.Fatalf("done: %t", done)
				}
				d.order("age n3 passed=29h")
				if done := d.m.State().Barriers().Done(index); done == waits {
					t.Fatalf("shortly before the end, done: %t", done)
				}
				if d.order("age n3 passed=21m"); !d.m.State().Barriers().Done(index) {
					t.Error("it waits after the end")
				}
				if k, _ := d.m.State().Key("k8s/etcd"); k.Barrier.State == fsm.BarrierPending {
					t.Error("the key's barrier is pending after the end")
				}
			})
		}
	}
}

// TestMoreRestrictionsThanTheTableHolds: none is refused, and none is done early.
func TestMoreRestrictionsThanTheTableHolds(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	d := graced(t)
	seal := func() uint64 {
		at := d.must(fsm.SealCluster{}).Index
		d.must(fsm.CompleteBarrier{Restriction: at, Heard: []fsm.Holder{{Node: "n1", Boot: "boot-2"}}})
		return at
	}
	first := seal()
	for range fsm.MaxBarriers {
		seal()
	}
	if other := d.order("suspend pay reason=r"); d.m.State().Cluster().HeldForgotten != first || d.m.State().Barriers().Done(first) || !d.m.State().Barriers().Done(other) {
		t.Error("the first one is still listed, or is done; or another restriction waits")
	}
	if d.order("end n3"); !d.m.State().Barriers().Done(first) {
		t.Error("it waits for a process that has ended")
	}
}

func TestWhomAGraceAllows(t *testing.T) {
	d := graced(t)
	allows := func(node fsm.NodeID, boot string, who fsm.Who, class string) time.Duration {
		s := d.m.State()
		_, length := s.Graces().Allows(node, boot, who.Actor(clusterID), s.Classes().Record(class))
		return length
	}
	if allows("n3", "boot-2", "api", "k8s") != 24*time.Hour || allows("n3", "boot-2", "corp/api", "k8s") != 24*time.Hour {
		t.Error("not whom the class names")
	}
	if allows("n3", "boot-2", "bob", "k8s")+allows("n3", "boot-2", "administrator/api", "k8s")+allows("n3", "boot-2", "api", "plain")+allows("n3", "twin", "api", "k8s")+allows("n2", "boot-2", "api", "k8s") != 0 {
		t.Error("another identity, class, process or node")
	}
	if d.order("class-create brief grace=1h for=api"); allows("n3", "boot-2", "api", "brief") != time.Hour {
		t.Error("for longer than the key's class says")
	}
	if d.order("unsealed n3 alone boot=twin"); allows("n3", "boot-2", "api", "k8s") != 0 {
		t.Error("a process that serves no more")
	}
	for _, length := range []time.Duration{fsm.MinGrace, time.Hour + time.Millisecond, fsm.MaxGrace} {
		if fsm.GraceWait(length) < lease.Default().W(length) {
			t.Errorf("%s is waited for less than clocks may differ", length)
		}
	}
}

// TestGracesOutliveAnEpoch, and begin anew: renewals may be among the entries that are lost.
func TestGracesOutliveAnEpoch(t *testing.T) {
	d := graced(t)
	d.order("age n3 passed=29h")
	d.order("epoch n1 complete alone")
	d.order("end n1")
	suspended := d.order("suspend k8s/etcd reason=r")
	if d.order("age n3 passed=29h"); d.m.State().Barriers().Done(suspended) {
		t.Error("done while a node that was given up may decrypt")
	}
	if d.order("age n3 passed=1h"); !d.m.State().Barriers().Done(suspended) {
		t.Error("it waits after the end")
	}
}
