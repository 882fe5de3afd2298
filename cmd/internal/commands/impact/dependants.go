package impact

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Say prints an answer about dependants on stderr.
func Say(e *cli.Env, answer advice.Dependants) { SayFindings(e, answer.Findings()...) }

// SayFindings prints findings on stderr.
func SayFindings(e *cli.Env, all ...advice.Finding) {
	for _, f := range all {
		for _, line := range f.Lines() {
			e.Say("%s", line)
		}
	}
}

// WarnOfCallers prints a line for each caller that who names. It is silent if there is none.
func WarnOfCallers(
	e *cli.Env, heading string, versions []*vaultpb.VersionDependants, who func(*vaultpb.VersionDependants) []string,
) {
	if lines := advice.ByCaller(versions, who); len(lines) > 0 {
		SayFindings(e, advice.Finding{Text: heading, Details: lines, Warns: true})
	}
}

// Warn is Say for a step that only narrows a key's use: it is silent if nothing depends on the key.
func Warn(e *cli.Env, answer advice.Dependants) {
	if answer.Warns() {
		Say(e, answer)
	}
}

// OfKey asks what depends on a version, or on the whole key for version 0. If there is no such thing, the change itself says so.
func OfKey(ctx context.Context, c *client.Client, name string, version uint32) advice.Dependants {
	answer := ofKey(ctx, c, name, version)
	if k := kind.Of(answer.Err); k == kind.NotFound || k == kind.InvalidArgument || k == kind.Unauthenticated {
		return advice.Dependants{}
	}
	return answer
}

func ofKey(ctx context.Context, c *client.Client, name string, version uint32) advice.Dependants {
	if name == "" { // the node would answer for all keys
		return advice.Dependants{Err: kind.New(kind.InvalidArgument, "the name of the key is empty", nil)}
	}
	return advice.AskDependants(ctx, c, &vaultpb.ListDependantsRequest{Name: name, Version: version}, advice.KeyPatience)
}

// WarnOfClass says what depends on the keys of a class, if one of the raised controls can stop a caller.
func WarnOfClass(ctx context.Context, e *cli.Env, c *client.Client, class string, raised []string) {
	stopsCallers := func(control string) bool { return fsm.ControlNamed(control).HasAny(fsm.StopsCallers) }
	if slices.ContainsFunc(raised, stopsCallers) {
		Warn(e, advice.AskDependants(ctx, c, &vaultpb.ListDependantsRequest{Classes: []string{class}}, advice.ManyPatience))
	}
}

// Preview is the flag --dry-run of a command that ends or narrows one key's use.
type Preview struct{ Dry bool }

// Flag adds the flag.
func (p *Preview) Flag(c *cobra.Command) {
	c.Flags().BoolVar(&p.Dry, "dry-run", false, "change nothing; show what depends on the key")
}

// Show is the dry run. Programs get the answer on stdout too.
func (Preview) Show(ctx context.Context, e *cli.Env, c *client.Client, name string, version uint32) error {
	answer := ofKey(ctx, c, name, version)
	if answer.Err != nil {
		return answer.Err
	}
	Say(e, answer)
	if e.Say("nothing was changed"); !e.Structured() {
		return nil
	}
	return Print(e, answer)
}

// Print writes an answer for programs.
func Print(e *cli.Env, answer advice.Dependants) error {
	return e.Print(cli.Message((&vaultpb.ListDependantsReply{Items: answer.Items}).ProtoReflect()).Without("next_page_token", "index"))
}
