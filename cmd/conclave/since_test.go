package main

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/since"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const sinceTable = "transport/since/table.go"

// apiHistory judges the table of transport/since by the lists of interfaces that the releases wrote.
type apiHistory struct {
	t        *testing.T
	released map[string]releases.Release // by the name of an RPC, a field or an enum value
	next     releases.Release
	rows     []since.Feature
}

func readAPIHistory(t *testing.T) apiHistory {
	t.Helper()
	h := apiHistory{t: t, released: map[string]releases.Release{}, rows: since.All()}
	for _, release := range releases.Upgradable() {
		for _, line := range readList(t, "testdata/interfaces/"+release.Number+".txt") {
			if name := apiName(line); name != "" {
				h.released[name] = release
			}
		}
	}
	version := readList(t, "../internal/process/version/VERSION")[0]
	h.next = releases.Release{Number: regexp.MustCompile(`^\d+\.\d+`).FindString(version), Level: fsm.FeatureLevel}
	return h
}

// apiName returns the name in a line of a list, or "" if the line is not about vault.proto.
func apiName(line string) string {
	if words := strings.Fields(line); slices.Contains([]string{"rpc", "field", "enum"}, words[0]) {
		return words[1]
	}
	return ""
}

func (h apiHistory) releaseOf(name string) releases.Release { return cmp.Or(h.released[name], h.next) }

// wantRow requires a row for a name that is newer than the way to it. It returns the later of the two releases.
func (h apiHistory) wantRow(d protoreflect.Descriptor, reachable releases.Release) releases.Release {
	name := strings.TrimPrefix(string(d.FullName()), "conclave.vault.v1.")
	added := h.releaseOf(name)
	order := append(releases.Upgradable(), h.next)
	if slices.Index(order, added) <= slices.Index(order, reachable) {
		return reachable
	}
	if !slices.Contains(h.rows, since.Feature(name)) {
		h.t.Errorf("add %q to release %s in %s, and consider what an older node does with it", name, added.Number, sinceTable)
	}
	return added
}

// wantRows checks everything that a message can contain. within has the enclosing messages, and ends a recursive type.
func (h apiHistory) wantRows(m protoreflect.MessageDescriptor, reachable releases.Release, within []protoreflect.FullName) {
	if m == nil || m.ParentFile() != vaultpb.File_transport_vaultpb_vault_proto || slices.Contains(within, m.FullName()) {
		return
	}
	for _, field := range each(m.Fields()) {
		added := h.wantRow(field, reachable)
		h.wantRows(field.Message(), added, append(within, m.FullName()))
		if field.Enum() != nil {
			for _, value := range each(field.Enum().Values()) {
				h.wantRow(value, added)
			}
		}
	}
}

func TestEveryNewRPCAndRequestFieldHasARelease(t *testing.T) {
	h := readAPIHistory(t)
	for _, service := range each(vaultpb.File_transport_vaultpb_vault_proto.Services()) {
		for _, method := range each(service.Methods()) {
			h.wantRows(method.Input(), h.wantRow(method, releases.Level1), nil)
		}
	}
}

func TestEveryRowNamesTheReleaseThatAddedIt(t *testing.T) {
	h := readAPIHistory(t)
	current := interfaces{}
	current.api()
	exists := map[string]bool{}
	for line := range current {
		exists[apiName(line)] = true
	}
	for i, f := range h.rows {
		name, _, isValue := strings.Cut(string(f), "=") // the lists do not have the values of text fields
		switch want := h.releaseOf(name); {
		case !exists[name]:
			t.Errorf("vault.proto has no %s", name)
		case slices.Index(h.rows, f) != i:
			t.Errorf("%s has two rows", f)
		case !isValue && (f.Release() != want.Number || f.Level() != want.Level):
			t.Errorf("%s has release %s and level %d, want %s and %d", f, f.Release(), f.Level(), want.Number, want.Level)
		}
	}
}

// A constant without a row would compile, and claim that every node has the feature.
func TestEveryNamedFeatureHasARow(t *testing.T) {
	source, err := os.ReadFile("../../" + sinceTable)
	constants := regexp.MustCompile(`Feature = "(.*?)"`).FindAllSubmatch(source, -1)
	if len(constants) == 0 {
		t.Fatalf("found no constants: %v", err)
	}
	for _, c := range constants {
		if !slices.Contains(since.All(), since.Feature(c[1])) {
			t.Errorf("%s is in no release of %s", c[1], sinceTable)
		}
	}
}
