package fsm_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
)

// changer makes random changes to a cluster. Many of them are refused, and leave no trace.
type changer struct {
	*stage
	*rand.Rand
}

func oneOf[T any](c changer, all ...T) T { return all[c.IntN(len(all))] }

func (c changer) maybe() bool { return c.IntN(2) == 0 }

// as gives a command, and collects the approvals that it needs.
func (c changer) as(who caller, command fsm.Command) {
	give := func(who caller, command fsm.Command) fsm.Result {
		c.clock = c.clock.Add(time.Millisecond)
		r, _ := c.applyEntry(fsm.Entry{Command: command, Actor: who.id, Credential: who.shown, RequestID: c.requestID()})
		return r
	}
	if r := give(who, command); r.Code == fsm.CodeNeedsApproval && r.Request != "" {
		for _, approver := range []caller{custodian("ada"), custodian("bo"), c.holder("b1"), c.holder("b2")} {
			give(approver, c.verdict(approver, r.Request, true))
		}
		give(who, command)
	}
}

func (c changer) do(commands ...fsm.Command) {
	for _, command := range commands {
		c.as(caller{id: alice}, command)
	}
}

func (c changer) doOne(commands ...fsm.Command) { c.do(oneOf(c, commands...)) }

// populated returns a cluster with something of every kind that its feature level has.
func populated(t *testing.T, level uint32) *stage {
	c := changer{stage: cluster(t, true)}
	c.raiseTo(level)
	for i, name := range []string{"olga", "omar", "ada", "bob"} {
		member := c.hire(fsm.RoleUser, name, fmt.Sprint("b", i+1)).member()
		c.must(fsm.ChangeGroup{Name: []string{"treasury", "team"}[i/2], Add: []fsm.Member{member}})
	}
	k, device := newKey("k", 1), node("n1").Device
	k.Material, k.Labels = ownMaterial("k"), []fsm.Label{{Name: "users", Value: "ada,bob"}}
	k.Material.Exportable, device.Algorithms = true, slices.Insert(device.Algorithms, 1, "ecdh-p256")
	for _, n := range c.m.State().Nodes() {
		c.must(fsm.DescribeDevice{Node: n.ID, Device: device})
	}
	c.withAuthority()
	for _, command := range []fsm.Command{
		k, fsm.CreateClass{Class: daily(100, aDay)}, provider("sso"), fsm.TrustAuthority{Authority: company},
		walletKey("hot", fsm.Ethereum, hotRules()), allows(shop, cold), denies(), setRules(listingRules()), newObject("o"),
		tangKey("tang/db1", "ecdh-p256", "10.1.0.0/16", "10.2.0.0/16"),
		fsm.SetPasskeyAddress{Address: consoleAddress},
	} {
		if level >= 3 {
			c.must(command)
		} else {
			c.do(command)
		}
	}
	c.addPasskey(c.holder("b4"))
	return c.stage
}

func (c changer) addPasskey(who caller) {
	c.as(who, finance{board: board{stage: c.stage}}.adding(who, fmt.Sprint("phone", c.index)))
}

// subjectsOfChange each make one change. A round keeps to two of them, so that its changes interact.
var subjectsOfChange = []func(changer){
	changer.lifecycle, changer.keySettings, changer.grants, changer.credentials, changer.outsiders, changer.wallet, changer.frontEnds,
	changer.issuer, changer.escapes,
}

func (c changer) lifecycle() {
	k := c.key("k")
	theft := theftOf("k", fsm.Version(c.IntN(len(k.Versions)+1)))
	theft.RefuseSignatures = c.maybe()
	c.doOne(anyOrder(c.Rand, k, c.clock), anyOrder(c.Rand, k, c.clock), anyOrder(c.Rand, k, c.clock), theft,
		ofK(oneOf(c, fsm.ActionDeactivate, fsm.ActionResume), 0, "retired"))
}

func (c changer) keySettings() {
	class, chosen := daily(oneOf[uint64](c, 5, 100, 5000), aDay), oneOf(c, site("a"), fsm.Selector{Class: "mine"})
	class.Export = c.IntN(4) > 0
	labels := []fsm.Label{{Name: "site", Value: oneOf(c, "a", "b")}, {Name: "users", Value: oneOf(c, "ada", "bob", "ada,bob")}}
	c.doOne(fsm.UpdateKey{Name: "k", SetLabels: labels[:1+c.IntN(2)]}, fsm.UpdateKey{Name: "k", NeverExportable: true},
		fsm.CreateClass{Class: class}, fsm.UpdateClass{Class: class, Reason: "r"}, fsm.DeleteClass{Name: "mine"},
		fsm.SetKeyClass{Name: "k", Class: oneOf(c, "mine", "standard", "low"), Reason: "r"},
		fsm.SetBudget{Name: "k", Limit: fsm.UseLimit{Amount: operations(oneOf[uint64](c, 0, 5, 100)), Per: oneOf(c, 0, aDay)}},
		fsm.StartLockdown{Selector: chosen, Reason: "r"}, fsm.LiftLockdown{Selector: chosen, Reason: "r"},
		fsm.SignOff{Name: "k", Below: c.key("k").Primary}, fsm.WithdrawSignOff{Name: "k"},
		fsm.SetDecoy{Name: "k", Decoy: c.maybe()})
}

func (c changer) grants() {
	rule := oneOf(c, allow, forbid)(oneOf[fsm.Who](c, "bob", "@team", "@guests"), oneOf(c, "sign", "suspend"), "k")
	old, who, group := rule, c.holder(oneOf(c, "b3", "b4")), oneOf(c, "team", "guests")
	var every []fsm.Rule
	for _, g := range c.m.State().Access().Grants() {
		every = append(every, g.Rule)
	}
	if len(every) > 0 {
		old = oneOf(c, every...)
	}
	member := oneOf(c, who.member(), fsm.Member{Who: who.who()})
	c.doOne(granting(rule), granting(rule), removing(old), fsm.ChangeGrants{Remove: []fsm.Rule{old}, Add: granting(rule).Add},
		granting(rule, oneOf(c, allow, forbid)("ada", "suspend", "k")), removing(every...),
		fsm.ChangeGroup{Name: group, Add: []fsm.Member{member}}, fsm.ChangeGroup{Name: group, Remove: []fsm.Who{who.who()}},
		fsm.RequireApproval{Rule: fsm.Approval{Operation: "destroy", Quorum: c.Uint32N(3), Groups: oneOf(c, nil, []string{"treasury"})}})
}

// escapes moves people and keys in and out of the reach of rules.
func (c changer) escapes() {
	class := daily(100, aDay)
	class.Name, class.Export = oneOf(c, "left", "right"), true
	c.do(fsm.CreateClass{Class: class})
	c.doOne(granting(forbid("@team", "sign", "k")), fsm.ChangeGroup{Name: "team", Remove: []fsm.Who{oneOf[fsm.Who](c, "ada", "bob")}},
		granting(forbid("bob", "sign", fsm.ScopeOfClass(c.key("k").Class))), granting(allow("olga", "sign", fsm.ScopeOfClass(class.Name))),
		fsm.SetKeyClass{Name: "k", Class: class.Name, Reason: "r"})
}

func (c changer) credentials() {
	bob, fresh := c.holder("b4"), fmt.Sprintf("c%x", c.index)
	switch c.IntN(6) {
	case 0, 1: // a renewal, which may be lost with its laptop
		c.applyEntry(c.warranted(fsm.Entry{RequestID: c.requestID()}, "b4", certificate(fsm.RoleUser, "bob", fresh, c.clock)))
		if c.maybe() {
			c.do(fsm.RevokeCertificates{Serial: fresh})
		}
	case 2:
		c.addPasskey(bob)
	case 3:
		c.as(bob, oneOf[fsm.Command](c, securityKey(fresh), fsm.EnrolFactor{Sealed: []byte{1}}))
	default:
		c.doOne(fsm.RevokeCertificates{Role: fsm.RoleUser, Name: "bob", Except: oneOf(c, "", "b4", "b4")}, fsm.RevokePasskeys{Who: "bob"},
			fsm.ResetFactor{Who: "bob"}, fsm.SetPasskeyAddress{Address: oneOf(c, consoleAddress, "https://new.example.com")},
			fsm.RecordCertificate{Certificate: certificate(fsm.RoleUser, "bob", fresh, c.clock), Returning: true})
	}
}

func (c changer) outsiders() {
	ca := company
	ca.Name, ca.Match = oneOf(c, "corp", "corp2"), oneOf(c, "cn:{name}", "dns:{name}")
	c.doOne(fsm.TrustAuthority{Authority: ca, Returning: true}, fsm.DistrustAuthority{Name: ca.Name},
		fsm.DenyForeign{Authority: oneOf(c, ca.Name, "sso"), Identity: "kim", Undo: c.maybe()},
		fsm.DenyForeign{Authority: ca.Name, Serial: "7f", Undo: c.maybe()}, c.opening("1", "kim", fmt.Sprint(c.index)),
		fsm.RevokeToken{ID: oneOf(c, c.m.State().Certificates("", 0)...).Serial},
		fsm.RemoveNode{Node: "n3", Stolen: c.maybe(), Reason: "gone"})
}

func (c changer) wallet() {
	rules, to := oneOf(c, hotRules, listingRules)(), oneOf(c, shop, cold, mallory)
	rules.Chains[0].Limits[0].PerTransaction, rules.StopAfterRefusals = oneOf[fsm.Decimal](c, "2", "5"), c.Uint32N(2)
	if c.IntN(6) == 0 { // a list is replaced by another of the same name
		c.do(setRules(hotRules()), fsm.ChangeAddressList{Name: "customers", Kind: allowing, Delete: true}, allows(to), setRules(listingRules()))
		return
	}
	payment := withdrawing(c.index, "4", "")
	payment.ID = fmt.Sprint("tx", c.index)
	c.doOne(setRules(rules), allows(to), undo(allows(to)), denies(to), undo(denies(to)), payment, payment,
		refusal(payment.ID), fsm.ReleaseWallet{Name: "hot"})
}

func (c changer) frontEnds() {
	mount, o := fsm.Mount{Folder: "shop", Path: "shop", Disabled: c.maybe(), NoUpsert: c.maybe()}, objectKey("o")
	mount.Options = oneOf(c, nil, []fsm.Label{{Name: fsm.MountExportable, Value: "true"}})
	c.doOne(fsm.SetMount{Mount: mount}, fsm.SetObjectFolder{Folder: "kmip/db", UniqueNames: c.maybe()}, newObject("o"),
		fsm.UpdateObject{Name: o, DeactivateAt: oneOf(c, 0, c.clock.Add(aDay)), Activate: c.maybe()},
		fsm.DestroyObject{Name: o}, fsm.RestoreObject{Name: o, Reason: "r"}, fsm.RenameObject{Name: o, To: oneOf(c, "a", "b"), Reason: "r"},
		fsm.SetTangNetworks{Name: "tang/db1", Networks: []string{oneOf(c, "10.1.0.0/16", "10.2.0.0/16")}})
}

func (c changer) issuer() {
	issue := c.issue(oneOf(c, "a1", "a2"), aDay)
	revoke := revocationOf(issue.Issued, "superseded")
	c.doOne(issue, revoke, fsm.WithdrawIssued(revoke), webTemplate(oneOf(c, "dns:*.example.com", "dns:www.example.com")),
		fsm.DeleteTemplate{Key: "ca", Name: "web"}, fsm.SetIssuer{Key: "ca", URL: new(oneOf(c, "http://a.example", "http://b.example"))})
}
