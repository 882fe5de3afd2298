package pipeline

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// Each text is parsed twice, and all tokens have one id. There are so many that some share a slot.
func TestRememberedHashesAreThoseOfParseToken(t *testing.T) {
	id := strings.Repeat("a", 32)
	texts := []string{"", "cvt_", "cvt_" + id + "_", "cvt_" + id + "_" + strings.Repeat("g", 64), "cvx_" + id + "_" + strings.Repeat("0", 64)}
	for i := range 600 {
		texts = append(texts, warrant.FormatToken(id, fmt.Sprintf("%064x", i/2), i%2 == 0))
	}
	table := new(tokenHashes)
	for _, text := range append(texts, texts...) {
		wantID, want, wantErr := warrant.ParseToken(text)
		gotID, got, err := table.parse(text)
		if gotID != wantID || (err == nil) != (wantErr == nil) || err == nil && *got != want {
			t.Fatalf("%q: got %s, %x and %v", text, gotID, got, err)
		}
	}
	last := texts[len(texts)-1]
	_, first, _ := table.parse(last)
	if _, again, _ := table.parse(last); first != again {
		t.Error("the hash was derived again")
	}
}
