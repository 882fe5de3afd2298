package custody_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/internal/custodian"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

const fourWords = "velvet orbit candle möwe"

func inUTF16(mark, text string) string {
	return mark + string(textfile.EncodeLike([]byte(mark), []byte(text)))
}

func secretFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "passphrase")
	writeFile(t, path, content, 0o600)
	return path
}

// identityUnder returns an identity file whose passphrase is exactly these bytes.
func identityUnder(t *testing.T, passphrase string) string {
	t.Helper()
	path, h := filepath.Join(t.TempDir(), "alice.identity"), checked(custodian.NewHolder("alice"))
	defer h.Wipe()
	if err := h.Save(path, []byte(passphrase)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestAPassphraseFileInBigEndianUTF16(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	e, path := &terminal{t: t}, identityUnder(t, fourWords)
	e.must("custodian", "show", path, "--passphrase-file", secretFile(t, inUTF16("\xfe\xff", fourWords+"\r\n")))
	err := e.run("custodian", "show", path, "--passphrase-file", secretFile(t, inUTF16("\xff\xfe", "other words")))
	if !errors.Is(err, ceremony.ErrPassphrase) || strings.Contains(err.Error(), "--legacy-encoding") {
		t.Errorf("a wrong passphrase that every release reads alike: %v", err)
	}
}

func TestAnIdentityFromAFileThatIsNowReadDifferentlyOpens(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	big, little := inUTF16("\xfe\xff", fourWords), inUTF16("\xff\xfe", fourWords)
	for name, c := range map[string]struct{ file, stored string }{
		"big-endian":       {big + "\x00\n", big + "\x00"},
		"an odd length":    {little + "\n", little},
		"a lone surrogate": {little + "\x00\xd8a\x00b\x00", fourWords + "\ufffdb"},
	} {
		t.Run(name, func(t *testing.T) {
			e, path, old, next := &terminal{t: t}, identityUnder(t, c.stored), secretFile(t, c.file), secretFile(t, big)
			err := e.run("custodian", "show", path, "--passphrase-file", old)
			step := []string{"custodian", "passphrase", path, "--legacy-encoding", "--passphrase-file", old}
			if !errors.Is(err, ceremony.ErrPassphrase) || !strings.Contains(err.Error(), strings.Join(step, " ")) {
				t.Fatalf("the error does not name the step: %v", err)
			}
			e.must(append(step, "--new-passphrase-file", next)...)
			e.answers = []string{fourWords}
			e.must("custodian", "show", path)
		})
	}
}

// A stray byte is also what Backspace leaves of an "ö" at the prompt of release 1.0.0-rc.1.
func TestAnExistingPassphraseNeedNotBeText(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const stray = "velvet orbit candle m\xc3owe"
	(&terminal{t: t}).must("custodian", "show", identityUnder(t, stray), "--passphrase-file", secretFile(t, stray+"\n"))
}

func TestANewPassphraseMustBeText(t *testing.T) {
	little := inUTF16("\xff\xfe", fourWords)
	for name, content := range map[string]string{
		"Windows-1252":     "velvet orbit candle m\xf6we",
		"no mark":          inUTF16("\xff\xfe", "velvet orbit candle mustard")[2:],
		"an odd length":    little + "\n",
		"a lone surrogate": little + "\x00\xd8a\x00",
	} {
		out := filepath.Join(t.TempDir(), "alice.identity")
		err := (&terminal{t: t}).run("custodian", "new", "--name", "alice", "--out", out, "--passphrase-file", secretFile(t, content))
		if !isUsage(err) || !strings.Contains(err.Error(), "save it as UTF-8") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestACardIsReadInEveryEncoding(t *testing.T) {
	h := checked(custodian.NewHolder("alice"))
	defer h.Wipe()
	for _, mark := range []string{"\ufeff", "\xff\xfe", "\xfe\xff"} {
		card, err := custodian.ReadCard(secretFile(t, inUTF16(mark, ceremony.EncodePublic(h.Public())+"\r\n")))
		if err != nil || !card.Equal(h.Public()) {
			t.Errorf("%q: %v, %v", mark, card, err)
		}
	}
}
