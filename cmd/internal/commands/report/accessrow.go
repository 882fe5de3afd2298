package report

import "github.com/conclave-vault/conclave/cmd/internal/cli"

func rowsOf(rights []right) []cli.Object {
	rows := make([]cli.Object, len(rights))
	for i := range rights {
		rows[i] = rights[i].row()
	}
	return rows
}

// row prints like cli.DocumentOf(r), which encodes JSON and parses it again. That is too slow for a report with many lines for each key.
func (r *right) row() cli.Object {
	var lastUsed any
	if r.LastUsed != nil {
		lastUsed = *r.LastUsed
	}
	return cli.Object{
		{"who", r.Who}, {"key", r.Key}, {"state", r.State}, {"key_kind", r.KeyKind}, {"kind", r.Kind}, {"actions", listOf(r.Actions)},
		{"may", r.May}, {"through", r.Through}, {"why", r.Why}, {"rules", listOf(r.Rules)}, {"needs", listOf(r.Needs)},
		{"last_used", lastUsed}, {"count", r.Count}, {"used", r.Used},
	}
}

// listOf returns texts as the type that a cli.Object has for lists.
func listOf(texts []string) []any {
	list := make([]any, len(texts))
	for i, text := range texts {
		list[i] = text
	}
	return list
}
