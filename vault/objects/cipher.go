package objects

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// Numbers of KMIP 1.4 §9.1.3: a Cryptographic Algorithm, and bits of the Cryptographic Usage Mask.
const (
	algorithmAES               = 3
	usageEncrypt, usageDecrypt = 4, 8
)

// Ciphered is the result of an encryption or a decryption.
type Ciphered struct {
	ID    string // see fsm.Key.ObjectIdentifier
	Data  []byte
	IV    []byte // if the node generated it
	Index uint64
}

// Encrypt encrypts under an object's secret, without handing it out. The secret is in this process's memory meanwhile, as in a fetch.
func (o *Store) Encrypt(ctx context.Context, c policy.Principal, ref string, m Message) (Ciphered, error) {
	policy.Note(ctx, fsm.OpObjectEncrypt)
	var generated []byte
	if len(m.IV) == 0 {
		generated = make([]byte, m.usualIVSize())
		if err := o.cfg.Token.Random(generated); err != nil {
			return Ciphered{}, err
		}
		m.IV = generated
	}
	if err := cmp.Or(m.checkMode(), m.checkIV()); err != nil {
		return Ciphered{}, o.ifPermitted(ctx, c, fsm.OpObjectEncrypt, ref, err)
	}
	out, err := o.cipher(ctx, guard.Request{Caller: c, Op: fsm.OpObjectEncrypt, Bytes: uint64(len(m.Data))}, ref, m.Mode, m.encrypt)
	out.IV = generated
	return out, err
}

// Decrypt undoes Encrypt. Whatever is wrong with the ciphertext, its IV or its tag, the error is ErrDecryption, and the guard counts and
// records the attempt.
func (o *Store) Decrypt(ctx context.Context, c policy.Principal, ref string, m Message) (Ciphered, error) {
	policy.Note(ctx, fsm.OpObjectDecrypt)
	if err := m.checkMode(); err != nil {
		return Ciphered{}, o.ifPermitted(ctx, c, fsm.OpObjectDecrypt, ref, err)
	}
	input := &guard.Input{Data: slices.Concat(m.IV, m.Data)}
	req := guard.Request{Caller: c, Op: fsm.OpObjectDecrypt, Bytes: uint64(len(m.Data)), Input: input}
	return o.cipher(ctx, req, ref, m.Mode, m.decrypt)
}

// ifPermitted returns what is wrong with a request only to a caller who may make it. Any other caller is refused.
func (o *Store) ifPermitted(ctx context.Context, c policy.Principal, a fsm.Action, ref string, wrong error) error {
	k, err := o.find(ctx, c, ref)
	if err != nil {
		return err
	}
	return cmp.Or(o.cfg.Control.Authorize(ctx, c, a, o.cfg.Control.State().OfKey(k.Name)), wrong)
}

// cipher runs a function of an object's secret as one use of its key.
func (o *Store) cipher(
	ctx context.Context, req guard.Request, ref string, mode Mode, run func(secret []byte) ([]byte, error),
) (Ciphered, error) {
	k, err := o.findSuited(ctx, req, ref)
	if err != nil {
		return Ciphered{}, err
	}
	if req.Name = k.Name; k.PrimaryVersion().State == fsm.StateCompromised { // as in Fetch
		req.Reason = "KMIP Decrypt with a compromised object"
	}
	var data []byte
	sel, err := o.cfg.Guard.Use(ctx, req, func(ctx context.Context, key guard.Key, s guard.Selected) error {
		if err := suits(s.Key, req.Op, o.Now()); err != nil { // it may have changed since
			return err
		}
		if mode == CBC {
			o.warnOfCBC(s.Key, req.Caller)
		}
		open := key.Decrypt
		if s.Key.Object.LongNonce {
			open = key.DecryptLongNonce
		}
		secret, err := open(ctx, s.Key.Object.Sealed, objectAAD)
		if err != nil {
			return err
		}
		defer clear(secret)
		clear(data) // of an earlier try
		data, err = run(secret)
		return err
	})
	if err != nil {
		clear(data)
		return Ciphered{}, err
	}
	return Ciphered{ID: sel.Key.ObjectIdentifier(), Data: data, Index: sel.Index}, nil
}

// warnOfCBC logs the first use in CBC of an object that is meant for GCM. CBC gives its caller the bare block cipher,
// which is enough to decrypt and forge the object's GCM ciphertexts. KMIP lets a request override the object's mode.
func (o *Store) warnOfCBC(k *fsm.Key, c policy.Principal) {
	if !GCM.declaredBy(k.Object) || CBC.declaredBy(k.Object) {
		return
	}
	if _, warned := o.warnedOfCBC.LoadOrStore(k.ID, true); !warned {
		o.cfg.Control.Logger.Warn("a KMIP object that was registered for GCM is used in CBC, which endangers its GCM "+
			"ciphertexts; use a separate object for each mode", "key", k.Name, "principal", c.ID)
	}
}

// findSuited refuses an unsuitable object before the guard spends a use or an approval on it. It asks the leader first, because the
// client may just have activated the object through another node.
func (o *Store) findSuited(ctx context.Context, req guard.Request, ref string) (*fsm.Key, error) {
	k, err := o.find(ctx, req.Caller, ref)
	if err != nil || suits(k, req.Op, o.Now()) == nil {
		return k, err
	}
	s, err := o.current(ctx, req.Caller)
	if err != nil {
		return nil, err
	}
	on := s.OfKey(k.Name)
	if err := policy.Authorize(s, req.Caller, req.Op, on); err != nil {
		return nil, err
	}
	return k, suits(cmp.Or(on.Key, k), req.Op, o.Now())
}

// suits applies the rules that KMIP adds to the guard's (§3.19, §3.22). What the key's own state or kind forbids is left to the guard.
func suits(k *fsm.Key, op fsm.Action, now fsm.Time) error {
	if k.Object == nil || k.ObjectState(now) == fsm.StateDestroyed {
		return nil
	}
	usage, verb := uint32(usageDecrypt), "Decrypt"
	if op == fsm.OpObjectEncrypt {
		usage, verb = usageEncrypt, "Encrypt"
	}
	switch c, state := k.Object.Content, k.ObjectState(now); {
	case c.Type != fsm.SymmetricKey || c.Algorithm != algorithmAES:
		return fmt.Errorf("%w: %s needs an AES key, and object %s is none", guard.ErrWrongKey, verb, k.Name)
	case c.UsageMask != 0 && c.UsageMask&usage == 0:
		return fmt.Errorf("%w: the Cryptographic Usage Mask of object %s lacks %s", guard.ErrKeyState, k.Name, verb)
	case op == fsm.OpObjectEncrypt && state != fsm.StateActive:
		return fmt.Errorf("%w: object %s is %s, and Encrypt needs an active one", guard.ErrKeyState, k.Name, state)
	}
	return nil
}
