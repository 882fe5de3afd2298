package keys

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"gopkg.in/yaml.v3"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/yamlfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// manifest is what export writes and apply reads.
type manifest struct {
	Keys []keySpec `json:"keys" yaml:"keys"`
}

// keySpec describes a key. A field that is nil was left out of the file, and apply leaves it alone.
type keySpec struct {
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
type specSpan cli.Span

// MarshalText implements encoding.TextMarshaler.
func (s specSpan) MarshalText() ([]byte, error) { return []byte(cli.Span(s).Short()), nil }

// UnmarshalYAML implements yaml.Unmarshaler.
func (s *specSpan) UnmarshalYAML(n *yaml.Node) error {
	d, err := cli.ParseSpan(n.Value)
	if *s = specSpan(d); err != nil {
		return fmt.Errorf("line %d: %w", n.Line, err)
	}
	return nil
}

// specOf sets every field, except the limit of a key that has none.
func specOf(k *vaultpb.Key) keySpec {
	s := keySpec{
		Name: k.GetName(), Algorithm: k.GetAlgorithm(), Issues: k.GetIssues(), Class: new(k.GetClass()), Users: append([]string{}, cli.UsersOf(k)...), Labels: labelMap(k.GetLabels()),
		Description: new(k.GetDescription()), Purpose: new(k.GetPurpose()), Links: []string{}, Wallet: k.GetWallet(),
		RotateEvery: new(specSpan(k.GetRotateEvery().AsDuration())), Exportable: new(k.GetExportable() == "yes"),
		Imported: k.GetPublicOnly() || slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetOrigin() == "imported" }),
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
func (s keySpec) kind() *fsm.KeyKind {
	if s.Kind != "" {
		return fsm.KindNamed(s.Kind)
	}
	return advice.KindOf(&vaultpb.Key{Issues: s.Issues, Wallet: s.Wallet})
}

// Spec is a key in a file.
type Spec = keySpec

// Issuer returns what the key issues, if it is a CA, and its class if the file names one.
func (s keySpec) Issuer() (issues, class string) {
	return string(s.command().Issues), *cmp.Or(s.Class, new(""))
}

// Export prints the keys that the flags of cli.ListFilter select, after the given other sections of the file.
func Export(e *cli.Env, cmd *cobra.Command, c *client.Client, query *vaultpb.ListKeysRequest, sections cli.Object) error {
	m := manifest{Keys: []keySpec{}}
	add := func(k *vaultpb.Key) {
		if is := advice.KindOf(k); is.Described {
			m.Keys = append(m.Keys, specOf(k))
		} else if !is.Known() {
			e.Say("warning: key %s is left out, because it is %s", k.GetName(), is.Noun)
		}
	}
	if err := eachSelected(cmd, c, query, add); err != nil {
		return err
	}
	return m.print(e, sections)
}

// PrintManifest describes keys as export does.
func PrintManifest(e *cli.Env, keys []*vaultpb.Key) error {
	m := manifest{Keys: []keySpec{}}
	for _, k := range keys {
		m.Keys = append(m.Keys, specOf(k))
	}
	return m.print(e, nil)
}

func (m manifest) print(e *cli.Env, sections cli.Object) (err error) {
	if !e.Structured() {
		e.Flags.Output = cli.FormatYAML
	}
	if e.Flags.Output != cli.FormatYAML || e.Flags.Field != "" || len(m.Keys) == 0 {
		keys, err := cli.DocumentOf(m)
		if err != nil {
			return err
		}
		return e.Print(slices.Concat(sections, keys))
	}
	const head = "keys:\n"
	var all []byte
	if len(sections) > 0 {
		if all, err = cli.EncodeYAML(sections); err != nil {
			return err
		}
	}
	all = append(all, head...)
	for one := range slices.Chunk(m.Keys, 1) { // the encoder holds some 30 KiB for each key of a document
		o, err := cli.DocumentOf(manifest{one})
		if err != nil {
			return err
		}
		text, err := cli.EncodeYAML(o)
		if err != nil {
			return err
		}
		all = append(all, text[len(head):]...)
	}
	return e.WriteExact(string(all))
}

// ParseSpecs reads a file that has only keys, however many they are.
func ParseSpecs(text []byte) ([]Spec, error) {
	m, err := parseManifest(text)
	return m.Keys, err
}

// parseManifest is strict: a misspelt or empty field must not pass for one that was left out.
func parseManifest(text []byte) (m manifest, err error) {
	err = yamlfile.DecodeList(text, "keys", &m, func(m *manifest) *[]keySpec { return &m.Keys })
	if err != nil && !errors.Is(err, yamlfile.ErrDocuments) {
		return m, err
	}
	if m.Keys == nil {
		return m, errors.New("it must be one YAML document with a list named keys")
	}
	return m, ValidSpecs(m.Keys)
}

// ValidSpecs checks the keys of a file without asking a cluster.
func ValidSpecs(all []Spec) error {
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

func (s keySpec) validate() error {
	_, usersAsLabel := s.Labels[fsm.UsersLabel]
	_, badLink := splitLinks("link", s.Links)
	switch {
	case !hsm.Algorithm(s.Algorithm).Known():
		return fmt.Errorf("there is no algorithm %.40q; valid algorithms: %s", s.Algorithm, strings.Join(cli.AlgorithmNames(), ", "))
	case s.Kind != "" && !s.kind().Known():
		return fsm.ValidKinds(s.Kind)
	case s.Kind != "" && (s.Issues != "" && s.Issues != string(s.kind().Marks.Issues) || s.Wallet != "" && !s.kind().Marks.Wallet):
		return fmt.Errorf("its kind is %s, and issues or wallet says otherwise", s.Kind)
	case s.Class != nil && *s.Class == "":
		return errors.New("the class is empty")
	case usersAsLabel:
		return errors.New("list users in their own field, not under labels: users: [app, billing]")
	case slices.ContainsFunc(s.Users, func(u string) bool { return u == "" || u != strings.TrimSpace(u) || strings.Contains(u, ",") }):
		return errors.New("each item of users must be one name: users: [app, billing]")
	case badLink != nil:
		return errors.New("each item of links must be kind=target")
	case s.Limit != nil && s.Limit.Operations == 0 && s.Limit.Bytes == 0:
		return errors.New("a limit needs operations or bytes; to remove a limit, use conclave key limit --none")
	}
	return cmp.Or(s.useLimit().Validate(), fsm.ValidKeySettings(s.command()))
}

// useLimit is zero if the file sets no limit.
func (s keySpec) useLimit() (limit fsm.UseLimit) {
	if l := s.Limit; l != nil {
		limit.Operations, limit.Bytes, limit.Per, limit.Exact = l.Operations, l.Bytes, time.Duration(l.Per), l.Exact
	}
	return limit
}

// fits runs the cluster's checks of a key against its class.
func (s keySpec) fits(c *vaultpb.Class) error {
	b := c.GetBudget()
	return fsm.ValidKeyInClass(fsm.Class{
		Name: c.GetName(), Algorithms: c.GetAlgorithms(), DecryptWithoutQuorum: c.GetDecryptWithoutQuorum().AsDuration(),
		Budget: fsm.Budget{Operations: b.GetOperations(), Bytes: b.GetBytes(), Period: b.GetPeriod().AsDuration()},
	}, s.Algorithm, s.useLimit())
}

// command is the key as the cluster would be asked to create it, so that the plan runs the cluster's own checks.
func (s keySpec) command() fsm.CreateKey {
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
		c.Labels = append(c.Labels, fsm.Label{Name: fsm.UsersLabel, Value: strings.Join(cli.ShortNames(s.Users), ",")})
	}
	for _, link := range s.Links {
		name, target, _ := strings.Cut(link, "=")
		c.Links = append(c.Links, fsm.Link{Kind: fsm.LinkKind(name), Target: target})
	}
	return c
}

func validLabels(labels map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		if err := fsm.ValidLabel(fsm.Label{Name: name, Value: labels[name]}); err != nil {
			return err
		}
	}
	return nil
}

func labelMap(labels []*vaultpb.Label) map[string]string {
	m := map[string]string{}
	for _, l := range labels {
		m[l.GetName()] = l.GetValue()
	}
	return m
}

// labelChanges turn have into want.
func labelChanges(have, want map[string]string) (set []*vaultpb.Label, remove []string) {
	names := slices.Sorted(maps.Keys(want))
	for _, name := range names {
		if value, has := have[name]; !has || value != want[name] {
			set = append(set, &vaultpb.Label{Name: name, Value: want[name]})
		}
	}
	return set, cli.Except(slices.Sorted(maps.Keys(have)), names)
}
