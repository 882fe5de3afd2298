//go:build linux

package doctor

import (
	"context"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/node/nodesocket"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// running asks the node's server over its socket, which needs no credentials.
func (c *checkup) running(ctx context.Context) Result {
	const name = "server"
	report, err := nodesocket.AskHealth(ctx, c.cfg, "node")
	switch {
	case err != nil && c.server == 0 && !c.shown:
		return absent(name, "it does not run")
	case err != nil:
		return warn(name, err.Error(), "run this as the user who runs the server, and read the server's log")
	case c.cfg.Witness:
		report.Trouble = "" // it never uses keys
	}
	troubles := []string{report.Trouble, report.Host, report.Disk, report.Logs}
	troubles = slices.DeleteFunc(troubles, func(text string) bool { return text == "" })
	switch {
	case len(troubles) == 1 && report.Host != "": // the status does not know of replaced files
		return warn(name, quote.Line(report.Host), "before you repair or restart it, run: "+
			suggest.Command("conclave node can-restart %s", c.cfg.Node))
	case len(troubles) > 0:
		return warn(name, quote.Line(strings.Join(troubles, "; ")), "see what to do with: conclave status")
	case c.cfg.Witness:
		return good(name, "the witness runs")
	}
	return good(name, "it runs, and uses keys")
}
