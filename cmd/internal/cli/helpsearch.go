package cli

import (
	"strings"

	"github.com/conclave-vault/conclave/cmd/manual"
	"github.com/conclave-vault/conclave/internal/suggest"
)

const searchHelp = `If the words name no topic or command, the manual is searched for them. The best sections are listed
on standard error, each with the command that opens it. An unknown topic exits with code 2.`

// maxSections lets the results and the error above them fit one screen.
const maxSections = 5

// showSearch lists the sections of the manual that best match the words that conclave help did not know, if any.
func (e *Env) showSearch() {
	matches := manual.Search(e.query, maxSections)
	if len(matches) == 0 {
		return
	}
	e.Say("")
	e.Say("Best matches in the manual:")
	for _, m := range matches {
		e.Say("")
		for line := range strings.Lines(wrapped(m.Title, columns(e.Deps.Stderr)-2)) {
			e.Say("  %s", strings.TrimSpace(line))
		}
		e.Say("    %s", suggest.Command("conclave help %s", m.Name))
	}
}
