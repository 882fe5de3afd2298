package integrations

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	kmipPort       = "5696"
	kmipClientLife = 365 * 24 * time.Hour
)

type onboarding struct {
	out, product, folder, addresses string
	csr                             string // file
	noFetch                         bool
	allowFetch                      bool // --no-fetch=false was given
	request                         *vaultpb.IssueCertificateRequest
}

func kmipClient(e *cli.Env) *cobra.Command {
	o := onboarding{request: &vaultpb.IssueCertificateRequest{Role: string(fsm.RoleUser)}}
	products := slices.AppendSeq([]string{mariaDB}, maps.Keys(kmipProducts))
	slices.Sort(products)
	c := &cobra.Command{
		Use: "client NAME --out DIR", Short: "Issue a KMIP client's certificate, grant its folder, and print its settings",
		Long: `Issue a certificate for the user NAME, and allow that user to create, fetch, change, revoke and destroy KMIP objects in one
folder, and to encrypt and decrypt with them. With --for, also print the product's settings and a systemd timer that renews the certificate.

An appliance cannot run that timer, so --for appliance issues a certificate for five years. So does --csr, for an appliance that has
generated its own key.

For a replica, run the command again with the same NAME, or with another NAME and the same --folder and --no-fetch setting.
See conclave help kmip.

With --for mariadb, create a key and a token instead, and write the settings to DIR/NAME.cnf. See conclave help mariadb.`,
		Example: "  conclave kmip client orders-db --out /etc/mysql/kmip --for mysql",
		Args:    cobra.ExactArgs(1),
		RunE: e.WithClient(func(cmd *cobra.Command, c *client.Client, args []string) error {
			o.allowFetch = cmd.Flags().Changed("no-fetch") && !o.noFetch
			if cmd.Flags().Changed("csr") {
				if err := o.readCSR(); err != nil {
					return err
				}
			}
			if cmd.Flags().Changed("for") && !slices.Contains(products, o.product) {
				return cli.BadArgument(fmt.Sprintf("--for %.40q is not one of %s", o.product, strings.Join(products, ", ")), "conclave help kmip")
			}
			if o.product == mariaDB {
				return o.runForMariaDB(e, cmd, c, args[0])
			}
			return o.run(e, cmd, c, args[0])
		}),
	}
	s := c.Flags()
	s.StringVar(&o.out, "out", "", "`directory` for NAME.key, NAME.crt and ca.crt")
	s.StringVar(&o.product, "for", "", "print the settings of this `product`: "+strings.Join(products, ", "))
	s.StringVar(&o.folder, "folder", "", "folder of the client's objects (if omitted: the one it has, or kmip/NAME)")
	s.StringVar(&o.addresses, "kmip-addr", "",
		"KMIP `addresses` for the settings, separated by commas (CONCLAVE_KMIP_ADDR, or the nodes' hosts with port "+kmipPort+", if omitted)")
	s.Var(cli.Period{Into: &o.request.Ttl}, "ttl", "lifetime of the certificate (if omitted, 365d, or 1825d for an appliance; at most 3650d)")
	s.StringVar(&o.csr, "csr", "", "`file` with an appliance's certificate request, of which only the public key is used")
	s.BoolVar(&o.noFetch, "no-fetch", false, "let the client encrypt and decrypt with its objects, but not fetch them")
	s.BoolVar(&o.request.Returning, "returning", false, "reissue to the same client, whose certificates have all expired or been revoked")
	cli.Required(c, "out")
	cli.Complete(c, "for", products...)
	return c
}

func (o onboarding) run(e *cli.Env, cmd *cobra.Command, c *client.Client, typed string) error {
	name, err := cli.HolderName(cmd.Context(), c, o.request.GetRole(), typed)
	if err != nil {
		return err
	}
	if o.folder, err = clientFolder(cmd.Context(), c, name, strings.TrimSuffix(o.folder, "/")); err != nil {
		return err
	}
	site, err := o.site(e, name)
	if err != nil {
		return err
	}
	cluster, err := c.Status(cmd.Context(), &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return err
	}
	o.fitTo(cluster)
	actions, err := o.actions(cmd.Context(), e, c, name)
	if err != nil {
		return err
	}
	files, err := credentials.FilesFor(site.dir+"/", name)
	if err != nil {
		return err
	}
	if err := warnOfNesting(cmd.Context(), e, c, name, site.folder, actions); err != nil {
		return err
	}
	if err := o.checkFetching(cmd.Context(), e, c, name, site.folder, slices.Contains(actions, fsm.OpFetch.Verb())); err != nil {
		return err
	}
	o.request.Name, o.request.RequestId = name, e.Flags.RequestID
	made, err := o.issue(e, cmd, c, files)
	if err != nil {
		return err
	}
	site.files, site.life = files, time.Until(made.GetNotAfter().AsTime())
	grant := &vaultpb.Grant{Who: name, Actions: actions, Path: site.folder}
	_, err = c.ChangeGrants(cmd.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{grant}, Reason: "KMIP client"})
	if err != nil && kind.Of(err) != kind.AlreadyExists {
		e.Say("the certificate is in %s, but its folder is not granted yet; to finish, run:", site.dir)
		e.Say("  %s", suggest.Command("conclave grant %s %s %s", suggest.Grantee(name), strings.Join(actions, ","), site.folder))
		return err
	}
	demandUniqueNames(cmd.Context(), e, c, o.product, site.folder)
	if o.product == "mongodb" {
		if err := joinPEM(cmd, files, site.bundle()); err != nil {
			return err
		}
	}
	return o.print(e, site, made)
}

// site checks everything that can be checked before a certificate exists.
func (o onboarding) site(e *cli.Env, name string) (kmipSite, error) {
	s := kmipSite{name: name, folder: o.folder, api: e.Addresses()}
	if err := fsm.ValidKeyName(s.folder + "/" + uuid.Nil.String()); err != nil {
		return s, cli.BadArgument(fmt.Sprintf("%.80q cannot be a folder of KMIP objects: %v", s.folder, err), "another --folder")
	}
	dir, err := filepath.Abs(o.out)
	if err != nil || o.out == "" {
		return s, cli.BadArgument("--out needs a directory", "")
	}
	if o.product != "" && runtime.GOOS == "windows" {
		return s, cli.BadArgument("--for writes the settings of a server on Linux, with this machine's paths", "the same command on that server")
	}
	const special = `"'\%$#;` + "`"
	if s.dir = dir; o.product != "" && o.product != appliance &&
		(strings.ContainsAny(dir+name, special) || strings.ContainsFunc(dir, unicode.IsControl)) {
		return s, cli.BadArgument(fmt.Sprintf("the path %q cannot be written in settings: it has one of %s", filepath.Join(dir, name), special),
			"another --out")
	}
	s.kmip = strings.FieldsFunc(e.Setting(o.addresses, "CONCLAVE_KMIP_ADDR"), func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(s.kmip) == 0 {
		for _, addr := range s.api {
			if host, _, err := net.SplitHostPort(addr); err == nil && !slices.Contains(s.kmip, net.JoinHostPort(host, kmipPort)) {
				s.kmip = append(s.kmip, net.JoinHostPort(host, kmipPort))
			}
		}
	}
	for _, addr := range s.kmip {
		host, port, err := net.SplitHostPort(addr)
		if _, bad := strconv.ParseUint(port, 10, 16); err != nil || bad != nil || host == "" || strings.ContainsAny(host, special) {
			return s, cli.BadArgument(fmt.Sprintf("the KMIP address %.80q is not HOST:PORT", addr), "--kmip-addr HOST:"+kmipPort)
		}
	}
	if len(s.kmip) == 0 {
		return s, cli.BadArgument("the KMIP address is not known", "--kmip-addr HOST:"+kmipPort)
	}
	return s, nil
}

// joinPEM writes the certificate and its key into one file, as MongoDB reads them.
func joinPEM(cmd *cobra.Command, files credentials.Files, path string) error {
	certificate, errCertificate := os.ReadFile(files.Certificate)
	key, errKey := os.ReadFile(files.Key)
	if err := errors.Join(errCertificate, errKey); err != nil {
		return err
	}
	return cli.CreateFile(cmd.Context(), path, slices.Concat(certificate, key), 0o600)
}

func (o onboarding) print(e *cli.Env, s kmipSite, made *vaultpb.Certificate) error {
	answer := cli.Object{
		{Name: "name", Value: s.name}, {Name: "folder", Value: s.folder}, {Name: "addresses", Value: strings.Join(s.kmip, ",")},
	}
	if o.csr == "" {
		answer = answer.With("key", s.files.Key)
	}
	answer = answer.With("certificate", s.files.Certificate).With("ca", s.files.CA).
		With("serial", made.GetSerial()).With("not_after", made.GetNotAfter().AsTime())
	if o.product == "" || o.product == appliance {
		return e.Print(answer)
	}
	p := kmipProducts[o.product]
	settings, service, timer := p.settings(s), s.service(p), s.timer()
	if e.Structured() {
		return e.Print(answer.With("settings", settings).With("service", service).With("timer", timer))
	}
	if err := e.Print(answer); err != nil {
		return err
	}
	unit := "/etc/systemd/system/" + s.unit()
	return e.WriteText(fmt.Sprintf("\n%s:\n\n%s\n%s.service:\n\n%s\n%s.timer:\n\n%s\nThen run: %s\n", p.where, settings, unit,
		service, unit, timer, suggest.Command("systemctl enable --now %s.timer", s.unit())))
}
