package client

import (
	"context"
	"iter"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Keys manages whole keys through their lifecycle. Get one from [Client.Keys]. For a single version, use [Client.ChangeKey].
type Keys struct{ client *Client }

// Keys returns the everyday operations that manage keys.
func (c *Client) Keys() Keys { return Keys{c} }

// KeyState is the lifecycle state of a key version (NIST SP 800-57 Part 1, section 7).
type KeyState string

// The states of a key version.
const (
	KeyPreActive            KeyState = "pre-active"
	KeyActive               KeyState = "active"
	KeySuspended            KeyState = "suspended"
	KeyDeactivated          KeyState = "deactivated"
	KeyCompromised          KeyState = "compromised"
	KeyDestroyScheduled     KeyState = "destroy-scheduled"
	KeyDestroying           KeyState = "destroying"
	KeyDestroyed            KeyState = "destroyed"
	KeyDestroyedCompromised KeyState = "destroyed-compromised"
)

// Key describes a key and its primary version. [Client.GetKey] has all details.
type Key struct {
	ID           string
	Name         string
	Algorithm    string
	Class        string
	Owner        string
	Description  string
	Labels       map[string]string
	Version      uint32   // the primary version, which signs and encrypts
	State        KeyState // of the primary version
	Held         bool     // after a restore or a recovery, the key is unusable in any state until it is released
	Lockdown     string   // the reason of a lockdown that stops the key in any state; empty: none
	CreatedAt    time.Time
	NextRotation time.Time // zero: not scheduled
	DestroyAt    time.Time // of the primary version; zero: not scheduled
}

// KeyOptions are the optional settings of a new key.
type KeyOptions struct {
	Class       string // empty: standard
	Description string
	Labels      map[string]string // the label "users" names who may use the key
	RotateEvery time.Duration     // 0: the class decides, and a built-in class rotates only AES keys
}

// Create makes a key that cannot be exported. The algorithm is one that conclave key create takes, such as "aes-256-gcm", "ed25519",
// "ecdsa-p256" or "hmac-sha256". opts may be nil. A name that is or was in use gives kind.AlreadyExists.
func (k Keys) Create(ctx context.Context, name, algorithm string, opts *KeyOptions) (Key, error) {
	req := &vaultpb.CreateKeyRequest{Name: name, Algorithm: algorithm}
	if opts != nil {
		req.Class, req.Description, req.RotateEvery = opts.Class, opts.Description, optionalDuration(opts.RotateEvery)
		for _, label := range slices.Sorted(maps.Keys(opts.Labels)) {
			req.Labels = append(req.Labels, &vaultpb.Label{Name: label, Value: opts.Labels[label]})
		}
	}
	return repliedKey(k.client.CreateKey(ctx, req))
}

// Get describes a key.
func (k Keys) Get(ctx context.Context, name string) (Key, error) {
	return repliedKey(k.client.GetKey(ctx, &vaultpb.GetKeyRequest{Name: name}))
}

// List yields the keys with a name prefix that the caller may see, except destroyed ones. It fetches pages as needed, and ends after
// an error.
func (k Keys) List(ctx context.Context, prefix string) iter.Seq2[Key, error] {
	next := func(q *vaultpb.ListKeysRequest, token string) { q.PageToken = token }
	return listed(Pages(ctx, k.client.ListKeys, &vaultpb.ListKeysRequest{Prefix: prefix}, next), keyFromPB)
}

// PublicKeyPEM returns the primary version's public key, as a SubjectPublicKeyInfo in PEM.
func (k Keys) PublicKeyPEM(ctx context.Context, name string) (string, error) {
	reply, err := k.client.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: name})
	return reply.GetPem(), err
}

// Rotate adds a version and makes it primary. Older versions still verify and decrypt.
func (k Keys) Rotate(ctx context.Context, name string) (Key, error) {
	return repliedKey(k.client.RotateKey(ctx, &vaultpb.RotateKeyRequest{Name: name}))
}

// Suspend stops a key's use until [Keys.Resume]. Once it has succeeded, no node signs or encrypts with the key. If the key's class allows
// offline decryption, a node that is cut off may decrypt until that lease expires. The reason is recorded in the log.
func (k Keys) Suspend(ctx context.Context, name, reason string) (Key, error) {
	return k.change(ctx, name, vaultpb.KeyAction_KEY_ACTION_SUSPEND, reason)
}

// Resume undoes the latest suspension.
func (k Keys) Resume(ctx context.Context, name, reason string) (Key, error) {
	return k.change(ctx, name, vaultpb.KeyAction_KEY_ACTION_RESUME, reason)
}

// Deactivate stops signing and encrypting permanently. The key still verifies and decrypts.
func (k Keys) Deactivate(ctx context.Context, name, reason string) (Key, error) {
	return k.change(ctx, name, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, reason)
}

// Destroy schedules the destruction of a key that is out of use. after is the waiting period; 0 is the minimum of the key's class.
// A call for a version during that period holds its destruction.
//
// It fails with kind.KeyState if stored data may need a version, for example one that decrypted in the last 30 days and is not signed off.
// When no data needs the key, use [Keys.DestroyUnneeded].
func (k Keys) Destroy(ctx context.Context, name, reason string, after time.Duration) (Key, error) {
	return repliedKey(k.client.ChangeKey(ctx, destroyRequest(name, reason, after)))
}

// DestroyUnneeded is [Keys.Destroy] with your statement that no data needs the key. A call during the waiting period still holds the
// destruction.
func (k Keys) DestroyUnneeded(ctx context.Context, name, reason string, after time.Duration) (Key, error) {
	req := destroyRequest(name, reason, after)
	req.Unneeded = true
	return repliedKey(k.client.ChangeKey(ctx, req))
}

func destroyRequest(name, reason string, after time.Duration) *vaultpb.ChangeKeyRequest {
	return &vaultpb.ChangeKeyRequest{Name: name, Action: vaultpb.KeyAction_KEY_ACTION_DESTROY, Reason: reason, After: optionalDuration(after)}
}

// CancelDestroy returns a key to the state that it had before [Keys.Destroy], if the waiting period is not over.
func (k Keys) CancelDestroy(ctx context.Context, name, reason string) (Key, error) {
	return k.change(ctx, name, vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY, reason)
}

func (k Keys) change(ctx context.Context, name string, action vaultpb.KeyAction, reason string) (Key, error) {
	return repliedKey(k.client.ChangeKey(ctx, &vaultpb.ChangeKeyRequest{Name: name, Action: action, Reason: reason}))
}

func repliedKey(reply *vaultpb.KeyReply, err error) (Key, error) {
	if err != nil {
		return Key{}, err
	}
	return keyFromPB(reply.GetKey()), nil
}

func keyFromPB(k *vaultpb.Key) Key {
	key := Key{
		ID: k.GetId(), Name: k.GetName(), Algorithm: k.GetAlgorithm(), Class: k.GetClass(), Owner: k.GetOwner(),
		Description: k.GetDescription(), Labels: map[string]string{},
		Version: k.GetPrimaryVersion(), State: KeyState(k.GetState()), Held: k.GetHeld(), Lockdown: k.GetLockdown(),
		CreatedAt: optionalTime(k.GetCreatedAt()), NextRotation: optionalTime(k.GetNextRotationAt()),
	}
	for _, label := range k.GetLabels() {
		key.Labels[label.GetName()] = label.GetValue()
	}
	for _, v := range k.GetVersions() {
		if v.GetVersion() == key.Version {
			key.DestroyAt = optionalTime(v.GetDestroyAt())
		}
	}
	return key
}

// optionalTime maps an absent time to the zero time, where AsTime would give 1970.
func optionalTime(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

func optionalDuration(d time.Duration) *durationpb.Duration {
	if d == 0 {
		return nil
	}
	return durationpb.New(d)
}
