package pipeline

import (
	"bytes"
	"fmt"
	"net/http"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/internal/httpbody"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// An empty item of a list takes two bytes on the wire, and a hundred in memory. So the fields of a request are counted before it is decoded.

var errTooManyFields = tooManyFields(maxFields)

func tooManyFields(limit int) error {
	return kind.New(kind.Limit, fmt.Sprintf("the request has more than %d fields and list items; split it into several", limit), nil)
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, into any) error {
	m, ok := into.(proto.Message)
	if !ok || data.Len() <= 2*maxFields {
		return c.CodecV2.Unmarshal(data, into)
	}
	whole := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer whole.Free()
	budget, refusal := maxFields, errTooManyFields
	if _, items := m.(*vaultpb.BatchRequest); items {
		budget, refusal = maxItemFields, tooManyFields(maxItemFields)
	}
	if fieldsLeft(whole.ReadOnlyData(), m.ProtoReflect().Descriptor(), budget) < 0 {
		return refusal
	}
	return proto.Unmarshal(whole.ReadOnlyData(), m)
}

// fieldsLeft takes the fields of a message, and of the messages in it, from a budget. It stops below zero, and at bytes that the decoder will refuse.
func fieldsLeft(wire []byte, of protoreflect.MessageDescriptor, budget int) int {
	for ; len(wire) > 0 && budget >= 0; budget-- {
		number, form, n := protowire.ConsumeTag(wire)
		if n < 0 {
			break
		}
		if form == protowire.StartGroupType { // the API has none, and they nest without a length
			return -1
		}
		size := protowire.ConsumeFieldValue(number, form, wire[n:])
		if size < 0 {
			break
		}
		if f := of.Fields().ByNumber(number); f != nil && f.Message() != nil && form == protowire.BytesType {
			inner, _ := protowire.ConsumeBytes(wire[n:])
			budget = fieldsLeft(inner, f.Message(), budget)
		}
		wire = wire[n+size:]
	}
	return budget
}

// bodyLimit returns the most bytes that a request's body may have.
func (route Route) bodyLimit(r *http.Request) int {
	if small := r.ContentLength >= 0 && r.ContentLength <= 2*maxFields; small || route.LargerBody == nil {
		return maxBody
	}
	return max(maxBody, route.LargerBody(r))
}

// readBody reads a request's JSON of at most limit bytes, and leaves it for the handler. The limit on fields grows with that on bytes.
// Commas in texts are counted too, so there is room for those.
func readBody(r *http.Request, limit int) error {
	read := newBody(int(max(0, min(r.ContentLength, int64(limit)))) + bytes.MinRead)
	if _, err := read.ReadFrom(httpbody.Limit(r.Body, limit)); err != nil {
		return kind.New(kind.InvalidArgument, err.Error(), nil)
	}
	if fields := limit / maxBody * maxFields; bytes.Count(read.Bytes(), []byte(",")) > 2*fields {
		return tooManyFields(fields)
	}
	r.Body = read
	return nil
}

// bodyMemory is what an HTTP request takes while it is answered: its text, what that decodes to, and an answer of the same size.
func bodyMemory(r *http.Request, limit int) int {
	if r.ContentLength < 0 { // it does not say
		return limit
	}
	return 4 * int(min(r.ContentLength, int64(limit)))
}
