package main

import (
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
)

func TestEveryListFlagTakesLines(t *testing.T) {
	multiLine := []string{"context", "key"} // one context value or fingerprint can span lines
	checked := 0
	var check func(*cobra.Command)
	check = func(c *cobra.Command) {
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			list, ok := f.Value.(pflag.SliceValue)
			if !ok || slices.Contains(multiLine, f.Name) {
				return
			}
			checked++
			if err := f.Value.Set("a\r\nb\r"); err != nil || !slices.Equal(list.GetSlice(), []string{"a", "b"}) {
				t.Errorf("%s --%s reads two lines as %q (%v); define it with package listflag", c.CommandPath(), f.Name, list.GetSlice(), err)
			}
		})
		for _, sub := range c.Commands() {
			check(sub)
		}
	}
	check(cli.Root(deps()))
	if checked == 0 {
		t.Fatal("no list flag was found")
	}
}
