package pipeline

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// reloadWait is how long a TLS handshake waits for a host certificate to be reloaded from its files. A reload that takes longer
// completes in the background.
const reloadWait = 2 * time.Second

// HostCertificate is a TLS certificate that the operator supplies for one host name, for clients that trust only public CAs. It is reloaded
// when the certificate file or the key file changes.
type HostCertificate struct {
	host, certFile, keyFile string
	log                     *slog.Logger

	current atomic.Pointer[tls.Certificate]

	// mu allows only one reload at a time. If a reload hangs and outlasts its hold on mu, package stall prevents a second reload.
	mu sync.Mutex
	// hung is true if the last reload did not return in time.
	hung bool
	// lastStat describes the certificate file and the key file at the last attempt to load them. A missing file's entry is nil.
	lastStat [2]os.FileInfo
}

// LoadHostCertificate reads a certificate chain and its private key, and checks that they are for the host.
func LoadHostCertificate(host, certFile, keyFile string, log *slog.Logger) (*HostCertificate, error) {
	h := &HostCertificate{host: host, certFile: certFile, keyFile: keyFile, log: log}
	return stall.Read(context.Background(), h.describeFiles(), func(string) (*HostCertificate, error) {
		h.lastStat = h.stat()
		return h, h.load()
	})
}

func (h *HostCertificate) describeFiles() string { return h.certFile + " or " + h.keyFile }

func (h *HostCertificate) stat() (now [2]os.FileInfo) {
	now[0], _ = os.Stat(h.certFile) // errors are ignored here, because load reports an unreadable file
	now[1], _ = os.Stat(h.keyFile)
	return now
}

func unchanged(a, b os.FileInfo) bool {
	if a == nil || b == nil {
		return a == b
	}
	return os.SameFile(a, b) && a.ModTime().Equal(b.ModTime()) && a.Size() == b.Size() && a.Mode() == b.Mode()
}

func (h *HostCertificate) load() error {
	pair, err := textfile.ReadKeyPair(h.certFile, h.keyFile, "")
	if err == nil {
		pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0])
	}
	if err == nil {
		err = pair.Leaf.VerifyHostname(h.host)
	}
	if err != nil {
		return fmt.Errorf("the certificate for %s in %s: %w", h.host, h.certFile, err)
	}
	h.current.Store(&pair)
	return nil
}

// get returns the certificate, and first reloads it if one of its files has changed. Checking the files costs far less than a
// TLS handshake. While the files are unusable, for example when only one of them has been renewed so far, the previous
// certificate stays in use.
func (h *HostCertificate) get() *tls.Certificate {
	h.mu.Lock()
	defer h.mu.Unlock()
	err := stall.Within(context.Background(), h.describeFiles(), reloadWait, func() error {
		h.reload()
		return nil
	})
	if err != nil && !h.hung {
		h.log.Warn("a host certificate was not reloaded, and the previous one stays in use", "err", err)
	}
	h.hung = err != nil
	return h.current.Load()
}

func (h *HostCertificate) reload() {
	if now := h.stat(); !unchanged(now[0], h.lastStat[0]) || !unchanged(now[1], h.lastStat[1]) {
		h.lastStat = now
		if err := h.load(); err != nil {
			h.log.Warn("a host certificate was not reloaded, and the previous one stays in use", "err", err)
		} else {
			h.log.Info("a host certificate was reloaded", "host", h.host, "not_after", h.current.Load().Leaf.NotAfter)
		}
	}
}

// Leaf returns the leaf certificate that the node currently presents for this host.
func (h *HostCertificate) Leaf() *x509.Certificate { return h.get().Leaf }

// HostCertificates holds all host certificates of a node.
type HostCertificates []*HostCertificate

// NotAfter returns the earliest expiry of the certificates, or the zero time if there are none.
func (all HostCertificates) NotAfter() (first time.Time) {
	for _, h := range all {
		if end := h.get().Leaf.NotAfter; first.IsZero() || end.Before(first) {
			first = end
		}
	}
	return first
}

// addToConfig makes a TLS server present each host certificate to the clients that ask for that host name (SNI). gRPC clients are the
// exception: they trust the cluster's CA, so they get the node's own certificate under every name. A client counts as a gRPC client
// if it offers only HTTP/2.
func (all HostCertificates) addToConfig(config *tls.Config) {
	if len(all) == 0 {
		return
	}
	// TLS 1.2 needs RSA cipher suites as well, because an operator's certificate may have an RSA key. The node's own key is never RSA.
	if config.MinVersion < tls.VersionTLS13 {
		config.CipherSuites = append(config.CipherSuites, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256)
	}
	own := config.GetCertificate
	config.GetCertificate = func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		grpc := slices.Contains(hello.SupportedProtos, protocolGRPC) && !slices.Contains(hello.SupportedProtos, protocolHTTP)
		for _, h := range all {
			if !grpc && strings.EqualFold(h.host, hello.ServerName) {
				return h.get(), nil
			}
		}
		return own(hello)
	}
}
