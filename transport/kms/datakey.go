package kms

import (
	"context"
	"crypto/cipher"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	idPrefix     = "conclave/"
	maxStateFile = 4 << 10
	maxWrapped   = 256 // the cluster's ciphertext of a data key has less than 100 bytes

	// headStartDivisor gives 0.3 s of an API server's 3 s, which leaves enough to pass over two silent nodes.
	headStartDivisor = 10
)

// dataKey is what the plugin remembers, and the content of its state file. None of it is secret.
type dataKey struct {
	KeyID    string `json:"key_id"`
	Revision uint64 `json:"revision"`          // of the key: the log index of its last change
	Wrapped  []byte `json:"wrapped,omitempty"` // nil: there is no data key
}

func (k *dataKey) context() map[string]string { return map[string]string{"kubernetes-key-id": k.KeyID} }

// keyID is made of the replicated state alone, so all nodes and plugins have the same.
func keyID(k *vaultpb.Key) string {
	var created int64
	for _, v := range k.GetVersions() {
		if v.GetVersion() == k.GetPrimaryVersion() {
			created = v.GetCreatedAt().AsTime().UnixMilli()
		}
	}
	return fmt.Sprintf("%s%s/v%d/%d/r%d", idPrefix, k.GetId(), k.GetPrimaryVersion(), created, k.GetRevision())
}

// current returns the data key to encrypt with. The cluster has decrypted it during this call.
func (p *Plugin) current(ctx context.Context) (*dataKey, cipher.AEAD, error) {
	for {
		p.mu.Lock()
		kept := p.kept
		p.mu.Unlock()
		next, aead, err := p.follow(ctx, kept)
		if p.keep(kept, next) { // else another call was faster, and its key id may be the later one
			return next, aead, err
		}
	}
}

// follow returns what to keep from now on, also with an error.
func (p *Plugin) follow(ctx context.Context, kept *dataKey) (*dataKey, cipher.AEAD, error) {
	var opening sync.WaitGroup
	defer opening.Wait()
	var aead cipher.AEAD
	var openErr error
	patience := timeLeft(ctx)
	needed := make(chan struct{})
	speculation, abandon := context.WithCancel(ctx)
	defer abandon()
	if kept.Wrapped != nil {
		// Silent nodes delay both calls, so they overlap. But the kept key may be of a version that has been signed off since,
		// and decrypting it would count as a need for that version. Asking for the key id therefore gets a head start.
		headStart := time.After(patience / headStartDivisor)
		opening.Go(func() {
			select {
			case <-needed:
			case <-headStart:
			case <-speculation.Done(): // the call below is then not sent
			}
			aead, openErr = p.open(speculation, kept)
		})
		patience /= 2
	}
	asking, stop := context.WithTimeout(ctx, patience)
	defer stop()

	next, err := p.latest(asking, kept)
	switch {
	case err == nil && next != kept:
		abandon()
		fresh, err := p.open(ctx, next) // nothing is written under a key that this caller cannot read back
		if p.report(err, false); err != nil {
			return kept, nil, err
		}
		return next, fresh, nil
	case err != nil && (!away(err) || kept.Wrapped == nil):
		p.report(err, false)
		return next, nil, err
	}
	close(needed)
	opening.Wait()
	if openErr != nil {
		p.report(openErr, false)
		if errors.Is(openErr, kind.NotVerified) { // the state file was of another cluster, or damaged: the next call makes a new data key
			kept = &dataKey{KeyID: kept.KeyID, Revision: kept.Revision}
		}
		return kept, nil, openErr
	}
	p.report(err, true)
	return kept, aead, nil
}

// latest asks for the key id, and makes a data key if there is none for it. It returns what to keep, also with an error.
func (p *Plugin) latest(ctx context.Context, kept *dataKey) (*dataKey, error) {
	request := &vaultpb.GetKeyRequest{Name: p.cfg.Key}
	reply, err := p.client.GetKey(client.WithToken(ctx, kept.Revision), request)
	if kind.Metadata(err)[kind.MetaUnknownIndex] != "" { // the cluster was restored from a backup
		reply, err = p.client.GetKey(ctx, request)
	}
	if err != nil {
		return kept, err
	}
	key := reply.GetKey()
	next := &dataKey{KeyID: keyID(key), Revision: key.GetRevision()}
	if next.KeyID == kept.KeyID && kept.Wrapped != nil {
		return kept, nil
	}
	if !strings.HasPrefix(key.GetAlgorithm(), "aes-") {
		return kept, kind.New(kind.InvalidArgument, fmt.Sprintf("key %s is of %s; the plugin needs one that was created with --algorithm aes-256-gcm", p.cfg.Key, key.GetAlgorithm()), nil)
	}
	next.Wrapped, err = p.wrap(ctx, next, key.GetPrimaryVersion())
	if err != nil && (!errors.Is(err, kind.KeyState) || next.KeyID == kept.KeyID) {
		return kept, err
	}
	return next, err // after a refusal it has no data key: an outage must not bring the key back into use
}

// away reports that no node could answer, or knew the caller. Any other error is the cluster's decision.
func away(err error) bool {
	switch kind.Of(err) {
	case kind.Unavailable, kind.Deadline, kind.Sealed, kind.Uninitialised, kind.Limit, kind.Unauthenticated:
		return true
	}
	return false
}

// report logs trouble when it begins and when it ends. An API server asks every few seconds.
func (p *Plugin) report(err error, serving bool) {
	now := kind.Of(err)
	if err != nil && serving {
		now = "outage"
	}
	switch {
	case p.trouble.Swap(now) == now:
	case err == nil:
		p.cfg.Logger.Info("the cluster answers again")
	case serving:
		p.cfg.Logger.Warn("the cluster only decrypts; going on with the last key id", "err", err)
	default:
		p.cfg.Logger.Error("the key cannot be used", "key", p.cfg.Key, "err", err)
	}
}

// keep replaces was by next, on disk first. It reports false if the plugin no longer has was.
func (p *Plugin) keep(was, next *dataKey) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.kept != was || next == was {
		return p.kept == was
	}
	if err := save(p.cfg.StateFile, next); err != nil {
		// A full disk must not stop the API server. The old file goes, since it would bring the old key id back.
		p.cfg.Logger.Error("the state file is not written; after a restart the plugin needs a quorum", "err", errors.Join(err, wholefile.Remove(p.cfg.StateFile)))
	}
	if p.kept = next; next.Wrapped != nil {
		p.cfg.Logger.Info("new data key", "key_id", next.KeyID)
	}
	return true
}

func save(path string, key *dataKey) error {
	if path == "" {
		return nil
	}
	text, err := json.Marshal(key)
	if err != nil {
		return err
	}
	return wholefile.Replace(path, append(text, '\n'))
}

// load refuses a file that is not a plugin's: it would be overwritten.
func load(path string) (*dataKey, error) {
	if path == "" {
		return &dataKey{}, nil
	}
	text, err := wholefile.ReadPrivate(path, maxStateFile)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Dir(path)); err != nil {
			return nil, fmt.Errorf("the folder of the state file: %w; make it first", err)
		}
		return &dataKey{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("the state file: %w", err)
	}
	key, ok := parseState(text)
	if !ok {
		return nil, fmt.Errorf("%s is damaged, or not the state file of a plugin; name another file, or remove it: no secret is lost with a state file", path)
	}
	return key, nil
}

func parseState(text []byte) (*dataKey, bool) {
	var key dataKey
	if json.Unmarshal(text, &key) != nil || !strings.HasPrefix(key.KeyID, idPrefix) || len(key.KeyID) > maxKeyID || len(key.Wrapped) > maxWrapped {
		return nil, false
	}
	if len(key.Wrapped) == 0 {
		key.Wrapped = nil
	}
	return &key, true
}
