package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/transport/advice/sheet"
	"github.com/conclave-vault/conclave/transport/client"
)

// CSVFlag gives a command the flags --csv and --mark-text. Call it after anything else that sets PreRunE.
func CSVFlag(e *Env, c *cobra.Command, into *bool, usage string) {
	c.Flags().BoolVar(into, "csv", false, usage)
	c.Flags().BoolVar(&e.Flags.markText, "mark-text", false,
		"with --csv: put an apostrophe before any text that a spreadsheet would convert, such as the name 1e5")
	earlier := c.PreRunE
	c.PreRunE = func(cmd *cobra.Command, args []string) error {
		if *into && e.Structured() {
			return BadArgument("--csv cannot be combined with -o json, -o yaml or --field", "")
		}
		if e.Flags.markText && !*into {
			return BadArgument("--mark-text needs --csv", "")
		}
		if earlier != nil {
			return earlier(cmd, args)
		}
		return nil
	}
}

// WriteCSV prints a page of rows.
func WriteCSV[T any](e *Env, w *sheet.Writer[T], rows []T) error {
	if e.Flags.markText {
		w.MarkText()
	}
	var b strings.Builder
	if err := w.Write(&b, rows); err != nil {
		return err
	}
	return e.WriteText(b.String())
}

type listOf[T any] interface {
	client.List
	GetItems() []T
}

// PrintCSV is PrintList for --csv.
func PrintCSV[T, P any, Q client.Query[P], R listOf[T]](
	cmd *cobra.Command, e *Env, p *Paging, ask func(context.Context, Q, ...grpc.CallOption) (R, error), query Q, columns []sheet.Column[T],
) error {
	if err := p.check(); err != nil {
		return err
	}
	w, token := sheet.NewWriter(columns), ""
	err := eachPage(cmd, e, p, ask, query, func(reply R) (int, error) {
		token = reply.GetNextPageToken()
		return len(reply.GetItems()), WriteCSV(e, w, reply.GetItems())
	})
	if err == nil {
		e.sayMore(token)
	}
	return err
}
