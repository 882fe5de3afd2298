package kmip

import (
	"slices"
	"testing"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/kmipclient"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
)

func FuzzARequestIsBoundedAndItsRefusalDecodes(f *testing.F) {
	locate := kmipclient.Operation(ttlv.OpLocate)
	named := ttlv.Structure(ttlv.TagBatchItem, append(locate.Items, ttlv.Bytes(ttlv.TagUniqueBatchItemID, []byte("id")))...)
	for _, seed := range []ttlv.Item{
		kmipclient.Request(0, locate),
		kmipclient.Request(newestMinor+1, ttlv.Integer(ttlv.TagMaximumResponseSize, 256), named),
		kmipclient.Request(newestMinor, ttlv.Enumeration(ttlv.TagBatchErrorContinuation, ttlv.BatchContinue), named, locate),
	} {
		if _, err := parseRequest(seed.Encode()); err != nil {
			f.Fatal(err)
		}
		f.Add(seed.Encode())
	}
	f.Add(kmipclient.Request(newestMinor).Encode())
	f.Add(kmipclient.Request(newestMinor, slices.Repeat([]ttlv.Item{ttlv.Structure(ttlv.TagBatchItem)}, MaxBatch+1)...).Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := parseRequest(data)
		if err == nil {
			if len(r.items) < 1 || len(r.items) > MaxBatch || r.maxResponse <= 0 {
				t.Fatalf("a request is accepted with %d items, and %d bytes for its response", len(r.items), r.maxResponse)
			}
			err = kind.New(kind.Sealed, "sealed", nil) // a node may also refuse a valid request
		}
		refusal, err := ttlv.Decode(r.refused(err).Encode())
		if err != nil {
			t.Fatalf("the refusal does not decode: %v", err)
		}
		status := refusal.Find(ttlv.TagBatchItem, ttlv.TagResultStatus).Uint32()
		minor := refusal.Find(ttlv.TagResponseHeader, ttlv.TagProtocolVersion, ttlv.TagProtocolVersionMinor).Uint32()
		if status != ttlv.StatusFailed || minor > newestMinor {
			t.Errorf("the refusal has the status %d and the version 1.%d", status, minor)
		}
	})
}
