package integrations

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/google/uuid"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/transit"
	"github.com/conclave-vault/conclave/transport/transit/numbered"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/policy"
)

// mariaDB is the one product of kmip client that does not speak KMIP. It reads its objects through Vault's API, with a token.
const mariaDB = "mariadb"

// mariaDBSettings takes the URL, the CA's file and the token. Without both cache timeouts, the server would ask for its
// keys again while it runs, and it aborts if that is refused, as after a suspension or when its token has expired.
// The binary log and temporary files hold rows of encrypted tables too.
const mariaDBSettings = `[mariadb]
plugin-load-add = hashicorp_key_management
hashicorp-key-management = FORCE
hashicorp-key-management-vault-url = "%s"
hashicorp-key-management-vault-ca = "%s"
hashicorp-key-management-token = "%s"
hashicorp-key-management-cache-timeout = 1000000000000
hashicorp-key-management-cache-version-timeout = 1000000000000
innodb-encrypt-tables = ON
innodb-encrypt-log = ON
innodb-encrypt-temporary-tables = ON
innodb-encryption-threads = 1
encrypt-binlog = ON
encrypt-tmp-files = ON
encrypt-tmp-disk-tables = ON
`

// mariaDBSite is where a server finds its keys and its files.
type mariaDBSite struct{ name, folder, url, settings, ca string }

func (o onboarding) runForMariaDB(e *cli.Env, cmd *cobra.Command, c *client.Client, typed string) error {
	ctx := cmd.Context()
	if err := refuseKMIPFlags(cmd); err != nil {
		return err
	}
	site, err := o.mariaDBSite(ctx, e, c, typed)
	if err != nil {
		return err
	}
	authority, err := c.GetAuthority(ctx, &vaultpb.GetAuthorityRequest{})
	if err != nil {
		return err
	}
	if err := cli.KeepCA(site.ca, credentials.CertificatePEM(authority.GetCertificate())); err != nil {
		return err
	}
	if err := warnOfNesting(ctx, e, c, site.name, site.folder, []string{fsm.OpFetch.Verb()}); err != nil {
		return err
	}
	if err := o.checkFetching(ctx, e, c, site.name, site.folder, true); err != nil {
		return err
	}
	key, err := systemKey(ctx, c, site.folder)
	if err != nil {
		return err
	}
	token, made, err := c.NewToken(ctx, &vaultpb.CreateTokenRequest{
		Role: o.request.GetRole(), Name: site.name, Returning: o.request.GetReturning(),
		Ttl: cmp.Or(o.request.GetTtl(), durationpb.New(kmipClientLife)),
	})
	if err != nil {
		return err
	}
	settings := fmt.Appendf(nil, mariaDBSettings, site.url, filepath.ToSlash(site.ca), token)
	if err := cli.CreateFile(ctx, site.settings, settings, 0o600); err != nil {
		return fmt.Errorf("token %s was created, but its secret is lost, so nobody can use it: %w", made.GetToken().GetId(), err)
	}
	grant := &vaultpb.Grant{Who: site.name, Actions: []string{fsm.OpFetch.Verb()}, Path: site.folder}
	_, err = c.ChangeGrants(ctx, &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{grant}, Reason: "MariaDB server"})
	if err != nil && kind.Of(err) != kind.AlreadyExists {
		e.Say("the settings are in %s, but the folder is not granted yet; to finish, run:", site.settings)
		e.Say("  %s", suggest.Command("conclave grant %s %s %s", suggest.Grantee(site.name), fsm.OpFetch.Verb(), site.folder))
		return err
	}
	demandUniqueNames(ctx, e, c, mariaDB, site.folder)
	if !e.Structured() {
		defer e.Say("make both files readable by the server's user, and add to its configuration: !include %s", site.settings)
	}
	return e.Print(cli.Object{
		{Name: "name", Value: site.name}, {Name: "folder", Value: site.folder}, {Name: "url", Value: site.url},
		{Name: "object", Value: key.GetName()}, {Name: "settings_file", Value: site.settings}, {Name: "ca", Value: site.ca},
		{Name: "token_id", Value: made.GetToken().GetId()}, {Name: "not_after", Value: made.GetToken().GetExpiresAt().AsTime()},
	})
}

// refuseKMIPFlags refuses the command's flags that concern only a certificate or the KMIP port.
func refuseKMIPFlags(cmd *cobra.Command) (err error) {
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		allowsFetch := f.Name == "no-fetch" && f.Value.String() == "false"
		if f.Changed && !allowsFetch && !slices.Contains([]string{"out", "for", "folder", "ttl", "returning"}, f.Name) {
			err = cli.BadArgument("--"+f.Name+" does not apply to MariaDB, which calls the first address of --addr with a token",
				"conclave help mariadb")
		}
	})
	return err
}

// mariaDBSite checks everything that can be checked before the cluster is changed, and makes the directory.
func (o onboarding) mariaDBSite(ctx context.Context, e *cli.Env, c *client.Client, typed string) (s mariaDBSite, err error) {
	if s.name, err = cli.HolderName(ctx, c, o.request.GetRole(), typed); err != nil {
		return s, err
	}
	if s.folder, err = readersFolder(ctx, c, s.name, strings.TrimSuffix(o.folder, "/")); err != nil {
		return s, err
	}
	if err := fsm.ValidKeyName(s.folder + "/" + uuid.Nil.String()); err != nil {
		return s, cli.BadArgument(fmt.Sprintf("%.80q cannot be a folder of KMIP objects: %v", s.folder, err), "another --folder")
	}
	mount, served := transit.KVMount(s.folder)
	if !served {
		return s, cli.BadArgument(fmt.Sprintf("the folder %s has another meaning in Vault's API", s.folder), "another --folder")
	}
	dir, err := filepath.Abs(o.out)
	switch {
	case err != nil || o.out == "":
		return s, cli.BadArgument("--out needs a directory", "")
	case strings.ContainsAny(filepath.ToSlash(dir), `"\#`) || strings.ContainsFunc(dir, unicode.IsControl):
		return s, cli.BadArgument(fmt.Sprintf(`the path %q cannot be written in settings: it has one of "\#`, dir), "another --out")
	case s.name != filepath.Base(s.name):
		return s, cli.BadArgument(fmt.Sprintf("the name %q cannot be used as a file name", s.name), "another NAME")
	}
	s.url = "https://" + e.Addresses()[0] + transit.Prefix + mount
	s.settings, s.ca = filepath.Join(dir, s.name+".cnf"), filepath.Join(dir, "ca.crt")
	if err := wholefile.MkdirAll(dir, 0o700); err != nil {
		return s, cli.BadArgument(fmt.Sprintf("the directory for the files: %v", err), "another --out")
	}
	return s, cli.NotWritten(s.settings, wholefile.Vacant(s.settings))
}

// readersFolder is the folder that was asked for, or else the one that the server already reads. A replica that gets a new token
// must not get a new folder with it, where key 1 would have other bytes.
func readersFolder(ctx context.Context, c *client.Client, name, asked string) (string, error) {
	if asked != "" {
		return asked, nil
	}
	grants, err := folderGrants(ctx, c, &vaultpb.ListGrantsRequest{Who: name}, fsm.OpFetch)
	if err != nil || len(grants) == 0 {
		return string(policy.OwnFolder(fsm.ActorOf("", fsm.RoleUser, name))), err
	}
	for _, g := range grants {
		if first := grants[0].GetPath(); g.GetPath() != first {
			return "", cli.BadArgument(fmt.Sprintf("%s reads objects in both %s and %s", name, first, g.GetPath()), "--folder FOLDER")
		}
	}
	return grants[0].GetPath(), nil
}

// systemKey returns the latest version of key 1. It creates the key only in an empty folder: elsewhere the real one may be hidden or
// renamed, and a new one would not decrypt the existing data.
func systemKey(ctx context.Context, c *client.Client, folder string) (*vaultpb.Key, error) {
	f, err := numbered.Read(ctx, c, folder)
	if err != nil {
		return nil, err
	}
	if !f.Empty() {
		latest, err := f.Latest(numbered.SystemKey)
		if kind.Of(err) == kind.NotFound {
			return nil, cli.BadArgument(fmt.Sprintf("folder %s has objects, but none that is named %s", folder, numbered.SystemKey),
				"another --folder; or, for a server without encrypted data: "+
					suggest.Command("conclave kmip create 1 --folder %s", folder))
		}
		return latest.Key, err
	}
	reply, err := c.CreateObject(ctx, &vaultpb.CreateObjectRequest{
		Folder: folder, ActivateAt: &timestamppb.Timestamp{Seconds: 1},
		Content: &vaultpb.ObjectContent{
			Type: ttlv.ObjectSymmetricKey, Format: ttlv.FormatRaw, Algorithm: ttlv.AlgorithmAES, Bits: 256,
			UsageMask: ttlv.UsageEncrypt | ttlv.UsageDecrypt,
		},
		Attributes: []*vaultpb.ObjectAttribute{{Name: fsm.AttributeName, Type: uint32(ttlv.TypeText), Value: []byte(numbered.SystemKey)}},
	})
	return reply.GetKey(), err
}

func kmipRotate(e *cli.Env) *cobra.Command {
	var folder string
	c := &cobra.Command{
		Use: "rotate NUMBER --folder FOLDER", Short: "Generate the next version of one of MariaDB's keys", Args: cobra.ExactArgs(1),
		Long: `Generate an object that becomes the latest version of the key with this number. The earlier versions stay readable.
The server uses the new version after its next start. See conclave help mariadb.`,
		Example: "  conclave kmip rotate 1 --folder kmip/orders-db",
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if !numbered.IsNumber(args[0]) {
				return cli.BadArgument(fmt.Sprintf("%.40q is not the number of one of MariaDB's keys; "+
					"other clients find only the latest object of a name, and could no longer read their data", args[0]), "conclave help mariadb")
			}
			f, err := numbered.Read(cmd.Context(), c, strings.TrimSuffix(folder, "/"))
			if err != nil {
				return err
			}
			latest, err := f.Latest(args[0])
			if err != nil {
				return err
			}
			req := latest.Next()
			req.RequestId = e.Flags.RequestID
			reply, err := c.CreateObject(cmd.Context(), req)
			if err != nil {
				return err
			}
			return e.Print(objectRow(reply.GetKey()).With("version", uint64(latest.Number+1)).With("index", reply.GetIndex()))
		}),
	}
	c.Flags().StringVar(&folder, "folder", "", "the server's folder, such as kmip/orders-db")
	cli.Required(c, "folder")
	return c
}

var versionTable = cli.Layout{
	Brief: cli.ColumnsOf("version", "key", "state"),
	Wide:  cli.ColumnsOf("version", "key", "state", "created_at", "last_used_at"),
}

// listVersions shows which object the server gets for each version of a key. Only the latest of them has a name.
func listVersions(ctx context.Context, e *cli.Env, c *client.Client, args []string, number string) error {
	if len(args) == 0 || !numbered.IsNumber(number) {
		return cli.BadArgument("--versions-of needs the server's folder, and the number of one of MariaDB's keys",
			"conclave kmip list FOLDER --versions-of 1")
	}
	f, err := numbered.Read(ctx, c, strings.TrimSuffix(args[0], "/"))
	if err != nil {
		return err
	}
	latest, err := f.Latest(number)
	if err != nil {
		return err
	}
	var rows []any // any: as cli.Object holds lists
	for _, v := range f.Versions(latest) {
		rows = append(rows, objectRow(v.Key).With("version", uint64(v.Number)))
	}
	return e.ShowItems(cli.Object{{Name: "items", Value: rows}}, versionTable)
}
