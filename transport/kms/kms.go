package kms

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	kmsapi "k8s.io/kms/apis/v2"

	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// DefaultAttemptTimeout lets a call pass over two silent nodes within the 3 s that an API server waits.
	DefaultAttemptTimeout = 750 * time.Millisecond

	maxSeed       = 512      // an API server's has 32 bytes; with this one the ciphertext stays below its limit
	maxCiphertext = 1 << 10  // the API server's limit
	maxKeyID      = 1 << 10  // the API server's limit
	maxRequest    = 64 << 10 // the API server allows 32 KiB of annotations
	maxUID        = 128      // of a request's name in the usage log
	maxStreams    = 256

	dataKeySize = 32
	format      = 1 // the first byte of a ciphertext

	// maxCall bounds a call whose caller has set no deadline.
	maxCall = 30 * time.Second
	// replyTime is kept back from the caller's deadline, so that it hears why a call failed.
	replyTime = 100 * time.Millisecond
)

// Config of a plugin.
type Config struct {
	// Client says where the cluster is and who calls. Its AttemptTimeout is DefaultAttemptTimeout if it is 0. Discovery and the session are turned off.
	Client client.Config
	// Key is the name of a symmetric encryption key.
	Key string
	// StateFile keeps the key id and the encrypted data key over a restart. Empty: after a start the plugin needs a quorum.
	StateFile string
	// Logger is told of new key ids and of trouble. nil: silent.
	Logger *slog.Logger
}

// Plugin answers an API server.
type Plugin struct {
	kmsapi.UnimplementedKeyManagementServiceServer
	cfg     Config
	client  *client.Client
	trouble atomic.Value // the kind that was logged last

	mu   sync.Mutex
	kept *dataKey // never nil, and never changed in place
}

// New reads the state file. It calls nobody: the cluster may be away. The caller closes the plugin.
func New(cfg Config) (*Plugin, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Client.AttemptTimeout == 0 {
		cfg.Client.AttemptTimeout = DefaultAttemptTimeout
	}
	cfg.Client.Discover, cfg.Client.NoSession = false, true // either would wait for a quorum
	kept, err := load(cfg.StateFile)
	if err != nil {
		return nil, err
	}
	c, err := client.New(cfg.Client)
	if err != nil {
		return nil, err
	}
	p := &Plugin{cfg: cfg, client: c, kept: kept}
	p.trouble.Store(kind.Kind(""))
	return p, nil
}

// Close ends the connections to the cluster.
func (p *Plugin) Close() error { return p.client.Close() }

// Serve answers at l until ctx ends, lets calls under way finish, and closes l.
func (p *Plugin) Serve(ctx context.Context, l net.Listener) error {
	server := grpc.NewServer(grpc.MaxRecvMsgSize(maxRequest), grpc.MaxConcurrentStreams(maxStreams), grpc.UnaryInterceptor(bounded), grpc.WaitForHandlers(true))
	kmsapi.RegisterKeyManagementServiceServer(server, p)
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(l) }()
	select {
	case err := <-ended:
		server.Stop()
		return fmt.Errorf("serving the API server: %w", err)
	case <-ctx.Done():
	}
	late := time.AfterFunc(3*time.Second, server.Stop)
	defer late.Stop()
	server.GracefulStop()
	<-ended
	return nil
}

// bounded gives a call its deadline, and the API server's name for it in the usage log.
func bounded(ctx context.Context, request any, _ *grpc.UnaryServerInfo, answer grpc.UnaryHandler) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, timeLeft(ctx)-replyTime)
	defer cancel()
	if named, ok := request.(interface{ GetUid() string }); ok {
		if uid := named.GetUid(); uid != "" && len(uid) <= maxUID && !strings.ContainsFunc(uid, func(r rune) bool { return r <= ' ' || r > '~' }) {
			ctx = client.WithRequestID(ctx, uid)
		}
	}
	return answer(ctx, request)
}

func timeLeft(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(time.Until(deadline), maxCall)
	}
	return maxCall
}

// Status says "ok" and the key id if the cluster has just decrypted the data key. Else it fails: any answer with a key id lets the API server write on.
func (p *Plugin) Status(ctx context.Context, _ *kmsapi.StatusRequest) (*kmsapi.StatusResponse, error) {
	key, _, err := p.current(ctx)
	if err != nil {
		return nil, err
	}
	return &kmsapi.StatusResponse{Version: "v2", Healthz: "ok", KeyId: key.KeyID}, nil
}

// Encrypt encrypts a seed.
func (p *Plugin) Encrypt(ctx context.Context, r *kmsapi.EncryptRequest) (*kmsapi.EncryptResponse, error) {
	defer clear(r.GetPlaintext())
	if n := len(r.GetPlaintext()); n == 0 || n > maxSeed {
		return nil, kind.New(kind.InvalidArgument, fmt.Sprintf("the plaintext has %d bytes; the plugin encrypts seeds of 1 to %d bytes", n, maxSeed), nil)
	}
	key, aead, err := p.current(ctx)
	if err != nil {
		return nil, err
	}
	head := header(key.Wrapped)
	return &kmsapi.EncryptResponse{KeyId: key.KeyID, Ciphertext: slices.Concat(head, aead.Seal(nil, nil, r.GetPlaintext(), head))}, nil
}

var errForeign = kind.New(kind.NotVerified, "the ciphertext is damaged, or another plugin made it; check the providers of the EncryptionConfiguration", nil)

// Decrypt decrypts a seed that any plugin with this key has encrypted, under any version.
func (p *Plugin) Decrypt(ctx context.Context, r *kmsapi.DecryptRequest) (*kmsapi.DecryptResponse, error) {
	wrapped, sealed, ok := split(r.GetCiphertext())
	ours := len(r.GetKeyId()) <= maxKeyID && strings.HasPrefix(r.GetKeyId(), idPrefix)
	if ours && len(r.GetCiphertext()) > 0 {
		if err := release.Check(nil, "the ciphertext has format", r.GetCiphertext()[0], format); err != nil {
			return nil, kind.New(kind.NotVerified, err.Error(), nil)
		}
	}
	if !ok || !ours {
		return nil, errForeign
	}
	aead, err := p.open(ctx, &dataKey{KeyID: r.GetKeyId(), Wrapped: wrapped})
	if err != nil {
		return nil, err
	}
	seed, err := aead.Open(nil, nil, sealed, header(wrapped))
	if err != nil {
		return nil, errForeign
	}
	return &kmsapi.DecryptResponse{Plaintext: seed}, nil
}

// header is what stands before the encrypted seed. Ciphertexts stay in etcd and its backups for years: another layout needs another first byte.
func header(wrapped []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{format}, uint16(len(wrapped))), wrapped...)
}

// split takes a ciphertext apart.
func split(ciphertext []byte) (wrapped, sealed []byte, ok bool) {
	if len(ciphertext) < 3 || len(ciphertext) > maxCiphertext || ciphertext[0] != format {
		return nil, nil, false
	}
	n, rest := int(binary.BigEndian.Uint16(ciphertext[1:])), ciphertext[3:]
	if n == 0 || n >= len(rest) {
		return nil, nil, false
	}
	return rest[:n], rest[n:], true
}

// wrap has the cluster encrypt a new data key.
func (p *Plugin) wrap(ctx context.Context, key *dataKey, version uint32) ([]byte, error) {
	plain := make([]byte, dataKeySize)
	defer clear(plain)
	rand.Read(plain)
	reply, err := p.client.Encrypt(client.WithToken(ctx, key.Revision), &vaultpb.EncryptRequest{Name: p.cfg.Key, Version: version, Plaintext: plain, Context: key.context()})
	return reply.GetCiphertext(), err
}

// open has the cluster decrypt a data key. Nonces are random: a data key encrypts one seed for each start of an API server.
func (p *Plugin) open(ctx context.Context, key *dataKey) (cipher.AEAD, error) {
	reply, err := p.client.Decrypt(ctx, &vaultpb.DecryptRequest{Name: p.cfg.Key, Ciphertext: key.Wrapped, Context: key.context()})
	if err != nil {
		return nil, err
	}
	defer clear(reply.GetPlaintext())
	if len(reply.GetPlaintext()) != dataKeySize {
		return nil, errForeign
	}
	block, err := aes.NewCipher(reply.GetPlaintext())
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
