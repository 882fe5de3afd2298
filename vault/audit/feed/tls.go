package feed

import (
	"context"
	"crypto/tls"
	"fmt"

	"github.com/conclave-vault/conclave/internal/stall"
	"github.com/conclave-vault/conclave/internal/textfile"
	"github.com/conclave-vault/conclave/internal/wholefile"
)

// maxKeyBytes bounds the file of the private key.
const maxKeyBytes = 64 << 10

// TLS reads the PEM files by which a Sink knows its receiver, and is known by it. Without caFile the system's authorities count. Without certFile the node shows no certificate.
func TLS(ctx context.Context, serverName, caFile, certFile, keyFile string) (*tls.Config, error) {
	// Many receivers have no TLS 1.3, and RFC 9662 makes 1.2 the version that all must have.
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: serverName}
	if caFile != "" {
		authorities, err := stall.Read(ctx, caFile, textfile.ReadPEM)
		if err != nil {
			return nil, err
		}
		if config.RootCAs, err = textfile.Pool(authorities); err != nil {
			return nil, fmt.Errorf("%s contains no PEM certificate: %w", caFile, err)
		}
	}
	if certFile == "" {
		return config, nil
	}
	cert, err := stall.Read(ctx, certFile, textfile.ReadPEM)
	if err != nil {
		return nil, err
	}
	key, err := stall.Read(ctx, keyFile, func(path string) ([]byte, error) { return wholefile.ReadPrivate(path, maxKeyBytes) })
	if err != nil {
		return nil, err
	}
	defer clear(key)
	pair, err := textfile.KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("%s and %s: %w", certFile, keyFile, err)
	}
	config.Certificates = []tls.Certificate{pair}
	return config, nil
}
