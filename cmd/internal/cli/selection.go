package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// selection is what a context contributes to one command, below the flags and the environment.
//
// The CA certificate decides which cluster a client talks to, so a token travels only with a CA certificate from the same source.
// Addresses may come from anywhere: a node of another cluster fails the handshake before it sees a credential.
type selection struct {
	name     string            // empty: no context is used
	settings map[string]string // by the name of the environment variable
	err      error             // why the current context cannot be used; only commands that connect report it
}

// selectContext chooses the command's context. It fails only for one that --context names.
func (e *Env) selectContext(cmd *cobra.Command) error {
	e.selected = selection{}
	if err := e.takeContextName(cmd); err != nil {
		return err
	}
	named := e.Flags.context
	if e.Setting(e.Flags.CaCert, "CONCLAVE_CACERT") != "" {
		if named != "" { // either choice could act on a cluster that was not meant
			if e.Flags.CaCert != "" {
				return BadArgument("--context and --cacert each choose a cluster", "leave out one of them")
			}
			return BadArgument("--context and CONCLAVE_CACERT each choose a cluster",
				"leave out --context, or run: unset "+strings.Join(e.Overrides(), " "))
		}
		return nil
	}
	all, err := LoadContexts(e.Getenv)
	var c Context
	if name := cmp.Or(named, all.Current); err == nil && name != "" {
		c, err = all.Get(name)
	}
	if named != "" && err != nil {
		return err
	}
	settings := map[string]string{"CONCLAVE_ADDR": strings.Join(c.Addresses, ","), "CONCLAVE_CACERT": c.CACert}
	// Credentials are replaced as a whole, or the context's token would outrank a certificate from a flag.
	if _, _, cert, key := e.Credentials(); cert == "" && key == "" && !e.HasToken() {
		settings["CONCLAVE_CERT"], settings["CONCLAVE_KEY"] = c.Cert, c.Key
		settings["CONCLAVE_KEY_PASSPHRASE_FILE"], settings["CONCLAVE_TOKEN_FILE"] = c.KeyPassphraseFile, c.TokenFile
	}
	e.selected = selection{c.Name, settings, err}
	return nil
}

// Overrides lists the environment variables that are set and take precedence over a context.
func (e *Env) Overrides() []string {
	all := []string{"CONCLAVE_ADDR", "CONCLAVE_CACERT", "CONCLAVE_CERT", "CONCLAVE_KEY", "CONCLAVE_TOKEN", "CONCLAVE_TOKEN_FILE"}
	return slices.DeleteFunc(all, func(name string) bool { return e.Getenv(name) == "" })
}

// takeContextName serves the commands whose own --context takes name=value pairs and hides the global flag. It moves the name of a saved
// context to the global flag. Any other value stays, for the command to use or refuse.
func (e *Env) takeContextName(cmd *cobra.Command) error {
	if !cmd.Flags().Changed("context") {
		return nil
	}
	list, own := cmd.Flag("context").Value.(pflag.SliceValue)
	if !own || !slices.ContainsFunc(list.GetSlice(), isContextName) {
		return nil
	}
	all, err := LoadContexts(e.Getenv)
	if err != nil {
		return err
	}
	var pairs []string
	for _, value := range list.GetSlice() {
		if all.index(value) < 0 {
			pairs = append(pairs, value)
		} else if err := cmd.Root().PersistentFlags().Set("context", value); err != nil {
			return BadArgument(err.Error(), "")
		}
	}
	return list.Replace(pairs)
}

// ContextName returns the name of the context that the command uses, or "".
func (e *Env) ContextName() string { return e.selected.name }

// IgnoreCurrentContext is for a command whose arguments already belong to a cluster, which need not be the current one.
// A context that --context names still applies.
func (e *Env) IgnoreCurrentContext() {
	if e.Flags.context == "" {
		e.selected = selection{}
	}
}

// MaySendToken refuses to send a token from outside a context to that context's cluster, because a token does not say whose it is.
// The exception is a command line that names both: flag is the token's file, if a flag gave it.
func (e *Env) MaySendToken(flag string) error {
	if e.selected.name == "" || (flag != "" && e.Flags.context != "") {
		return nil
	}
	try := "unset CONCLAVE_TOKEN CONCLAVE_TOKEN_FILE, or set CONCLAVE_ADDR and CONCLAVE_CACERT for the token's cluster"
	if flag != "" {
		try = "add " + suggest.Command("--context %s", e.selected.name) + ", if the token is for that cluster"
	}
	return BadArgument("the token is not part of context "+e.selected.name+" and may belong to another cluster, so it was not sent", try)
}

// GivenContext returns the connection that the flags describe or, if there are none, the environment. It never combines the two, because
// the shell may be set up for another cluster.
func (e *Env) GivenContext(name string) (Context, error) {
	f := e.Flags
	if cmp.Or(f.addr, f.CaCert, f.Cert, f.Key, f.TokenFile) != "" {
		return Context{Name: name, Addresses: splitAddresses(f.addr), CACert: f.CaCert, Cert: f.Cert, Key: f.Key, TokenFile: f.TokenFile}, nil
	}
	c := Context{
		Name: name, Addresses: splitAddresses(e.Getenv("CONCLAVE_ADDR")), CACert: e.Getenv("CONCLAVE_CACERT"),
		Cert: e.Getenv("CONCLAVE_CERT"), Key: e.Getenv("CONCLAVE_KEY"),
		KeyPassphraseFile: e.Getenv("CONCLAVE_KEY_PASSPHRASE_FILE"), TokenFile: e.Getenv("CONCLAVE_TOKEN_FILE"),
	}
	if c.TokenFile == "" && e.Getenv("CONCLAVE_TOKEN") != "" {
		return c, BadArgument("a context stores no secrets, so it cannot hold CONCLAVE_TOKEN",
			"put the token in a file, and set CONCLAVE_TOKEN_FILE")
	}
	return c, nil
}

// GivenAddresses returns the addresses of --addr, and ignores the environment and the contexts.
func (e *Env) GivenAddresses() []string { return splitAddresses(e.Flags.addr) }

// CompleteContexts offers the names of the saved contexts.
func (e *Env) CompleteContexts(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
	all, _ := LoadContexts(e.Getenv) // a shell has nowhere to show an error
	var names []string
	for _, c := range all.Items {
		names = append(names, c.Name)
	}
	return offered(names, typed), cobra.ShellCompDirectiveNoFileComp
}
