package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/fsm"
)

// maxFolders bounds each list, because every rule and key is compared with every folder.
const maxFolders = 1000

type foldersSpec struct {
	Include []string `yaml:"include" about:"The file governs only these folders, and has no cluster-wide sections."`
	Exclude []string `yaml:"exclude" about:"The file leaves these folders alone."`
}

// Folders is the part of a cluster that a file governs. The zero value governs everything.
type Folders struct{ include, exclude []fsm.Scope }

// NewFolders checks and normalises two lists of paths. A nil include stands for the whole cluster.
func NewFolders(include, exclude []string) (f Folders, err error) {
	if include != nil && len(include) == 0 {
		return f, errors.New("include is empty: name a folder, or remove it to govern the whole cluster")
	}
	if f.include, err = parseFolders(include); err != nil {
		return f, err
	}
	if f.exclude, err = parseFolders(exclude); err != nil {
		return f, err
	}
	for _, folder := range f.include {
		if inAny(f.exclude, folder) {
			return f, fmt.Errorf("%s is both included and excluded", folder)
		}
	}
	for _, folder := range f.exclude {
		if !inAny(f.roots(), folder) {
			return f, fmt.Errorf("%s is excluded, but is in no included folder: write its full path", folder)
		}
	}
	return f, nil
}

func parseFolders(paths []string) (all []fsm.Scope, _ error) {
	if len(paths) > maxFolders {
		return nil, fmt.Errorf("a list has at most %d folders: name a folder that contains several", maxFolders)
	}
	for _, path := range paths {
		folder, err := fsm.ParseScope(path)
		if err != nil || fsm.ValidKeyName(string(folder)) != nil {
			return nil, fmt.Errorf("%.80q is not a folder: write a path such as payments/eu, without a wildcard or a class", path)
		}
		all = append(all, folder)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

func inAny(folders []fsm.Scope, path fsm.Scope) bool {
	return slices.ContainsFunc(folders, func(folder fsm.Scope) bool { return folder.Contains(path) })
}

// Governs reports whether the name of a key or an address list, or the path of a rule, belongs to the file. A rule goes
// by its own path, even if it also reaches the keys of an excluded folder.
func (f Folders) Governs(path string) bool {
	return (f.clusterWide() || inAny(f.include, fsm.Scope(path))) && !inAny(f.exclude, fsm.Scope(path))
}

// clusterWide reports whether the file governs what is in no folder, such as groups and the rules of classes.
func (f Folders) clusterWide() bool { return f.include == nil }

func (f Folders) roots() []fsm.Scope {
	if f.clusterWide() {
		return []fsm.Scope{fsm.Everything}
	}
	return f.include
}

// governed narrows one of the cluster's lists to the folders.
func governed[T any](f Folders, list func() ([]T, error), pathOf func(T) string) func() ([]T, error) {
	return func() ([]T, error) {
		all, err := list()
		return slices.DeleteFunc(slices.Clone(all), func(one T) bool { return !f.Governs(pathOf(one)) }), err
	}
}

// entry is the value of the field folders. It is empty for the zero value.
func (f Folders) entry() (o document.Object) {
	if f.include != nil {
		o = o.With("include", values(folderNames(f.include)))
	}
	if f.exclude != nil {
		o = o.With("exclude", values(folderNames(f.exclude)))
	}
	return o
}

func folderNames(folders []fsm.Scope) (all []string) {
	for _, folder := range folders {
		all = append(all, string(folder))
	}
	return all
}

func (f Folders) omissions() (all []Omission) {
	if f.include != nil {
		all = append(all, Omission{What: "everything outside " + someOf(folderNames(f.include)), Open: []string{}})
	}
	if f.exclude != nil {
		all = append(all, Omission{What: "everything in " + someOf(folderNames(f.exclude)), Open: []string{}})
	}
	return all
}

// readFolders follows the other sections. It refuses entries outside the folders: the file could create them, but
// deleting their lines would never remove them.
func (p *File) readFolders(spec *foldersSpec) (err error) {
	if spec == nil {
		return nil
	}
	if spec.Include == nil && spec.Exclude == nil {
		return errors.New("folders needs include or exclude")
	}
	if p.folders, err = NewFolders(spec.Include, spec.Exclude); err != nil {
		return fmt.Errorf("folders: %w", err)
	}
	shared := slices.Concat(
		when(p.classes != nil, "classes"), when(p.groups != nil, "groups"), when(p.providers != nil, "providers"),
		when(p.external != nil, "external_cas"), when(p.approvals != nil, "approvals"),
	)
	if len(shared) > 0 && !p.folders.clusterWide() {
		return fmt.Errorf("a file with folders.include cannot have cluster-wide sections: move %s to another file",
			strings.Join(shared, ", "))
	}
	if outside := p.outsideFolders(); len(outside) > 0 {
		return fmt.Errorf("these entries are outside the folders that the file governs: %s; move them to the file that "+
			"governs them, or change folders", someOf(outside))
	}
	return nil
}

func (p *File) outsideFolders() (outside []string) {
	p.eachPath(func(of, name, path string) {
		if !p.folders.Governs(path) {
			outside = append(outside, subject(of, name))
		}
	})
	return outside
}

// eachPath visits the entries that belong to a folder.
func (p *File) eachPath(visit func(of, name, path string)) {
	for _, g := range slices.Concat(p.denies, p.grants) {
		visit(kindOfRule(g), ruleText(g), g.GetPath())
	}
	for _, t := range p.templates {
		visit(ofTemplate, templateName(t.GetName(), t.GetTemplate()), t.GetName())
	}
	for _, l := range p.lists {
		visit(ofList, l.Name, l.Name)
	}
	for _, w := range p.wallets {
		visit(ofWallet, w.GetName(), w.GetName())
	}
	for _, k := range p.keys {
		visit(ofKey, k.Name, k.Name)
	}
}
