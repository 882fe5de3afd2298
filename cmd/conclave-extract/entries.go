package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/conclave-vault/conclave/cmd/conclave-extract/offline"
)

// extractedVersion is a version of a key: a row of the listing, and an entry of keys.json.
type extractedVersion struct {
	Name      string               `json:"name"`
	ID        string               `json:"id"`
	Version   uint32               `json:"version"`
	Algorithm string               `json:"algorithm,omitempty"`
	Kind      string               `json:"kind"`
	State     string               `json:"state"`
	KMIP      *offline.ObjectNames `json:"kmip,omitempty"`
	File      string               `json:"file,omitempty"`
	JWK       string               `json:"jwk_file,omitempty"`
	LeftOut   string               `json:"left_out,omitempty"` // why the transit format lacks the version

	key      *offline.Key
	stored   offline.Version
	material []byte // nil if there is nothing to write
}

// selectEntries returns the versions of the named keys, or of all keys if there is no name.
func selectEntries(state *offline.State, names []string) ([]*extractedVersion, error) {
	entries, objects := []*extractedVersion{}, state.Objects()
	found, usable := map[string]bool{}, map[string]bool{}
	for _, k := range state.Keys() {
		for _, v := range k.Versions {
			entry := &extractedVersion{
				Name: k.Name, ID: k.ID, Version: v.Number, Algorithm: k.Algorithm, Kind: k.Kind(), State: v.StateName(), KMIP: objects[k.ID],
				key: k, stored: v,
			}
			if k.Object != nil { // the algorithm is that of the key around the secret, and would mislead
				entry.Algorithm = ""
			}
			selected := len(names) == 0
			for _, name := range names {
				if entry.isNamedBy(name) {
					selected, found[name], usable[name] = true, true, usable[name] || !v.IsDestroyed()
				}
			}
			if selected {
				entries = append(entries, entry)
			}
		}
	}
	for _, name := range names {
		if !found[name] {
			return nil, fmt.Errorf("the backup has no key %q (a folder ends with a slash); to list its keys, name none and leave out --out",
				name)
		}
		if !usable[name] {
			return nil, fmt.Errorf("%q was destroyed, so only an earlier backup has its material", name)
		}
	}
	return entries, nil
}

func (v *extractedVersion) isNamedBy(name string) bool {
	inFolder := strings.HasSuffix(name, "/") && strings.HasPrefix(v.Name, name)
	return inFolder || name == v.Name || name == v.ID || (v.KMIP != nil && name == v.KMIP.Identifier)
}

// unwrapEntries also runs for a listing, which thereby proves that the keys open.
func (e *extraction) unwrapEntries(state *offline.State, entries []*extractedVersion) {
	for _, entry := range entries {
		if entry.stored.IsDestroyed() {
			continue
		}
		material, err := state.Material(entry.key, entry.stored)
		switch {
		case errors.Is(err, offline.ErrWallet):
			e.say(fmt.Sprintf("key %q: %v", entry.Name, err))
			e.refusedWallet = e.out != "" // a user who takes success for "all is out" would delete the backup, and lose the funds
		case err != nil:
			e.reportDamage(fmt.Sprintf("key %q, version %d", entry.Name, entry.Version), "skipped, because "+err.Error())
		default:
			entry.material = material
		}
	}
}

func printEntries(w io.Writer, entries []*extractedVersion) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	_, _ = fmt.Fprintln(table, "NAME\tVERSION\tALGORITHM\tKIND\tSTATE\tKMIP NAME\tFILE") // Flush returns the error
	for _, v := range entries {
		var kmipName string
		if v.KMIP != nil && v.KMIP.Names != nil {
			kmipName = strings.Join(v.KMIP.Names, ", ")
			if v.KMIP.Version != 0 {
				kmipName += fmt.Sprintf(" (version %d)", v.KMIP.Version)
			}
		}
		cells := []string{v.Name, fmt.Sprint(v.Version), v.Algorithm, v.Kind, v.State, kmipName, v.File}
		for i, cell := range cells {
			cells[i] = printable(cmp.Or(cell, "-"))
		}
		_, _ = fmt.Fprintln(table, strings.Join(cells, "\t"))
	}
	return table.Flush()
}
