package server

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/vault/audit/feed/webhook"
)

// The packaged systemd unit reads this settings file, and may write to these locations.
const (
	packagedConfig  = "/etc/conclave/node.yaml"
	packagedPIN     = "/etc/conclave/pin"
	packagedData    = "/var/lib/conclave/data"
	packagedBackups = "/var/backups/conclave"
)

// draftHelp explains draftFlags in a command's help.
const draftHelp = "If the settings file does not exist, it is written from the flags and from this machine's defaults, with daily " +
	"backups and an archive of the logs. For " + packagedConfig + ", the paths are those of the systemd unit. For any other file, they " +
	"are next to that file."

// draftFlags are the flags of a command that sets up a node, and writes its settings file if there is none.
type draftFlags struct {
	file    string
	values  config.Draft
	network networkFlags
	flags   *pflag.FlagSet // those that go into the file
	written bool           // by this command
}

// register adds --config, and the flags for the file's content.
func (d *draftFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&d.file, "config", "", "the node's settings `file`, written if missing ("+packagedConfig+" if omitted)")
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.StringVar(&d.values.Node, "node", "", "permanent `name` of the node (from the join token or the host name if omitted)")
	f.StringVar(&d.values.Datacenter, "datacenter", "dc1", "`name` of the node's failure domain")
	f.StringVar(&d.values.DataDir, "data-dir", "", "`directory` for the node's data")
	f.StringVar(&d.values.PINFile, "pin-file", "", "`file` for the PIN of the HSM token, outside the data directory")
	f.StringVar(&d.values.BackupDir, "backup-dir", "", "`directory` for daily backups and the archive, outside the data directory")
	f.StringVar(&d.values.TPM, "tpm", "", "`path` of a TPM 2.0 that seals the embedded token, usually /dev/tpmrm0")
	f.StringVar(&d.values.ChatURLFile, "chat-url-file", "", "`file` with the URL of a chat webhook that gets the alerts")
	f.StringVar(&d.values.Module, "pkcs11-module", "", "`path` of a PKCS #11 library, to use a device instead of the embedded token")
	f.StringVar(&d.values.Token, "pkcs11-token", "", "`label` of the token on that device")
	f.StringVar(&d.values.Seal, "seal", "", "seal `mode`: peers, ceremony or persistent; required with a device, otherwise peers if omitted")
	listflag.Var(f, &d.values.APINames, "api-names", "further DNS `names` and IPs for the node's certificate, such as a load balancer's")
	d.network.register(f)
	d.flags = f
	cmd.Flags().AddFlagSet(f)
}

func (d *draftFlags) path() string { return cmp.Or(d.file, packagedConfig) }

func (d *draftFlags) packaged() bool {
	path, err := filepath.Abs(d.path())
	return err == nil && path == packagedConfig
}

// startCommand returns the command line that starts the node.
func (d *draftFlags) startCommand() string {
	if os.Getenv(pauseVariable) != "" {
		return "End the pod's pause, as in: conclave help recover-pods"
	}
	if d.packaged() {
		return "sudo systemctl enable --now conclave"
	}
	return suggest.Command("conclave server --config %s", d.path())
}

// joinCommand begins the command that joins a machine which is installed like this one. It returns nil in a pod.
func (d *draftFlags) joinCommand() suggest.Part {
	if os.Getenv(pauseVariable) != "" {
		return nil
	}
	if d.packaged() {
		return suggest.Args("sudo -u conclave conclave join")
	}
	return suggest.Args("conclave join --config <FILE>")
}

// load returns the node's settings, after writing them if the file does not exist. An existing file is never changed.
func (d *draftFlags) load(cmd *cobra.Command) (config.Config, error) {
	_, err := os.Lstat(d.path())
	if errors.Is(err, fs.ErrNotExist) {
		err = d.write(cmd.Context())
	} else if err == nil {
		err = d.matchesFile()
	}
	if d.packaged() && errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w; run this as the service's user (%s), or name another file with --config", err,
			suggest.Command("sudo -u conclave %s", suggest.Words(strings.Fields(cmd.CommandPath())...)))
	}
	if err != nil {
		return config.Config{}, err
	}
	cfg, err := loadOwn(cmd, d.path())
	if err == nil && d.written && cfg.Backup.Wanted() {
		err = os.MkdirAll(cfg.Archive.Directory, 0o700) // it is in that of the backups
	}
	if err != nil {
		return cfg, d.discard(err)
	}
	return cfg, nil
}

// discard removes the file after a failure if this command wrote it, so that the user can correct a flag and try again.
func (d *draftFlags) discard(cause error) error {
	if d.written {
		d.written = false
		if err := wholefile.Remove(d.path()); err != nil {
			return errors.Join(cause, err)
		}
	}
	return cause
}

// announce says what was chosen, if this command wrote the file.
func (d *draftFlags) announce(cmd *cobra.Command, cfg config.Config) {
	if !d.written {
		return
	}
	cmd.PrintErrf("Settings were written to %s:\n  node     %s\n  clients  %s\n  cluster  %s\n  data     %s\n",
		d.path(), cfg.Node, cfg.API.Advertise, cfg.Cluster.Advertise, cfg.DataDir)
	if cfg.Backup.Wanted() {
		cmd.PrintErrf("  backups  %s, daily\n  archive  %s\n", cfg.Backup.Directory, cfg.Archive.Directory)
	}
	if !d.packaged() {
		return
	}
	for _, dir := range []string{cfg.DataDir, cfg.Backup.Directory} {
		if lines := sandboxException(dir); lines != "" {
			cmd.PrintErrf("The service may not write to %s yet. Run \"sudo systemctl edit conclave\", and add:\n"+
				"  [Service]\n  %s\n", dir, lines)
		}
	}
}

// sandboxException returns the settings that the packaged unit needs to write to a directory, or "" if it needs none.
// The leading "-" lets the service start while the directory is absent.
func sandboxException(dir string) string {
	below := func(roots ...string) bool {
		return dir != "" && slices.ContainsFunc(roots, func(root string) bool { return within(root, dir) })
	}
	switch {
	case below("/usr", "/boot", "/efi", "/etc") && !below(filepath.Dir(packagedConfig)):
		return fmt.Sprintf("ReadWritePaths=%q", "-"+dir)
	case below("/home", "/root", "/run/user"):
		return "ProtectHome=no"
	case below("/tmp", "/var/tmp"):
		return "PrivateTmp=no"
	}
	return ""
}

func (d *draftFlags) write(ctx context.Context) error {
	if _, err := os.Stat(filepath.Dir(packagedConfig)); d.file == "" && errors.Is(err, fs.ErrNotExist) {
		return cli.BadArgument("--config is needed, because there is no "+filepath.Dir(packagedConfig),
			"install Conclave's package, or name a new settings file: --config node.yaml")
	}
	text, cfg, err := d.render()
	if err != nil {
		return err
	}
	if err := cmp.Or(canListen("--api", cfg.API.Endpoint()), canListen("--cluster", cfg.Cluster)); err != nil {
		return err
	}
	if err := checkChatURL(ctx, d.values.ChatURLFile); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(d.path()), 0o700); err != nil {
		return err
	}
	err = wholefile.Create(d.path(), text, 0o600)
	d.written = err == nil
	return err
}

// checkChatURL reads the file as the node will, because a node starts even if it cannot send its alerts.
func checkChatURL(ctx context.Context, file string) error {
	if file == "" {
		return nil
	}
	if strings.Contains(file, "://") { // the error must not repeat it
		return cli.BadArgument("--chat-url-file takes a file, because the URL is a secret", "save the URL in a file with mode 0600")
	}
	sink := &webhook.Sink{URLFile: file}
	defer sink.Close()
	if err := sink.Deliver(ctx, nil); err != nil { // without records it connects to nothing
		return fmt.Errorf("--chat-url-file: %w", err)
	}
	return nil
}

// matchesFile refuses flags that would have no effect. It accepts those that wrote the file, so that a command can be repeated.
func (d *draftFlags) matchesFile() error {
	var given []string
	d.flags.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			given = append(given, "--"+f.Name)
		}
	})
	if len(given) == 0 {
		return nil
	}
	if want, _, err := d.render(); err == nil {
		if have, err := textfile.Read(d.path(), len(want)); err == nil && bytes.Equal(have, want) {
			return nil
		}
	}
	return cli.BadArgument(fmt.Sprintf("%s exists and is not overwritten, so %s would have no effect", d.path(), strings.Join(given, ", ")),
		"edit the file and omit the flags, or name a new file with --config")
}

// render fills in the defaults, and returns the file's text and its meaning.
func (d *draftFlags) render() (text []byte, cfg config.Config, err error) {
	v := d.values
	if v.Node == "" {
		host, err := os.Hostname()
		if err != nil {
			return nil, cfg, fmt.Errorf("%w; name the node with --node", err)
		}
		v.Node, _, _ = strings.Cut(strings.ToLower(host), ".")
	}
	if v.API, v.Cluster, err = d.network.endpoints(); err != nil {
		return nil, cfg, err
	}
	if gossip := gossipBeside(v.Cluster); gossip != v.API {
		v.Gossip = gossip
	}
	if err := d.fillPaths(&v); err != nil {
		return nil, cfg, err
	}
	if text, err = v.Render(); err != nil {
		return nil, cfg, err
	}
	if cfg, err = config.Parse(text); err != nil {
		return nil, cfg, cli.BadArgument("these settings are not valid: "+err.Error(), "correct them with the flags that --help lists")
	}
	return text, cfg, nil
}

func (d *draftFlags) fillPaths(v *config.Draft) (err error) {
	if v.Witness && v.BackupDir != "" {
		return cli.BadArgument("--backup-dir is not for a witness", "")
	}
	data, pin, backups := packagedData, packagedPIN, packagedBackups
	if !d.packaged() {
		base := strings.TrimSuffix(d.path(), filepath.Ext(d.path()))
		data, pin, backups = base+"-data", base+".pin", base+"-backups"
	}
	for path, fallback := range map[*string]string{&v.DataDir: data, &v.PINFile: pin, &v.BackupDir: backups} {
		if *path, err = filepath.Abs(cmp.Or(*path, fallback)); err != nil {
			return err
		}
	}
	for _, path := range []*string{&v.TPM, &v.ChatURLFile} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return err
		}
	}
	switch {
	case within(v.DataDir, v.PINFile):
		return cli.BadArgument("the PIN would be in the data directory, so any copy of that directory would open the HSM token",
			"another --pin-file or --data-dir")
	case v.Witness:
		v.BackupDir = ""
	case within(v.DataDir, v.BackupDir):
		return cli.BadArgument("the backups would be in the data directory, and be lost with it", "another --backup-dir or --data-dir")
	default: // one mount, and one line of the systemd unit, serve both
		v.ArchiveDir = filepath.Join(v.BackupDir, "archive")
	}
	return nil
}

// within reports whether path is dir or below it. Both are absolute.
func within(dir, path string) bool {
	relative, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(relative)
}
