package fsm

import (
	"fmt"
	"reflect"
	"strconv"
	"sync"

	"github.com/conclave-vault/conclave/internal/suggest"
)

// Everything that is newer than the oldest feature level declares its level where it is defined. For example, at level 3:
//
//	a command or an action   the trait Level3 in its row of the table of actions
//	a stored field           the tag level:"3" beside its number; what the field contains needs no tags
//	a rule                   a constant in levellist.go; it keeps the old behaviour while State.FeatureLevel is lower
//
// A field that is not set is not encoded, so a command or a state without such fields has the bytes that an older release expects.

// Level is the feature level that introduced the action.
func (d *Deed) Level() uint32 {
	switch {
	case d.Has(Level7):
		return 7
	case d.Has(Level6):
		return 6
	case d.Has(Level5):
		return 5
	case d.Has(Level3):
		return 3
	case d.Has(Level2):
		return 2
	}
	return oldestLevel
}

// Admits reports whether the cluster's feature level allows a command: CodeOK, or the refusal that applying it would give. A proposer
// must ask first, because a node of an older release stops at a command or a field that it does not know.
func (s *State) Admits(c Command) Result {
	return needOf(c, DeedOf(c)).or(levelForDestinations(c)).or(s.levelForDeactivation(c)).at(s.FeatureLevel())
}

// Requires is Admits for a feature that is not a command, such as a call between nodes. what names the feature in the refusal.
func (s *State) Requires(level uint32, what string) Result {
	return need{level, what}.at(s.FeatureLevel())
}

// admissibleLevel keeps what belongs to a later level out of the state, whoever proposed it.
func (x *execution) admissibleLevel() error {
	level := x.state.FeatureLevel()
	if c, first := x.entry.Command.(InitCluster); first && !x.state.Initialised() {
		level = c.FeatureLevel
	}
	if r := needOf(x.entry.Command, x.deed).at(level); r.Code != CodeOK {
		return refuse(r.Code, "%s", r.Message)
	}
	return nil
}

// admitsActions refuses a grant that names an action of a later level, with the code of a release that does not know the name.
func (s *State) admitsActions(names []string) error {
	for _, name := range names {
		if r := s.Requires(Action(name).Deed().Level(), name); r.Code != CodeOK {
			return invalid("%s", r.Message)
		}
	}
	return nil
}

// need is a feature level, and the name of what needs it. The zero value needs none.
type need struct {
	level uint32
	what  string
}

// at is the result of asking for it in a cluster at a level.
func (n need) at(level uint32) Result {
	if n.level <= max(level, oldestLevel) {
		return Result{}
	}
	const format = "%s needs feature level %d, and the cluster is at level %d: upgrade every node, then run: %s"
	// A raise to less than ServingLevel would end the rollback, and the cluster would still serve nothing.
	raise := suggest.Command("conclave level raise %d", max(level+1, ServingLevel))
	return Result{Code: CodeUnsupported, Message: fmt.Sprintf(format, n.what, n.level, level, raise)}
}

func (n need) or(other need) need {
	if other.level > n.level {
		return other
	}
	return n
}

// needOf is the highest level that a command needs, by its action or by a field that is set.
func needOf(c Command, d *Deed) need {
	action := need{d.Level(), string(d.Action)}
	if field := needOfValue(reflect.ValueOf(c)); field.level > action.level {
		return need{field.level, fmt.Sprintf("%s with %s", d.Action, field.what)}
	}
	return action
}

// needOfValue is the highest level among the fields that are set in a value, at any depth.
func needOfValue(v reflect.Value) (n need) {
	if !v.IsValid() || !hasLevels(v.Type()) {
		return n
	}
	switch v.Kind() {
	case reflect.Pointer:
		return needOfValue(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			n = n.or(needOfValue(v.Index(i)))
		}
	default:
		for _, f := range levelledFields(v.Type()) {
			value := v.Field(f.index)
			if value.IsZero() || value.Kind() == reflect.Slice && value.Len() == 0 { // it is not encoded
				continue
			}
			n = n.or(f.need).or(needOfValue(value))
		}
	}
	return n
}

// fieldLevel is the level that a field declares; 0 if it declares none.
func fieldLevel(f reflect.StructField) uint32 {
	tag, declared := f.Tag.Lookup("level")
	if !declared {
		return 0
	}
	return uint32(must(strconv.ParseUint(tag, 10, 32)))
}

// levelledField is a field that declares a level, or contains one that does.
type levelledField struct {
	index int
	need  need
}

// levelTypes caches levelledFields, so that a command without such fields costs one lookup.
var levelTypes sync.Map

// hasLevels reports whether a type has a field that declares a level, at any depth.
func hasLevels(t reflect.Type) bool { return len(levelledFields(t)) > 0 }

// levelledFields returns those of a struct, or of the struct in a pointer, slice or array. No stored type contains itself.
func levelledFields(t reflect.Type) (fields []levelledField) {
	if cached, known := levelTypes.Load(t); known {
		return cached.([]levelledField)
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array:
		fields = levelledFields(t.Elem())
	case reflect.Struct:
		for f := range t.Fields() {
			if level := fieldLevel(f); level != 0 || hasLevels(f.Type) {
				fields = append(fields, levelledField{f.Index[0], need{level, t.Name() + "." + f.Name}})
			}
		}
	}
	levelTypes.Store(t, fields)
	return fields
}
