package textfile_test

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/conclave-vault/conclave/internal/textfile"
)

func FuzzEveryEncodingGivesTheSameText(f *testing.F) {
	for _, text := range []string{"", "a", "a\r\nb\r\r\n\r", "é🔑\n", strings.Repeat("ab\r\n", 3000) + strings.Repeat("c", 9000)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if !utf8.ValidString(text) || strings.HasPrefix(text, "\ufeff") {
			t.Skip()
		}
		want := strings.ReplaceAll(text, "\r\n", "\n")
		for _, mark := range []string{"", "\ufeff", "\xff\xfe", "\xfe\xff"} {
			file := mark + string(textfile.EncodeLike([]byte(mark), []byte(text)))
			if got := textfile.Text([]byte(file)); string(got) != want {
				t.Errorf("%q: Text gives %.80q", mark, got)
			}
			for _, r := range []io.Reader{strings.NewReader(file), iotest.OneByteReader(strings.NewReader(file))} {
				if got, err := io.ReadAll(textfile.NewReader(r)); err != nil || string(got) != want {
					t.Errorf("%q: the reader gives %.80q, %v", mark, got, err)
				}
			}
		}
	})
}
