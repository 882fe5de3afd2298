// Command conclave-acme is an ACME server (RFC 8555) for one template of an authority in Conclave.
//
// The protocol is that of step-ca's library. The program is a client of the cluster, with an identity of its own, so no node connects to a host that a stranger names.
// It is a module of its own, so that the library's dependencies are not the vault's. DESIGN.md has the reasons, the manual's page acme the use.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/smallstep/certificates/acme"
	"github.com/smallstep/certificates/authority/provisioner"
	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"

	"github.com/conclave-vault/conclave/transport/client"
)

// Limits of the server, which strangers call. A request may wait 30 seconds for the host that it names.
const (
	maxConnections = 256
	maxRequest     = 64 << 10
	readTimeout    = 10 * time.Second
	writeTimeout   = time.Minute
)

type settings struct {
	authority, template, name, listen, file string

	challenges []provisioner.ACMEChallenge
	keys       bindingKeys
	commonName bool
}

func main() {
	s := settings{challenges: []provisioner.ACMEChallenge{provisioner.HTTP_01}}
	flags := flag.NewFlagSet("conclave-acme", flag.ExitOnError) // the default set has the flags of a library's logger
	flags.StringVar(&s.authority, "authority", "", "`name` of the CA")
	flags.StringVar(&s.template, "template", "", "`name` of the CA's certificate template")
	flags.StringVar(&s.name, "name", "", "`host` by which clients reach this server; the template must allow it")
	flags.StringVar(&s.listen, "listen", ":443", "`address` to listen on")
	flags.StringVar(&s.file, "file", "", "`file` for accounts and orders")
	flags.BoolVar(&s.commonName, "common-name", false, "repeat one of each certificate's names as its common name")
	flags.Func("challenges", "`list` of the challenges to offer: http-01 (the default), dns-01, tls-alpn-01", func(list string) (err error) {
		s.challenges, err = parseChallenges(list)
		return err
	})
	flags.Func("eab-keys", "require external account binding, with the keys in this `file`", func(path string) (err error) {
		s.keys, err = readBindingKeys(path)
		return err
	})
	flags.Func("resolver", "IP `address` of the DNS server to use instead of the system's", func(address string) (err error) {
		net.DefaultResolver, err = parseResolver(address) // the library's dialer cannot be given another one
		return err
	})
	_ = flags.Parse(os.Args[1:]) // it exits
	if s.authority == "" || s.template == "" || s.name == "" || s.file == "" || flags.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "conclave-acme: give --authority, --template, --name and --file; see: conclave help acme")
		os.Exit(2)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, s, slog.New(slog.NewTextHandler(os.Stderr, nil)))
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "conclave-acme:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, s settings, log *slog.Logger) error {
	c, err := client.FromEnv()
	if err != nil {
		return err
	}
	defer c.Close()
	ca, err := findAuthority(ctx, c, s, log)
	if err != nil {
		return err
	}
	handler, closeFile, err := newHandler(ca, s, acme.NewClient())
	if err != nil {
		return err
	}
	defer closeFile()
	l, err := net.Listen("tcp", s.listen)
	if err != nil {
		return fmt.Errorf("--listen: %w", err)
	}
	defer l.Close()
	own := &credentials{ca: ca, host: s.name}
	if err := own.renewCertificate(ctx); err != nil {
		return fmt.Errorf("getting a certificate for --name %s: %w", s.name, err)
	}
	server := &http.Server{
		Handler: http.MaxBytesHandler(handler, maxRequest), ReadTimeout: readTimeout, WriteTimeout: writeTimeout, MaxHeaderBytes: maxRequest,
		TLSConfig: &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own.certificate.Load(), nil }},
		ErrorLog:  slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		own.keep(ctx)
		return server.Close()
	})
	g.Go(func() error { return server.ServeTLS(netutil.LimitListener(l, maxConnections), "", "") })
	_, port, _ := net.SplitHostPort(l.Addr().String())
	log.Info("ready", "directory", fmt.Sprintf("https://%s/%s/%s/directory", net.JoinHostPort(s.name, port), prefix, s.template))
	if err := g.Wait(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
