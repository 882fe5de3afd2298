package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/kind"
)

const searchHelp = `If any word is not part of the name of a topic or command, the manual is searched for all the words. The best
sections are listed, each with the command that opens it. An unknown topic exits with code 2, even if the search finds something.`

const (
	maxSections     = 5 // so that the hits fit one screen
	maxSimilarNames = 2 // of those hits
)

// errSearched gives an unknown topic its exit code. The hits are the answer, so the error is not printed.
var errSearched = BadArgument("there is no such topic", "")

// meantCommands returns the commands that the refusal of some words suggests, as hits. "key delete" leads to "key destroy".
func meantCommands(root *cobra.Command, refusal error) (hits []manual.Match) {
	for try := range strings.SplitSeq(kind.Metadata(refusal)[kind.MetaTry], ", ") {
		path := strings.TrimPrefix(try, root.Name()+" ")
		if c, rest, err := root.Find(strings.Fields(path)); err == nil && len(rest) == 0 && c != root {
			hits = append(hits, manual.Match{Title: c.Short, Name: path})
		}
	}
	return hits[:min(len(hits), maxSimilarNames)]
}

// search adds to some hits the sections of the manual that best match the words, and returns nil if none does. A topic whose name
// resembles the words comes first, because they may be a typing error.
func search(hits []manual.Match, all []topic, words []string) []manual.Match {
	found := manual.Search(strings.Join(words, " "), maxSections)
	if len(found) == 0 {
		return nil
	}
	for _, t := range all {
		if len(hits) < maxSimilarNames && t.resembles(strings.ToLower(strings.Join(words, "-"))) {
			hits = append(hits, manual.Match{Title: t.title, Name: t.names[0]})
		}
	}
	for _, m := range found {
		if !slices.ContainsFunc(hits, func(hit manual.Match) bool { return hit.Name == m.Name }) {
			hits = append(hits, m)
		}
	}
	return hits[:min(len(hits), maxSections)]
}

func listHits(hits []manual.Match, wide int) string {
	var entries []string
	for _, m := range hits {
		opens := suggest.Command("conclave help %s", suggest.Words(strings.Fields(m.Name)...))
		entries = append(entries, wrapped(m.Title, wide)+"    "+opens+"\n")
	}
	return strings.Join(entries, "\n")
}
