package fsm_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

var allowing, denying = fsm.ListKind{Chain: fsm.Ethereum}, fsm.ListKind{Chain: fsm.Ethereum, Deny: true}

func allows(addresses ...string) fsm.ChangeAddressList {
	return fsm.ChangeAddressList{Name: "customers", Kind: allowing, Addresses: addresses}
}

func denies(addresses ...string) fsm.ChangeAddressList {
	return fsm.ChangeAddressList{Name: "sanctions", Kind: denying, Addresses: addresses}
}

func undo(c fsm.ChangeAddressList) fsm.ChangeAddressList { c.Remove = true; return c }

func listingRules() fsm.WalletRules {
	r := withLimit(func(l *fsm.Limit) { l.AllowLists = []string{"customers"} })
	r.DenyLists = []string{"sanctions"}
	return r
}

// listing has the wallet use both lists, which is a tightening.
func listing(t *testing.T) *exchange {
	x := newExchange(t, hotRules()).raised()
	x.turnsDown(setRules(listingRules()), fsm.CodeNotFound, "no address list")
	x.must(allows(shop, cold))
	x.must(denies())
	x.must(setRules(listingRules()))
	return x
}

func TestListsDecideWhomAWalletPays(t *testing.T) {
	x := listing(t)
	x.signs(ether(0, "1", shop), dollars(1, "1", cold, fsm.SetsAllowance))
	x.expect(ether(2, "1", mallory), fsm.CodeDenied, "only to addresses in customers")

	for _, c := range []fsm.ChangeAddressList{denies(cold), undo(allows(shop))} {
		r, events := x.apply(c)
		if r.Barrier != r.Index || x.m.State().Wallets().Of("hot").LastRestrictionIndex() != r.Index || len(events[0].Command) == 0 {
			t.Errorf("%+v is no restriction: %+v", c, r)
		}
	}
	x.reload()
	x.expect(withFee(ether(0, "1", shop), "0.002"), fsm.CodeDenied, "not among them")
	x.expect(ether(2, "1", cold), fsm.CodeDenied, "on the deny list sanctions")
	x.expect(dollars(2, "1", cold, fsm.NoAllowance), fsm.CodeDenied, "on the deny list sanctions")
	x.signs(dollars(2, "0", cold, fsm.SetsAllowance), transaction(0))

	x.turnsDown(fsm.ChangeAddressList{Name: "sanctions", Kind: denying, Delete: true}, fsm.CodeConflict, "wallet hot name the list")
	x.turnsDown(fsm.ChangeAddressList{Name: "sanctions", Kind: allowing}, fsm.CodeConflict, "cannot become")
	swapped := changed(listingRules(), func(r *fsm.WalletRules) { r.DenyLists = []string{"sanctions", "customers"} })
	x.turnsDown(setRules(swapped), fsm.CodeInvalid, "use it as a deny list")

	x.must(denies(haven)) // whoever keeps the lists cannot block a rescue
	x.must(ofHot(fsm.ActionCompromise))
	x.approves(ether(3, "100", haven))
	x.signs(ether(3, "100", haven))
}

func TestALooserListNeedsTheApproversOfEveryWallet(t *testing.T) {
	x := listing(t)
	x.must(denies(cold))
	x.must(fsm.ChangeGroup{Name: "other", Add: []fsm.Member{x.otto.member()}})
	rules := changed(listingRules(), func(r *fsm.WalletRules) { r.Approvers = fsm.Approvers{Group: "other", Count: 1} })
	x.must(walletKey("second", fsm.Ethereum, rules))
	for nonce, c := range []fsm.ChangeAddressList{allows(mallory), undo(denies(cold))} {
		id := x.asks(c)
		x.must(denies(address(fmt.Sprint(nonce)))) // a feed of sanctions does not close the request
		x.by(x.olga, fsm.CodeOK, x.verdict(x.olga, id, true))
		x.by(x.omar, fsm.CodeOK, x.verdict(x.omar, id, true))
		x.asks(c)
		x.expect(ether(uint64(nonce), "1", c.Addresses[0]), fsm.CodeDenied, "")
		x.by(x.otto, fsm.CodeOK, x.verdict(x.otto, id, true))
		x.must(c)
		x.must(c) // it changes nothing any more
		x.signs(ether(uint64(nonce), "1", c.Addresses[0]))
	}
}

func TestAnApprovalOfRulesCoversWhatANewListHas(t *testing.T) {
	x, partners := listing(t), fsm.ChangeAddressList{Name: "partners", Kind: allowing, Addresses: []string{haven}}
	x.must(partners)
	wider := listingRules()
	wider.Chains[0].Limits[0].AllowLists = []string{"customers", "partners"}
	id := x.asks(setRules(wider))
	x.by(x.olga, fsm.CodeOK, x.verdict(x.olga, id, true))
	x.by(x.omar, fsm.CodeOK, x.verdict(x.omar, id, true))
	partners.Addresses = []string{mallory}
	x.must(partners)
	if r, _ := x.apply(setRules(wider)); r.Code != fsm.CodeConflict {
		t.Errorf("the approval covers an address that was added later: %+v", r)
	}
}

func (x *exchange) stages(label string, addresses []string) fsm.ChangeAddressList {
	for piece := range slices.Chunk(addresses, fsm.MaxStagedAddresses) {
		x.must(fsm.StageAddresses{Name: "customers", Kind: allowing, Stage: label, Addresses: piece})
	}
	text := strings.Join(slices.Sorted(slices.Values(addresses)), "\n") + "\n"
	return fsm.ChangeAddressList{Name: "customers", Kind: allowing, Staged: sha256.Sum256([]byte(text)), Count: uint32(len(addresses))}
}

func TestALargeChangeIsStagedAndApprovedByItsHash(t *testing.T) {
	x, many := listing(t), make([]string, 2*fsm.MaxStagedAddresses)
	if !testing.Short() {
		many = make([]string, fsm.MaxListed-2)
	}
	for i := range many {
		many[i] = address(fmt.Sprint(i))
	}
	c := x.stages("one", many)
	id := x.asks(c)
	if words := x.words(id); !strings.Contains(words, fmt.Sprintf("adds: %d staged addresses with SHA-256 %x", len(many), c.Staged)) {
		t.Errorf("approvers see %s", words)
	}
	x.by(x.olga, fsm.CodeOK, x.verdict(x.olga, id, true))
	x.by(x.omar, fsm.CodeOK, x.verdict(x.omar, id, true))
	x.expect(ether(0, "1", many[7]), fsm.CodeDenied, "")

	x.stages("two", append(slices.Clone(many[1:]), mallory))
	x.turnsDown(c, fsm.CodeConflict, "not those of this change")
	if r := x.m.State().Approvals().Request(id); r.Ended != fsm.RequestOutdated {
		t.Errorf("the request for the discarded change is %q", r.Ended)
	}
	x.stages("one", many)
	x.reload()
	x.approved(c, x.olga, x.omar)
	x.signs(ether(0, "1", many[7]))
	x.expect(ether(1, "1", mallory), fsm.CodeDenied, "")
	lists := x.m.State().AddressLists()
	if l := lists.Get("customers"); int(l.Count) != len(many)+2 || len(slices.Collect(lists.Addresses(l.Name, true, ""))) > 0 {
		t.Errorf("afterwards: %+v", l)
	}
	if !testing.Short() {
		x.turnsDown(allows(mallory), fsm.CodeLimit, "the limit is 100000")
	}
}

func TestARestoreTightensListsAgain(t *testing.T) {
	x := listing(t)
	late := fsm.ChangeAddressList{Name: "late", Kind: denying, Addresses: []string{haven}}
	for _, c := range []fsm.ChangeAddressList{denies(cold), undo(allows(shop)), late, allows(mallory), undo(denies(cold))} {
		x.index++
		if taken, _ := x.m.TakeAgain(x.index, fsm.Entry{Command: c, Actor: alice, Time: x.clock}, x.clock); taken.Applied == c.Loosens() {
			t.Errorf("%+v: %+v", c, taken)
		}
	}
	for name, want := range map[string]string{"sanctions": cold, "customers": cold, "late": haven} {
		if got := slices.Collect(x.m.Publish().AddressLists().Addresses(name, false, "")); !slices.Equal(got, []string{want}) {
			t.Errorf("%s has %v", name, got)
		}
	}
}

func TestWhatAListRefuses(t *testing.T) {
	x := listing(t)
	for says, c := range map[string]fsm.Command{
		"named like a key":          fsm.ChangeAddressList{Name: "a b", Kind: allowing},
		"no wallets for":            fsm.ChangeAddressList{Name: "new", Kind: fsm.ListKind{Chain: "other"}},
		"at most 250 well-formed":   allows("short"),
		"at most 4000 well-formed":  fsm.StageAddresses{Name: "customers", Kind: allowing, Stage: "s", Addresses: []string{"short"}},
		"needs a label":             fsm.StageAddresses{Name: "customers", Kind: allowing},
		"allows more is staged":     fsm.ChangeAddressList{Name: "sanctions", Kind: denying, Count: 1},
		"not the name of an":        setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.DenyLists = []string{"a b"} })),
		"names 17 lists":            setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.DenyLists = make([]string, 17) })),
		"narrows a limit":           setRules(withChain(func(c *fsm.ChainRules) { c.Limits[1].AllowLists = []string{"customers"} })),
		"may be at most 1000":       setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.StopAfterRefusals = fsm.MaxRefusals + 1 })),
		"transactions have change":  setRules(changed(hotRules(), func(r *fsm.WalletRules) { r.ChangeAddresses = 1 })),
		"batches: each one must be": setRules(withChain(func(c *fsm.ChainRules) { c.Batches = []string{"short"} })),
	} {
		x.turnsDown(c, fsm.CodeInvalid, says)
	}
}

func TestADeletedListLeavesNoAddress(t *testing.T) {
	x, deletion := newExchange(t, hotRules()).raised(), fsm.ChangeAddressList{Name: "customers", Kind: allowing, Delete: true}
	x.turnsDown(deletion, fsm.CodeNotFound, "no address list")
	x.must(allows(shop))
	x.stages("one", []string{cold})
	x.must(deletion)
	if all := x.m.State().AddressLists().All(); len(all) > 0 {
		t.Fatalf("%+v is left", all[0])
	}
	x.must(allows())
	for _, staged := range []bool{false, true} {
		if got := slices.Collect(x.m.State().AddressLists().Addresses("customers", staged, "")); len(got) > 0 {
			t.Errorf("a new list of that name has %v", got)
		}
	}
}

func TestApproversSeeEachAddressOfASmallChange(t *testing.T) {
	c := undo(denies(shop, cold))
	c.Reason = "delisted"
	want := []string{"list: sanctions, a deny list for ethereum", "removes: " + shop, "removes: " + cold, "reason: delisted"}
	if got := fsm.Words(c); !slices.Equal(got, want) {
		t.Errorf("%q", got)
	}
}
