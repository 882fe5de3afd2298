package fsm

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func FuzzEditsRoundTrip(f *testing.F) {
	for _, seed := range []string{"", "web", `a" now="b`, `\`, "o'b", `" changed="owner`, "größer \u202e", `was="x" "`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ReadEdits(text)
		if validText("it", text, MaxLabel) != nil {
			return
		}
		want := []Edit{{Field: "label " + text, Was: &text}, {Field: "purpose", Was: &text, Now: &text}}
		got, others := ReadEdits("users=" + Quoted(text) + editsDetail(want))
		if !reflect.DeepEqual(got, want) || !slices.Equal(others, []string{"users=" + Quoted(text)}) {
			t.Errorf("%s is read as %v and %q", editsDetail(want), got, others)
		}
	})
}

func TestEditsThatDoNotFitAreCounted(t *testing.T) {
	var k Key
	for i := range MaxLabels {
		k.Labels = append(k.Labels, Label{Name: fmt.Sprint("l", i), Value: strings.Repeat("é", MaxValue/2)})
	}
	edits, others := ReadEdits(editsDetail(editsBetween(&Key{}, &k)))
	if len(edits) != 3 || !strings.HasSuffix(*edits[0].Now, "é…") || !slices.Equal(others, []string{"unlisted=61"}) {
		t.Errorf("%d edits and %q", len(edits), others)
	}
}
