package client

import (
	"bufio"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"strings"

	"github.com/conclave-vault/conclave/internal/release"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// An encrypted file is: fileMagic ‖ length (2 bytes, big endian) ‖ encrypted data key ‖ chunks.
//
// The chunks follow STREAM (Hoang, Reyhanitabar, Rogaway and Vizár, CRYPTO 2015) with AES-256-GCM. A nonce is the chunk's number (11 bytes, big endian) and a byte
// that is 1 for the last chunk. Each file has its own data key, so no nonce repeats. Only the last chunk is shorter than chunkSize, and it may be empty.
const (
	fileFamily = "conclave-file/"
	fileMagic  = fileFamily + "1\n"
	chunkSize  = 64 << 10
	tagSize    = 16
	// fileContext is added to the context of a data key. Without it, a service that encrypts or decrypts short messages for strangers would let them forge or read files.
	fileContext = "conclave-file"

	// maxMessage is what a node signs or encrypts in one call, and maxCiphertext has room for what it adds.
	maxMessage    = 1 << 20
	maxCiphertext = maxMessage + 4096
)

// FileKey says which key protects a file.
type FileKey struct {
	Name    string            // of an AES-GCM key
	Context map[string]string // authenticated and not stored; at most 31 pairs
	Version uint32            // 0: the primary one to encrypt, the file's own to decrypt; RewrapFile ignores it
	Reason  string            // for a version that is out of use: see vaultpb.DecryptRequest
}

func (k FileKey) dataKeyContext() (map[string]string, error) {
	if _, taken := k.Context[fileContext]; taken {
		return nil, kind.New(kind.InvalidArgument, "the context name "+fileContext+" is reserved; choose another one", nil)
	}
	bound := map[string]string{fileContext: "1"}
	maps.Copy(bound, k.Context)
	return bound, nil
}

// EncryptFile encrypts src of any size to dst, with 64 KiB of memory. It asks the cluster for one data key; the content never leaves this process.
// The reply names key, version and node, and has no ciphertext.
func (c *Client) EncryptFile(ctx context.Context, dst io.Writer, src io.Reader, key FileKey) (*vaultpb.EncryptReply, error) {
	bound, err := key.dataKeyContext()
	if err != nil {
		return nil, err
	}
	made, err := c.GenerateDataKey(ctx, &vaultpb.GenerateDataKeyRequest{Name: key.Name, Version: key.Version, Context: bound})
	if err != nil {
		return nil, err
	}
	defer clear(made.GetPlaintext())
	if _, err := dst.Write(fileHeader(made.GetCiphertext())); err != nil {
		return nil, err
	}
	if err := sealChunks(dst, contextReader{ctx, src}, made.GetPlaintext()); err != nil {
		return nil, err
	}
	return &vaultpb.EncryptReply{Key: made.GetKey(), Version: made.GetVersion(), Algorithm: "aes-256-gcm-stream", Node: made.GetNode(), Index: made.GetIndex()}, nil
}

// DecryptFile decrypts what EncryptFile or Encrypt made; it tells the two apart. The reply has no plaintext.
//
// It writes only authentic bytes, in their order. But it finds damage or a missing end (ErrNotVerified) only when it gets there: after an error, discard what dst received.
func (c *Client) DecryptFile(ctx context.Context, dst io.Writer, src io.Reader, key FileKey) (*vaultpb.DecryptReply, error) {
	f, err := readEnvelope(contextReader{ctx, src}, key)
	if err != nil {
		return nil, err
	}
	reply, err := c.Decrypt(ctx, &vaultpb.DecryptRequest{Name: key.Name, Ciphertext: f.ciphertext, Context: f.context, Version: key.Version, Reason: key.Reason})
	if err != nil {
		return nil, err
	}
	defer clear(reply.GetPlaintext())
	if f.chunks == nil {
		_, err = dst.Write(reply.GetPlaintext())
	} else {
		err = openChunks(dst, f.chunks, reply.GetPlaintext())
	}
	if err != nil {
		return nil, err
	}
	reply.Plaintext = nil
	return reply, nil
}

// RewrapFile moves what EncryptFile or Encrypt made to the primary version of its key. The reply has no ciphertext.
//
// A file keeps its data key, which stays in the node. So the chunks are copied and not checked.
func (c *Client) RewrapFile(ctx context.Context, dst io.Writer, src io.Reader, key FileKey) (*vaultpb.RewrapReply, error) {
	f, err := readEnvelope(contextReader{ctx, src}, key)
	if err != nil {
		return nil, err
	}
	reply, err := c.Rewrap(ctx, &vaultpb.RewrapRequest{Name: key.Name, Ciphertext: f.ciphertext, Context: f.context, Reason: key.Reason})
	if err != nil {
		return nil, err
	}
	if f.chunks == nil {
		_, err = dst.Write(reply.GetCiphertext())
	} else if _, err = dst.Write(fileHeader(reply.GetCiphertext())); err == nil {
		_, err = io.Copy(dst, f.chunks)
	}
	if err != nil {
		return nil, err
	}
	reply.Ciphertext = nil
	return reply, nil
}

func fileHeader(encryptedKey []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte(fileMagic), uint16(len(encryptedKey))), encryptedKey...)
}

// envelope is an input, divided into the cluster's part and ours.
type envelope struct {
	ciphertext []byte
	context    map[string]string
	chunks     io.Reader // nil: the input came from Encrypt, and ciphertext is all of it
}

var errCutOff = fmt.Errorf("the file %w: its end is missing; get a whole copy", ErrNotVerified)

// readEnvelope tells the formats apart by their first bytes.
// A ciphertext of AES-GCM begins with the byte 1 or 2, and one of RSA begins like a file once in 2^112.
func readEnvelope(src io.Reader, key FileKey) (f envelope, err error) {
	in := bufio.NewReaderSize(src, chunkSize)
	head, err := in.Peek(len(fileMagic) + 2)
	switch {
	case err != nil && err != io.EOF:
		return f, err
	case !strings.HasPrefix(string(head), fileFamily):
		f.context = key.Context
		limit := maxCiphertext
		if vaulttext.HasPrefix(head) {
			limit = base64.StdEncoding.EncodedLen(limit)
		}
		if f.ciphertext, err = io.ReadAll(io.LimitReader(in, int64(limit)+1)); len(f.ciphertext) > limit {
			err = fmt.Errorf("the input %w: Conclave did not encrypt it, or its beginning is damaged", ErrNotVerified)
		}
		return f, err
	case err != nil:
		return f, errCutOff
	case !strings.HasPrefix(string(head), fileMagic):
		if err := release.CheckMagic(ErrNotVerified, "the file has format", string(head), fileMagic); err != nil {
			return f, err
		}
		return f, fmt.Errorf("the file %w: its beginning is damaged", ErrNotVerified)
	}
	header := make([]byte, len(head)+int(binary.BigEndian.Uint16(head[len(fileMagic):])))
	if n, err := fill(in, header); err != nil {
		return f, err
	} else if n < len(header) {
		return f, errCutOff
	}
	f.ciphertext, f.chunks = header[len(head):], in
	f.context, err = key.dataKeyContext()
	return f, err
}

func sealChunks(dst io.Writer, src io.Reader, key []byte) error {
	return eachChunk(dst, src, key, chunkSize, func(gcm cipher.AEAD, nonce, chunk []byte) ([]byte, error) {
		return gcm.Seal(chunk[:0], nonce, chunk, nil), nil
	})
}

func openChunks(dst io.Writer, src io.Reader, key []byte) error {
	var good int64
	return eachChunk(dst, src, key, chunkSize+tagSize, func(gcm cipher.AEAD, nonce, chunk []byte) ([]byte, error) {
		if len(chunk) < tagSize {
			return nil, errCutOff
		}
		plain, err := gcm.Open(chunk[:0], nonce, chunk, nil)
		if err != nil {
			return nil, fmt.Errorf("the file %w after %d bytes of plaintext: it was changed or cut off; get another copy", ErrNotVerified, good)
		}
		good += int64(len(plain))
		return plain, nil
	})
}

// eachChunk cuts src into chunks of size bytes, and writes what crypt makes of each. The first short chunk is the last one.
func eachChunk(dst io.Writer, src io.Reader, key []byte, size int, crypt func(gcm cipher.AEAD, nonce, chunk []byte) ([]byte, error)) error {
	block, err := aes.NewCipher(key)
	if err != nil || len(key) != 32 {
		return fmt.Errorf("the file %w: its data key is not an AES-256 key", ErrNotVerified)
	}
	gcm, err := cipher.NewGCM(block)
	if err != nil {
		return err
	}
	buffer, nonce := make([]byte, chunkSize+tagSize), make([]byte, gcm.NonceSize())
	defer clear(buffer)
	for number := uint64(0); ; number++ {
		n, err := fill(src, buffer[:size])
		if err != nil {
			return err
		}
		binary.BigEndian.PutUint64(nonce[3:], number)
		if n < size {
			nonce[11] = 1
		}
		out, err := crypt(gcm, nonce, buffer[:n])
		if err != nil {
			return err
		}
		if _, err := dst.Write(out); err != nil || n < size {
			return err
		}
	}
}

// fill reads until b is full or src ends. io.ReadFull would not do: a download that breaks off also says io.ErrUnexpectedEOF, and must not pass for a whole file.
func fill(src io.Reader, b []byte) (n int, err error) {
	for n < len(b) && err == nil {
		var more int
		more, err = src.Read(b[n:])
		n += more
	}
	if err == io.EOF {
		err = nil
	}
	return n, err
}

// contextReader fails once its context has ended.
type contextReader struct {
	ctx context.Context
	src io.Reader
}

// Read implements io.Reader.
func (r contextReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.src.Read(b)
}
