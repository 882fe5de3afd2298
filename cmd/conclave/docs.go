//go:build docs

package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/conclave-vault/conclave/cmd/internal/process/version"
)

// With the tag docs the program can also write its manual pages (man1/) and its reference (commands.md) into a folder. Nobody needs that on a node, so the
// usual build does without the libraries for it.
func init() { more = docsCommand }

func docsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "docs DIR", Short: "Write the manual pages and the reference of all commands", Args: cobra.ExactArgs(1), Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			root, man := cmd.Root(), filepath.Join(args[0], "man1")
			root.DisableAutoGenTag = true // no date of their own: the same source makes the same pages
			if err := os.MkdirAll(man, 0o755); err != nil {
				return err
			}
			header := &doc.GenManHeader{Title: "CONCLAVE", Section: "1", Source: "Conclave " + version.String(), Manual: "Conclave"}
			if err := doc.GenManTree(root, header, man); err != nil {
				return err
			}
			var all bytes.Buffer
			if err := reference(&all, root); err != nil {
				return err
			}
			return os.WriteFile(filepath.Join(args[0], "commands.md"), all.Bytes(), 0o644)
		},
	}
}

// reference writes all commands into one page, with links within it.
func reference(to *bytes.Buffer, c *cobra.Command) error {
	link := func(file string) string {
		return "#" + strings.ReplaceAll(strings.TrimSuffix(file, ".md"), "_", "-")
	}
	if err := doc.GenMarkdownCustom(c, to, link); err != nil {
		return err
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() && !sub.IsAdditionalHelpTopicCommand() {
			if err := reference(to, sub); err != nil {
				return err
			}
		}
	}
	return nil
}
