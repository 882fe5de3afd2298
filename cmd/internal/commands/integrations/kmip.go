package integrations

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func kmipCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "kmip", Short: "Serve keys to databases, storage and hypervisors over KMIP"}
	c.AddCommand(kmipClient(e), kmipList(e), kmipCreate(e), kmipRestore(e))
	c.AddCommand(kmipImport(e), kmipRename(e), kmipHide(e), kmipFolder(e))
	c.AddCommand(kmipRotate(e))
	return c
}

var objectTable = cli.Layout{
	Brief: cli.ColumnsOf("key", "names", "state"),
	Wide:  cli.ColumnsOf("key", "names", "type", "bits", "state", "owner", "created_at", "last_used_at", "destroyed_at", "replaced_by"),
}

// objectRow describes an object by what its clients know. The state is the key's wherever that overrides the object's.
func objectRow(k *vaultpb.Key) cli.Object {
	o, names := k.GetObject(), []any{} // any: as cli.Object holds lists
	for _, a := range o.GetAttributes() {
		if a.GetName() == fsm.AttributeName {
			names = append(names, strings.ToValidUTF8(string(a.GetValue()), "?"))
		}
	}
	key, state := cli.Message(k.ProtoReflect()), o.GetState()
	switch {
	case destroyedByOfficer(k):
		state = k.GetState()
	case o.GetHidden():
		state = "hidden"
	case o.GetDestroyedAt() != nil:
		state = "destroyed by client"
	case fsm.StateNamed(k.GetState()) != fsm.StateActive:
		state = k.GetState()
	case o.GetSuspended(): // by a lockdown or a hold, which cli.Stopped names
		state = fsm.StateActive.String()
	}
	return cli.Object{
		{Name: "key", Value: k.GetName()}, {Name: "id", Value: cmp.Or(o.GetIdentifier(), k.GetId())}, {Name: "names", Value: names},
		{Name: "type", Value: fsm.ObjectType(o.GetContent().GetType()).String()}, {Name: "bits", Value: uint64(o.GetContent().GetBits())},
		{Name: "state", Value: cli.Stopped(state, key)}, {Name: "owner", Value: key.Get("owner")},
		{Name: "created_at", Value: key.Get("created_at")},
		{Name: "last_used_at", Value: cli.Message(k.GetVersions()[0].ProtoReflect()).Get("last_used_at")},
		{Name: "destroyed_at", Value: cli.Message(o.ProtoReflect()).Get("destroyed_at")}, {Name: "replaced_by", Value: o.GetReplacedBy()},
	}
}

// destroyedByOfficer reports whether an object's material is erased or scheduled to be. kmip restore does not undo that.
func destroyedByOfficer(k *vaultpb.Key) bool {
	state := fsm.StateNamed(k.GetState())
	return state == fsm.StateDestroyScheduled || state == fsm.StateDestroying || state.Destroyed()
}

func kmipList(e *cli.Env) *cobra.Command {
	var destroyed, duplicates bool
	var number string
	c := &cobra.Command{
		Use: "list [FOLDER]", Short: "List KMIP objects with the names and states that their clients see", Args: cobra.MaximumNArgs(1),
		ValidArgsFunction: e.Completing(cli.FirstArgument(cli.KeyNames)),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if cmd.Flags().Changed("versions-of") {
				return listVersions(cmd.Context(), e, c, args, number)
			}
			q := &vaultpb.ListKeysRequest{PageSize: cli.MaxPage, Algorithms: []string{fsm.ObjectAlgorithm}, Kinds: []string{"kmip-object"}}
			if len(args) > 0 {
				q.Prefix = strings.TrimSuffix(args[0], "/") + "/"
			}
			rows := []any{} // any: as cli.Object holds lists
			for page, err := range client.Pages(cmd.Context(), c.ListKeys, q, func(q *vaultpb.ListKeysRequest, t string) { q.PageToken = t }) {
				if err != nil {
					return err
				}
				for _, k := range page.GetItems() {
					o := k.GetObject()
					restorable := o.GetDestroyedAt() != nil && !destroyedByOfficer(k)
					if o != nil && (!destroyed || restorable) && (!duplicates || o.GetDuplicateName()) {
						rows = append(rows, objectRow(k))
					}
				}
			}
			return e.ShowItems(cli.Object{{Name: "items", Value: rows}}, objectTable)
		}),
	}
	c.Flags().BoolVar(&destroyed, "destroyed", false, "only objects that can be restored: destroyed by a client, or hidden")
	c.Flags().BoolVar(&duplicates, "duplicates", false, "only objects that share a name with another one in their folder")
	c.Flags().StringVar(&number, "versions-of", "", "list the versions of MariaDB's key with this `number`")
	c.MarkFlagsMutuallyExclusive("versions-of", "destroyed")
	c.MarkFlagsMutuallyExclusive("versions-of", "duplicates")
	return c
}

func kmipCreate(e *cli.Env) *cobra.Command {
	req := &vaultpb.CreateObjectRequest{Content: &vaultpb.ObjectContent{
		Type: ttlv.ObjectSymmetricKey, Format: ttlv.FormatRaw, Algorithm: ttlv.AlgorithmAES, Bits: 256,
		UsageMask: ttlv.UsageEncrypt | ttlv.UsageDecrypt,
	}}
	var names nameGuard
	c := &cobra.Command{
		Use: "create NAME --folder FOLDER", Short: "Generate an AES-256 key for a client that creates none itself, such as Ceph",
		Args: cobra.ExactArgs(1), Example: "  conclave kmip create photos --folder kmip/ceph",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.RequestId, req.Folder = e.Flags.RequestID, strings.TrimSuffix(req.GetFolder(), "/")
			if args[0] == "" || req.GetFolder() == "" {
				return cli.BadArgument("the name and the folder cannot be empty", "")
			}
			if err := nameIsFree(cmd, c, req.GetFolder(), args[0]); err != nil {
				return err
			}
			if err := names.check(cmd.Context(), c, req.GetFolder(), map[string][]string{"": {args[0]}}); err != nil {
				return err
			}
			req.Attributes = []*vaultpb.ObjectAttribute{{Name: fsm.AttributeName, Type: uint32(ttlv.TypeText), Value: []byte(args[0])}}
			req.ActivateAt = &timestamppb.Timestamp{Seconds: 1} // whatever this machine's clock says, and the same when it is repeated
			reply, err := c.CreateObject(cmd.Context(), req)
			if err != nil {
				return err
			}
			warnOfUnreadFolder(cmd.Context(), e, c, req.GetFolder())
			e.WarnOfDuplicateName(reply.GetKey())
			return e.Print(objectRow(reply.GetKey()).With("index", reply.GetIndex()))
		}),
	}
	c.Flags().StringVar(&req.Folder, "folder", "", "the client's folder, such as kmip/ceph")
	names.flag(c)
	cli.Required(c, "folder")
	return c
}

// nameIsFree refuses a second object of a name: Ceph fails on two, and could no longer read what it has encrypted.
func nameIsFree(cmd *cobra.Command, c *client.Client, folder, name string) error {
	q := &vaultpb.ListKeysRequest{PageSize: cli.MaxPage, Prefix: folder + "/"}
	for page, err := range client.Pages(cmd.Context(), c.ListKeys, q, func(q *vaultpb.ListKeysRequest, t string) { q.PageToken = t }) {
		if err != nil {
			return err
		}
		for _, k := range page.GetItems() {
			for _, a := range k.GetObject().GetAttributes() {
				if a.GetName() == fsm.AttributeName && string(a.GetValue()) == name {
					return cli.BadArgument(fmt.Sprintf("object %s has the name %q already", k.GetName(), name),
						suggest.Command("conclave kmip list %s", folder))
				}
			}
		}
	}
	return nil
}

func kmipRestore(e *cli.Env) *cobra.Command {
	req := &vaultpb.ChangeObjectRequest{}
	c := &cobra.Command{
		Use: "restore KEY", Short: "Bring back an object that a client has destroyed or an officer has hidden", Args: cobra.ExactArgs(1),
		Long: `Bring back a destroyed or hidden object, with the same identifier, bytes and attributes. KEY is the name of its key,
or its identifier. conclave kmip list --destroyed lists such objects. This command uses no backup; to restore a cluster from one, use
conclave restore.`,
		ValidArgsFunction: e.Completing(cli.FirstArgument(cli.KeyNames)),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.RequestId, req.Key = e.Flags.RequestID, args[0]
			reply, err := c.RestoreObject(cmd.Context(), req)
			if err != nil {
				return err
			}
			e.WarnOfDuplicateName(reply.GetKey())
			return e.Print(objectRow(reply.GetKey()).With("index", reply.GetIndex()))
		}),
	}
	cli.WhyFlag(c, &req.Reason, false)
	return c
}
