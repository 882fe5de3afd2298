package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// Defaults and limits of Config.
const (
	DefaultTimeout = 30 * time.Second
	// DefaultAttemptTimeout is longer than the 3.7 s after which the lease of an unreachable node has run out, so that a
	// restriction that must wait for one is normally answered in a single attempt.
	DefaultAttemptTimeout = 5 * time.Second
	// maxAddresses bounds the connections of one client; clusters have a handful of nodes.
	maxAddresses = 64
)

// ErrConfig: a Config cannot be used. The error that wraps it says which field and why.
var ErrConfig = errors.New("client: configuration")

// Config says where the cluster is and who the caller is.
type Config struct {
	// Addresses are host:port of nodes, in the order in which they are tried. At least one, at most 64.
	Addresses []string
	// CACert holds the PEM certificates that a node's certificate must chain to. Required: system roots are never used,
	// because only the cluster's own CA says who is a node.
	CACert []byte
	// Certificate is the caller's certificate with its private key. A caller needs this or APIToken.
	Certificate tls.Certificate
	// KeyPassphraseFile names a file with the passphrase that LoadFiles needs for an encrypted key or a PKCS #12 file. Empty: there is none.
	KeyPassphraseFile string
	// OpenFile opens the files of LoadFiles and LoadToken, also when the client reads them again. nil: os.Open.
	OpenFile func(path string) (*os.File, error) `json:"-"`
	// APIToken says who calls. Certificate then only proves the key that the token may be bound to.
	APIToken string `json:"-"`
	// ClusterID, if set, is the only cluster whose nodes are spoken to. Empty: the cluster that Certificate names, if it does.
	ClusterID string
	// Verify decides about a node's chain of certificates instead of the rules of X.509 with CACert. That the first one is a node's, of this cluster, is checked all the same.
	Verify func(chain []*x509.Certificate) error
	// Dial opens a connection to a node's address, for example through a tunnel. The client adds TLS. nil: TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error) `json:"-"`
	// Discover adds the addresses that the cluster itself lists, after the given ones, once a first call has succeeded.
	Discover bool
	// KeepOrder has the nodes tried in the given order however far they are. Without it a client that runs for longer than a minute goes to a near one that serves.
	KeepOrder bool
	// SilenceDir names a directory in which the client notes the nodes that let it wait in vain, so that later processes also try those
	// last. It is created when needed. Empty: only this client remembers them.
	SilenceDir string
	// Timeout bounds calls whose context has no deadline, all retries included. 0: DefaultTimeout.
	Timeout time.Duration
	// AttemptTimeout bounds one attempt on one node when there is another node to go to. 0: DefaultAttemptTimeout.
	// While the node answers health checks, a batch gets that long for each item, and each call of an import gets its whole time.
	// For a write it doubles, up to eightfold, after each round in which several nodes ran out of time.
	AttemptTimeout time.Duration
	// Token is an index that another client has seen (Client.Token): every call is answered from a state that has applied it.
	Token uint64
	// NoSession turns session consistency off. On, a call demands the highest index that the client has seen, so that it reads its
	// own writes, and never goes back in time, on whatever node answers. Off, only Token and WithToken are demanded.
	// While a node cannot reach a leader, a key operation needs only what the client has seen of that key and of rights.
	NoSession bool
	// Logger gets a debug line for each node that is passed over, a line of level info for a call that has no answer after two seconds, and a warning if CACert is of a
	// former authority. nil: silent.
	Logger *slog.Logger

	source    *source // nil: LoadFiles was not called
	tokenFile string  // empty: LoadToken was not called
}

// FromEnv makes a client of what the environment says, as the command line does: CONCLAVE_ADDR has the addresses of nodes, separated by commas, and CONCLAVE_CACERT,
// CONCLAVE_CERT and CONCLAVE_KEY name PEM files, see Config.LoadFiles. An API token is in the file that CONCLAVE_TOKEN_FILE names, else in CONCLAVE_TOKEN.
// It goes to nodes that the cluster lists, too. The caller closes it.
func FromEnv() (*Client, error) {
	separator := func(r rune) bool { return r == ',' || unicode.IsSpace(r) }
	cfg := Config{Addresses: strings.FieldsFunc(os.Getenv("CONCLAVE_ADDR"), separator), Discover: true}
	if len(cfg.Addresses) == 0 || os.Getenv("CONCLAVE_CACERT") == "" {
		return nil, fmt.Errorf("%w: the environment has no CONCLAVE_ADDR (host:port of nodes, separated by commas), or no CONCLAVE_CACERT (a file)", ErrConfig)
	}
	cfg.KeyPassphraseFile = os.Getenv("CONCLAVE_KEY_PASSPHRASE_FILE")
	if err := cfg.LoadFiles(os.Getenv("CONCLAVE_CACERT"), os.Getenv("CONCLAVE_CERT"), os.Getenv("CONCLAVE_KEY")); err != nil {
		return nil, err
	}
	cfg.APIToken = strings.TrimSpace(os.Getenv("CONCLAVE_TOKEN"))
	if file := os.Getenv("CONCLAVE_TOKEN_FILE"); file != "" {
		if err := cfg.LoadToken(file); err != nil {
			return nil, err
		}
	}
	return New(cfg)
}

// LogValue keeps the private key out of logs.
func (c Config) LogValue() slog.Value {
	return slog.GroupValue(slog.Any("addresses", c.Addresses), slog.String("cluster", c.ClusterID))
}

// String keeps the private key out of messages.
func (c Config) String() string { return fmt.Sprintf("client of %v", c.Addresses) }

// GoString is String.
func (c Config) GoString() string { return c.String() }

// LoadFiles fills CACert and Certificate from PEM, DER or PKCS #12 files. certFile and keyFile may both be empty: then the caller has no
// certificate, and learns from the node that it needs one.
//
// A client that was made so reads the files again when its certificate, or a node's, is refused: whoever renews them need not start the program again.
// It also takes up a renewed certificate of the same identity within 30 seconds.
func (c *Config) LoadFiles(caFile, certFile, keyFile string) error {
	ca, err := c.opener().ReadPEM(caFile)
	if err != nil {
		return fmt.Errorf("%w: CA certificate: %w", ErrConfig, err)
	}
	c.CACert = ca
	if certFile != "" || keyFile != "" {
		if c.Certificate, err = c.opener().ReadKeyPair(certFile, keyFile, c.KeyPassphraseFile); err != nil {
			return fmt.Errorf("%w: client certificate: %w", ErrConfig, err)
		}
	}
	c.source = &source{caFile, certFile, keyFile, c.certificates()}
	return nil
}

func (c Config) opener() textfile.Opener {
	if c.OpenFile == nil {
		return os.Open
	}
	return c.OpenFile
}

func (c Config) withDefaults() Config {
	c.Addresses = slices.Clone(c.Addresses)
	if c.Timeout == 0 {
		c.Timeout = DefaultTimeout
	}
	if c.AttemptTimeout == 0 {
		c.AttemptTimeout = DefaultAttemptTimeout
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c
}

func (c Config) validate() error {
	if n := len(c.Addresses); n == 0 || n > maxAddresses {
		return fmt.Errorf("%w: %d addresses, 1 to %d are needed", ErrConfig, n, maxAddresses)
	}
	for _, a := range c.Addresses {
		if err := checkAddress(a); err != nil {
			return err
		}
	}
	if _, _, err := warrant.ParseToken(c.APIToken); c.APIToken != "" && err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	if c.Timeout < 0 || c.AttemptTimeout < 0 {
		return fmt.Errorf("%w: a timeout is negative", ErrConfig)
	}
	return nil
}

func checkAddress(a string) error {
	host, port, err := net.SplitHostPort(a)
	if err != nil || host == "" || port == "" {
		return fmt.Errorf("%w: address %q is not host:port", ErrConfig, a)
	}
	return nil
}

func (c Config) roots() (*x509.CertPool, error) {
	pool, err := textfile.Pool(c.CACert)
	if err != nil {
		return nil, fmt.Errorf("%w: the CA certificate file holds no PEM certificate that can be used: %w", ErrConfig, err)
	}
	return pool, nil
}
