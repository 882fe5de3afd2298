package datakey

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
)

func TestARecordOpensOnlyAsItWasSealed(t *testing.T) {
	secret, text, place := [Size]byte{1}, []byte("payments/eu"), []byte("here")
	sealed := New(secret).Seal(nil, text, place)
	later := New(secret) // another process
	if got, err := later.Open(nil, sealed, place); err != nil || !bytes.Equal(got, text) || len(sealed) != len(text)+Overhead || bytes.Contains(sealed, text[:5]) {
		t.Fatalf("%q, %v, from %x", got, err, sealed)
	}
	refused := func(what string, k *Key, sealed, place []byte) {
		t.Helper()
		if _, err := k.Open(nil, sealed, place); !errors.Is(err, ErrOpen) {
			t.Errorf("%s: %v", what, err)
		}
	}
	refused("another place", later, sealed, []byte("there"))
	refused("another key", New([Size]byte{2}), sealed, place)
	for i := range sealed {
		changed := bytes.Clone(sealed)
		changed[i] ^= 1
		refused(fmt.Sprint("byte ", i), later, changed, place)
		refused(fmt.Sprint("cut at ", i), later, sealed[:i], place)
	}
}

// TestSubkeysAreNeverShared: not by two processes on copies of one disk, and not for more records than GCM allows.
func TestSubkeysAreNeverShared(t *testing.T) {
	a, b := New([Size]byte{}), New([Size]byte{})
	first := a.Seal(nil, nil, nil)
	if bytes.Equal(first[:saltSize], b.Seal(nil, nil, nil)[:saltSize]) {
		t.Error("two processes have one subkey")
	}
	if next := a.Seal(nil, nil, nil); !bytes.Equal(first[:saltSize], next[:saltSize]) || bytes.Equal(first[saltSize:][:12], next[saltSize:][:12]) {
		t.Error("the next record has another subkey, or the same nonce")
	}
	a.sealing.Load().seals.Store(sealsPerSubkey - 1)
	last := a.Seal(nil, nil, nil)
	if _, err := b.Open(nil, last, nil); err != nil || bytes.Equal(first[:saltSize], last[:saltSize]) {
		t.Errorf("a subkey that is used up goes on, or %v", err)
	}
}

func TestHashesConfirmNoGuess(t *testing.T) {
	k, other, h := New([Size]byte{1}), New([Size]byte{2}), [32]byte{3}
	masked := k.Mask(7, h)
	for what, x := range map[string][32]byte{"the hash": h, "another position": k.Mask(8, h), "another key": other.Mask(7, h)} {
		if bytes.Equal(x[:16], masked[:16]) || bytes.Equal(x[16:], masked[16:]) {
			t.Errorf("it has a half of %s", what)
		}
	}
	if k.Unmask(7, masked) != h {
		t.Error("it does not come back")
	}
	if tag := k.Tag("a"); tag != New([Size]byte{1}).Tag("a") || tag == k.Tag("b") || tag == other.Tag("a") {
		t.Error("a tag does not depend on exactly name and key")
	}
	if got := fmt.Sprintf("%v %+v %#v", k, k, k); got != "[redacted] [redacted] [redacted]" {
		t.Errorf("printed: %s", got)
	}
}

func TestASecondSecretTakesOverSealing(t *testing.T) {
	first, second, text := [Size]byte{1}, [Size]byte{2}, []byte("text")
	k := New(first)
	k.Extend(second, false)
	before := k.Seal(nil, text, nil)
	k.Extend(second, true)
	k.Extend(second, false) // there is no way back
	after := k.Seal(nil, text, nil)
	changed := bytes.Clone(after)
	changed[len(changed)-1] ^= 1

	both, wrong := New(first), New(first)
	both.Extend(second, false)
	wrong.Extend([Size]byte{3}, false)
	for name, c := range map[string]struct {
		key    *Key
		sealed []byte
		want   error
	}{
		"both secrets, an earlier record": {both, before, nil},
		"both secrets, a later record":    {both, after, nil},
		"both secrets, a changed record":  {both, changed, ErrOpen},
		"the first, an earlier record":    {New(first), before, nil},
		"the first, a later record":       {New(first), after, ErrIncomplete},
		"a wrong second secret":           {wrong, after, ErrOpen},
		"another node's key":              {New([Size]byte{3}), after, ErrOpen},
	} {
		if got, err := c.key.Open(nil, c.sealed, nil); !errors.Is(err, c.want) || err == nil && !bytes.Equal(got, text) {
			t.Errorf("%s: %q, %v; want %v", name, got, err, c.want)
		}
	}
	if k.Tag("a") != New(first).Tag("a") || k.Mask(1, second) != New(first).Mask(1, second) {
		t.Error("tags or masks have changed")
	}
}

func FuzzOpen(f *testing.F) {
	k := New([Size]byte{})
	f.Add(k.Seal(nil, []byte("text"), nil))
	k.Extend([Size]byte{1}, true)
	f.Add(k.Seal(nil, []byte("text"), nil))
	f.Fuzz(func(t *testing.T, sealed []byte) {
		if got, err := k.Open(nil, sealed, nil); err == nil && string(got) != "text" {
			t.Errorf("it opens to %q", got)
		}
	})
}

// Tags are stored in indexes, so they must never change. The value is from Python's hmac module.
func TestATagDoesNotDependOnEarlierOnes(t *testing.T) {
	k := New([Size]byte{1})
	for i := range 3 {
		if tag := k.Tag("a"); tag != 0x9fe3f3cdf7a8bc86 {
			t.Errorf("call %d: the tag is %#x", i, tag)
		}
	}
}
