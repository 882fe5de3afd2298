package wallet

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/vault/wallet"
	"github.com/conclave-vault/conclave/vault/wallet/anychain"
)

// listSource has the entries of one file or flag. A file can have millions of blank or short entries, so they are never collected.
type listSource struct {
	where   string // precedes the number of an entry in an error
	entries iter.Seq[string]
}

// texts yields each entry without its comment and what surrounds it. A blank entry is empty.
func (s listSource) texts(yield func(string) bool) {
	for entry := range s.entries {
		if !yield(bareEntry(entry)) {
			return
		}
	}
}

func (s listSource) blank() bool {
	for text := range s.texts {
		if text != "" {
			return false
		}
	}
	return true
}

func readListFiles(e *cli.Env, names []string) (sources []listSource, _ error) {
	for _, name := range names {
		file, err := e.ReadInput(cli.WithoutFileMarks(name), maxListFile, "a list of addresses")
		if err != nil {
			return nil, err
		}
		entries, unit := listEntries(string(textfile.Text(file)))
		source := listSource{name + ", " + unit, entries}
		if source.blank() { // as a failed download leaves it
			return nil, cli.BadArgument(name+" has no address; to empty a list, name its addresses with --remove", "")
		}
		sources = append(sources, source)
	}
	return sources, nil
}

// listEntries yields the items of a text's JSON arrays, or else its lines. An error names an entry by the unit.
func listEntries(text string) (entries iter.Seq[string], unit string) {
	if eachJSONItem(text, func(string) bool { return true }) {
		return func(yield func(string) bool) { eachJSONItem(text, yield) }, "item"
	}
	lines := strings.ReplaceAll(text, "\r", "\n")
	return func(yield func(string) bool) { strings.SplitSeq(lines, "\n")(yield) }, "line" // SplitSeq's own iterator runs only once
}

// eachJSONItem yields the strings in a sequence of JSON arrays, and reports whether it has read the whole text as such.
func eachJSONItem(text string, yield func(string) bool) (whole bool) {
	arrays := json.NewDecoder(strings.NewReader(strings.Trim(text, " \t\r\n"))) // the decoder would buffer that space
	for {
		switch start, err := arrays.Token(); {
		case err != nil:
			return errors.Is(err, io.EOF)
		case start == nil: // null is an empty array
			continue
		case start != json.Delim('['):
			return false
		}
		for arrays.More() {
			var item string
			if arrays.Decode(&item) != nil || !yield(item) {
				return false
			}
		}
		if _, err := arrays.Token(); err != nil {
			return false
		}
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
func (l *listChange) spelled(mixed bool, sources ...listSource) ([]string, error) {
	all := map[string]bool{}
	for _, source := range sources {
		ofAnyChain := anychain.Among(source.texts)
		number := 0
		for text := range source.texts {
			number++
			if text == "" {
				continue
			}
			switch address, err := wallet.ListedAddress(l.kind, text); {
			case err == nil:
				all[address] = true
			case mixed && ofAnyChain(text):
				l.skipped = append(l.skipped, text)
			default:
				return nil, cli.BadArgument(fmt.Sprintf("%s %d: %v", source.where, number, err),
					"one address on each line, without a header or other columns")
			}
			if len(all) > fsm.MaxListed {
				return nil, cli.BadArgument(fmt.Sprintf("%s %d: a list holds at most %d addresses", source.where, number, fsm.MaxListed), "")
			}
		}
	}
	if mixed && len(l.skipped) > 0 && len(all) == 0 { // the wrong file or chain would leave a list that denies nothing
		return nil, cli.BadArgument(fmt.Sprintf("%s is %s, and none of the addresses fits it: %s", l.Name, l.kind, skippedNote(l.skipped)),
			"check the list's chain, and give it the addresses of all assets at once")
	}
	return slices.Sorted(maps.Keys(all)), nil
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
