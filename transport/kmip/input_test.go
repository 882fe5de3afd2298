package kmip_test

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/transport/kmip"
	"github.com/conclave-vault/conclave/transport/kmip/kmipclient"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
)

func TestBadMessages(t *testing.T) {
	c := start(t)
	certificate := c.onboard("db", "kmip/db").certificate
	locate := kmipclient.Operation(ttlv.OpLocate)
	deep := ttlv.Structure(ttlv.TagAttribute)
	for range ttlv.MaxDepth {
		deep = ttlv.Structure(ttlv.TagAttribute, deep)
	}
	miscounted := kmipclient.Request(4, locate)
	miscounted.Items = append(miscounted.Items, locate)
	for says, bad := range map[string]struct {
		data   []byte
		closes bool
	}{
		"binary encoding":  {[]byte("POST /km"), true},
		"the limit is":     {binary.BigEndian.AppendUint32([]byte{0x42, 0, 0x78, 1}, kmip.MaxRequest), true},
		"nested":           {kmipclient.Request(4, kmipclient.Operation(ttlv.OpLocate, deep)).Encode(), false},
		"Protocol Version": {ttlv.Structure(ttlv.TagRequestMessage, locate).Encode(), false},
		"Batch Count":      {miscounted.Encode(), false},
		"batch items":      {kmipclient.Request(4, slices.Repeat([]ttlv.Item{locate}, kmip.MaxBatch+1)...).Encode(), false},
		"no Operation":     {kmipclient.Request(4, ttlv.Structure(ttlv.TagBatchItem)).Encode(), false},
	} {
		p := c.dial("n1", certificate)
		response, err := p.Exchange(bad.data)
		c.ok(response, err)
		if said := wantFailure(t, ttlv.InvalidMessage, response.Find(ttlv.TagBatchItem)); !strings.Contains(said, says) {
			t.Errorf("%q is not in %q", says, said)
		}
		if _, err := p.Call(4, ttlv.OpLocate); (err != nil) != bad.closes {
			t.Errorf("%s: the next request: %v", says, err)
		}
	}
}

func TestUnsupportedRequests(t *testing.T) {
	db := start(t).onboard("db", "kmip/db")
	id, key := db.create(), ofType(ttlv.ObjectSymmetricKey)
	const certificate, rsa, pkcs8 uint32 = 1, 4, 4
	db.fails(ttlv.FeatureNotSupported, ttlv.OpRegister, ofType(certificate))
	db.fails(ttlv.FeatureNotSupported, ttlv.OpCreate, key, aes(256, enum("Cryptographic Algorithm", rsa)))
	db.fails(ttlv.FeatureNotSupported, ttlv.OpGet, uid(id), ttlv.Structure(ttlv.TagKeyWrappingSpecification))
	db.fails(ttlv.KeyFormatTypeNotSupported, ttlv.OpGet, uid(id), ttlv.Enumeration(ttlv.TagKeyFormatType, pkcs8))
	db.fails(ttlv.InvalidField, ttlv.OpCreate, key, aes(100))
	db.fails(ttlv.InvalidField, ttlv.OpCreate, key, template())
	db.fails(ttlv.InvalidField, ttlv.OpRegister, key, template())
	db.fails(ttlv.InvalidField, ttlv.OpGet, ttlv.Integer(ttlv.TagUniqueIdentifier, 1))
	db.fails(ttlv.InvalidField, ttlv.OpRevoke, uid(id))
	equal(t, db.locate(), []string{id})
}

// FuzzRequest: whatever a payload holds, the node answers, does not fail inside, and keeps the connection.
func FuzzRequest(f *testing.F) {
	db := start(f).onboard("db", "kmip/db")
	id := uid(db.create(name("k")))
	for op, payload := range map[ttlv.Operation][]ttlv.Item{
		ttlv.OpCreate:          {ofType(ttlv.ObjectSymmetricKey), aes(256, name("k"))},
		ttlv.OpRegister:        {ofType(ttlv.ObjectSecretData), template(name("s")), secretData(1, ttlv.FormatOpaque, []byte("s"))},
		ttlv.OpLocate:          {name("k"), enum("State", active)},
		ttlv.OpGetAttributes:   {},
		ttlv.OpAddAttribute:    {text("x-a", "b")},
		ttlv.OpModifyAttribute: {name("n")},
		ttlv.OpReKey:           {template(name("m"))},
	} {
		f.Add(uint8(op), ttlv.Structure(ttlv.TagRequestPayload, payload...).Content())
	}
	f.Fuzz(func(t *testing.T, op uint8, content []byte) {
		payload, err := ttlv.Compose(ttlv.TagRequestPayload, ttlv.TypeStructure, content)
		if err != nil || len(content) > kmip.MaxRequest/2 {
			return
		}
		if ttlv.Operation(op) != ttlv.OpLocate {
			payload.Items = append(payload.Items, id)
		}
		_, err = db.Call(4, ttlv.Operation(op), payload.Items...)
		if failure, answered := err.(*kmipclient.Failure); err != nil && (!answered || strings.Contains(failure.Message, "internal")) {
			t.Fatal(err)
		}
	})
}
