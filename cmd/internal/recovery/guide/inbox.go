package guide

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/custody/epoch"
)

// inbox has the answers in the guide's directory.
type inbox struct {
	files   []string            // valid for the request
	from    []fsm.CustodianName // each once
	ignored []string            // a line about each other file
}

// readInbox verifies each answer on its own. A bad file stops nothing, because it may only be half copied.
func (g *Guide) readInbox() (in inbox, _ error) {
	entries, err := os.ReadDir(g.options.Dir)
	for _, e := range entries {
		if !isAnswer(e.Name()) {
			continue
		}
		who, err := g.author(e)
		if err != nil {
			in.ignored = append(in.ignored, quote.Line(fmt.Sprintf("Ignoring %s: %v", e.Name(), err)))
			continue
		}
		in.files = append(in.files, g.path(e.Name()))
		if !slices.Contains(in.from, who) {
			in.from = append(in.from, who)
		}
	}
	return in, err
}

// isAnswer allows for the ending that mail programs and editors add.
func isAnswer(name string) bool {
	return strings.HasSuffix(strings.TrimSuffix(name, ".txt"), answerSuffix)
}

// author returns the custodian whose signatures of the request are in a file.
func (g *Guide) author(file os.DirEntry) (fsm.CustodianName, error) {
	if !file.Type().IsRegular() { // a pipe would block, and deleting a link would leave the share behind
		return "", errors.New("it is not a regular file")
	}
	text, err := textfile.Read(g.path(file.Name()), epoch.MaxFile)
	if err != nil {
		return "", err
	}
	a, err := epoch.ParseAnswer(text)
	if err != nil {
		return "", err
	}
	if _, err := g.request.Signed([]epoch.Answer{a}); err != nil && !errors.Is(err, epoch.ErrTooFew) {
		return "", err
	}
	return a.Custodian, nil
}

// deleteShares removes the answers to a restore, which contain shares.
func (g *Guide) deleteShares() error {
	if g.request.Generation == 0 {
		return nil
	}
	in, err := g.readInbox()
	for _, path := range in.files {
		err = errors.Join(err, wholefile.Remove(path))
	}
	if err == nil && len(in.files) > 0 {
		g.say("\nDeleted the answers. Delete all other copies too: with this machine's disk and PIN, they open every key.")
	}
	return err
}
