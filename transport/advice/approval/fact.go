package approval

import (
	"cmp"
	"fmt"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// Fact is one line of a brief. Its value may contain users' text.
type Fact struct {
	Name, Value string
	Warns       bool // an approver should look twice
	Vague       bool // it only says that the node has not told, so a list may leave it out

	addresses [][2]int // where each begins and ends in Value
}

// fact writes typed values for people.
func fact(name string, values ...fsm.Value) Fact {
	f := Fact{Name: name}
	f.write(values...)
	return f
}

// warning is a fact that warns.
func warning(name string, values ...fsm.Value) Fact {
	f := fact(name, values...)
	f.Warns = true
	return f
}

func (f *Fact) write(values ...fsm.Value) {
	for _, value := range values {
		switch v := forPeople(value).(type) {
		case fsm.Phrase:
			f.write(v...)
		case fsm.Address:
			f.addresses = append(f.addresses, [2]int{len(f.Value), len(f.Value) + len(v)})
			f.Value += Checksummed(string(v))
		default:
			f.Value += fsm.FormatValue(v)
		}
	}
}

// forPeople replaces a value that people read in another form than programs. It goes by the type alone, so users' text stays as it is.
func forPeople(value fsm.Value) fsm.Value {
	switch v := value.(type) {
	case fsm.Decimal:
		return plain.Amount(string(v))
	case time.Duration:
		return plain.Duration(v)
	case fsm.Lifetime:
		return fsm.Phrase{time.Duration(v), " after it is issued"}
	case fsm.Time:
		return plain.Time(v.Time())
	case fsm.Action:
		return plain.Action(string(v))
	case fsm.Actor:
		return cmp.Or(string(fsm.WhoOf(v)), string(v))
	case fsm.Rule:
		return grant(v) + v.Conditions()
	case fsm.ChainID:
		if name := chains[uint64(v)]; name != "" {
			return fmt.Sprintf("%s (chain ID %d)", name, v)
		}
	case fsm.Rescuable:
		return "each asset that a rescue can move"
	case fsm.InToken: // see contracts
		return ""
	case fsm.Quotation:
		switch v.Of.(type) {
		case fsm.Decimal, fsm.Address:
			return fsm.Phrase{v.Of}
		}
	case fsm.Bounds:
		var set []fsm.Phrase
		for _, t := range v {
			if _, unset := t.Value.(fsm.Unset); !unset {
				set = append(set, fsm.Phrase{" ", label(t.Name), " ", t.Value})
			}
		}
		return fsm.JoinValues(set, ";")
	case fsm.RulePath:
		steps := make([]fsm.Value, len(v))
		for i, step := range v {
			if steps[i] = label(step.Name); step.Value != nil {
				steps[i] = fsm.Phrase{step.Value, ","}
			}
		}
		return fsm.JoinValues(steps, " ")
	}
	return value
}

// Pieces cuts the value before and after each address, and makes it one printable line. Users' text is never taken for an address.
func (f Fact) Pieces() (all []Piece) {
	between := func(text string) Piece {
		line := quote.Line("." + text + ".") // the dots keep the blanks beside an address
		return Piece{Text: line[1 : len(line)-1]}
	}
	end := 0
	for _, at := range f.addresses {
		all, end = append(all, between(f.Value[end:at[0]]), Grouped(quote.Line(f.Value[at[0]:at[1]]))), at[1]
	}
	return append(all, between(f.Value[end:]))
}
