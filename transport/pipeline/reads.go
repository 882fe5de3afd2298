package pipeline

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// recordRead puts a call into the usage log if it was authorized for an action with the trait fsm.Recorded. It is called before anything of the answer leaves.
// After an error nothing may leave.
func (d *door) recordRead(ctx context.Context, method string, message any) error {
	c, ok := ctx.Value(callKey{}).(*call)
	if !ok || d.record == nil || c.asked.Read() == "" {
		return nil
	}
	v := c.visitor
	var authority string
	if v.who.ID.Role() == fsm.RoleForeign {
		authority, _, _ = strings.Cut(v.who.ID.Name(), "/")
	}
	err := d.record.RecordRead(ctx, authority, usage.Entry{
		Action: string(c.asked.Read()), KeyID: fmt.Sprintf("%.*s", maxChoice, subjectOf(message)), Principal: v.name, Credential: v.serial,
		Door: v.door, Address: v.address, RequestID: c.use.RequestID, Reason: path.Base(method) + choices(message),
	})
	if errors.Is(err, usage.ErrReads) {
		return kind.New(kind.Limit, err.Error(), map[string]string{kind.MetaNode: d.node, kind.MetaRetryAfter: "1"})
	}
	return err
}

// choosing are the fields of a request that say what is read. None of them is for a secret, and none changes from page to page.
var choosing = [...]protoreflect.Name{"name", "key", "subject", "prefix", "id", "ceremony_id", "purpose", "node", "actor"}

// maxChoice bounds each of them in a record, in characters. It is that of a key's name.
const maxChoice = 256

// choices says what a request asks for: " key=payments/eu node=n1".
func choices(message any) (text string) {
	m, ok := message.(proto.Message)
	if !ok {
		return ""
	}
	for _, name := range choosing {
		f := m.ProtoReflect().Descriptor().Fields().ByName(name)
		if f == nil || f.Kind() != protoreflect.StringKind || f.IsList() {
			continue
		}
		if value := m.ProtoReflect().Get(f).String(); value != "" && !warrant.LooksLikeToken(value) {
			text += fmt.Sprintf(" %s=%.*s", name, maxChoice, value)
		}
	}
	return text
}

// recordedStream records a read before its first message: a stream may last long, and may never end well.
type recordedStream struct {
	grpc.ServerStream
	door    *door
	method  string
	request any
	begun   bool
}

// RecvMsg implements grpc.ServerStream.
func (s *recordedStream) RecvMsg(m any) error {
	s.request = m
	return s.ServerStream.RecvMsg(m)
}

// SendMsg implements grpc.ServerStream.
func (s *recordedStream) SendMsg(m any) error {
	if !s.begun {
		if err := s.door.recordRead(s.Context(), s.method, s.request); err != nil {
			return err
		}
		s.begun = true
	}
	return s.ServerStream.SendMsg(m)
}
