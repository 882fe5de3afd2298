package pipeline

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// requestHasNoDate reports whether a method's request message has no timestamp field, even in nested messages. checkDates can skip the
// requests of such a method. method is the full gRPC method name.
func requestHasNoDate(method string) bool {
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(method[1:], "/", ".")))
	m, ok := found.(protoreflect.MethodDescriptor)
	return err == nil && ok && !hasDate(m.Input(), map[protoreflect.FullName]bool{})
}

func hasDate(m protoreflect.MessageDescriptor, seen map[protoreflect.FullName]bool) bool {
	if m == nil || seen[m.FullName()] {
		return false
	}
	seen[m.FullName()] = true
	for i := range m.Fields().Len() {
		if hasDate(m.Fields().Get(i).Message(), seen) {
			return true
		}
	}
	return m.FullName() == "google.protobuf.Timestamp"
}
