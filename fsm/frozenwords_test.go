package fsm_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

// The API returns Words, so programs may read them. Release 0.4 computed the hashes in words.sum, from its own corpus of entries.
func TestWordsAreThoseOfTheRelease(t *testing.T) {
	t.Parallel()
	words := map[fsm.Action]string{}
	for _, tr := range readTranscript(t, "testdata/release-f1a74463/entries.cbor.gz") {
		if e, err := fsm.DecodeEntry(tr.Entry); err == nil && fsm.ActionOf(e.Command) != "" && tr.Result.Code == fsm.CodeOK {
			words[fsm.ActionOf(e.Command)] += fmt.Sprintf("%q\n", fsm.Words(e.Command))
		}
	}
	frozen, err := os.ReadFile("testdata/replay/words.sum")
	if err != nil {
		t.Fatal(err)
	}
	if want := strings.Count(string(frozen), "\n"); len(words) != want {
		t.Errorf("%d actions have words, and %d are frozen", len(words), want)
	}
	for action, text := range words {
		if sum := fmt.Sprintf("%x %s", sha256.Sum256([]byte(text)), action); !strings.Contains(string(frozen), sum) {
			t.Errorf("%s: the words have changed. Reword a term for people in transport/advice/approval instead.\n%.2000s", sum, text)
		}
	}
}
