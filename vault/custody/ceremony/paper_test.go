package ceremony_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

const aCluster, aCeremony = "822a95dc-98d5-4c39-97ea-44d73cb604c6", "f1c68e2f-8c73-49bb-9288-ea3b6b5d3a09"

// TestWordsAreThoseOfBIP39: the beginnings of two of Trezor's vectors for 32 bytes.
func TestWordsAreThoseOfBIP39(t *testing.T) {
	for b, want := range map[byte]string{
		0x7f: "legal winner thank year wave sausage worth useful legal winner thank year wave sausage worth useful",
		0x80: "letter advice cage absurd amount doctor acoustic avoid letter advice cage absurd amount doctor acoustic avoid",
	} {
		f := fsm.Fingerprint(bytes.Repeat([]byte{b}, 32))
		if got := ceremony.Words(f, " "); got != want {
			t.Errorf("%x: %s", b, got)
		}
		for given, is := range map[string]bool{strings.ToUpper(want): true, f.String(): true, "": false, want[:strings.LastIndex(want, " ")]: false, want + " zoo": false} {
			if ceremony.IsFingerprint(given, f) != is {
				t.Errorf("%q: %t", given, !is)
			}
		}
	}
}

func onPaper(t testing.TB) (*ceremony.Identity, ceremony.Share, []string) {
	t.Helper()
	id := newIdentity(t, "alice")
	shares, _ := deal(t, newSecret(t), 2, 3)
	s := stored(t, id, ceremony.StoredShare{ClusterID: aCluster, Generation: 1, Ceremony: aCeremony, Roster: [32]byte{7}}, shares[1])
	if err := errors.Join(id.StoreShare(s), id.PinRoster(aCluster, [32]byte{7})); err != nil {
		t.Fatal(err)
	}
	paper, err := id.Paper(aCluster)
	if err != nil {
		t.Fatal(err)
	}
	if printed := fmt.Sprintf("%v %+v %#v", paper, paper, paper); strings.Contains(printed, strings.Join(strings.Fields(paper.Lines()[1])[1:3], " ")) {
		t.Error("a paper can be printed by mistake")
	}
	return id, shares[1], paper.Lines()
}

func TestAPaperIsTheIdentity(t *testing.T) {
	id, share, lines := onPaper(t)
	paper := ceremony.NewPaper("alice")
	for i, line := range lines {
		if _, err := paper.Identity(); !errors.Is(err, ceremony.ErrPaper) {
			t.Fatalf("of %d lines: %v", i, err)
		}
		words := strings.Fields(line)
		for _, slip := range []string{"", strings.Join(words[:8], " "), strings.Replace(line, words[3], "qqqq", 1)} {
			if err := paper.Add(slip); !errors.Is(err, ceremony.ErrPaper) {
				t.Fatalf("%q: %v", slip, err)
			}
		}
		if err := paper.Add(strings.ToUpper(line)); err != nil {
			t.Fatal(err)
		}
	}
	again, err := paper.Identity()
	if err != nil {
		t.Fatal(err)
	}
	got, err := again.Share(fsm.Roster{ClusterID: aCluster})
	if pin, _ := again.Pinned(aCluster); err != nil || !bytes.Equal(got.Encode(), share.Encode()) || !again.Public().Equal(id.Public()) || pin != [32]byte{7} {
		t.Errorf("another identity or share: %v", err)
	}
}

func TestLinesOfTwoPapersDoNotMix(t *testing.T) {
	_, _, one := onPaper(t)
	_, _, other := onPaper(t)
	paper := ceremony.NewPaper("alice")
	for _, line := range append(one[:10], other[10:]...) {
		if err := paper.Add(line); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := paper.Identity(); !errors.Is(err, ceremony.ErrPaper) {
		t.Error(err)
	}
}

func FuzzPaper(f *testing.F) {
	_, _, lines := onPaper(f)
	f.Add(strings.Join(lines, "\n"))
	f.Fuzz(func(t *testing.T, typed string) {
		paper := ceremony.NewPaper("alice")
		for line := range strings.Lines(typed) {
			if err := paper.Add(line); err != nil && !errors.Is(err, ceremony.ErrPaper) {
				t.Fatal(err)
			}
		}
		if id, err := paper.Identity(); (id == nil) == (err == nil) {
			t.Fatal(err)
		}
	})
}

func FuzzParseInvitation(f *testing.F) {
	v := ceremony.Invitation{Name: "alice", Purpose: fsm.PurposeGenesis, Contact: ceremony.Contact{ClusterID: aCluster, Addresses: []string{"n1:7443"}, Authority: []byte{1}}}
	file, err := v.Encode("Dear Alice")
	if err != nil {
		f.Fatal(err)
	}
	mailed := bytes.ReplaceAll(append(file, "-- \nsent from my telephone"...), []byte("\n"), []byte("\r\n"))
	if got, err := ceremony.ParseInvitation(mailed); err != nil || fmt.Sprint(got) != fmt.Sprint(v) {
		f.Fatalf("%+v, %v", got, err)
	}
	f.Add(file)
	f.Add(file[:len(file)/2])
	f.Fuzz(func(t *testing.T, file []byte) {
		v, err := ceremony.ParseInvitation(file)
		if err != nil {
			return
		}
		if _, err := v.Encode(""); err != nil {
			t.Fatal(err)
		}
	})
}
