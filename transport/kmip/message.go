package kmip

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/pipeline"
)

// newestMinor is the last version of KMIP 1 that is served.
const newestMinor = 4

// request is a Request Message (§7.1). Its Authentication is ignored: the certificate says who calls.
type request struct {
	minor        uint32 // of the version in which it is answered
	otherVersion bool   // it is in a version that is not served
	maxResponse  int    // bytes
	continuation uint32
	items        []ttlv.Item
}

// parseRequest returns as much of the request as it could read, even with an error, so that the refusal has the client's version.
func parseRequest(data []byte) (*request, error) {
	r := &request{maxResponse: pipeline.MaxReply}
	message, err := ttlv.Decode(data)
	if err != nil {
		return r, fail(ttlv.InvalidMessage, "%v", err)
	}
	header := message.Find(ttlv.TagRequestHeader)
	version := header.Find(ttlv.TagProtocolVersion)
	major, minor := version.Find(ttlv.TagProtocolVersionMajor), version.Find(ttlv.TagProtocolVersionMinor)
	if major.Type != ttlv.TypeInteger || minor.Type != ttlv.TypeInteger {
		return r, fail(ttlv.InvalidMessage, "the request has no header with a Protocol Version")
	}
	if r.minor = minor.Uint32(); major.Uint32() != 1 || r.minor > newestMinor {
		r.minor, r.otherVersion = newestMinor, true
	}
	if size := int32(header.Find(ttlv.TagMaximumResponseSize).Uint32()); size > 0 {
		r.maxResponse = min(r.maxResponse, int(size))
	}
	r.continuation, r.items = header.Find(ttlv.TagBatchErrorContinuation).Uint32(), slices.Collect(message.All(ttlv.TagBatchItem))
	switch count := header.Find(ttlv.TagBatchCount).Uint32(); {
	case len(r.items) == 0 || len(r.items) > MaxBatch:
		return r, fail(ttlv.InvalidMessage, "a request has 1 to %d batch items; this one has %d", MaxBatch, len(r.items))
	case int(count) != len(r.items):
		return r, fail(ttlv.InvalidMessage, "the Batch Count is %d, and the request has %d batch items", count, len(r.items))
	case r.continuation == ttlv.BatchUndo && len(r.items) > 1:
		return r, fail(ttlv.FeatureNotSupported, "a batch cannot be undone: ask for Stop or Continue")
	}
	return r, nil
}

// response makes a Response Message.
func (r *request) response(results ...ttlv.Item) ttlv.Item {
	header := ttlv.Structure(ttlv.TagResponseHeader,
		ttlv.Version(1, r.minor), ttlv.DateTime(ttlv.TagTimeStamp, time.Now()), ttlv.Integer(ttlv.TagBatchCount, uint32(len(results))))
	return ttlv.Structure(ttlv.TagResponseMessage, append([]ttlv.Item{header}, results...)...)
}

// responseOverhead is the size of a response without its results.
var responseOverhead = new(request).response().Size()

// refused is the response to a request of which nothing was done.
func (r *request) refused(err error) ttlv.Item {
	var first ttlv.Item
	if len(r.items) > 0 {
		first = r.items[0]
	}
	return r.response(failureOf(err).result(first))
}

// result makes the Batch Item that answers one, which gives it its operation and its id.
func result(asked ttlv.Item, status uint32, rest ...ttlv.Item) ttlv.Item {
	fields := append(make([]ttlv.Item, 0, 3+len(rest)),
		asked.Find(ttlv.TagOperation), asked.Find(ttlv.TagUniqueBatchItemID), ttlv.Enumeration(ttlv.TagResultStatus, status))
	return ttlv.Structure(ttlv.TagBatchItem, append(fields, rest...)...)
}

// batch is a request that is being carried out.
type batch struct {
	*server
	*request
	placeholder     string   // the ID Placeholder (§4): the object of an operation that names none
	secrets         [][]byte // that the answer holds
	unauthenticated bool
}

func (b *batch) wipe() {
	for _, secret := range b.secrets {
		clear(secret)
	}
}

// run carries the operations out in order, and stops at the first failure unless the client has asked to continue.
func (b *batch) run(ctx context.Context) ttlv.Item {
	results, size := make([]ttlv.Item, 0, len(b.items)), responseOverhead
	for _, asked := range b.items {
		payload, err := b.perform(ctx, asked)
		done := result(asked, ttlv.StatusSuccess, ttlv.Structure(ttlv.TagResponsePayload, payload...))
		if total := size + done.Size(); err == nil && total > b.maxResponse {
			err = fail(ttlv.ResponseTooLarge, "the answer has %d bytes; the limit is %d", total, b.maxResponse)
		}
		if err != nil {
			f := failureOf(err)
			done, b.placeholder, b.unauthenticated = f.result(asked), "", f.reason == ttlv.AuthenticationNotSuccessful
		}
		results, size = append(results, done), size+done.Size()
		if err != nil && (b.continuation != ttlv.BatchContinue || b.unauthenticated) {
			break
		}
	}
	return b.response(results...)
}

func (b *batch) perform(ctx context.Context, asked ttlv.Item) ([]ttlv.Item, error) {
	code := asked.Find(ttlv.TagOperation)
	op := ttlv.Operation(code.Uint32())
	i := slices.IndexFunc(operations, func(o operation) bool { return o.code == op })
	switch {
	case code.Type != ttlv.TypeEnumeration:
		return nil, fail(ttlv.InvalidMessage, "a batch item has no Operation")
	case b.otherVersion && op != ttlv.OpDiscoverVersions:
		return nil, fail(ttlv.FeatureNotSupported, "the protocol version is not supported: use KMIP 1.0 to 1.%d", newestMinor)
	case i < 0:
		return nil, fail(ttlv.OperationNotSupported, "operation 0x%02X is not supported: see conclave help kmip", uint32(op))
	case asked.Find(ttlv.TagMessageExtension, ttlv.TagCriticalityIndicator).Bool():
		return nil, fail(ttlv.FeatureNotSupported, "no critical Message Extension is supported")
	}
	payload := asked.Find(ttlv.TagRequestPayload)
	if err := checkTypes(payload); err != nil {
		return nil, err
	}
	return operations[i].do(b, ctx, payload)
}

// fieldTypes has the fields of payloads whose absence has a meaning, so that one of the wrong type must not pass for absent.
var fieldTypes = map[ttlv.Tag]ttlv.Type{
	ttlv.TagRequestPayload: ttlv.TypeStructure, ttlv.TagTemplateAttribute: ttlv.TypeStructure, ttlv.TagAttribute: ttlv.TypeStructure,
	ttlv.TagUniqueIdentifier: ttlv.TypeText, ttlv.TagAttributeName: ttlv.TypeText, ttlv.TagAttributeIndex: ttlv.TypeInteger,
	ttlv.TagMaximumItems: ttlv.TypeInteger, ttlv.TagOffsetItems: ttlv.TypeInteger, ttlv.TagStorageStatusMask: ttlv.TypeInteger,
	ttlv.TagKeyFormatType: ttlv.TypeEnumeration, ttlv.TagOffset: ttlv.TypeInterval, ttlv.TagCompromiseOccurrenceDate: ttlv.TypeDateTime,
	ttlv.TagCryptographicParameters: ttlv.TypeStructure, ttlv.TagData: ttlv.TypeBytes, ttlv.TagIV: ttlv.TypeBytes,
	ttlv.TagAssociatedData: ttlv.TypeBytes, ttlv.TagAuthenticationTag: ttlv.TypeBytes, ttlv.TagTagLength: ttlv.TypeInteger,
	ttlv.TagRandomIV: ttlv.TypeBoolean, ttlv.TagInitIndicator: ttlv.TypeBoolean, ttlv.TagFinalIndicator: ttlv.TypeBoolean,
}

func checkTypes(item ttlv.Item) error {
	if want, known := fieldTypes[item.Tag]; known && item.Type != want {
		return fail(ttlv.InvalidField, "field %s has type %d, and must have type %d", item.Tag, item.Type, want)
	}
	if item.Tag == ttlv.TagAttributeValue { // a custom attribute may contain anything
		return nil
	}
	for _, child := range item.Items {
		if err := checkTypes(child); err != nil {
			return err
		}
	}
	return nil
}
