package integrations

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/integrations/objectfile"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type importing struct {
	folder, owner   string
	skipUnsupported bool
	names           nameGuard
}

var importColumns = cli.ColumnsOf("key", "names", "state", "result")

func kmipImport(e *cli.Env) *cobra.Command {
	var in importing
	c := &cobra.Command{
		Use: "import FILE --folder FOLDER", Short: "Import another KMIP server's objects with their identifiers", Args: cobra.ExactArgs(1),
		Long: `Import objects with their identifiers, names, states and attributes. FILE is the database of PyKMIP's server, which needs the
program sqlite3, or a file with one JSON object for each KMIP object; - is stdin. See conclave help kmip for the format.

The file is checked before the first import, but a conflict with an object in the folder stops the command halfway. You can run it again:
objects that are there already are kept as they are.`,
		Example: "  conclave kmip import pykmip.db --folder kmip/nas",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if in.folder = strings.TrimSuffix(in.folder, "/"); fsm.ValidKeyName(in.folder) != nil {
				return cli.BadArgument(fmt.Sprintf("%.80q cannot be a folder of KMIP objects", in.folder), "another --folder")
			}
			objects, err := readObjects(cmd.Context(), e, args[0])
			if err != nil {
				return err
			}
			requests, err := in.requests(e, objects)
			if err != nil {
				return err
			}
			return in.run(cmd.Context(), e, c, requests)
		}),
	}
	c.Flags().StringVar(&in.folder, "folder", "", "the client's folder, such as kmip/nas")
	c.Flags().StringVar(&in.owner, "owner", "", "only the objects of this `client` of the former server; needed if the file has several")
	c.Flags().BoolVar(&in.skipUnsupported, "skip-unsupported", false, "leave out objects that cannot be stored, such as key pairs")
	in.names.flag(c)
	cli.Required(c, "folder")
	return c
}

func readObjects(ctx context.Context, e *cli.Env, path string) ([]objectfile.Object, error) {
	file, err := e.ReadInput(path, objectfile.MaxBytes, "a smaller file")
	if err != nil {
		return nil, err
	}
	defer clear(file)
	if objectfile.IsDatabase(file) {
		if path == cli.StandardStream {
			return nil, cli.BadArgument("a database cannot be read from stdin", "the name of its file")
		}
		if file, err = objectfile.FromPyKMIP(ctx, path); err != nil {
			return nil, cli.BadArgument(err.Error(), "")
		}
		defer clear(file)
	}
	objects, err := objectfile.Parse(file)
	if err != nil {
		return nil, cli.BadArgument(err.Error(), "conclave help kmip")
	}
	return objects, nil
}

// requests checks the objects of one owner. Everyone in a folder can fetch all of it, so owners are never mixed unasked.
func (in importing) requests(e *cli.Env, objects []objectfile.Object) (all []*vaultpb.ImportObjectRequest, _ error) {
	var owners []string
	for _, o := range objects {
		owners = append(owners, o.Owner)
	}
	slices.Sort(owners)
	if owners = slices.Compact(owners); len(owners) > 1 && in.owner == "" || in.owner != "" && !slices.Contains(owners, in.owner) {
		return nil, cli.BadArgument(fmt.Sprintf("the file has the objects of these clients: %.80q", owners[:min(len(owners), 20)]),
			"--owner with one of them, and a folder for each")
	}
	for _, o := range objects {
		if in.owner != "" && o.Owner != in.owner {
			continue
		}
		switch r, err := o.Request(in.folder); {
		case err == nil:
			all = append(all, r)
		case !errors.Is(err, objectfile.ErrUnsupported):
			return nil, cli.BadArgument(err.Error(), "conclave help kmip")
		case !in.skipUnsupported:
			return nil, cli.BadArgument(err.Error()+"; nothing was imported", "--skip-unsupported")
		default:
			e.Say("warning: skipped %v", err)
		}
	}
	if len(all) == 0 {
		return nil, cli.BadArgument("the file has no object to import", "")
	}
	return all, nil
}

func (in importing) run(ctx context.Context, e *cli.Env, c *client.Client, requests []*vaultpb.ImportObjectRequest) error {
	wanted := map[string][]string{}
	for _, r := range requests {
		wanted[r.GetKey()] = namesAmong(r.GetAttributes())
	}
	if err := in.names.check(ctx, c, in.folder, wanted); err != nil {
		return err
	}
	var unreported []string
	rows := []any{} // any: as cli.Object holds lists
	for i, r := range requests {
		k, result, err := importObject(ctx, c, r)
		clear(r.GetSecret())
		if err != nil {
			e.Say("stopped at %s, after %d of %d objects; those stay, and are skipped when you run the command again", r.GetKey(), i, len(requests))
			return err
		}
		if e.WarnOfDuplicateName(k); fsm.StateNamed(k.GetState()) == fsm.StateCompromised {
			e.Say("warning: %s is compromised, so a client needs a grant of key.exception to fetch it", k.GetName())
		}
		if result != "imported" && r.GetState() == fsm.StateCompromised.String() && !isCompromised(k) {
			unreported = append(unreported, k.GetName())
		} else if result != "imported" && k.GetState() != r.GetState() {
			e.Say("warning: %s stays %s, although the file says %s: see conclave key revoke", k.GetName(), k.GetState(), r.GetState())
		}
		rows = append(rows, objectRow(k).With("result", result))
	}
	warnOfUnreadFolder(ctx, e, c, in.folder)
	err := e.ShowItems(cli.Object{{Name: "items", Value: rows}}, cli.Layout{Brief: importColumns, Wide: importColumns})
	if err != nil || len(unreported) == 0 {
		return err
	}
	return kind.New(kind.KeyState, "the file says that these objects are compromised, but an import does not change the state of one "+
		"that exists: "+strings.Join(unreported, ", "), map[string]string{kind.MetaTry: suggest.Command("conclave incident %s", unreported[0])})
}

func isCompromised(k *vaultpb.Key) bool {
	return slices.ContainsFunc(k.GetVersions(), func(v *vaultpb.KeyVersion) bool { return v.GetCompromisedAt() != nil })
}

// importObject accepts an object that an earlier run has imported. It compares the bytes, because another server may have given out
// the same identifier. A caller who may not fetch the object hears that nothing was compared.
func importObject(ctx context.Context, c *client.Client, r *vaultpb.ImportObjectRequest) (_ *vaultpb.Key, result string, _ error) {
	reply, refusal := c.ImportObject(ctx, r)
	if kind.Of(refusal) != kind.AlreadyExists {
		return reply.GetKey(), "imported", refusal
	}
	have, err := c.GetKey(ctx, &vaultpb.GetKeyRequest{Name: r.GetKey()})
	if err != nil || have.GetKey().GetObject() == nil && !destroyedByOfficer(have.GetKey()) { // its name was taken, or the key is no object
		return nil, "", refusal
	}
	fetched, err := c.FetchObject(ctx, &vaultpb.ObjectRequest{Key: r.GetKey()})
	defer clear(fetched.GetSecret())
	switch k := kind.Of(err); {
	case k == kind.Denied || k == kind.KeyState || k == kind.NeedsApproval:
		return have.GetKey(), "exists, not compared", nil
	case err == nil && subtle.ConstantTimeCompare(fetched.GetSecret(), r.GetSecret()) != 1:
		return nil, "", kind.New(kind.AlreadyExists, "object "+r.GetKey()+" exists, and has another secret",
			map[string]string{kind.MetaTry: "another --folder"})
	}
	return have.GetKey(), "unchanged", err
}
