package pipeline

import (
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// requestHasNoDate reports whether the request of a method, given by its full name, has no date at any depth. checkDates can skip it then.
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
