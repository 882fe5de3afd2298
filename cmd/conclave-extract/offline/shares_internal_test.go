package offline

import (
	"bytes"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"filippo.io/age/armor"
	"golang.org/x/text/encoding/unicode"
)

func inUTF16(text string) string {
	return checked(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text))
}

func withPassphrase(text, passphrase string) string {
	recipient := checked(age.NewScryptRecipient(passphrase))
	recipient.SetWorkFactor(1)
	var file strings.Builder
	armored := armor.NewWriter(&file)
	w := checked(age.Encrypt(armored, recipient))
	checked(w.Write([]byte(text)))
	checked(0, w.Close())
	checked(0, armored.Close())
	return file.String()
}

func TestSharesAreReadHoweverTheyWereSaved(t *testing.T) {
	backup := intactArchive(t, "classical/backup")
	paper, identity := string(vectorFile("classical/bob.paper")), string(vectorFile("classical/bob.identity"))
	locked, want := withPassphrase(identity, "right"), sharesOf(backup, "classical/bob.paper")
	files := map[string]string{
		"a title and a note": "Conclave custodian: bob\nwritten on 3 May, safe 2\n\n" + paper,
		"no numbers":         regexp.MustCompile(`(?m)^ *\d+ +`).ReplaceAllString(paper, ""),
		"punctuation":        regexp.MustCompile(`(\w) `).ReplaceAllString(paper, "$1, "),
		"capitals":           strings.ToUpper(paper),
		"four letters":       regexp.MustCompile(`([a-z]{4})[a-z]*`).ReplaceAllString(paper, "$1"),
	}
	for kind, text := range map[string]string{"paper": paper, "identity": identity, "locked identity": locked} {
		files[kind+" from Windows"] = "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")
		files[kind+" in UTF-16"] = inUTF16(text)
		files[kind+" with CR"] = strings.ReplaceAll(text, "\n", "\r")
		files[kind+" with spaces"] = "\n" + strings.ReplaceAll(text, "\n", " \n\n\t")
	}
	for name, text := range files {
		got, err := backup.SharesIn([]byte(text), slices.Values([]string{"", "wrong", "right"}))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestABadShareIsExplained(t *testing.T) {
	backup := intactArchive(t, "classical/backup")
	paper, identity := string(vectorFile("classical/bob.paper")), string(vectorFile("classical/bob.identity"))
	other, locked := string(vectorFile("classical/carol.paper")), withPassphrase(identity, "right")
	change := func(text, old, changed string) string { return strings.Replace(text, old, changed, 1) }
	const title = "Conclave custodian: bob\n"
	for _, c := range []struct{ text, want string }{
		{"", "neither an identity file nor a paper"},
		{change(paper, "gospel", "gsopel"), "word 2 in line 4 of the paper is not in the word list"},
		{change(paper, "gospel ", ""), "line 4 of the paper has 7 words"},
		{title + change(paper, "gospel", "gossip"), "check line 4"},
		{change(paper, "gospel", "gossip"), "begin the file with the line"},
		{paper[:strings.Index(paper, "20  ")], "has 19 lines"},
		{paper + other, "has 40 lines"},
		{string(vectorFile("post-quantum/bob.paper")), "generation 2, and the backup needs generation 1"},
		{identity[:len(identity)/2], "not the JSON"},
		{change(identity, `identity": 1`, `identity": 2`), "has layout 2"},
		{change(identity, "CV72", "CV73"), "private key is damaged"},
		{change(identity, "HoFD5", "HoFD6"), "shares are damaged"},
		{strings.ReplaceAll(identity, "bad984e0", "bad984e1"), "no share of the backup's cluster"},
		{locked, "the passphrase is wrong"},
		{locked[:len(locked)/2], "encrypted identity file is damaged"},
	} {
		_, err := backup.SharesIn([]byte(c.text), slices.Values([]string{"wrong"}))
		if got := fmt.Sprint(err); !strings.Contains(got, c.want) || regexp.MustCompile(`gospel|gossip|gsopel|AGE-SECRET`).MatchString(got) {
			t.Errorf("got %q, want %q and no secret", got, c.want)
		}
	}
	if _, err := backup.SharesIn([]byte(locked), noPassphrase); !strings.Contains(fmt.Sprint(err), "--passphrase-file") {
		t.Errorf("without a passphrase: %v", err)
	}
}

func TestOnlyAThresholdOfOneDealingOpens(t *testing.T) {
	backup, shares, _ := openVector(t, "classical")
	bob, carol := shares[0], shares[1]
	// A later dealing of the same secret, as after a change of custodians: y = secret + x.
	later := []Share{{dealing: "later"}, {dealing: "later"}}
	for i := range later {
		later[i].point[1] = byte(i + 1)
		new(big.Int).Add(new(big.Int).SetBytes(interpolate(shares)), big.NewInt(int64(i+1))).FillBytes(later[i].point[2:])
	}
	wrong := carol
	wrong.point[9]++
	for i, c := range []struct {
		shares []Share
		want   string
	}{
		{[]Share{bob, carol, bob}, "<nil>"},
		{[]Share{bob, later[0], later[1]}, "<nil>"},
		{[]Share{bob, bob}, "2 different custodians, and you gave 1"},
		{[]Share{bob, later[0]}, "come from 2 ceremonies"},
		{[]Share{bob, wrong}, "do not lead to its master key"},
	} {
		if _, err := backup.Open(c.shares); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("case %d: got %v, want %s", i, err, c.want)
		}
	}
}

func FuzzSharesAreNeverMisread(f *testing.F) {
	paper, identity := vectorFile("classical/bob.paper"), vectorFile("classical/bob.identity")
	want := checked(parseShares(paper, noPassphrase))[0].point
	for _, seed := range []string{string(paper), string(identity), inUTF16(string(paper)), withPassphrase(string(identity), "right")} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		shares, err := parseShares(file, noPassphrase)
		if err == nil && slices.ContainsFunc(shares, func(s Share) bool { return !bytes.Equal(s.point[:], want[:]) }) {
			t.Error("a changed file gave another share")
		}
	})
}
