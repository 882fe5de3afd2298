package ceremony

import (
	"testing"

	"github.com/conclave-vault/conclave/internal/release/releasetest"
)

func TestFilesOfANewerRelease(t *testing.T) {
	for _, text := range []string{`{"conclave_identity": 2, "name": "alice"}`, `{"conclave_identity": 2, "name": {"given": "alice"}}`} {
		_, err := DecodeIdentity([]byte(text))
		releasetest.Refused(t, text, err, ErrIdentity)
	}
	_, err := ParsePublic([]byte("conclave-custodian-2 alice key"))
	releasetest.Refused(t, "a public card", err, ErrIdentity)

	content := make([]byte, paperBytes-4)
	content[0] = hybridLayout + 1
	words := wordsOf(append(content, paperSum(content)...), PaperLines*lineWords)
	_, err = Paper{Name: "alice", words: &words}.Identity()
	releasetest.Refused(t, "a paper", err, ErrPaper)
}
