package fsm

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

func FuzzEditsRoundTrip(f *testing.F) {
	for _, seed := range []string{"", "web", `a" now="b`, `\`, "o'b", `" changed="owner`, "größer \u202e", `was="x" "`} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ReadDetail(text).Edits()
		if validText("it", text, MaxLabel) != nil {
			return
		}
		want := []Edit{{Field: "label " + text, Was: &text}, {Field: "purpose", Was: &text, Now: &text}}
		got, others := ReadDetail("users=" + Quoted(text) + editsDetail(want)).Edits()
		if !reflect.DeepEqual(got, want) || others.String() != "users="+Quoted(text) {
			t.Errorf("%s is read as %v and %q", editsDetail(want), got, others)
		}
	})
}

func TestEditsThatDoNotFitAreCounted(t *testing.T) {
	var k Key
	for i := range MaxLabels {
		k.Labels = append(k.Labels, Label{Name: fmt.Sprint("l", i), Value: strings.Repeat("é", MaxValue/2)})
	}
	edits, others := ReadDetail(editsDetail(editsBetween(&Key{}, &k))).Edits()
	if len(edits) != 3 || !strings.HasSuffix(*edits[0].Now, "é…") || others.String() != "unlisted=61" {
		t.Errorf("%d edits and %q", len(edits), others)
	}
}
