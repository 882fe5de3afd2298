package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/kind"
)

// unreleasedList has what was added since the newest release. testdata/README.md explains the lists.
const unreleasedList = "testdata/interfaces/unreleased.txt"

// interfaces has one line for each name that a user's program can depend on.
type interfaces map[string]bool

func (all interfaces) add(words ...string) { all[strings.Join(words, " ")] = true }

// renamed returns a line of a release's list with the current spelling of its command.
func renamed(line string) string {
	for _, r := range cli.Renamings() {
		if before, after, found := strings.Cut(line+" ", "conclave "+r.Former+" "); found {
			return strings.TrimSuffix(before+"conclave "+r.Current+" "+after, " ")
		}
	}
	return line
}

func TestInterfacesOnlyGrow(t *testing.T) {
	root, added := cli.Root(deps()), interfaces{}
	added.command(root)
	added.kinds()
	added.api()
	added.source(t, os.DirFS("../.."))

	all := maps.Clone(added)
	for _, release := range releases.Upgradable() {
		for _, line := range readList(t, "testdata/interfaces/"+release.Number+".txt") {
			if current := renamed(line); !all[current] && !acceptsFormerName(root, current) {
				t.Errorf("release %s has this, and it was changed or removed:\n\t%s", release.Number, line)
			}
			delete(added, line)
		}
	}
	got := slices.Sorted(maps.Keys(added))
	if os.Getenv("CONCLAVE_GENERATE") != "" && !t.Failed() {
		if err := os.WriteFile(unreleasedList, []byte(strings.Join(append(got, ""), "\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want := readList(t, unreleasedList)
	for _, line := range slices.Concat(got, want) {
		if added[line] != slices.Contains(want, line) {
			t.Errorf("%s is out of date; run make generate:\n\t%s", unreleasedList, line)
		}
	}
}

func readList(t *testing.T, file string) []string {
	t.Helper()
	list, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return strings.FieldsFunc(string(list), func(r rune) bool { return r == '\n' || r == '\r' })
}

// command adds a command with its aliases and flags, and the commands below it.
func (all interfaces) command(c *cobra.Command) {
	all.add("command", c.CommandPath())
	for _, alias := range c.Aliases {
		all.add("command", c.Parent().CommandPath(), alias)
	}
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		name := c.CommandPath() + " --" + f.Name
		all.add("flag", name+valueOf(f))
		if f.Shorthand != "" {
			all.add("short", name, "-"+f.Shorthand)
		}
		if !slices.Contains([]string{"", "false", "0", "0s", "[]"}, f.DefValue) {
			all.add("default", name, f.DefValue)
		}
	})
	for _, sub := range c.Commands() {
		all.command(sub)
	}
}

func valueOf(f *pflag.Flag) string {
	if f.NoOptDefVal != "" {
		return ""
	}
	return "=VALUE"
}

// acceptsFormerName reports whether the line names a flag that still works through an alias of the flag or of its command.
func acceptsFormerName(root *cobra.Command, line string) bool {
	call, isFlag := strings.CutPrefix(line, "flag conclave")
	path, flag, _ := strings.Cut(call, " --")
	c, rest, err := root.Find(strings.Fields(path))
	if !isFlag || err != nil || len(rest) > 0 {
		return false
	}
	name := strings.TrimSuffix(flag, "=VALUE")
	f := c.Flag(name)
	return f != nil && name+valueOf(f) == flag
}

// kinds adds the exit code and the statuses of each kind of error.
func (all interfaces) kinds() {
	for _, k := range kind.All() {
		all.add("error", string(k), fmt.Sprintf("exit=%d http=%d grpc=%s", k.Exit(), k.HTTP(), k.Code()))
	}
}

// api adds the RPCs with their REST routes, and the fields and values that REST and the command line print as JSON.
func (all interfaces) api() {
	protoregistry.GlobalFiles.RangeFilesByPackage("conclave.vault.v1", func(file protoreflect.FileDescriptor) bool {
		for _, service := range each(file.Services()) {
			for _, method := range each(service.Methods()) {
				name := fmt.Sprintf("%s.%s", service.Name(), method.Name())
				all.add("rpc", name)
				if rule, _ := proto.GetExtension(method.Options(), annotations.E_Http).(*annotations.HttpRule); rule != nil {
					all.routes(name, rule)
				}
			}
		}
		all.types(file.Messages(), file.Enums())
		return true
	})
}

func (all interfaces) routes(rpc string, rule *annotations.HttpRule) {
	message := rule.ProtoReflect()
	verb := message.WhichOneof(message.Descriptor().Oneofs().ByName("pattern"))
	all.add("route", strings.ToUpper(string(verb.Name())), message.Get(verb).String(), rpc)
	for _, more := range rule.GetAdditionalBindings() {
		all.routes(rpc, more)
	}
}

func (all interfaces) types(messages protoreflect.MessageDescriptors, enums protoreflect.EnumDescriptors) {
	short := func(d protoreflect.Descriptor) string {
		return strings.TrimPrefix(string(d.FullName()), "conclave.vault.v1.")
	}
	for _, enum := range each(enums) {
		for _, value := range each(enum.Values()) {
			all.add("enum", short(value), fmt.Sprint(value.Number()))
		}
	}
	for _, message := range each(messages) {
		for _, field := range each(message.Fields()) {
			all.add("field", short(field), fmt.Sprint(field.Number()))
		}
		all.types(message.Messages(), message.Enums())
	}
}

func each[D protoreflect.Descriptor](list interface {
	Len() int
	Get(int) D
}) []D {
	items := make([]D, list.Len())
	for i := range items {
		items[i] = list.Get(i)
	}
	return items
}
