package ttlv_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
)

func unhex(t testing.TB, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

var encodings = map[string]ttlv.Item{
	"42000D 02 00000004 00000102 00000000":                 ttlv.Integer(ttlv.TagBatchCount, 258),
	"42005C 05 00000004 0000000A 00000000":                 ttlv.Enumeration(ttlv.TagOperation, ttlv.OpGet),
	"420010 06 00000008 0000000000000001":                  ttlv.Boolean(ttlv.TagBatchOrder, true),
	"420094 07 00000009 616263646566676869 00000000000000": ttlv.Text(ttlv.TagUniqueIdentifier, "abcdefghi"),
	"420043 08 00000000":                                   ttlv.Bytes(ttlv.TagKeyMaterial, nil),
	"420092 09 00000008 0000000000000100":                  ttlv.DateTime(ttlv.TagTimeStamp, time.Unix(256, 0)),
	"420079 01 00000010 42000D 02 00000004 00000001 00000000": ttlv.Structure(ttlv.TagRequestPayload,
		ttlv.Item{}, ttlv.Integer(ttlv.TagBatchCount, 1)),
}

func TestEncodings(t *testing.T) {
	for text, item := range encodings {
		want := unhex(t, text)
		if got := item.Encode(); !bytes.Equal(got, want) || item.Size() != len(want) {
			t.Errorf("%s is encoded as %X, of size %d", text, got, item.Size())
		}
		back, err := ttlv.Decode(want)
		if err != nil || back.Tag != item.Tag || back.Type != item.Type || !bytes.Equal(back.Content(), item.Content()) {
			t.Errorf("%s is decoded as %+v, %v", text, back, err)
		}
	}
}

func nested(depth int) []byte {
	item := ttlv.Structure(ttlv.TagAttribute)
	for range depth - 1 {
		item = ttlv.Structure(ttlv.TagAttribute, item)
	}
	return item.Encode()
}

func TestMalformedItemsAreRefused(t *testing.T) {
	for says, data := range map[string][]byte{
		"inside the header": unhex(t, "42000D 02 0000"),
		"longer than":       unhex(t, "420079 01 FFFFFFFF"),
		"longer than what":  unhex(t, "420094 07 00000001 61"),
		"unknown type":      unhex(t, "42000D 0B 00000000"),
		"its type has 4":    unhex(t, "42000D 02 00000008 0000000000000001"),
		"follow its end":    unhex(t, "420043 08 00000000 00"),
		"nested":            nested(ttlv.MaxDepth + 1),
	} {
		if _, err := ttlv.Decode(data); !errors.Is(err, ttlv.ErrMalformed) || !strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", says, err)
		}
	}
	if _, err := ttlv.Decode(nested(ttlv.MaxDepth)); err != nil {
		t.Error(err)
	}
}

func TestRead(t *testing.T) {
	const limit = 100 << 10
	large := ttlv.Structure(ttlv.TagRequestMessage, ttlv.Bytes(ttlv.TagKeyMaterial, bytes.Repeat([]byte{7}, limit-16))).Encode()
	stream := bytes.NewReader(append(bytes.Clone(large), large...))
	for range 2 {
		if got, err := ttlv.Read(stream, ttlv.TagRequestMessage, limit); err != nil || !bytes.Equal(got, large) {
			t.Fatalf("%d bytes, %v", len(got), err)
		}
	}
	for _, c := range []struct {
		data []byte
		want error
	}{
		{nil, io.EOF}, {large[:8], io.ErrUnexpectedEOF}, {large[:limit-1], io.ErrUnexpectedEOF},
		{[]byte("POST /kmip HTTP/1.1"), ttlv.ErrMalformed}, {unhex(t, "420078 01 FFFFFFFF"), ttlv.ErrTooLarge},
	} {
		if _, err := ttlv.Read(bytes.NewReader(c.data), ttlv.TagRequestMessage, limit); !errors.Is(err, c.want) {
			t.Errorf("%d bytes: %v, want %v", len(c.data), err, c.want)
		}
	}
}

// FuzzDecode: what decodes is encoded to as many bytes, which decode to the same, and no accessor panics.
func FuzzDecode(f *testing.F) {
	for text := range encodings {
		f.Add(unhex(f, text))
	}
	f.Add(nested(ttlv.MaxDepth))
	var visit func(ttlv.Item)
	visit = func(i ttlv.Item) {
		_, _, _, _ = i.Uint32(), i.Bool(), i.Text(), i.Time()
		for _, child := range i.Items {
			visit(child)
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = ttlv.Read(bytes.NewReader(data), ttlv.TagRequestPayload, 1<<10)
		item, err := ttlv.Decode(data)
		if err != nil {
			return
		}
		visit(item)
		again, err := ttlv.Decode(item.Encode())
		if err != nil || item.Size() != len(data) || !bytes.Equal(again.Encode(), item.Encode()) {
			t.Fatalf("%X is encoded as %X: %v", data, item.Encode(), err)
		}
	})
}
