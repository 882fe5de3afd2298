package integrations

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/impact"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/transit/numbered"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func kmipFolder(e *cli.Env) *cobra.Command {
	var unique bool
	c := &cobra.Command{
		Use: "folder FOLDER", Short: "Show or set whether a folder demands unique names", Args: cobra.ExactArgs(1),
		Long: `Show or set whether a folder demands unique names. If it does, two objects in the folder or below it cannot have the same
name. Existing duplicates are kept: see conclave kmip list --duplicates.`,
		Example:           "  conclave kmip folder kmip/orders-db --unique-names",
		ValidArgsFunction: e.Completing(cli.FirstArgument(cli.KeyNames)),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			folder := strings.TrimSuffix(args[0], "/")
			if !cmd.Flags().Changed("unique-names") {
				return e.Show(c.GetObjectFolder(cmd.Context(), &vaultpb.GetObjectFolderRequest{Folder: folder}))
			}
			req := &vaultpb.SetObjectFolderRequest{RequestId: e.Flags.RequestID, Folder: folder, UniqueNames: unique}
			reply, err := c.SetObjectFolder(cmd.Context(), req)
			if err == nil && unique {
				warnOfUnreadFolder(cmd.Context(), e, c, folder)
			} else if reply.GetUniqueNames() {
				e.Say("warning: names in %s stay unique, because %s demands it", folder, reply.GetDemandedBy())
			}
			return e.Show(reply, err)
		}),
	}
	c.Flags().BoolVar(&unique, "unique-names", false, "demand unique names; --unique-names=false allows duplicates again")
	return c
}

// demandUniqueNames protects the folder of a product that cannot use a name with two objects. It only warns if it fails, because
// the client already has its certificate and its grant.
func demandUniqueNames(ctx context.Context, e *cli.Env, c *client.Client, product, folder string) {
	if product != "pg-tde" && product != "ceph" && product != mariaDB {
		return
	}
	if _, err := c.SetObjectFolder(ctx, &vaultpb.SetObjectFolderRequest{Folder: folder, UniqueNames: true}); err != nil {
		e.Say("warning: %s fails if two objects have one name, and its folder was not set to prevent that: %v", product, err)
		e.Say("  to finish, run: %s", suggest.Command("conclave kmip folder %s --unique-names", folder))
	}
}

// warnOfUnreadFolder catches a mistyped folder. It is no refusal, because the client may be added later.
func warnOfUnreadFolder(ctx context.Context, e *cli.Env, c *client.Client, folder string) {
	grants, err := folderGrants(ctx, c, &vaultpb.ListGrantsRequest{Path: folder}, fsm.OpFetch, fsm.OpObjectEncrypt, fsm.OpObjectDecrypt)
	if err == nil && len(grants) == 0 {
		e.Say("warning: no grant that you can see lets a client fetch from %s; check the folder's name, or add a client: %s",
			folder, suggest.Command("conclave kmip client NAME --folder %s", folder))
	}
}

func kmipRename(e *cli.Env) *cobra.Command {
	req := &vaultpb.RenameObjectRequest{}
	var names nameGuard
	var preview impact.Preview
	c := &cobra.Command{
		Use: "rename KEY NAME", Short: "Change the name by which clients find an object", Args: cobra.ExactArgs(2),
		Long: `Replace all the names of an object with one new name. Its identifier and bytes stay the same. KEY is the name of its key, as
conclave kmip list shows it. A name is refused if another object in the folder has it, or had it and may have been fetched.`,
		ValidArgsFunction: e.Completing(cli.FirstArgument(cli.KeyNames)),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.RequestId, req.Key, req.NewName = e.Flags.RequestID, args[0], args[1]
			name := warnOfNumber(cmd.Context(), e, c, args[0])
			if folder := fsm.KeyName(name).Folder(); folder != "" { // otherwise there is no such object
				if err := names.check(cmd.Context(), c, folder, map[string][]string{name: {args[1]}}); err != nil {
					return err
				}
			}
			if preview.Dry {
				return preview.Show(cmd.Context(), e, c, name, 0)
			}
			impact.Warn(e, impact.OfKey(cmd.Context(), c, name, 0))
			reply, err := c.RenameObject(cmd.Context(), req)
			return printObject(e, reply, err)
		}),
	}
	cli.WhyFlag(c, &req.Reason, false)
	preview.Flag(c)
	names.flag(c)
	return c
}

func kmipHide(e *cli.Env) *cobra.Command {
	req := &vaultpb.ChangeObjectRequest{Hide: true}
	var preview impact.Preview
	c := &cobra.Command{
		Use: "hide KEY", Short: "Hide an object from all clients, and keep its material", Args: cobra.ExactArgs(1),
		Long: `Hide an object from all clients: Locate no longer returns it, and Get fails. The object keeps its material and its state, and
conclave kmip restore brings it back. KEY is the name of its key, as conclave kmip list shows it.`,
		ValidArgsFunction: e.Completing(cli.FirstArgument(cli.KeyNames)),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.RequestId, req.Key = e.Flags.RequestID, args[0]
			name := warnOfNumber(cmd.Context(), e, c, args[0])
			impact.SayFindings(e, advice.StopsMariaDB(cmd.Context(), c, name, advice.KeyPatience)...)
			if preview.Dry {
				return preview.Show(cmd.Context(), e, c, name, 0)
			}
			impact.Warn(e, impact.OfKey(cmd.Context(), c, name, 0))
			reply, err := c.DestroyObject(cmd.Context(), req)
			return printObject(e, reply, err)
		}),
	}
	cli.WhyFlag(c, &req.Reason, false)
	preview.Flag(c)
	return c
}

// warnOfNumber says when an object that is about to lose its name may be a key of MariaDB's. The change itself reports any error.
// It returns the name of the key, which may have been given by its id.
func warnOfNumber(ctx context.Context, e *cli.Env, c *client.Client, key string) string {
	reply, _ := c.GetObject(ctx, &vaultpb.ObjectRequest{Key: key})
	for _, a := range reply.GetKey().GetObject().GetAttributes() {
		if name := string(a.GetValue()); a.GetName() == fsm.AttributeName && numbered.IsNumber(name) {
			e.Say("warning: if this is MariaDB's key %s, the server cannot start without an object of that name", name)
		}
	}
	return cmp.Or(reply.GetKey().GetName(), key)
}

// printObject prints the outcome of a change of one object.
func printObject(e *cli.Env, reply *vaultpb.ObjectReply, err error) error {
	if err != nil {
		return err
	}
	return e.Print(objectRow(reply.GetKey()).With("index", reply.GetIndex()))
}
