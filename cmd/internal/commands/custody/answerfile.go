package custody

import (
	"errors"
	"io/fs"
	"os"

	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// answerFile is where a custodian's answer goes.
type answerFile struct {
	path    string
	earlier *epoch.Answer // what is there now, or nil
}

// openAnswerFile accepts a free name, or one that has an answer already. Anything else may be precious, such as the identity file.
func openAnswerFile(path string) (answerFile, error) {
	taken := wholefile.Vacant(path)
	if taken == nil {
		return answerFile{path: path}, nil
	}
	if info, err := os.Lstat(path); errors.Is(taken, fs.ErrExist) && err == nil && info.Mode().IsRegular() {
		if text, err := readRequest(path); err == nil {
			if a, err := epoch.ParseAnswer(text); err == nil {
				return answerFile{path, &a}, nil
			}
		}
	}
	return answerFile{}, badUsage("%v; name another file with --out", taken)
}

// write renames the earlier answer first.
func (f answerFile) write(env Env, answer []byte) error {
	if f.earlier != nil {
		aside, err := wholefile.SetAside(f.path)
		if err != nil {
			return err
		}
		advice := "Do not send it."
		if len(f.earlier.Share) > 0 {
			advice = "It contains a share: delete it unless somebody still waits for it."
		}
		sayf(env, "%s was an earlier answer, and is now %s. %s", f.path, aside, advice)
	}
	return wholefile.Create(f.path, answer, 0o600)
}
