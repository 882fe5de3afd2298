package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/kind"
)

// TestNoCommandIgnoresArguments covers topics, groups and hidden commands too. By default, cobra accepts any arguments.
func TestNoCommandIgnoresArguments(t *testing.T) {
	flags := regexp.MustCompile(`--[a-z0-9-]+( [^ \[(|-]\S*)?`)
	var check func(*cobra.Command)
	check = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			check(sub)
		}
		operands, extra := flags.ReplaceAllString(strings.TrimPrefix(c.Use, c.Name()), ""), []string{"bogus"}
		if strings.Trim(operands, " []()|…") != "" {
			if strings.Contains(operands, "…") || strings.Contains(operands, "...") {
				return
			}
			extra = slices.Repeat(extra, len(strings.Fields(operands))+1)
		}
		err := c.ValidateArgs(extra)
		if err == nil && c.Runnable() && (c.HasSubCommands() || c.Name() == "help") { // these refuse when they run
			if refusal := c.RunE(c, extra); kind.Of(refusal) == kind.InvalidArgument {
				err = refusal
			}
		}
		if err == nil || !c.Runnable() {
			t.Errorf("%s accepts %q", c.UseLine(), extra)
		}
	}
	check(cli.Root(deps()))
}

func TestATopicWithArgumentsSuggestsTheCommand(t *testing.T) {
	for line, want := range map[string]string{
		"tokens revoke ID":               "try: conclave token revoke, conclave help tokens\n",
		"tokens revoke ID --reason lost": "try: conclave token revoke,",
		"tokens -- revoke":               "try: conclave token revoke,",
		"tokens bogus":                   "try: conclave token,",
		"tokens --bogus":                 "unknown flag",
		"classes list":                   "try: conclave class list,",
		"wallets list":                   "try: conclave wallet list, conclave help wallets\n",
		"audit verify FILE":              "conclave log verify,",
		"policy apply FILE":              "try: conclave apply,",
		"certificates revoke NAME":       "conclave client-cert revoke,",
		"options bogus":                  "try: conclave help options\n",
	} {
		if got := ask(t, nil, line); got.code != 2 || got.stdout != "" || !strings.Contains(got.stderr, want) {
			t.Errorf("conclave %s: exit %d, %q; want %q", line, got.code, got.stderr, want)
		}
	}
	page := ask(t, nil, "help tokens")
	for _, line := range []string{"tokens", "tokens --help", "tokens --color never"} {
		if got := ask(t, nil, line); got != page {
			t.Errorf("conclave %s does not show the page: %.200v", line, got)
		}
	}
}
