package advice

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/since"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// CheckProtection notices a node of an earlier release, which stores a class without the settings that it does not know.
func CheckProtection(asked, stored *vaultpb.Class) error {
	fields := asked.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		control := fsm.ControlNamed(field.TextName())
		feature := since.Feature("Class." + control.Name)
		if control.IsNewerThanOldestLevel() && setsControl(asked, field) && !setsControl(stored, field) {
			why := fmt.Sprintf("class %s was stored without %s, which needs release %s on every node, and feature level %d",
				asked.GetName(), control.Name, feature.Release(), control.Level())
			return kind.New(kind.Unsupported, why, map[string]string{kind.MetaTry: "conclave level show"})
		}
	}
	return nil
}

// setsControl reports whether a class has a value in the field. A period of zero is none, because nodes omit it.
func setsControl(c *vaultpb.Class, field protoreflect.FieldDescriptor) bool {
	if name := field.TextName(); fsm.ControlNamed(name).IsPeriod() {
		return classPeriod(c, name) != 0
	}
	return c.ProtoReflect().Has(field)
}
