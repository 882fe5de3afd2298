package fsm_test

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm"
)

var freezeWords = flag.String("freeze-words", "", "write words.sum in this `directory`, which has a release's corpus of entries")

// The API returns Words, so programs may read them. Each words.sum has the hashes that a release computed from its own entries.
func TestWordsAreThoseOfTheRelease(t *testing.T) {
	t.Parallel()
	if *freezeWords != "" {
		sums := slices.Sorted(maps.Keys(wordsBySum(t, *freezeWords)))
		if err := os.WriteFile(filepath.Join(*freezeWords, "words.sum"), []byte(strings.Join(sums, "")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	files, err := filepath.Glob("testdata/release-*/words.sum")
	if err != nil || len(files) == 0 {
		t.Fatalf("no release has frozen words: %v", err)
	}
	for _, file := range files {
		frozen, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		words := wordsBySum(t, filepath.Dir(file))
		if want := strings.Count(string(frozen), "\n"); len(words) != want {
			t.Errorf("%s: %d actions have words, and %d are frozen", file, len(words), want)
		}
		for sum, text := range words {
			if !strings.Contains(string(frozen), sum) {
				t.Errorf("%s lacks %sThe words have changed. Reword a term for people in transport/advice/approval instead.\n%.2000s",
					file, sum, text)
			}
		}
	}
}

// wordsBySum returns the words of each action's accepted commands in a corpus, by the action's line in words.sum.
func wordsBySum(t *testing.T, corpus string) map[string]string {
	t.Helper()
	words := map[fsm.Action]string{}
	for _, tr := range readTranscript(t, filepath.Join(corpus, "entries.cbor.gz")) {
		if e, err := fsm.DecodeEntry(tr.Entry); err == nil && fsm.ActionOf(e.Command) != "" && tr.Result.Code == fsm.CodeOK {
			words[fsm.ActionOf(e.Command)] += fmt.Sprintf("%q\n", fsm.Words(e.Command))
		}
	}
	bySum := map[string]string{}
	for action, text := range words {
		bySum[fmt.Sprintf("%x %s\n", sha256.Sum256([]byte(text)), action)] = text
	}
	return bySum
}
