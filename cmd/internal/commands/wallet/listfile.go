package wallet

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/files/textfile"
	"github.com/conclave-vault/conclave/vault/wallet"
	"github.com/conclave-vault/conclave/vault/wallet/anychain"
)

// listSource has the entries of one file or flag.
type listSource struct {
	where   string // precedes the number of an entry in an error
	entries []string
}

func readListFiles(e *cli.Env, names []string) (sources []listSource, _ error) {
	for _, name := range names {
		file, err := e.ReadInput(cli.WithoutFileMarks(name), maxListFile, "a list of addresses")
		if err != nil {
			return nil, err
		}
		entries, unit := listEntries(textfile.Text(file))
		if !slices.ContainsFunc(entries, func(entry string) bool { return bareEntry(entry) != "" }) { // as a failed download leaves it
			return nil, cli.BadArgument(name+" has no address; to empty a list, name its addresses with --remove", "")
		}
		sources = append(sources, listSource{name + ", " + unit, entries})
	}
	return sources, nil
}

// listEntries splits a text into the items of its JSON arrays, or else into its lines. An error names an entry by the unit.
func listEntries(text []byte) (entries []string, unit string) {
	for arrays := json.NewDecoder(bytes.NewReader(text)); ; {
		var items []string
		switch err := arrays.Decode(&items); {
		case errors.Is(err, io.EOF):
			return entries, "item"
		case err != nil:
			return strings.Split(strings.ReplaceAll(string(text), "\r", "\n"), "\n"), "line"
		}
		entries = append(entries, items...)
	}
}

// around is what spreadsheets and web pages leave at the ends of an address, visible or not.
func around(r rune) bool {
	return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || strings.ContainsRune(`",;`, r)
}

func bareEntry(entry string) string {
	entry, _, _ = strings.Cut(entry, "#")
	return strings.TrimFunc(entry, around)
}

// spelled returns the distinct addresses as the cluster stores them. If the sources may mix chains, as sanctions do, it notes the valid
// addresses of other chains in l.skipped.
func (l *listChange) spelled(mixed bool, sources ...listSource) (all []string, _ error) {
	for _, source := range sources {
		texts := make([]string, len(source.entries))
		for i, entry := range source.entries {
			texts[i] = bareEntry(entry)
		}
		ofAnyChain := anychain.Among(texts)
		for i, text := range texts {
			switch address, err := wallet.ListedAddress(l.kind, text); {
			case text == "":
			case err == nil:
				all = append(all, address)
			case mixed && ofAnyChain(text):
				l.skipped = append(l.skipped, text)
			default:
				return nil, cli.BadArgument(fmt.Sprintf("%s %d: %v", source.where, i+1, err),
					"one address on each line, without a header or other columns")
			}
		}
	}
	if mixed && len(l.skipped) > 0 && len(all) == 0 { // the wrong file or chain would leave a list that denies nothing
		return nil, cli.BadArgument(fmt.Sprintf("%s is %s, and none of the addresses fits it: %s", l.Name, l.kind, skippedNote(l.skipped)),
			"check the list's chain, and give it the addresses of all assets at once")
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
	switch n {
	case 0:
		return ""
	case 1:
		return "skipped 1 address of another chain: " + addresses[0]
	}
	note := fmt.Sprintf("skipped %d addresses of other chains: %s", n, strings.Join(addresses[:min(n, named)], ", "))
	if n > named {
		note += fmt.Sprintf(" and %d more", n-named)
	}
	return note
}
