package reconcile

import (
	"context"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// checkFolders refuses a file whose folders have rules that the caller may not read. The cluster leaves those out of a
// listing, so the plan would find nothing to change. A file without folders only gets a note.
func (p *Plan) checkFolders(context.Context) error {
	folders := p.want.folders
	if len(folders.entry()) == 0 {
		return nil
	}
	if _, err := p.has.rules(); err != nil { // seesRules would take an outage for a refusal
		return err
	}
	if hidden := slices.DeleteFunc(slices.Clone(folders.roots()), p.has.seesRules); len(hidden) > 0 {
		return kind.New(kind.Denied, "the file governs "+someOf(folderNames(hidden))+", whose grants you may not read: "+
			"name only your own folders in folders.include, or use another credential", nil)
	}
	unused, err := p.unusedFolders()
	if err == nil && len(unused) > 0 {
		p.Say("warning: these folders match no key, rule or address list, so check their spelling: %s", someOf(folderNames(unused)))
	}
	return p.has.tolerate(err, "whether the file's folders match anything")
}

// unusedFolders returns the file's folders in which neither the file nor the cluster has anything.
func (p *Plan) unusedFolders() ([]fsm.Scope, error) {
	unused := slices.Concat(p.want.folders.include, p.want.folders.exclude)
	note := func(path string) {
		unused = slices.DeleteFunc(unused, func(folder fsm.Scope) bool { return folder.Contains(fsm.Scope(path)) })
	}
	p.want.eachPath(func(_, _, path string) { note(path) })
	rules, err := p.has.rules()
	for _, g := range rules {
		note(g.GetPath())
	}
	if err != nil || len(unused) == 0 { // most folders have a grant, which saves listing the keys
		return nil, err
	}
	keys, err := p.has.keys()
	for name := range keys {
		note(name)
	}
	if err != nil || len(unused) == 0 {
		return nil, err
	}
	lists, err := p.has.lists()
	for _, l := range lists {
		note(l.GetName())
	}
	return unused, err
}
