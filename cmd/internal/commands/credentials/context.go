package credentials

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
)

func contextCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "context", Short: "Save the addresses and credentials of clusters, and switch between them",
		Long: `A context holds a cluster's addresses and the paths of your credentials. Commands use the current context, or the one that
--context names. Flags and environment variables take precedence. See conclave help contexts.`,
	}
	c.AddCommand(contextAdd(e), contextUse(e), contextList(e), contextRemove(e))
	return c
}

func contextAdd(e *cli.Env) *cobra.Command {
	var replace bool
	var passphraseFile, folder string
	c := &cobra.Command{
		Use: "add NAME", Short: "Save a context from flags, the environment or an issued folder", Args: cobra.ExactArgs(1),
		Long: `Save --addr and --cacert under a name, with --cert and --key, with --token-file, or with no credentials if you use conclave
login. Without any of these flags, save the environment variables of the same names.

The files are checked but not copied, and no node is called. The context becomes current if no other one is.

--take-over is for the folder that an administrator gave you from conclave client-cert issue. It calls the cluster, gets a certificate
for a new private key, and keeps both in your own directory. It then revokes the folder's certificate, and every certificate and
token of your role and name that was made with a copy of it. Your other credentials stay valid, and are listed. If the command is
interrupted, run it again. --addr replaces the addresses in the folder.`,
		Example: "  conclave context add prod --take-over ben/\n" +
			"  conclave context add prod --addr 10.0.0.1:7443 --cacert ca.crt --cert ada.crt --key ada.key",
		RunE: func(cmd *cobra.Command, args []string) error {
			if folder != "" {
				return takeOver(e, cmd, args[0], folder, replace)
			}
			given, err := e.GivenContext(args[0])
			if err != nil {
				return err
			}
			given.KeyPassphraseFile = cmp.Or(passphraseFile, given.KeyPassphraseFile)
			if err := checkContext(given); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			return changeContexts(e, func(all *cli.Contexts) error {
				if _, err := all.Get(given.Name); err == nil && !replace {
					return contextExists(given.Name)
				}
				all.Current = cmp.Or(all.Current, given.Name)
				return all.Put(given)
			})
		},
	}
	c.Flags().BoolVar(&replace, "replace", false, "replace the context if it exists")
	c.Flags().StringVar(&passphraseFile, "key-passphrase-file", "", "`file` with the passphrase of an encrypted --key")
	c.Flags().StringVar(&folder, "take-over", "",
		"`folder` from conclave client-cert issue, or a certificate in it; its key is replaced, and its certificate is revoked")
	c.MarkFlagsMutuallyExclusive("take-over", "key-passphrase-file")
	return c
}

func contextExists(name string) error {
	return kind.New(kind.AlreadyExists, "context "+name+" already exists", map[string]string{kind.MetaTry: "another name, or --replace"})
}

// checkContext makes a client of a context, so that a wrong file or address is reported when it is typed.
func checkContext(c cli.Context) error {
	if err := c.Validate(); err != nil {
		return err
	}
	for _, path := range c.Files() {
		if info, err := os.Stat(*path); err != nil {
			return err
		} else if !info.Mode().IsRegular() {
			return cli.BadArgument(*path+" is not a regular file, so later commands could not read it", "")
		}
	}
	cfg := client.Config{Addresses: c.Addresses, KeyPassphraseFile: c.KeyPassphraseFile}
	if err := cfg.LoadFiles(c.CACert, c.Cert, c.Key); err != nil {
		return err
	}
	if c.TokenFile != "" {
		if err := cfg.LoadToken(c.TokenFile); err != nil {
			return err
		}
	}
	made, err := client.New(cfg)
	if err != nil {
		return err
	}
	return made.Close()
}

func contextUse(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "use NAME", Short: "Make a context the current one, in all your shells",
		Args: cobra.ExactArgs(1), ValidArgsFunction: e.CompleteContexts,
		RunE: func(_ *cobra.Command, args []string) error {
			return changeContexts(e, func(all *cli.Contexts) error {
				all.Current = args[0]
				_, err := all.Get(args[0])
				return err
			})
		},
	}
}

func contextRemove(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "remove NAME", Short: "Forget a context; its files are kept", SuggestFor: []string{"delete"},
		Args: cobra.ExactArgs(1), ValidArgsFunction: e.CompleteContexts,
		RunE: func(_ *cobra.Command, args []string) error {
			return changeContexts(e, func(all *cli.Contexts) error { return all.Remove(args[0]) })
		},
	}
}

func contextList(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the contexts, and show which is current", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return showContexts(e) },
	}
}

func changeContexts(e *cli.Env, change func(*cli.Contexts) error) error {
	if err := cli.UpdateContexts(e.Getenv, change); err != nil {
		return err
	}
	return showContexts(e)
}

func showContexts(e *cli.Env) error {
	all, err := cli.LoadContexts(e.Getenv)
	if err != nil {
		return err
	}
	type row struct {
		cli.Context
		Current bool `json:"current"`
	}
	list := struct {
		Items         []row  `json:"items"`
		NextPageToken string `json:"next_page_token"`
	}{Items: []row{}}
	for _, c := range all.Items {
		list.Items = append(list.Items, row{c, c.Name == all.Current})
	}
	document, err := cli.DocumentOf(list)
	if err != nil {
		return err
	}
	if set := e.Overrides(); len(set) > 0 && all.Current != "" {
		e.Say("warning: your environment takes precedence over the current context; to use the context, run: unset %s", strings.Join(set, " "))
	}
	brief := cli.ColumnsOf("name", "current", "addresses")
	return e.ShowItems(document, cli.Layout{Brief: brief, Wide: slices.Concat(brief, cli.ColumnsOf("cacert", "cert", "key", "token_file"))})
}
