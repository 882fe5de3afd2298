package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// treeFor returns a tree that is ready to execute args, and that has no more commands than they need.
func treeFor(d Deps, args []string) (*cobra.Command, *Env) {
	if root, env, enough := branchFor(d, args); enough {
		return root, env
	}
	root, env := wholeTree(d)
	root.SetArgs(args)
	return root, env
}

// wholeTree has every command, and the manual's topics.
func wholeTree(d Deps) (*cobra.Command, *Env) {
	root, env := newRoot(d)
	env.attach(root, env.Deps.Commands(env)...)
	env.addTopics(root, columns(d.Stdout))
	return root, env
}

// branchFor makes a tree with only the top-level command that args name, and reports whether that is enough for them.
func branchFor(d Deps, args []string) (root *cobra.Command, env *Env, enough bool) {
	root, env = newRoot(d)
	if env.wanted = firstWord(root, args); env.wanted == "" {
		return nil, nil, false
	}
	commands := env.Deps.Commands(env)
	i := slices.IndexFunc(commands, env.Wants)
	if i < 0 {
		return nil, nil, false
	}
	env.attach(root, commands[i])
	root.SetArgs(args)
	found, _, err := root.Find(args)
	return root, env, err == nil && found != root
}

// Wants reports whether c is the top-level command to be run, so that no other has to be made. A hidden command never
// is, because it may be a tool that reads the whole tree.
func (e *Env) Wants(c *cobra.Command) bool { return c.Name() == e.wanted && !c.Hidden }

// attach adds top-level commands to the root, with their completion, checks and help.
func (e *Env) attach(root *cobra.Command, commands ...*cobra.Command) {
	root.AddCommand(commands...)
	e.addCompletion(root)
	for _, c := range root.Commands() {
		e.frame(c)
	}
	e.addHelp(root)
}

// firstWord returns the first argument before "--" that is neither a flag nor its value, or "". As in cobra, a flag that the root does
// not know is assumed to take a value.
func firstWord(root *cobra.Command, args []string) string {
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		name, long := strings.CutPrefix(args[i], "--")
		switch {
		case !strings.HasPrefix(args[i], "-"):
			return args[i]
		case strings.Contains(name, "="), !long && len(name) != len("-o"):
		case root.Flag(name) == nil || root.Flag(name).NoOptDefVal == "":
			i++
		}
	}
	return ""
}

// child returns the subcommand of c that has this name, or nil.
func child(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name {
			return sub
		}
	}
	return nil
}
