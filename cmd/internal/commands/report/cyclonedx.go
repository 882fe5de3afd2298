package report

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	release "github.com/conclave-vault/conclave/cmd/internal/process/version"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// The inventory as a cryptographic bill of materials, in the JSON form of CycloneDX 1.6 (ECMA-424). Each version of a key is a component,
// and refers to the component of its algorithm. What the standard has no field for is a property whose name begins with "conclave:".

type component struct {
	Type       string           `json:"type"`
	Ref        string           `json:"bom-ref"`
	Name       string           `json:"name"`
	Version    string           `json:"version,omitempty"`
	Purpose    string           `json:"description,omitempty"`
	Crypto     cryptoProperties `json:"cryptoProperties,omitzero"`
	Properties []property       `json:"properties,omitempty"`
}

type cryptoProperties struct {
	AssetType string     `json:"assetType"`
	Algorithm *algorithm `json:"algorithmProperties,omitempty"`
	Material  *material  `json:"relatedCryptoMaterialProperties,omitempty"`
	OID       string     `json:"oid,omitempty"`
}

type material struct {
	Type      string     `json:"type"`
	ID        string     `json:"id,omitempty"`
	State     string     `json:"state,omitempty"`
	Algorithm string     `json:"algorithmRef,omitempty"`
	Created   *time.Time `json:"creationDate,omitempty"`
	Activated *time.Time `json:"activationDate,omitempty"`
	Expires   *time.Time `json:"expirationDate,omitempty"`
	Bits      int        `json:"size,omitempty"`
	SecuredBy securedBy  `json:"securedBy,omitzero"`
}

type securedBy struct {
	Mechanism string `json:"mechanism"`
	Algorithm string `json:"algorithmRef,omitempty"`
}

type property struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// properties pairs up names and values, and leaves out empty values.
func properties(pairs ...string) (all []property) {
	for pair := range slices.Chunk(pairs, 2) {
		if pair[1] != "" {
			all = append(all, property{"conclave:" + pair[0], pair[1]})
		}
	}
	return all
}

// marks say whether a quantum computer could break a component, and repeat a property for each reason.
func marks(reasons []exposure) []property {
	all := properties("quantum-vulnerable", strconv.FormatBool(len(reasons) > 0))
	for _, r := range reasons {
		all = append(all, properties("quantum-exposure", string(r))...)
	}
	return all
}

// materialStates translates to the states of NIST SP 800-57, which CycloneDX uses.
var materialStates = map[string]string{
	"pre-active": "pre-activation", "active": "active", "suspended": "suspended", "deactivated": "deactivated", "compromised": "compromised",
	"destroy-scheduled": "deactivated", "destroying": "destroyed", "destroyed": "destroyed", "destroyed-compromised": "destroyed",
}

// bom writes components as they come, one on each line. A document that fails halfway is not valid JSON, so no program takes it for all.
type bom struct {
	env    *cli.Env
	table  *Strengths
	used   map[string]bool // algorithms that components refer to
	before string          // what precedes the next component
}

func (s *survey) cycloneDX(ctx context.Context, env *cli.Env, table *Strengths, wanted func(item) bool) error {
	b := &bom{env: env, table: table, used: map[string]bool{}}
	b.before = `{"$schema":"http://cyclonedx.org/schema/bom-1.6.schema.json","bomFormat":"CycloneDX","specVersion":"1.6",` +
		`"serialNumber":"` + uuid.New().URN() + `","version":1,"components":[`
	// The key wrap is listed also before there is a master key, so the list is never empty.
	b.refer(keyWrap)
	if s.master.Generation != 0 {
		if err := b.write(b.master(s.master)); err != nil {
			return err
		}
	}
	listed, exposed := 0, 0
	err := s.eachPage(ctx, func(keys []*vaultpb.Key) error {
		var page []component
		for _, k := range keys {
			if it := s.item(k, table); wanted(it) {
				page = append(page, b.versions(k, it)...)
				listed, exposed = listed+1, exposed+min(len(it.QuantumExposure), 1)
			}
		}
		defer s.progress.Add(len(keys))
		s.progress.Erase()
		return b.write(page...)
	})
	if err != nil {
		return err
	}
	s.missed("keys outside the catalog, except the master key: those of nodes, logs, backups, custodians and clients' certificates")
	if err := b.end(s); err != nil {
		return err
	}
	for _, note := range s.notes(fmt.Sprintf("keys: %d", listed), s.quantumNotes(exposed)...) {
		env.Say("%s", cli.OneLine(note))
	}
	return nil
}

func (b *bom) write(components ...component) error {
	var text strings.Builder
	for _, c := range components {
		line, err := cli.Encode(c)
		if err != nil {
			return err
		}
		text.WriteString(b.before + "\n" + string(line))
		b.before = ","
	}
	return b.env.WriteExact(text.String())
}

// end writes the algorithms, and then what the report rests on, which is known only now.
func (b *bom) end(s *survey) error {
	for _, name := range slices.Sorted(maps.Keys(b.used)) {
		if err := b.write(algorithmComponent(name, b.table.Of(name), s.At)); err != nil {
			return err
		}
	}
	var metadata struct {
		Timestamp time.Time `json:"timestamp"`
		Tools     struct {
			Components []component `json:"components"`
		} `json:"tools"`
		Component  component  `json:"component"`
		Properties []property `json:"properties"`
	}
	metadata.Timestamp = s.At
	metadata.Tools.Components = []component{{Type: "application", Ref: "tool", Name: "conclave", Version: release.String()}}
	metadata.Component = component{Type: "application", Ref: "cluster", Name: "Conclave cluster " + s.Cluster}
	metadata.Properties = properties("caller", s.Caller, "strengths", b.table.Title, "strengths-sha256", b.table.SHA256)
	for _, text := range s.NotSeen {
		metadata.Properties = append(metadata.Properties, properties("not-seen", text)...)
	}
	text, err := cli.Encode(metadata)
	if err != nil {
		return err
	}
	return b.env.WriteExact("\n],\"metadata\":" + string(text) + "}\n")
}

// refer returns the reference to an algorithm, and has the algorithm listed.
func (b *bom) refer(algorithm string) string {
	b.used[algorithm] = true
	return algorithmRef(algorithm)
}

func (b *bom) master(m master) component {
	var reasons []exposure
	if !m.PostQuantum {
		reasons = append(reasons, byMaster)
	}
	about := properties("kind", "master")
	if m.PostQuantumSince != nil {
		about = append(about, properties("post-quantum-since", m.PostQuantumSince.Format(time.RFC3339Nano))...)
	}
	return component{
		Type: "cryptographic-asset", Ref: "master", Name: "master key", Version: fmt.Sprint(m.Generation), Purpose: m.Summary,
		Crypto: cryptoProperties{AssetType: "related-crypto-material", Material: &material{
			Type: "secret-key", State: "active", Algorithm: b.refer(keyWrap), Bits: algorithms[keyWrap].keyBits,
			SecuredBy: securedBy{Mechanism: "Shamir's secret sharing among custodians"},
		}},
		Properties: append(about, marks(reasons)...),
	}
}

func (b *bom) versions(k *vaultpb.Key, it item) (all []component) {
	for i, v := range k.GetVersions() {
		m := b.material(k)
		m.State, m.Created, m.Activated = materialStates[v.GetState()], timeOf(v.GetCreatedAt()), timeOf(v.GetActivatedAt())
		m.Expires = timeOf(v.GetOriginatorPeriodEndsAt())
		about := properties("kind", it.Kind, "class", it.Class, "owner", it.Owner, "state", v.GetState(), "made-by", it.Versions[i].MadeBy,
			"primary", strconv.FormatBool(v.GetVersion() == k.GetPrimaryVersion()))
		all = append(all, component{
			Type: "cryptographic-asset", Ref: fmt.Sprintf("key/%s/%d", it.ID, v.GetVersion()), Name: it.Name, Version: fmt.Sprint(v.GetVersion()),
			Purpose: cmp.Or(it.Purpose, k.GetDescription()), Crypto: cryptoProperties{AssetType: "related-crypto-material", Material: &m},
			Properties: append(about, marks(it.Versions[i].QuantumExposure)...),
		})
	}
	return all
}

// KMIP's enumerations of object types and algorithms.
const kmipSymmetricKey, kmipAES = 2, 3

// material is what all versions of a key have in common.
func (b *bom) material(k *vaultpb.Key) material {
	known := algorithms[k.GetAlgorithm()]
	m := material{Type: cmp.Or(known.keyType(), "key"), ID: k.GetId(), Bits: known.keyBits}
	if k.GetPublicOnly() {
		m.Type = "public-key"
	} else {
		m.SecuredBy = securedBy{"wrapped under the master key", b.refer(keyWrap)}
	}
	if k.GetObject() == nil {
		m.Algorithm = b.refer(k.GetAlgorithm())
		return m
	}
	// The key's algorithm is only that of the object's protection.
	content := k.GetObject().GetContent()
	if m.Bits = int(content.GetBits()); content.GetType() != kmipSymmetricKey {
		m.Type = "other"
	}
	if content.GetAlgorithm() == kmipAES {
		m.Algorithm = b.refer(anyAES)
	}
	return m
}
