package client

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/fsm/warrant"
)

// requestIDField is the field that makes a message a write that can be repeated safely.
const requestIDField protoreflect.Name = "request_id"

// NewRequestID makes a request id: a UUIDv7, whose time lets the cluster refuse ids older than its horizon.
func NewRequestID() string { return warrant.NewRequestID(time.Now()) }

// withRequestID returns args, or a copy with a new id where the field is there and empty, and the id that is sent (empty for
// reads).
func withRequestID(args any) (any, string) {
	message, ok := args.(proto.Message)
	if !ok {
		return args, ""
	}
	field := message.ProtoReflect().Descriptor().Fields().ByName(requestIDField)
	if field == nil || field.Kind() != protoreflect.StringKind || field.IsList() {
		return args, ""
	}
	if id := message.ProtoReflect().Get(field).String(); id != "" {
		return args, id
	}
	id := NewRequestID()
	filled := message.ProtoReflect().New().Interface() // a clone of nil would be nil
	proto.Merge(filled, message)
	filled.ProtoReflect().Set(field, protoreflect.ValueOfString(id))
	return filled, id
}
