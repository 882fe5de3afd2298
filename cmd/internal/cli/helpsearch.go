package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/internal/suggest"
)

const searchHelp = `If any word is not part of the name of a topic or command, the manual is searched for all the words. The best
sections are listed, each with the command that opens it. An unknown topic exits with code 2, even if the search finds something.`

const (
	maxSections     = 5 // so that the hits fit one screen
	maxSimilarNames = 2 // of those hits
)

// errSearched gives an unknown topic its exit code. The hits are the answer, so the error is not printed.
var errSearched = BadArgument("there is no such topic", "")

// search returns the sections of the manual that best match the words. A topic whose name resembles them comes first, because the words
// may be a typing error.
func search(all []topic, words []string) []manual.Match {
	found := manual.Search(strings.Join(words, " "), maxSections)
	if len(found) == 0 {
		return nil
	}
	var hits []manual.Match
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
		entries = append(entries, fmt.Sprintf("%s    %s\n", wrapped(m.Title, wide), suggest.Command("conclave help %s", m.Name)))
	}
	return strings.Join(entries, "\n")
}
