package uses_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/audit/usage"
	"github.com/conclave-vault/conclave/vault/uses"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func (w cluster) addVersions(name fsm.KeyName, n int) {
	w.t.Helper()
	for range n {
		_, _, err := w.Node("n1").Keys.Rotate(w.t.Context(), w.Admin, vaulttest.Request(), name, time.Time{}, false)
		w.must(err)
	}
}

// wantCallers compares a key's callers, each as "VERSION OPERATION COUNT". It asks about more keys than one message takes.
func (w cluster) wantCallers(name fsm.KeyName, want ...string) uses.UseRecord {
	w.t.Helper()
	k, _ := w.Node("n1").Control.State().Key(name)
	keys := []fsm.KeyID{k.ID}
	for i := range 1000 {
		keys = append(keys, fsm.KeyID(fmt.Sprint("-", i)))
	}
	record := w.Node("n1").Uses.Callers(w.t.Context(), keys, time.Time{})
	var got []string
	for _, v := range k.Versions {
		for _, c := range record.Of(k.ID, v.Version).Callers {
			if got = append(got, fmt.Sprintf("%d %s %d", v.Version, c.Action.Verb(), c.Count)); c.Who != w.Admin.ID {
				w.t.Errorf("%s is named", c.Who)
			}
		}
	}
	slices.Sort(got)
	if diff := cmp.Diff(want, got); diff != "" {
		w.t.Errorf("callers of %s (-want +got):\n%s", name, diff)
	}
	return record
}

func TestCallersAreAddedUpOverNodes(t *testing.T) {
	w := start(t)
	w.create(w.Node("n1"), "box", hsm.AES256GCM)
	old, err := w.Node("n1").Crypto.Encrypt(t.Context(), w.Admin, "box", vault.Plaintext{Bytes: []byte("row")})
	w.must(err)
	w.addVersions("box", 2)
	for _, n := range w.Nodes() {
		_, _, err := n.Crypto.Rewrap(t.Context(), w.Admin, "box", vault.Ciphertext{Bytes: old.Bytes}, 3)
		w.must(err)
	}
	bob := w.Client(fsm.RoleUser, "bob")
	if _, err := w.Node("n1").Crypto.Decrypt(t.Context(), bob, "box", vault.Ciphertext{Bytes: old.Bytes}); err == nil {
		t.Fatal("bob may decrypt")
	}
	record := w.wantCallers("box", "1 encrypt 1", "1 rewrap 3", "3 encrypt 3")
	if len(record.Gaps) > 0 {
		t.Errorf("gaps: %v", record.Gaps)
	}
	w.Down("n3")
	defer w.Up("n3")
	gaps := w.wantCallers("box", "1 encrypt 1", "1 rewrap 2", "3 encrypt 2").Gaps
	if len(gaps) != 1 || gaps[0].Node != "n3" || gaps[0].Cause != usage.GapUnreachable {
		t.Errorf("gaps: %v", gaps)
	}
}

func TestASearchAmongVersionsIsOneUse(t *testing.T) {
	w := start(t)
	n, data := w.Node("n1"), []byte("message")
	w.create(n, "mac", hsm.HMACSHA256)
	w.addVersions("mac", 3)
	tag, err := n.Crypto.MAC(t.Context(), w.Admin, "mac", 2, data)
	w.must(err)
	for _, message := range [][]byte{data, []byte("forged")} {
		_, _, err := n.Crypto.VerifyMAC(t.Context(), w.Admin, "mac", 0, message, tag.Bytes, "")
		w.must(err)
	}
	w.wantCallers("mac", "2 mac 1", "2 "+fsm.OpVerifyMAC.Verb()+" 1")
	page, err := n.Uses.List(t.Context(), w.Admin, uses.UseFilter{Key: "mac"}, "", 0)
	w.must(err)
	var got []string
	for _, use := range page.Uses {
		got = append(got, fmt.Sprint(use.Version, use.Outcome))
	}
	if want := []string{"2 done", "2 done", "4 not-verified"}; !slices.Equal(got, want) {
		t.Errorf("the log has %q, want %q", got, want)
	}

	w.create(n, "pair", hsm.Ed25519)
	signed, err := n.Crypto.Sign(t.Context(), w.Admin, "pair", 0, hsm.SignInput{Message: data})
	w.must(err)
	w.addVersions("pair", 2)
	_, _, err = n.Crypto.Verify(t.Context(), w.Admin, "pair", 0, hsm.SignInput{Message: data}, signed.Bytes)
	w.must(err)
	w.wantCallers("pair", "1 sign 1", "1 verify 1")
}

func TestCountsBeginAtTheTimeAskedForOrSayWhereTheyDo(t *testing.T) {
	w := cluster{vaulttest.Start(t, "n1"), t}
	n, hour := w.Node("n1"), time.Now().Add(time.Hour).Truncate(time.Hour)
	w.create(n, "mac", hsm.HMACSHA256)
	k, _ := n.Control.State().Key("mac")
	record := func(at time.Time, count int) uses.PreviewPage {
		for range count {
			_, err := n.Uses.Log().Append(t.Context(), &usage.Entry{
				Time: at, KeyID: string(k.ID), Key: "mac", Version: 1, Action: string(fsm.OpMAC), Principal: string(w.Admin.ID), Outcome: usage.Done,
			})
			w.must(err)
		}
		got, err := n.Uses.Preview(t.Context(), w.Admin, uses.UseFilter{Key: "mac", Since: hour.Add(time.Minute), Summary: true}, nil, "")
		w.must(err)
		return got
	}
	if got := record(hour, 3); len(got.Lines) > 0 {
		t.Errorf("with only earlier uses: %+v", got)
	}
	if got := record(hour.Add(2*time.Minute), 2); got.Lines[0].Count != 2 || !got.CountedSince.IsZero() {
		t.Errorf("of a short log: %+v", got)
	}
	if got := record(hour.Add(2*time.Minute), 10_000); got.Lines[0].Count != 10_005 || !got.CountedSince.Equal(hour) {
		t.Errorf("of a long log: %+v", got)
	}
}
