package hsm

import (
	"context"
	"crypto"
	"crypto/ecdh"
)

// Token is one opened HSM token: the root session of a node. It exists from the start of a process to its end, sealed or not.
//
// A Token is safe for concurrent use. The caller owns it and calls Close exactly once, after every other call has returned.
// Using keys is not part of it: see hsm/keyuse.
type Token interface {
	// Info says what the token is, in words for operators and for the minutes of ceremonies.
	Info() Info

	// Capabilities lists what the token can do, one row per algorithm of Algorithms, probed and not assumed.
	Capabilities() []Capability

	// Random fills b from the token's generator. It never returns short.
	Random(b []byte) error

	// Identity is the node's P-256 signing key: the private half of the node's certificate. It works while sealed.
	Identity() crypto.Signer

	// Exchange is the node's P-256 key agreement key, the target of HPKE for shares and sealed cluster secrets. It works
	// while sealed.
	Exchange() ecdh.KeyExchanger

	// Storage is the key under which the node's disk is sealed. It works while the token is sealed.
	Storage() Storage

	// MakeSeed durably gives the token its seed: a random 256-bit key that never leaves the token, and owes nothing to a curve key.
	// It does nothing if there is one. original records that the token has not sealed any log yet. A token has no seed until this
	// call, because release 0.3 cannot open a keystore that holds one. The three seed methods work while sealed.
	MakeSeed(original bool) error

	// FromSeed returns the 32 bytes of HMAC-SHA-256 of label under the seed. The caller wipes them. ErrNoSeed.
	FromSeed(label string) ([]byte, error)

	// SeedIsOriginal returns the argument of the MakeSeed call that made the seed. ErrNoSeed.
	SeedIsOriginal() (bool, error)

	// ImportMaster opens the master session: it imports the three keys of m, verifies them by a known answer, and wipes
	// nothing (m stays the caller's, who wipes it). With persist the keys are kept as token objects, so that RestoreMaster
	// finds them after a restart. A second import replaces the first, after draining it.
	ImportMaster(ctx context.Context, m *Master, persist *Persistence) error

	// RestoreMaster opens the master session from the token objects that ImportMaster kept, and returns what it was told then.
	// ErrNoMaster if there are none.
	RestoreMaster(ctx context.Context) (Persistence, error)

	// Master says which master generation is open; ErrSealed if none.
	Master() (MasterInfo, error)

	// Generate makes a new key inside the token and returns it wrapped under the open master. The caller chose b's
	// ClusterID, KeyID, Version and Algorithm; Generate fills Generation and PublicKey. ErrSealed, ErrUnsupported.
	// A damaged master opens its own wraps, so Generate checks the master after it has wrapped the key: ErrIntegrity. The caller
	// opens the key before storing it.
	Generate(ctx context.Context, b Binding, exportable bool) (WrappedKey, error)

	// Seal drains: it refuses new work, waits for the operations under way (or ctx), then closes the master session, which
	// destroys the master objects and every working copy. With forget, masters kept by ImportMaster are destroyed too.
	// Sealing a sealed token is not an error.
	Seal(ctx context.Context, forget bool) error

	// ChangePIN has the token open with next instead of old from its next opening on; what is open goes on, sealed or not. ErrPIN if old does
	// not open it now, ErrInput if it does not take next: then nothing has changed. After any other error it may have. Where both are the same
	// old is only checked. The caller wipes both.
	ChangePIN(ctx context.Context, old, next []byte) error

	// Close seals and ends the root session.
	Close() error
}

// Info describes a token to people.
type Info struct {
	GCM GCM

	Backend      string // "soft" or "pkcs11"
	Model        string // for example "conclave soft token" or the CK_TOKEN_INFO model
	Library      string // version of the library or module behind it
	Serial       string // stable for the life of the token
	HardwareSafe bool   // true only where a hardware boundary keeps keys from the host
	Opaque       bool   // the host never sees the material that it imports, so an import needs the public key: see NeedsPublicKey
	Derives      bool   // its AES keys can be used as a keyuse.Deriver
}

// Persistence travels with a master that is kept across restarts.
type Persistence struct {
	ClusterID  string
	Generation uint32
	// UnsealedAt is the log index at which the node was unsealed. A seal order with a higher index forbids restoring.
	UnsealedAt uint64
}

// MasterInfo describes the open master session. Check values identify keys without revealing them.
type MasterInfo struct {
	ClusterID  string
	Generation uint32
	Check      CheckValues
}

// Gate is a token of a node on which some algorithms serve for nothing, not even by their public halves (hsm/fips).
type Gate interface {
	// Permit is nil, or ErrUnsupported with the reason.
	Permit(Algorithm) error
}

// Permit asks the gate of t, if it has one. Whoever uses a public half (Verify, EncryptOAEP, Encapsulate) for a node with a token asks
// first: those functions see no token.
func Permit(t Token, a Algorithm) error {
	if g, ok := t.(Gate); ok {
		return g.Permit(a)
	}
	return nil
}
