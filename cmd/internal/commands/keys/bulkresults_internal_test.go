package keys

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-vault/conclave/internal/textfile"
)

func TestResultsAreAppendedInTheEncodingOfTheirFile(t *testing.T) {
	// In UTF-16 the two characters in the torn line contain the bytes of a line end, at an odd offset.
	const whole = `{"action":"suspend","reason":"é🔑","keys":[{"name":"a"},{"name":"b"}]}` + "\r\n" +
		`{"name":"a","result":"done"}` + "\r\n"
	const torn, added = "{\"name\":\"\u0a41\u4100\u0a41", `{"name":"b","result":"failed","detail":"é"}` + "\n"
	for _, mark := range []string{"", "\ufeff", "\xff\xfe", "\xfe\xff"} {
		saved := func(text string) string { return mark + string(textfile.EncodeLike([]byte(mark), []byte(text))) }
		path := filepath.Join(t.TempDir(), "results")
		if err := os.WriteFile(path, []byte(saved(whole+torn)+"x"), 0o600); err != nil {
			t.Fatal(err)
		}
		j, err := openJournal(path)
		if err != nil {
			t.Fatalf("%q: %v", mark, err)
		}
		if j.Reason != "é🔑" || !j.before["a"].Finished() || j.before["b"].Finished() {
			t.Errorf("%q: %+v, %+v", mark, j.job, j.before)
		}
		if noted, closed := j.note(keyResult{Name: "b", Result: resultFailed, Detail: "é"}), j.file.Close(); noted != nil || closed != nil {
			t.Fatal(noted, closed)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != saved(whole+added) {
			t.Errorf("%q: %q, %v", mark, got, err)
		}
	}
}
