package cli

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Bounds of what a Tab key asks of the cluster.
const (
	// completionTime is for everything together: longer, and a person believes that the shell hangs.
	completionTime = time.Second
	// maxCompletions is how many names are offered. Nobody reads more, and each is asked for with its whole object.
	maxCompletions = 5 * MaxPage
)

// errTooMany: what was typed so far fits more names than are offered.
var errTooMany = errors.New("too many to list; type more characters")

// Completer asks the cluster for what can stand at the cursor. args are the arguments before it, typed its beginning.
type Completer func(ctx context.Context, c *client.Client, cmd *cobra.Command, args []string, typed string) ([]string, error)

// Completing makes a shell completion of ask. A shell has nowhere to show an error, so there is nothing to offer then.
func (e *Env) Completing(ask Completer) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if e.selectContext(cmd) != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), e.Deps.CompletionTime)
		defer cancel()
		found, err := e.quietly(func(c *client.Client) ([]string, error) { return ask(ctx, c, cmd, args, typed) })
		if errors.Is(err, errTooMany) {
			// No names at all: the shell would go on with what these begin with, which the missing ones need not.
			return cobra.AppendActiveHelp(nil, errTooMany.Error()), cobra.ShellCompDirectiveNoFileComp
		}
		return offered(found, typed), cobra.ShellCompDirectiveNoFileComp
	}
}

// quietly makes a client that gives up soon, and without touching what might block.
func (e *Env) quietly(ask func(*client.Client) ([]string, error)) ([]string, error) {
	_, ca, cert, key := e.Credentials()
	for _, file := range []string{ca, cert, key} {
		if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() { // reading a pipe would wait for a writer
			return nil, fmt.Errorf("%q is not a regular file", file)
		}
	}
	e.Flags.timeout, e.Flags.Discover = e.Deps.CompletionTime, false
	cfg, err := e.Config()
	if err != nil {
		return nil, err
	}
	cfg.Logger = nil
	// A node that does not answer leaves time for at least two others.
	cfg.AttemptTimeout = e.Deps.CompletionTime / time.Duration(max(1, min(len(cfg.Addresses), 3)))
	c, err := client.New(cfg)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return ask(c)
}

// offered drops what does not begin with what was typed, and what could steer the terminal or break the line that the shell's script
// reads: a cluster that lies must not reach into the shell.
func offered(found []string, typed string) []string {
	var fit []string
	for _, f := range found {
		name, _, _ := strings.Cut(f, "\t")
		clean := !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsGraphic(r) || unicode.IsSpace(r) || r == ':' })
		if clean && name != "" && strings.HasPrefix(name, typed) {
			fit = append(fit, f)
		}
	}
	return fit
}

// Described is a completion with words beside it. The shell's scripts cut at a colon, and a line break would be another completion.
func Described(name, words string) string {
	return cobra.CompletionWithDesc(name, strings.ReplaceAll(quote.Printable(words), ":", "."))
}

// FirstArgument offers something for the first argument alone.
func FirstArgument(ask Completer) Completer {
	return func(ctx context.Context, c *client.Client, cmd *cobra.Command, args []string, typed string) ([]string, error) {
		if len(args) > 0 {
			return nil, nil
		}
		return ask(ctx, c, cmd, args, typed)
	}
}

// CompleteFlag offers what the cluster has for a flag.
func (e *Env) CompleteFlag(c *cobra.Command, flag string, ask Completer) {
	if err := c.RegisterFlagCompletionFunc(flag, e.Completing(ask)); err != nil {
		panic(err) // the flag is missing: shows in the first test
	}
}

// Complete offers fixed values for a flag.
func Complete(c *cobra.Command, flag string, values ...string) {
	fixed := func(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
		return offered(values, typed), cobra.ShellCompDirectiveNoFileComp
	}
	if err := c.RegisterFlagCompletionFunc(flag, fixed); err != nil {
		panic(err)
	}
}

// FileNames are the flags of commands of other packages that name a file or a folder and whose usage does not say so.
var FileNames = map[string]bool{"config": true, "out": true, "dir": true}

// withoutFiles keeps the shell from offering the names of files where none can stand: its default for everything else.
func withoutFiles(c *cobra.Command) {
	for _, sub := range c.Commands() {
		withoutFiles(sub)
	}
	if c.ValidArgsFunction == nil && !strings.HasSuffix(c.Use, " FILE") {
		c.ValidArgsFunction = cobra.NoFileCompletions
	}
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) { flagWithoutFiles(c, f) })
	c.PersistentFlags().VisitAll(func(f *pflag.Flag) { flagWithoutFiles(c, f) })
}

func flagWithoutFiles(c *cobra.Command, f *pflag.Flag) {
	_, has := c.GetFlagCompletionFunc(f.Name)
	switch kind, _ := pflag.UnquoteUsage(f); {
	case has || FileNames[f.Name] && kind != "directory" || kind == "file":
		return
	case kind == "directory":
		complete := func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveFilterDirs
		}
		_ = c.RegisterFlagCompletionFunc(f.Name, complete) // fails only if there is one already
	default:
		_ = c.RegisterFlagCompletionFunc(f.Name, cobra.NoFileCompletions)
	}
}

// KeyNames are the keys that the caller may see. The cluster finds those that begin with what was typed.
func KeyNames(ctx context.Context, c *client.Client, _ *cobra.Command, _ []string, typed string) ([]string, error) {
	var names []string
	query := &vaultpb.ListKeysRequest{Prefix: typed, PageSize: MaxPage}
	next := func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListKeys, query, next) {
		if err != nil {
			return nil, err
		}
		for _, k := range page.GetItems() {
			names = append(names, k.GetName())
		}
		if len(names) >= maxCompletions && page.GetNextPageToken() != "" {
			return nil, errTooMany
		}
	}
	return names, nil
}

// KeySubjects are the subjects of events about those keys.
func KeySubjects(ctx context.Context, c *client.Client, cmd *cobra.Command, args []string, typed string) ([]string, error) {
	names, err := KeyNames(ctx, c, cmd, args, strings.TrimPrefix(typed, KeySubject))
	for i, n := range names {
		names[i] = KeySubject + n
	}
	return names, err
}

// KeySubject is before a key's name in the subject of its events.
const KeySubject = "key/"

// KeyVersions are those of the key that stands before the flag, newest first.
func KeyVersions(ctx context.Context, c *client.Client, _ *cobra.Command, args []string, _ string) ([]string, error) {
	if len(args) == 0 {
		return nil, nil
	}
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: args[0]})
	if err != nil {
		return nil, err
	}
	var versions []string
	for _, v := range slices.Backward(reply.GetKey().GetVersions()) {
		versions = append(versions, Described(strconv.FormatUint(uint64(v.GetVersion()), 10), cmp.Or(v.GetStanding(), v.GetState())))
	}
	return versions, nil
}

// NodeNames are the nodes of the cluster.
func NodeNames(ctx context.Context, c *client.Client, _ *cobra.Command, _ []string, _ string) ([]string, error) {
	reply, err := c.ListNodes(ctx, &vaultpb.ListNodesRequest{})
	var names []string
	for _, n := range reply.GetItems() {
		names = append(names, Described(n.GetId(), n.GetDatacenter()+" "+n.GetHsm()))
	}
	return names, err
}

// certificates are those that may still be revoked, of the role and name that the flags name already.
func certificates(ctx context.Context, c *client.Client, cmd *cobra.Command, role, name string) ([]*vaultpb.Certificate, error) {
	var all []*vaultpb.Certificate
	query := &vaultpb.ListCertificatesRequest{PageSize: MaxPage}
	next := func(q *vaultpb.ListCertificatesRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, c.ListCertificates, query, next) {
		if err != nil {
			return nil, err
		}
		for _, k := range page.GetItems() {
			if !k.GetRevoked() && (role == "" || role == k.GetRole()) && (name == "" || name == k.GetName()) {
				all = append(all, k)
			}
		}
		if len(all) >= maxCompletions && page.GetNextPageToken() != "" {
			return nil, errTooMany
		}
	}
	return all, nil
}

func CertificateHolders(ctx context.Context, c *client.Client, cmd *cobra.Command, _ []string, _ string) ([]string, error) {
	all, err := certificates(ctx, c, cmd, cmd.Flag("role").Value.String(), "")
	var names []string
	for _, k := range all {
		if n := Described(k.GetName(), k.GetRole()); !slices.Contains(names, n) {
			names = append(names, n)
		}
	}
	return names, err
}

// UserNames are the users to whom the cluster has given certificates.
func UserNames(ctx context.Context, c *client.Client, cmd *cobra.Command, _ []string, _ string) ([]string, error) {
	all, err := certificates(ctx, c, cmd, "user", "")
	var names []string
	for _, k := range all {
		names = append(names, k.GetName())
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// UsersOfKey are those of the key that stands before the flag.
func UsersOfKey(ctx context.Context, c *client.Client, _ *cobra.Command, args []string, _ string) ([]string, error) {
	if len(args) == 0 {
		return nil, nil
	}
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: args[0]})
	return UsersOf(reply.GetKey()), err
}

func CertificateSerials(ctx context.Context, c *client.Client, cmd *cobra.Command, _ []string, _ string) ([]string, error) {
	all, err := certificates(ctx, c, cmd, cmd.Flag("role").Value.String(), cmd.Flag("name").Value.String())
	var serials []string
	for _, k := range all {
		serials = append(serials, Described(k.GetSerial(), k.GetRole()+" "+k.GetName()+" until "+plain.Day(k.GetNotAfter().AsTime())))
	}
	return serials, err
}

// purposes of ceremonies, as the log has them and as the commands are called.
var purposes = [][2]string{{"genesis", "generate"}, {"unseal", "unseal"}, {"roster", "roster"}, {"appointment", "appoint"}}

// ceremonies are the latest of each purpose: the cluster has no list of all.
func ceremonies(open bool) Completer {
	return func(ctx context.Context, c *client.Client, _ *cobra.Command, _ []string, _ string) ([]string, error) {
		var ids []string
		for _, purpose := range purposes {
			reply, err := c.GetCeremony(ctx, &vaultpb.GetCeremonyRequest{Purpose: purpose[0]})
			if err != nil {
				continue // there was none of this purpose yet
			}
			held := reply.GetCeremony()
			if held.GetEndedAt() == nil || !open {
				ids = append(ids, Described(held.GetId(), purpose[1]+" "+held.GetPhase()))
			}
		}
		return ids, nil
	}
}

// completeOthers completes commands of other packages: those that are here.
func (e *Env) completeOthers(root *cobra.Command) {
	find := func(path ...string) *cobra.Command {
		c, rest, err := root.Find(path)
		if err != nil || len(rest) > 0 || c == root {
			return nil
		}
		return c
	}
	if c := find("ceremony", "status"); c != nil {
		c.ValidArgsFunction = e.Completing(FirstArgument(ceremonies(false)))
		var words []string
		for _, purpose := range purposes {
			words = append(words, purpose[1])
		}
		Complete(c, "purpose", words...)
	}
	if c := find("ceremony", "abort"); c != nil {
		c.ValidArgsFunction = e.Completing(FirstArgument(ceremonies(true)))
	}
	if c := find("ceremony", "roster"); c != nil {
		e.CompleteFlag(c, "admit", NodeNames)
		e.CompleteFlag(c, "leave-out", NodeNames)
	}
}

// KeyThenClass offers a key, then a class.
func KeyThenClass(ctx context.Context, c *client.Client, cmd *cobra.Command, args []string, typed string) ([]string, error) {
	switch len(args) {
	case 0:
		return KeyNames(ctx, c, cmd, args, typed)
	case 1:
		return ClassNames(ctx, c, cmd, args, typed)
	}
	return nil, nil
}

// bashWords replaces the one function of the script for bash that needs the package bash-completion: hosts of vaults are often
// installed without it, and a Tab key that prints "command not found" is worse than none.
//
//go:embed words.bash
var bashWords string

// addCompletion adds the command "completion", and what the flags of every command offer.
func (e *Env) addCompletion(root *cobra.Command) {
	Complete(root, "output", formats...)
	Complete(root, "color", colourings...)
	e.completeOthers(root)
	withoutFiles(root)
	root.InitDefaultCompletionCmd()
	bash, _, err := root.Find([]string{"completion", "bash"})
	if err != nil || bash.Name() != "bash" {
		panic(fmt.Sprintf("cobra has no completion for bash: %v", err))
	}
	bash.Long = strings.ReplaceAll(bash.Long, `This script depends on the 'bash-completion' package.
If it is not installed already, you can install it via your OS's package manager.`,
		"It works with and without the package bash-completion.")
	descriptions := bash.Flag("no-descriptions")
	bash.RunE = func(*cobra.Command, []string) error {
		var script bytes.Buffer
		if err := root.GenBashCompletionV2(&script, descriptions.Value.String() != "true"); err != nil {
			return fmt.Errorf("generating the script: %w", err)
		}
		return e.WriteExact(script.String() + bashWords)
	}
}

// ClassNames are the classes of the cluster.
func ClassNames(ctx context.Context, c *client.Client, _ *cobra.Command, _ []string, _ string) ([]string, error) {
	reply, err := c.ListClasses(ctx, &vaultpb.ListClassesRequest{})
	var names []string
	for _, class := range reply.GetItems() {
		names = append(names, Described(class.GetName(), class.GetDescription()))
	}
	return names, err
}

// UsersOf returns the names in a key's label users.
func UsersOf(k *vaultpb.Key) []string {
	return lookup.UsersOf(k)
}
