package node

import (
	"bytes"
	"crypto"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing/synctest"

	"github.com/conclave-vault/conclave/cmd/internal/node/logkey"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
)

// thief has all shares, and every token with its PIN. He knows all formats, and uses none of the code that reads them: he goes through the raw bytes of each file, so
// he sees pages that bbolt has freed and snapshots that were never finished. He decrypts without verifying, so half a record is enough for him.
type thief struct {
	w       *world
	master  *hsm.Master
	tokens  []hsm.Token
	logKeys [][]byte
	keys    map[string][]byte // data keys, by their wrapped form; nil: no token opens it
}

// robbed gives a thief the custodians' shares, and the tokens of these processes.
func (w *world) robbed(nodes ...*process) *thief {
	w.t.Helper()
	m, _ := nodes[0].replica.State().Master()
	roster, _ := nodes[0].replica.State().Roster()
	var shares []ceremony.Share
	for _, who := range w.custodians {
		share, err := who.Share(roster)
		w.must(err)
		shares = append(shares, share)
	}
	secret, err := ceremony.Combine(shares, m.Commitments, int(m.Threshold))
	w.must(err)
	th := &thief{w: w, keys: map[string][]byte{}}
	th.master, err = hsm.DeriveMaster(secret, w.clusterID(), m.Generation)
	w.must(err)
	for _, p := range nodes {
		key, err := logkey.Of(p.token, p.membership.Seed.Original)
		w.must(err)
		th.tokens, th.logKeys = append(th.tokens, p.token), append(th.logKeys, slices.Collect(slices.Chunk(key.Marshal(), 32))...)
	}
	return th
}

// eachFile reads all files below some folders, but for the reserve, which is large and never written to.
// It waits until the nodes are idle, because they rename and remove files.
func (w *world) eachFile(dirs []string, visit func(path string, content []byte)) {
	w.t.Helper()
	synctest.Wait()
	for _, dir := range dirs {
		w.must(filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() || d.Name() == "reserve" {
				return err
			}
			content, err := os.ReadFile(path)
			visit(path, content)
			return err
		}))
	}
}

// finds names the files from which he gets the private half of a public key.
func (th *thief) finds(public []byte, dirs ...string) (found []string) {
	th.w.eachFile(dirs, func(path string, content []byte) {
		if slices.ContainsFunc(th.readings(content), func(text []byte) bool { return th.unwraps(text, public) }) {
			found = append(found, path)
		}
	})
	return found
}

// readings are a file as it is, and all that any key makes of it.
func (th *thief) readings(file []byte) [][]byte {
	all := [][]byte{file}
	const header, chunk = 1 + 4 + hsm.WrappedDataKeySize + 4, 64 << 10
	var starts []int
	for at := 0; at+header+24 < len(file); at++ {
		if file[at] == 2 && file[at+1]|file[at+2]|file[at+3] == 0 && file[at+4] != 0 && bytes.Count(file[at+5:][:hsm.WrappedDataKeySize], []byte{0}) < 8 {
			starts = append(starts, at)
		}
	}
	var storage []byte // in one piece, because a key may lie across two chunks of a snapshot
	for i, at := range starts {
		end := min(len(file), at+header+24+chunk)
		if next := slices.IndexFunc(starts[i:], func(s int) bool { return s > at+header+24 && th.dataKey(file[s+5:]) != nil }); next >= 0 {
			end = min(end, starts[i+next])
		}
		if key := th.dataKey(file[at+5:]); key != nil {
			storage = append(storage, th.decrypt(key, file[at+header:end])...)
		}
	}
	all = append(all, storage)
	for _, key := range th.logKeys {
		all = append(all, th.decrypt(key, file)) // a small file, sealed whole
		line := bytes.IndexByte(file, '\n')
		if !bytes.HasPrefix(file, []byte("conclave journal")) && !bytes.HasPrefix(file, []byte("conclave usage")) {
			continue
		}
		for at := line + 1 + 8; at+16 < len(file); {
			data := file[at+16 : min(len(file), at+16+int(binary.BigEndian.Uint32(file[at:])))]
			all = append(all, th.decrypt(key, data[min(len(data), 8):]), th.decrypt(key, data[min(len(data), 1):])) // behind a stamp, or a kind
			at += 16 + len(data) + 32
		}
	}
	return all
}

// dataKey tries every epoch of every token, whatever the record says.
func (th *thief) dataKey(wrapped []byte) []byte {
	wrapped = wrapped[:hsm.WrappedDataKeySize]
	if key, tried := th.keys[string(wrapped)]; tried {
		return key
	}
	th.keys[string(wrapped)] = nil
	for _, t := range th.tokens {
		held, err := t.Storage().StorageEpochs(th.w.ctx())
		th.w.must(err)
		for epoch := range slices.Max(held) {
			if key, err := t.Storage().UnwrapDataKey(th.w.ctx(), epoch+1, wrapped); err == nil {
				th.keys[string(wrapped)] = key
			}
		}
	}
	return th.keys[string(wrapped)]
}

// decrypt runs GCM's counter over salt ‖ nonce ‖ whatever follows.
func (th *thief) decrypt(secret, sealed []byte) []byte {
	if len(sealed) < 24 {
		return nil
	}
	key, err := hkdf.Key(sha256.New, secret, sealed[:12], "conclave/v1/at-rest/seal", 32)
	th.w.must(err)
	block, err := aes.NewCipher(key)
	th.w.must(err)
	text := make([]byte, len(sealed)-24)
	cipher.NewCTR(block, slices.Concat(sealed[12:24], []byte{0, 0, 0, 2})).XORKeyStream(text, sealed[24:])
	return text
}

// unwraps tries the master on every CBOR byte string that has the size of a wrapped key.
func (th *thief) unwraps(text, public []byte) bool {
	for at := 0; at+2 < len(text); at++ {
		size := int(text[at+1])
		if text[at] != 0x58 || size%8 != 0 || size < 48 || at+2+size > len(text) {
			continue
		}
		for _, kek := range [][]byte{th.master.Wrap, th.master.WrapExport} {
			der, err := keywrap.Unwrap(kek, text[at+2:][:size])
			if err != nil {
				continue
			}
			if key, err := x509.ParsePKCS8PrivateKey(der); err == nil {
				if spki, err := x509.MarshalPKIXPublicKey(key.(crypto.Signer).Public()); err == nil && bytes.Equal(spki, public) {
					return true
				}
			}
		}
	}
	return false
}
