package p11

import (
	"bytes"
	"crypto"
	"slices"
	"testing"
)

func TestDigests(t *testing.T) {
	p := start(t, nil).open()
	copied := p.call(ckrOK, "C_OpenSession", slot, ckfSerialSession)[0].(uint64)
	listed := p.call(ckrOK, "C_GetMechanismList", slot, uint32(99))[0].([]uint64)
	for number, hash := range map[uint32]crypto.Hash{0x250: crypto.SHA256, 0x260: crypto.SHA384, 0x270: crypto.SHA512} {
		if info := p.call(ckrOK, "C_GetMechanismInfo", slot, int(number)); !slices.Contains(listed, uint64(number)) || info[2] != uint64(0x400) {
			t.Errorf("%v: listed are %x, and its information is %x", hash, listed, info)
		}
		is := func(results []any, of string) {
			t.Helper()
			want := hash.New()
			if want.Write([]byte(of)); !bytes.Equal(results[0].([]byte), want.Sum(nil)) {
				t.Errorf("%v of %q is %x", hash, of, results[0])
			}
		}
		p.call(ckrOK, "C_DigestInit", p.session, number, uint32(absent))
		p.call(ckrOperationActive, "C_DigestInit", p.session, number, uint32(absent))
		if size := p.call(ckrOK, "C_Digest", p.session, array([]byte("abc")), uint32(0))[0]; size != needs(hash.Size()) {
			t.Errorf("%v needs %v", hash, size)
		}
		is(p.call(ckrOK, "C_Digest", p.session, array([]byte("abc")), uint32(64)), "abc")

		p.call(ckrOK, "C_DigestInit", p.session, number, uint32(absent))
		p.call(ckrOK, "C_DigestUpdate", p.session, array([]byte("a")))
		state := p.call(ckrOK, "C_GetOperationState", p.session, uint32(999))[0].([]byte)
		p.call(ckrSavedStateInvalid, "C_SetOperationState", copied, array(state[:20]), 0, 0)
		p.call(ckrOK, "C_SetOperationState", copied, array(state), 0, 0)
		p.call(ckrOK, "C_DigestUpdate", copied, array([]byte("b")))
		is(p.call(ckrOK, "C_DigestFinal", p.session, uint32(64)), "a")
		is(p.call(ckrOK, "C_DigestFinal", copied, uint32(64)), "ab")
	}
	p.call(ckrMechanismInvalid, "C_DigestInit", p.session, uint32(0x220), uint32(absent)) // SHA-1
	p.call(ckrOK, "C_DigestInit", p.session, uint32(0x250), uint32(absent))
	p.call(ckrDeviceMemory, "C_DigestUpdate", p.session, array(make([]byte, maxMessage)))
	p.call(ckrOperationNotInitialized, "C_DigestFinal", p.session, uint32(64))
}
