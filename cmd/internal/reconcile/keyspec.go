package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/duration"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Manifest is what export writes and apply reads.
type Manifest struct {
	Keys []Spec `json:"keys" yaml:"keys"`
}

// Spec describes a key. A field that is nil was left out of the file, and apply leaves it alone.
type Spec struct {
	Name        string            `json:"name" yaml:"name"`
	Algorithm   string            `json:"algorithm" yaml:"algorithm"`
	Kind        string            `json:"kind,omitzero" yaml:"kind"`         // left out where the next three fields say it
	Imported    bool              `json:"imported,omitzero" yaml:"imported"` // apply must not generate a key in its place
	Issues      string            `json:"issues,omitzero" yaml:"issues"`
	Wallet      string            `json:"wallet,omitzero" yaml:"wallet"` // apply must not generate a key without rules in its place
	Class       *string           `json:"class" yaml:"class"`
	Users       []string          `json:"users" yaml:"users"`
	Labels      map[string]string `json:"labels" yaml:"labels"` // without users
	Description *string           `json:"description" yaml:"description"`
	Purpose     *string           `json:"purpose" yaml:"purpose"`
	Links       []string          `json:"links" yaml:"links"` // kind=target
	RotateEvery *specSpan         `json:"rotate_every" yaml:"rotate_every"`
	Exportable  *bool             `json:"exportable" yaml:"exportable"`
	Limit       *limitSpec        `json:"limit,omitzero" yaml:"limit"`
}

type limitSpec struct {
	Operations uint64   `json:"operations,omitzero" yaml:"operations"`
	Bytes      uint64   `json:"bytes,omitzero" yaml:"bytes"`
	Per        specSpan `json:"per,omitzero" yaml:"per"`
	Exact      bool     `json:"exact,omitzero" yaml:"exact"`
}

// specSpan is a duration as people write it: 90d.
type specSpan document.Span

// MarshalText implements encoding.TextMarshaler.
func (s specSpan) MarshalText() ([]byte, error) { return []byte(document.Span(s).Short()), nil }

// UnmarshalYAML implements yaml.Unmarshaler.
func (s *specSpan) UnmarshalYAML(n *yaml.Node) error {
	d, err := duration.Parse(n.Value)
	if *s = specSpan(d); err != nil {
		return fmt.Errorf("line %d: %w", n.Line, err)
	}
	return nil
}

// SpecOf sets every field, except the limit of a key that has none.
func SpecOf(k *vaultpb.Key) Spec {
	s := Spec{
		Name: k.GetName(), Algorithm: k.GetAlgorithm(), Issues: k.GetIssues(), Class: new(k.GetClass()),
		Users: append([]string{}, lookup.UsersOf(k)...), Labels: LabelMap(k.GetLabels()),
		Description: new(k.GetDescription()), Purpose: new(k.GetPurpose()), Links: []string{}, Wallet: k.GetWallet(),
		RotateEvery: new(specSpan(k.GetRotateEvery().AsDuration())), Exportable: new(k.GetExportable() == "yes"),
		Imported: k.GetPublicOnly() ||
			slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetOrigin() == "imported" }),
	}
	if is := advice.KindOf(k); is.Name != s.kind().Name {
		s.Kind = is.Name
	}
	delete(s.Labels, fsm.UsersLabel)
	for _, l := range k.GetLinks() {
		s.Links = append(s.Links, l.GetKind()+"="+l.GetTarget())
	}
	if l := k.GetBudget().GetLimit(); l != nil {
		s.Limit = &limitSpec{l.GetOperations(), l.GetBytes(), specSpan(l.GetPer().AsDuration()), l.GetExact()}
	}
	return s
}

// kind is the one that the description names or implies.
func (s Spec) kind() *fsm.KeyKind {
	if s.Kind != "" {
		return fsm.KindNamed(s.Kind)
	}
	return advice.KindOf(&vaultpb.Key{Issues: s.Issues, Wallet: s.Wallet})
}

// Issuer returns what the key issues, if it is a CA, and its class if the file names one.
func (s Spec) Issuer() (issues, class string) {
	return string(s.command().Issues), *cmp.Or(s.Class, new(""))
}

// parseSpecs reads a file that has only keys, however many they are.
func parseSpecs(text []byte) ([]Spec, error) {
	m, err := parseManifest(text)
	return m.Keys, err
}

// parseManifest is strict: a misspelt or empty field must not pass for one that was left out.
func parseManifest(text []byte) (m Manifest, err error) {
	err = yamlfile.DecodeList(text, "keys", &m, func(m *Manifest) *[]Spec { return &m.Keys })
	if err != nil && !errors.Is(err, yamlfile.ErrDocuments) {
		return m, err
	}
	if m.Keys == nil {
		return m, errors.New("it must be one YAML document with a list named keys")
	}
	return m, validSpecs(m.Keys)
}

// validSpecs checks the keys of a file without asking a cluster.
func validSpecs(all []Spec) error {
	seen := map[string]bool{}
	for i, s := range all {
		if err := s.validate(); err != nil {
			return fmt.Errorf("key %d (%.80s): %w", i+1, s.Name, err)
		}
		if seen[s.Name] {
			return fmt.Errorf("key %s is described twice", s.Name)
		}
		seen[s.Name] = true
	}
	return nil
}

func (s Spec) validate() error {
	_, usersAsLabel := s.Labels[fsm.UsersLabel]
	switch {
	case !hsm.Algorithm(s.Algorithm).Known():
		return fmt.Errorf("there is no algorithm %.40q; valid algorithms: %s", s.Algorithm, strings.Join(lookup.AlgorithmNames(), ", "))
	case s.Kind != "" && !s.kind().Known():
		return fsm.CheckKindNames(s.Kind)
	case s.Kind != "" && (s.Issues != "" && s.Issues != string(s.kind().Marks.Issues) || s.Wallet != "" && !s.kind().Marks.Wallet):
		return fmt.Errorf("its kind is %s, and issues or wallet says otherwise", s.Kind)
	case s.Class != nil && *s.Class == "":
		return errors.New("the class is empty")
	case usersAsLabel:
		return errors.New("list users in their own field, not under labels: users: [app, billing]")
	case slices.ContainsFunc(s.Users, func(u string) bool { return u == "" || u != strings.TrimSpace(u) || strings.Contains(u, ",") }):
		return errors.New("each item of users must be one name: users: [app, billing]")
	case slices.ContainsFunc(linksOf(s.Links), func(l *vaultpb.Link) bool { return l.GetKind() == "" || l.GetTarget() == "" }):
		return errors.New("each item of links must be kind=target")
	case s.Limit != nil && s.Limit.Operations == 0 && s.Limit.Bytes == 0:
		return errors.New("a limit needs operations or bytes; to remove a limit, use conclave key limit --none")
	}
	return cmp.Or(s.useLimit().Validate(), fsm.ValidKeySettings(s.command()))
}

// useLimit is zero if the file sets no limit.
func (s Spec) useLimit() (limit fsm.UseLimit) {
	if l := s.Limit; l != nil {
		limit.Operations, limit.Bytes, limit.Per, limit.Exact = l.Operations, l.Bytes, time.Duration(l.Per), l.Exact
	}
	return limit
}

// fits runs the cluster's checks of a key against its class.
func (s Spec) fits(c *vaultpb.Class) error {
	b := c.GetBudget()
	return fsm.ValidKeyInClass(fsm.Class{
		Name: c.GetName(), Algorithms: c.GetAlgorithms(), DecryptWithoutQuorum: c.GetDecryptWithoutQuorum().AsDuration(),
		Budget: fsm.Budget{Operations: b.GetOperations(), Bytes: b.GetBytes(), Period: b.GetPeriod().AsDuration()},
	}, s.Algorithm, s.useLimit())
}

// command is the key as the cluster would be asked to create it, so that the plan runs the cluster's own checks.
func (s Spec) command() fsm.CreateKey {
	c := fsm.CreateKey{
		Name: fsm.KeyName(s.Name), Algorithm: s.Algorithm, Issues: cmp.Or(fsm.Issues(s.Issues), s.kind().Marks.Issues),
		Derivation:  s.kind().Marks.Derivation,
		RotateEvery: time.Duration(*cmp.Or(s.RotateEvery, new(specSpan))),
		Metadata:    fsm.Metadata{Description: *cmp.Or(s.Description, new("")), Purpose: *cmp.Or(s.Purpose, new(""))},
		Material:    fsm.Material{Exportable: *cmp.Or(s.Exportable, new(false))},
	}
	for _, name := range slices.Sorted(maps.Keys(s.Labels)) {
		c.Labels = append(c.Labels, fsm.Label{Name: name, Value: s.Labels[name]})
	}
	if len(s.Users) > 0 {
		c.Labels = append(c.Labels, fsm.Label{Name: fsm.UsersLabel, Value: strings.Join(lookup.ShortNames(s.Users), ",")})
	}
	for _, link := range s.Links {
		name, target, _ := strings.Cut(link, "=")
		c.Links = append(c.Links, fsm.Link{Kind: fsm.LinkKind(name), Target: target})
	}
	return c
}

// LabelMap returns labels by their names.
func LabelMap(labels []*vaultpb.Label) map[string]string {
	m := map[string]string{}
	for _, l := range labels {
		m[l.GetName()] = l.GetValue()
	}
	return m
}

// LabelChanges turn have into want.
func LabelChanges(have, want map[string]string) (set []*vaultpb.Label, remove []string) {
	names := slices.Sorted(maps.Keys(want))
	for _, name := range names {
		if value, has := have[name]; !has || value != want[name] {
			set = append(set, &vaultpb.Label{Name: name, Value: want[name]})
		}
	}
	return set, lookup.Except(slices.Sorted(maps.Keys(have)), names)
}

func linksOf(texts []string) (links []*vaultpb.Link) {
	for _, text := range texts {
		name, target, _ := strings.Cut(text, "=")
		links = append(links, &vaultpb.Link{Kind: name, Target: target})
	}
	return links
}
