package replica

import (
	"fmt"
	"runtime/debug"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/suggest"
)

// Panic describes a panic that was caught.
type Panic struct{ Value, Stack string }

// Catch runs code of the state machine, and returns nil unless it panics. After a panic, the caller must discard any state that the code
// was changing.
func Catch(do func()) (caught *Panic) {
	defer func() {
		if value := recover(); value != nil {
			caught = &Panic{Value: fmt.Sprint(value), Stack: string(debug.Stack())}
		}
	}()
	do()
	return nil
}

// PanicError reports a log entry on which this build panics. The entry must not be skipped, because a repaired build would apply it.
type PanicError struct {
	Panic
	Index uint64
}

func (e *PanicError) Error() string {
	return fmt.Sprintf("this build of Conclave has a bug, and panics on the entry (%s). Install a build that can apply it. "+
		"If there is none and all nodes fail, use %s (conclave help entry-panics)", e.Value,
		suggest.Command("conclave recover --stop-before %d", e.Index))
}

// ApplyTo is Machine.Apply, and returns a *PanicError instead of panicking. The machine must not be used after an error.
func ApplyTo(m *fsm.Machine, index uint64, entry []byte) (result fsm.Result, events []fsm.Event, err error) {
	if caught := Catch(func() { result, events, err = m.Apply(index, entry) }); caught != nil {
		err = &PanicError{Panic: *caught, Index: index}
	}
	return result, events, err
}
