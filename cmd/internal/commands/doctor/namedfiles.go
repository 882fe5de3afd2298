//go:build linux

package doctor

import (
	"context"
	"fmt"
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/transport/pipeline"
	"github.com/conclave-vault/conclave/vault/audit/feed"
)

// namedFiles reads the files of host certificates, traces and receivers, as the server does. It connects to nothing.
func (c *checkup) namedFiles(ctx context.Context) (all []Result) {
	for _, h := range c.cfg.HostCertificates {
		all = append(all, c.hostCertificate(h))
	}
	if file := c.cfg.Traces.CAFile; file != "" {
		result := good("traces", "%s has a CA certificate", file)
		if _, err := feed.TLS(ctx, "", file, "", ""); err != nil {
			result = fail("traces", err.Error(), "correct traces.ca_file: the node does not start without it")
		}
		all = append(all, result)
	}
	for _, s := range c.cfg.Syslog {
		_, err := feed.TLS(ctx, s.ServerName, s.CA, s.Cert, s.Key)
		all = append(all, receiver(s.Name, err))
	}
	for _, w := range c.cfg.Webhooks {
		sink := w.Sink()
		all = append(all, receiver(w.Name, sink.Deliver(ctx, nil))) // without records it only reads its files
		sink.Close()
	}
	for _, f := range c.cfg.Files {
		checked, err := stall.Read(ctx, f.Directory, func(dir string) (Result, error) {
			if err := accessDir(dir, unix.W_OK); err != nil {
				return Result{}, fmt.Errorf("%s: %w", dir, err)
			}
			return receiver(f.Name, nil), nil
		})
		if err != nil {
			checked = receiver(f.Name, err)
		}
		all = append(all, checked)
	}
	return all
}

// receiver only warns, because the node starts without its receivers and keeps their records.
func receiver(name string, err error) Result {
	if name = "receiver " + name; err != nil {
		return warn(name, err.Error(), "it gets no records and no alerts until you correct this; see: conclave help siem")
	}
	return good(name, "its files are usable; conclave status shows whether it gets the records")
}

func (c *checkup) hostCertificate(h config.HostCertificate) Result {
	name := "host certificate " + h.Host
	loaded, err := pipeline.LoadHostCertificate(h.Host, h.Cert, h.Key, slog.New(slog.DiscardHandler))
	if err != nil {
		return fail(name, err.Error(), "correct host_certificates: the node does not start without it")
	}
	status, dates := validity(loaded.Leaf(), c.now())
	if status != OK {
		return Result{name, status, h.Cert + ": " + dates, "renew it; the node loads the new files without a restart"}
	}
	return good(name, "%s, %s", h.Cert, dates)
}
