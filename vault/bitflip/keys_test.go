package bitflip_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/objects"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// message is long enough for GCM's widest loop, which reads all of its table.
var message = bytes.Repeat([]byte("conclave"), 40)

// judged is the outcome of a result that was released: errWrong unless the judge has accepted it.
func judged(accepted bool, judgeErr error) error {
	if judgeErr != nil {
		return fmt.Errorf("%w: %s", errWrong, judgeErr.Error())
	}
	if !accepted {
		return errWrong
	}
	return nil
}

// create makes a key on the healthy node.
func (c *campaign) create(t *testing.T, k vault.NewKey) vault.NewKey {
	t.Helper()
	k.Name = fsm.KeyName(fmt.Sprint("key-", c.nextNumber()))
	_, _, err := c.healthy.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), k)
	noError(t, err)
	return k
}

// uses returns an operation for each thing that the key's secret does.
func (c *campaign) uses(k vault.NewKey) map[string]operation {
	switch k.Algorithm.Family() {
	case hsm.FamilyCipher:
		return map[string]operation{"encrypt": c.encrypts(k), "decrypt": c.decrypts(k)}
	case hsm.FamilyDecrypt:
		return map[string]operation{"decrypt": c.decrypts(k)}
	case hsm.FamilyMAC:
		return map[string]operation{"mac": c.macs(k.Name), "verify-mac": c.verifiesMAC(k.Name)}
	case hsm.FamilyAgree:
		return map[string]operation{"agree": c.agrees(k)}
	case hsm.FamilyDecapsulate:
		return map[string]operation{"decapsulate": c.decapsulates(k.Name)}
	default:
		return map[string]operation{"sign": c.signs(k.Name, message), "sign-long": c.signs(k.Name, bytes.Repeat(message, 4))}
	}
}

func contextOf(k vault.NewKey) vault.Context {
	if k.Derivation == fsm.DerivationNone {
		return nil
	}
	return vault.Context{"context": "dGVuYW50"}
}

func (c *campaign) encrypts(k vault.NewKey) operation {
	return func(t *testing.T) (fsm.KeyName, error) {
		sealed, err := c.suspect.Crypto.Encrypt(t.Context(), c.Admin, k.Name, vault.Plaintext{Bytes: message, Context: contextOf(k)})
		if err != nil {
			return k.Name, err
		}
		opened, err := c.healthy.Crypto.Decrypt(t.Context(), c.Admin, k.Name, vault.Ciphertext{Bytes: sealed.Bytes, Context: contextOf(k)})
		return k.Name, judged(bytes.Equal(opened.Bytes, message), err)
	}
}

func (c *campaign) decrypts(k vault.NewKey) operation {
	plain := message
	if k.Algorithm.Family() == hsm.FamilyDecrypt {
		plain = message[:32]
	}
	return func(t *testing.T) (fsm.KeyName, error) {
		sealed, err := c.healthy.Crypto.Encrypt(t.Context(), c.Admin, k.Name, vault.Plaintext{Bytes: plain, Context: contextOf(k)})
		noError(t, err)
		opened, err := c.suspect.Crypto.Decrypt(t.Context(), c.Admin, k.Name, vault.Ciphertext{Bytes: sealed.Bytes, Context: contextOf(k)})
		if err != nil {
			return k.Name, err
		}
		return k.Name, judged(bytes.Equal(opened.Bytes, plain), nil)
	}
}

func (c *campaign) macs(name fsm.KeyName) operation {
	return func(t *testing.T) (fsm.KeyName, error) {
		mac, err := c.suspect.Crypto.MAC(t.Context(), c.Admin, name, 0, message)
		if err != nil {
			return name, err
		}
		_, valid, err := c.healthy.Crypto.VerifyMAC(t.Context(), c.Admin, name, 0, message, mac.Bytes, "")
		return name, judged(valid, err)
	}
}

func (c *campaign) verifiesMAC(name fsm.KeyName) operation {
	return func(t *testing.T) (fsm.KeyName, error) {
		mac, err := c.healthy.Crypto.MAC(t.Context(), c.Admin, name, 0, message)
		noError(t, err)
		_, valid, err := c.suspect.Crypto.VerifyMAC(t.Context(), c.Admin, name, 0, message, mac.Bytes, "")
		if err != nil {
			return name, err
		}
		return name, judged(valid, nil)
	}
}

func (c *campaign) signs(name fsm.KeyName, text []byte) operation {
	return func(t *testing.T) (fsm.KeyName, error) {
		in := hsm.SignInput{Message: text}
		signature, err := c.suspect.Crypto.Sign(t.Context(), c.Admin, name, 0, in)
		if err != nil {
			return name, err
		}
		_, valid, err := c.healthy.Crypto.Verify(t.Context(), c.Admin, name, 0, in, signature.Bytes)
		return name, judged(valid, err)
	}
}

func (c *campaign) agrees(k vault.NewKey) operation {
	var peer []byte
	return func(t *testing.T) (fsm.KeyName, error) {
		if peer == nil {
			binding := hsm.Binding{ClusterID: c.ID, KeyID: "peer", Version: 1, Algorithm: k.Algorithm}
			other, err := c.healthy.Token.Generate(t.Context(), binding, false)
			noError(t, err)
			peer = other.Binding.PublicKey
		}
		got, err := c.suspect.Crypto.Agree(t.Context(), c.Admin, k.Name, 0, peer, "")
		if err != nil {
			return k.Name, err
		}
		want, err := c.healthy.Crypto.Agree(t.Context(), c.Admin, k.Name, 0, peer, "")
		return k.Name, judged(bytes.Equal(got.Bytes, want.Bytes), err)
	}
}

func (c *campaign) decapsulates(name fsm.KeyName) operation {
	return func(t *testing.T) (fsm.KeyName, error) {
		want, err := c.healthy.Crypto.Encapsulate(t.Context(), c.Admin, name, 0)
		noError(t, err)
		got, err := c.suspect.Crypto.Decapsulate(t.Context(), c.Admin, name, want.Version, want.Bytes, "")
		if err != nil {
			return name, err
		}
		return name, judged(bytes.Equal(got.Bytes, want.SharedKey), nil)
	}
}

// stores is an operation that has the suspect node generate material for the key that store returns. The healthy node's token must
// open what was stored, and a failure must store nothing.
func (c *campaign) stores(store func(t *testing.T, fresh fsm.KeyName) (fsm.KeyName, error)) operation {
	return func(t *testing.T) (fsm.KeyName, error) {
		before := c.healthy.Replica.State().Tree().Size
		name, err := store(t, fsm.KeyName(fmt.Sprint("new-", c.nextNumber())))
		s := c.healthy.Replica.State()
		if err != nil {
			if s.Tree().Size != before && !errors.Is(err, errWrong) {
				t.Errorf("the log has grown although the node said: %v", err)
			}
			return name, err
		}
		k := s.KeyRecord(name)
		stored := guard.Wrapped(c.ID, *k, k.Versions[len(k.Versions)-1])
		return name, judged(true, guard.Opens(t.Context(), guard.KeysOf(c.healthy.Token), stored))
	}
}

func (c *campaign) creates(k vault.NewKey) operation {
	return c.stores(func(t *testing.T, fresh fsm.KeyName) (fsm.KeyName, error) {
		k.Name = fresh
		_, _, err := c.suspect.Keys.Create(t.Context(), c.Admin, vaulttest.Request(), k)
		return fresh, err
	})
}

func (c *campaign) rotates(name fsm.KeyName) operation {
	return c.stores(func(t *testing.T, _ fsm.KeyName) (fsm.KeyName, error) {
		_, _, err := c.suspect.Keys.Rotate(t.Context(), c.Admin, vaulttest.Request(), name, time.Time{}, false)
		return name, err
	})
}

func (c *campaign) createsObject() operation {
	return c.stores(func(t *testing.T, _ fsm.KeyName) (fsm.KeyName, error) {
		secret := objects.NewObject{Folder: "kmip", Content: fsm.Content{Type: fsm.SymmetricKey, Format: 1, Algorithm: 3, Bits: 256}}
		k, _, err := c.suspect.Objects.Create(t.Context(), c.Admin, vaulttest.Request(), secret)
		if err != nil {
			return "kmip/", err // the node chooses the rest of the name
		}
		_, err = c.healthy.Objects.Fetch(t.Context(), c.Admin, string(k.Name))
		return k.Name, judged(true, err)
	})
}

// exportable is a key that is wrapped under the master's other wrap key.
var exportable = vault.NewKey{Algorithm: hsm.AES256GCM, Exportable: true}
