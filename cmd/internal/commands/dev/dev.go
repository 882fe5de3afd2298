package dev

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/cmd/internal/listflag"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/filelock"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/console"
)

// Command is `conclave dev`.
func Command() *cobra.Command {
	var opt Options
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a development cluster on this machine",
		Long: "Run a cluster of real node processes on loopback, with a master key from three demo custodians. The command prints\n" +
			"\"conclave dev: ready\" on stdout when every node can use keys.\n" +
			"Then load DIR/env.sh (administrator) or DIR/user.env.sh (user demo).\n" +
			"Whenever it restarts a node, it submits the demo shares again, even after \"conclave seal\".\n" +
			"After a long pause, it renews the demo certificates and confirms the clock, so whatever is due by then happens.\n" +
			"A cluster that an older release created is upgraded, and that release can then no longer start it.\n" +
			"All secrets are stored unencrypted in DIR/dev-secrets, so never use this cluster for real keys.",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			opt.Stdout, opt.Stderr = cmd.OutOrStdout(), cmd.ErrOrStderr()
			return Run(ctx, opt)
		},
	}
	cmd.Flags().StringVar(&opt.Dir, "dir", "", "directory for the cluster's files (default $XDG_STATE_HOME/conclave/dev)")
	cmd.Flags().IntVar(&opt.Nodes, "nodes", 0, "number of nodes, 1 to 7 (default: as before, else 3)")
	listflag.Var(cmd.Flags(), &opt.HSM, "hsm",
		"soft, softhsm (a PKCS #11 token per node) or swtpm (a keystore sealed by a software TPM per node);\n"+
			"give one kind for all nodes or one for each, separated by commas (default: as before, else soft)")
	cmd.Flags().StringVar(&opt.Module, "softhsm-module", "", "path of SoftHSM's `libsofthsm2.so` (default: search the usual locations)")
	_ = cmd.RegisterFlagCompletionFunc("hsm", cobra.FixedCompletions(hsmKinds, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// Options of a dev cluster.
type Options struct {
	Dir   string // empty: DefaultDir
	Nodes int    // 1 to maxNodes; 0: as many as Dir holds, else 3
	// HSM is one kind for all nodes or one for each, out of hsmKinds; empty: as Dir has them, else hsmSoft.
	HSM []string
	// Module is the path of SoftHSM's library; empty: searched for.
	Module string
	// Use, if set, gets the cluster once it is ready, and the cluster ends with it. Nothing is announced then.
	Use    func(context.Context, *Cluster) error
	Stdout io.Writer
	Stderr io.Writer

	masterless bool // forming ends when the nodes have joined
	// RestartDelay is how long a node that has exited stays down; 0: five seconds.
	RestartDelay time.Duration
}

// Names and sizes of the demonstration.
const (
	defaultNodes = 3
	maxNodes     = 7
	adminName    = "admin"
	userName     = "demo"
	threshold    = 2
	// formTime bounds the forming of the cluster; it takes a few seconds.
	formTime = 3 * time.Minute
)

var custodianNames = []string{"alice", "bob", "carol"}

// ErrOptions: the options do not make a cluster.
var ErrOptions = errors.New("dev")

type dev struct {
	layout
	opt    Options
	places []place
	module string // SoftHSM's library, if a node needs it
	// env is that of this process as it was: opening a token here sets what its module reads, which is nobody else's.
	env    []string
	say    func(string, ...any)
	formed chan struct{} // closed when the cluster is ready
	sealed chan struct{} // a token: some node came back
	mu     sync.Mutex    // one ceremony at a time
}

// Run forms the cluster (or takes it up), says "conclave dev: ready" on stdout, and keeps it running until ctx ends.
func Run(ctx context.Context, opt Options) error {
	d, err := newDev(opt)
	if err != nil {
		return err
	}
	if err := d.checkRelease(); err != nil {
		return err
	}
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return err
	}
	lock, err := d.lock()
	if err != nil {
		return err
	}
	defer func() { _ = filelock.Close(lock) }()
	if err := d.prepare(); err != nil {
		return err
	}
	places, reserved, err := d.layout.places(ctx, d.opt.Nodes, d.opt.HSM)
	if err != nil {
		return err
	}
	defer reserved.Close()
	d.places = places
	if d.module, err = d.needModule(); err != nil {
		return err
	}
	stopTPMs, err := d.startTPMs(ctx)
	defer stopTPMs()
	if err != nil {
		return err
	}
	return d.run(ctx)
}

func newDev(opt Options) (*dev, error) {
	if opt.Nodes < 0 || opt.Nodes > maxNodes {
		return nil, fmt.Errorf("%w: %d nodes; use 1 to %d", ErrOptions, opt.Nodes, maxNodes)
	}
	if opt.Dir == "" {
		dir, err := DefaultDir()
		if err != nil {
			return nil, err
		}
		opt.Dir = dir
	}
	dir, err := filepath.Abs(opt.Dir)
	d := &dev{layout: layout{dir}, opt: opt, env: os.Environ(), formed: make(chan struct{}), sealed: make(chan struct{}, 1)}
	d.say = func(format string, args ...any) { fmt.Fprintf(opt.Stderr, "conclave dev: "+format+"\n", args...) }
	return d, err
}

// run starts what is there, forms what is not, and then watches. Nodes and the watcher end before run returns.
func (d *dev) run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		f := &forming{dev: d, start: func(p place) {
			proc := &process{id: p.ID, l: d.layout, say: d.say, wake: d.wake, env: d.env, delay: cmp.Or(d.opt.RestartDelay, restartDelay)}
			g.Go(func() error { return proc.supervise(ctx, d.formed) })
		}}
		bounded, cancel := context.WithTimeout(ctx, formTime)
		defer cancel()
		if err := f.form(bounded); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		close(d.formed)
		if d.opt.Use != nil {
			defer stop()
			return d.opt.Use(ctx, &Cluster{d})
		}
		d.announce()
		return d.watch(ctx)
	})
	return g.Wait()
}

func (d *dev) announce() {
	d.say("this cluster's secrets (PINs, custodian identities, client keys) are stored unencrypted in %s", d.secrets())
	d.say("administrator:  . %s", suggest.POSIX.Quote(filepath.Join(d.dir, "env.sh")))
	d.say("user %q:    . %s   (give it a key with: %s)", userName,
		suggest.POSIX.Quote(filepath.Join(d.dir, "user.env.sh")), suggest.Command("conclave grant %s user KEY", userName))
	_, port, _ := net.SplitHostPort(d.places[0].API)
	d.say("console:  https://localhost:%s%s   (or, with nothing to set up in the browser: conclave console)", port, console.Prefix)
	d.say("stop with Ctrl-C; the same command starts the same cluster again")
	fmt.Fprintln(d.opt.Stdout, "conclave dev: ready")
}

// wake tells the watcher that a node came back; it is sealed then.
func (d *dev) wake() {
	select {
	case d.sealed <- struct{}{}:
	default:
	}
}

// watch unseals nodes that ended and were started again. A cluster that somebody sealed by order stays sealed.
func (d *dev) watch(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.sealed:
		}
		if err := d.unsealAgain(ctx); err != nil && ctx.Err() == nil {
			d.say("the restarted node could not be unsealed: %v", err)
		}
	}
}

func (d *dev) unsealAgain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, formTime)
	defer cancel()
	c, err := d.client(adminName, d.addresses()...)
	if err != nil {
		return err
	}
	defer c.Close()
	return d.unsealAll(ctx, c, true)
}

func (d *dev) addresses() []string {
	var all []string
	for _, p := range d.places {
		all = append(all, p.API)
	}
	return all
}

func (d *dev) clientConfig(name string, addrs ...string) (client.Config, error) {
	cfg := client.Config{Addresses: addrs}
	err := cfg.LoadFiles(d.secret("ca.crt"), d.secret(name+".crt"), d.secret(name+".key"))
	return cfg, err
}

func (d *dev) client(name string, addrs ...string) (*client.Client, error) {
	cfg, err := d.clientConfig(name, addrs...)
	if err != nil {
		return nil, err
	}
	return client.New(cfg)
}

// Cluster is a running one, for a program that starts it for itself.
type Cluster struct{ dev *dev }

// Addresses of the nodes' API, in the order of their names.
func (c *Cluster) Addresses() []string { return c.dev.addresses() }

// Administrator connects to nodes with a certificate of its own: what one identity may write in some minutes is limited.
func (c *Cluster) Administrator(ctx context.Context, name string, addrs ...string) (*client.Client, error) {
	cfg, err := c.AdministratorConfig(ctx, name, addrs...)
	if err != nil {
		return nil, err
	}
	return client.New(cfg)
}

// AdministratorConfig is Administrator for a caller that makes its own connections.
func (c *Cluster) AdministratorConfig(ctx context.Context, name string, addrs ...string) (client.Config, error) {
	admin, err := c.dev.client(adminName, c.Addresses()...)
	if err != nil {
		return client.Config{}, err
	}
	defer func() { _ = admin.Close() }()
	cert, err := issue(ctx, admin, fsm.RoleAdministrator, name)
	return client.Config{Addresses: addrs, CACert: admin.CACert(), Certificate: cert}, err
}

// KMIPAddress is where the node with an API address serves KMIP.
func (c *Cluster) KMIPAddress(api string) string {
	return c.dev.places[max(slices.Index(c.Addresses(), api), 0)].KMIP
}

// User issues a certificate to a user, and returns the TLS settings with which they connect.
func (c *Cluster) User(ctx context.Context, name string) (*tls.Config, error) {
	admin, err := c.dev.client(adminName, c.Addresses()...)
	if err != nil {
		return nil, err
	}
	defer func() { _ = admin.Close() }()
	cert, err := issue(ctx, admin, fsm.RoleUser, name)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(admin.CACert())
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{cert}}, nil
}

// Processes are the pids of the nodes.
func (c *Cluster) Processes() ([]int, error) {
	var all []int
	for _, p := range c.dev.places {
		text, err := os.ReadFile(c.dev.pid(p.ID))
		if err != nil {
			return nil, err
		}
		pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.dev.pid(p.ID), err)
		}
		all = append(all, pid)
	}
	return all, nil
}
