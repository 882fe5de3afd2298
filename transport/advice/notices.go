package advice

import (
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// NoticeLines returns one line for each notice that Warnings does not describe already.
func NoticeLines(notices []*vaultpb.Alert) (lines []string) {
	for _, a := range notices {
		if !slices.ContainsFunc(wordings, func(w wording) bool { return w.condition == a.GetName() }) {
			lines = append(lines, quote.Line(fmt.Sprintf("%s; see: %s", a.GetWhat(), a.GetNext())))
		}
	}
	return lines
}
