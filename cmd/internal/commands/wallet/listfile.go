package wallet

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/files/textfile"
	"github.com/conclave-vault/conclave/vault/wallet"
	"github.com/conclave-vault/conclave/vault/wallet/anychain"
)

// listEntries splits a file into the items of its JSON array, or else into its lines. An error names an entry by the unit.
func listEntries(file []byte) (entries []string, unit string) {
	text := textfile.Text(file)
	if json.Unmarshal(text, &entries) == nil {
		return entries, "item"
	}
	return strings.Split(strings.ReplaceAll(string(text), "\r", "\n"), "\n"), "line"
}

// around is what spreadsheets and web pages leave at the ends of an address, visible or not.
func around(r rune) bool {
	return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || strings.ContainsRune(`",;`, r)
}

// spelled returns the distinct addresses as the cluster stores them. If the texts may mix chains, as sanctions do, it notes the valid
// addresses of other chains in l.skipped.
func (l *listChange) spelled(where string, texts []string, mixed bool) (all []string, _ error) {
	var others []string
	for i, text := range texts {
		text, _, _ = strings.Cut(text, "#")
		if text = strings.TrimFunc(text, around); text == "" {
			continue
		}
		switch address, err := wallet.ListedAddress(l.kind, text); {
		case err == nil:
			all = append(all, address)
		case mixed && anychain.IsAddress(text):
			others = append(others, text)
		default:
			return nil, cli.BadArgument(fmt.Sprintf("%s %d: %v", where, i+1, err), "one address on each line, without a header or other columns")
		}
	}
	if len(others) > 0 {
		l.skipped = skippedNote(others)
		if len(all) == 0 { // the wrong file would empty the list
			return nil, cli.BadArgument(fmt.Sprintf("%s is %s, and none of the addresses fits it: %s", l.Name, l.kind, l.skipped), "")
		}
	}
	slices.Sort(all)
	if all = slices.Compact(all); len(all) > fsm.MaxListed {
		return nil, cli.BadArgument(fmt.Sprintf("there are %d addresses, and a list holds %d", len(all), fsm.MaxListed), "")
	}
	return all, nil
}

func skippedNote(addresses []string) string {
	const named = 3
	n := len(addresses)
	if n == 1 {
		return "skipped 1 address of another chain: " + addresses[0]
	}
	note := fmt.Sprintf("skipped %d addresses of other chains: %s", n, strings.Join(addresses[:min(n, named)], ", "))
	if n > named {
		note += fmt.Sprintf(" and %d more", n-named)
	}
	return note
}
