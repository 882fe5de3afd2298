//go:build unix

package main

import (
	"io"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/internal/seed"
	"github.com/conclave-vault/conclave/internal/suggest"
)

var awkwardValues = []string{
	"auth0|5f7c", "O'Neil, Kim", `say "hi"`, "-x", "--help", "--", "-", "-o json", "$HOME", "$(echo x)", "`echo x`", "*", "~", "a=~", "a:~",
	"kim~2", "=ls", "{a,b}", "#1", "!!", `CORP\kim`, " padded ", "two  spaces", "line\nend", "tab\t", "Zoë", "a\u00a0b", "\u2800", "%s",
	"list", "a;b&c",
}

// pasted returns the arguments that a shell makes of each command, after the command line has printed it.
func pasted(t *testing.T, shell string, commands []string) (all [][]string) {
	t.Helper()
	script := []string{`conclave() { printf '%s\0' "$@" END; }`}
	for _, command := range commands {
		script = append(script, cli.OneLine(command))
	}
	cmd := exec.CommandContext(t.Context(), shell)
	cmd.Dir, cmd.Stdin = t.TempDir(), strings.NewReader(strings.Join(script, "\n")+"\n")
	out, err := cmd.CombinedOutput()
	for line := range strings.SplitSeq(strings.TrimSuffix(string(out), "\x00END\x00"), "\x00END\x00") {
		all = append(all, strings.Split(line, "\x00"))
	}
	if err != nil || len(all) != len(commands) {
		t.Fatalf("%s: %v: %q", shell, err, out)
	}
	return all
}

func TestAShellReadsASuggestedCommandBack(t *testing.T) {
	random, values := seed.Rand(t), append([]string{"", "\xff"}, awkwardValues...)
	alphabet := []rune("aa7 '\"\\$`\n\r!*?[];&|(){}~#=%-+,:@^é\u202e")
	for range 2000 {
		value := make([]rune, 1+random.IntN(5))
		for i := range value {
			value[i] = alphabet[random.IntN(len(alphabet))]
		}
		values = append(values, string(value))
	}
	for _, shell := range []string{"bash", "sh"} {
		var commands, want []string
		for _, value := range values {
			if command := suggest.Words("conclave", value).String(); shell == "bash" || !strings.HasPrefix(command, "conclave $'") {
				commands, want = append(commands, command), append(want, value) // an older sh lacks these quotes
			}
		}
		for i, got := range pasted(t, shell, commands) {
			if !slices.Equal(got, want[i:i+1]) {
				t.Errorf("%s reads %s as %q", shell, commands[i], got)
			}
		}
	}
}

func TestTheProgramReadsASuggestedCommandBack(t *testing.T) {
	var commands []string
	values := slices.Clone(awkwardValues)
	for _, c := range allCommands(cli.Root(deps())) {
		if c.HasParent() && c.Parent().CommandPath() == "conclave grant" {
			values = append(values, c.Name())
		}
	}
	for _, v := range values {
		commands = append(commands,
			suggest.Command("conclave grant %s user %s --factor --reason %s --from %s", suggest.Grantee(v), v, v, suggest.List(v, v)))
	}
	for i, args := range pasted(t, "bash", commands) {
		var got []string
		var stderr strings.Builder
		d := deps()
		d.Stdout, d.Stderr, d.Getenv = io.Discard, &stderr, func(string) string { return "" }
		d.Commands = func(env *cli.Env) []*cobra.Command {
			all := deps().Commands(env)
			grant := all[slices.IndexFunc(all, func(c *cobra.Command) bool { return c.Name() == "grant" })]
			grant.RunE = func(c *cobra.Command, args []string) error {
				got = slices.Concat(args, []string{c.Flag("reason").Value.String()}, c.Flag("from").Value.(pflag.SliceValue).GetSlice())
				return nil
			}
			return all
		}
		v, code := values[i], cli.Run(t.Context(), d, args)
		if code != 0 || len(got) == 0 || strings.TrimPrefix(got[0], "user/") != v || !slices.Equal(got[1:], []string{"user", v, v, v, v}) {
			t.Errorf("%s is read as %q: %s", commands[i], got, &stderr)
		}
	}
}
