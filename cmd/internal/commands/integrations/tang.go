package integrations

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/tang/tangkey"
)

func tangCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "tang", Short: "Manage the keys with which Clevis unlocks machines' disks",
		Long: `Manage the keys with which Clevis unlocks machines' disks. The key of machine NAME is tang/NAME: suspend, resume, rotate and
destroy it with conclave key.`,
	}
	c.AddCommand(tangCreate(e), tangUpdate(e), tangGet(e), tangList(e))
	return c
}

// tangKeyOf returns the name of a machine's exchange key.
func tangKeyOf(machine string) (string, error) {
	machine = strings.TrimPrefix(machine, fsm.TangKeys)
	if strings.Contains(machine, "/") || fsm.ValidKeyName(machine) != nil || fsm.ValidKeyName(fsm.TangKeys+machine+fsm.TangSigner) != nil {
		const format = "machine name %.80q: use up to %d letters, digits, '.', '_' or '-', beginning with a letter or digit"
		return "", cli.BadArgument(fmt.Sprintf(format, machine, fsm.MaxKeyName-len(fsm.TangKeys+fsm.TangSigner)), "")
	}
	return fsm.TangKeys + machine, nil
}

func tangCreate(e *cli.Env) *cobra.Command {
	var networks []string
	var class string
	c := &cobra.Command{
		Use: "create NAME", Short: "Create the Tang keys of one machine, and print its URL", Args: cobra.ExactArgs(1),
		Long: `Create the two keys of a machine: tang/NAME unlocks its disks, and tang/NAME/advertisement signs the public keys. Tang has no
login, so the keys can be used for nothing else, and only from the networks that you give here. To change the networks, use conclave
tang update.`,
		Example: "  conclave tang create db1 --from 10.1.2.0/24", ValidArgsFunction: cobra.NoFileCompletions,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			name, err := tangKeyOf(args[0])
			if err != nil {
				return err
			}
			if err := listflag.NotEmpty(cmd.Flags(), "from"); err != nil {
				return cli.BadArgument(err.Error(), "")
			}
			networks = policy.NormalNetworks(networks)
			loopback := len(networks) == 0
			if loopback {
				networks = []string{"127.0.0.0/8", "::1/128"}
			}
			if err := createTang(cmd.Context(), c, name, class, networks); err != nil {
				return err
			}
			if loopback {
				e.Say("warning: the keys answer only loopback addresses; for a machine elsewhere, run: %s",
					suggest.Command("conclave tang update %s --from NETWORK", strings.TrimPrefix(name, fsm.TangKeys)))
			}
			return showTang(cmd.Context(), e, c, name)
		}),
	}
	listflag.Var(c.Flags(), &networks, "from", "answer this `network`, such as 10.1.2.0/24; may be repeated (default: loopback only)")
	c.Flags().StringVar(&class, "class", "", "class whose controls apply to the keys (see class list)")
	return c
}

// createTang makes the exchange key last, so that a machine is served only when it has both. It accepts the signing key of an earlier
// attempt that was interrupted, or that waited for an approval.
func createTang(ctx context.Context, c *client.Client, name, class string, networks []string) error {
	if _, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name}); err == nil {
		return kind.New(kind.AlreadyExists, "key "+name+" exists: names are never reused", map[string]string{
			kind.MetaTry: suggest.Command("conclave tang show %s", strings.TrimPrefix(name, fsm.TangKeys)) + ", or another name",
		})
	}
	signer := &vaultpb.CreateKeyRequest{Name: name + fsm.TangSigner, Algorithm: string(hsm.ECDSAP256), Class: class, TangNetworks: networks}
	have, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: signer.GetName()})
	if err != nil || !slices.Equal(have.GetKey().GetTangNetworks(), networks) {
		if _, err := c.CreateKey(ctx, signer); err != nil {
			return err
		}
	}
	_, err = c.CreateKey(ctx, &vaultpb.CreateKeyRequest{Name: name, Algorithm: string(hsm.ECDHP256), Class: class, TangNetworks: networks})
	return err
}

func tangUpdate(e *cli.Env) *cobra.Command {
	var preview impact.Preview
	var networks []string
	c := &cobra.Command{
		Use: "update NAME --from NETWORK", Short: "Replace the networks from which a machine's Tang keys can be used", Args: cobra.ExactArgs(1),
		Long: `Replace the networks from which a machine's two keys can be used. The keys stay the same, so no disk needs to be bound again.
To renumber
a network, list both the old and the new network until the machine has moved.`,
		Example: "  conclave tang update db1 --from 10.1.2.0/24,10.7.0.0/24", ValidArgsFunction: cobra.NoFileCompletions,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			name, err := tangKeyOf(args[0])
			if err != nil {
				return err
			}
			if len(networks) == 0 {
				return cli.BadArgument("--from is empty; a Tang key answers at least one network",
					suggest.Command("conclave key suspend %s", name))
			}
			if preview.Dry {
				return preview.Show(cmd.Context(), e, c, name, 0)
			}
			impact.Warn(e, impact.OfKey(cmd.Context(), c, name, 0))
			req := &vaultpb.UpdateKeyRequest{RequestId: e.Flags.RequestID, Name: name, TangNetworks: policy.NormalNetworks(networks)}
			if _, err := c.UpdateKey(cmd.Context(), req); err != nil {
				return err
			}
			return showTang(cmd.Context(), e, c, name)
		}),
	}
	listflag.Var(c.Flags(), &networks, "from", "answer this `network`, such as 10.1.2.0/24; may be repeated")
	cli.Required(c, "from")
	preview.Flag(c)
	return c
}

func tangGet(e *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a machine's URLs, and the thumbprint of its signing key", Args: cobra.ExactArgs(1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			name, err := tangKeyOf(args[0])
			if err != nil {
				return err
			}
			return showTang(cmd.Context(), e, c, name)
		}),
	}
}

// tangMachine is what Clevis must be told about a machine. The members url and thp have the names of its pin's settings.
type tangMachine struct {
	Name       string   `json:"name"`
	URL        string   `json:"url"`
	Thumbprint string   `json:"thp"`
	URLs       []string `json:"urls"` // one for each node
	Key        string   `json:"key"`
	State      string   `json:"state"`
	Networks   []string `json:"networks"`
}

func showTang(ctx context.Context, e *cli.Env, c *client.Client, name string) error {
	reply, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name})
	if err != nil {
		return err
	}
	k := reply.GetKey()
	if len(k.GetTangNetworks()) == 0 {
		return kind.New(kind.NotFound, "key "+name+" is destroyed, or is not a Tang key", map[string]string{kind.MetaTry: "conclave tang list"})
	}
	m := tangMachine{Name: strings.TrimPrefix(name, fsm.TangKeys), Key: name, State: k.GetState(), Networks: k.GetTangNetworks()}
	if m.Thumbprint, err = tangThumbprint(ctx, c, name+fsm.TangSigner); kind.Of(err) == kind.KeyState {
		e.Say("there is no thumbprint to trust: %v", err)
	} else if err != nil {
		return err
	}
	status, err := c.Status(ctx, &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return err
	}
	if m.URLs = tangURLs(status.GetNodes(), name); len(m.URLs) > 0 {
		m.URL = m.URLs[0]
	}
	return e.Print(m)
}

func tangThumbprint(ctx context.Context, c *client.Client, signer string) (string, error) {
	reply, err := c.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: signer})
	if err != nil {
		return "", err
	}
	block, err := textfile.One([]byte(reply.GetPem()))
	if err != nil {
		return "", err
	}
	public, err := tangkey.ParsePublicKey(block.Bytes)
	if err != nil {
		return "", fmt.Errorf("key %s: %w", signer, err)
	}
	return public.Thumbprint(), nil
}

// tangURLs prefers a node's plain port, which a boot environment can use without a CA. Nodes that serve now come first.
func tangURLs(nodes []*vaultpb.NodeStatus, name string) []string {
	var serving, others []string
	for _, n := range nodes {
		url := "https://" + n.GetAddr() + "/" + name
		if n.GetTangAddr() != "" {
			url = "http://" + n.GetTangAddr() + "/" + name
		}
		switch n.GetStanding() {
		case fsm.StandingServing.String():
			serving = append(serving, url)
		case fsm.StandingWitness.String(), fsm.StandingRemoving.String():
		default:
			others = append(others, url)
		}
	}
	return append(serving, others...)
}

func tangList(e *cli.Env) *cobra.Command {
	var pages cli.Paging
	columns := []cli.Column{cli.As("KEY", "name"), {Title: "STATE", Value: cli.KeyState}, cli.As("NETWORKS", "tang_networks")}
	table := cli.Layout{Brief: columns, Wide: slices.Concat(columns, cli.ColumnsOf("primary_version", "class", "created_at"))}
	c := &cobra.Command{
		Use: "list", Short: "List the machines' Tang keys", Args: cobra.NoArgs,
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			list := func(ctx context.Context, q *vaultpb.ListKeysRequest, options ...grpc.CallOption) (*vaultpb.ListKeysReply, error) {
				page, err := c.ListKeys(ctx, q, options...)
				if err == nil {
					page.Items = slices.DeleteFunc(page.GetItems(), func(k *vaultpb.Key) bool { return len(k.GetTangNetworks()) == 0 })
				}
				return page, err
			}
			query := &vaultpb.ListKeysRequest{Prefix: fsm.TangKeys, Algorithms: []string{string(hsm.ECDHP256)}}
			return cli.PrintList(cmd, e, &pages, list, query, table)
		}),
	}
	pages.Flags(c)
	return c
}
