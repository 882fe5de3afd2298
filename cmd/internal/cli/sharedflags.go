package cli

import (
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// This file has the arguments and flags that several groups of commands share.

// NameArg is a command of exactly one name, which the shell can complete.
func NameArg(e *Env, names Completer, use, short string, run func(cmd *cobra.Command, c *client.Client, name string) error) *cobra.Command {
	return &cobra.Command{
		Use: use + " NAME", Short: short, Args: cobra.ExactArgs(1), ValidArgsFunction: e.Completing(FirstArgument(names)),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error { return run(cmd, c, args[0]) }),
	}
}

// AlgorithmNames lists all algorithms.
func AlgorithmNames() []string {
	return lookup.AlgorithmNames()
}

// Required marks a flag; that it exists is the caller's word, so a mistake shows in the first test.
func Required(c *cobra.Command, flags ...string) {
	for _, f := range flags {
		if err := c.MarkFlagRequired(f); err != nil {
			panic(err)
		}
	}
}

func ParseTime(flag, text string) (*timestamppb.Timestamp, error) {
	if text == "" {
		return nil, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return nil, BadArgument(fmt.Sprintf("--%s %q is not a time like 2026-01-31T17:00:00Z", flag, text), "")
	}
	return timestamppb.New(t), nil
}

// ListFilter are the flags that choose among keys.
func ListFilter(e *Env, c *cobra.Command, q *vaultpb.ListKeysRequest) {
	s := c.Flags()
	s.StringVar(&q.Prefix, "prefix", "", "only names with this prefix")
	listflag.Var(s, &q.States, "state",
		"only keys whose primary version is in one of these states; for pre-active, active, compromised and pending destruction, any "+
			"version counts (default: all keys that are not destroyed)")
	listflag.Var(s, &q.Classes, "class", "only keys of these classes")
	listflag.Var(s, &q.Algorithms, "algorithm", "only keys for these algorithms")
	listflag.LinesVar(s, &q.Labels, "label", "only keys with all of these labels, each given as `name or name=value`; repeatable")
	e.CompleteFlag(c, "prefix", KeyNames)
	e.CompleteFlag(c, "class", ClassNames)
	Complete(c, "algorithm", AlgorithmNames()...)
	Complete(c, "state", StateNames()...)
}

func StateNames() []string {
	var all []string
	for s := fsm.StatePreActive; s <= fsm.StateDestroyedCompromised; s++ {
		all = append(all, s.String())
	}
	return slices.Clip(all)
}

func WhyFlag(c *cobra.Command, reason *string, needed bool) {
	c.Flags().StringVar(reason, "reason", "", "reason to record in the log")
	if needed {
		Required(c, "reason")
	}
}

// ParseSince reads a moment, or how long ago it was; nil for none.
func ParseSince(flag, text string, now time.Time) (*timestamppb.Timestamp, error) {
	if text == "" {
		return nil, nil
	}
	for _, form := range []string{time.RFC3339, time.DateOnly} { // a day begins at midnight UTC
		if at, err := time.Parse(form, text); err == nil {
			return timestamppb.New(at), nil
		}
	}
	ago, err := ParseSpan(text)
	if err != nil {
		return nil, BadArgument(fmt.Sprintf("--%s %q is neither a time like 2030-01-31T12:00:00Z nor a duration like 24h or 7d", flag, text), "")
	}
	return timestamppb.New(now.Add(-ago)), nil
}

// DigestSizes are those of the hashes of the schemes, in bytes.
var DigestSizes = []int{sha256.Size, sha512.Size384, sha512.Size}
