package usage

import (
	"slices"
	"strings"
	"time"
)

// Filter says which records are wanted. The zero value wants all uses and refusals, and no reads.
type Filter struct {
	Principal string    // only of this identity, or of whoever has its last part: administrator/ada, ada
	Actions   []string  // only these; one that ends in "." stands for all that begin so. They may be reads
	Outcomes  []Outcome // only these
	Until     time.Time // only before then
	Reads     bool      // reads, and nothing else
	Version   uint32    // only of this version; 0: of all
}

// ParseOutcome is the inverse of Outcome.String.
func ParseOutcome(name string) (Outcome, bool) {
	for o := Done; o <= Refused; o++ {
		if o.String() == name {
			return o, true
		}
	}
	return 0, false
}

// wants passes every note of missing records in the time that is asked for: they may have been of any key and anybody.
func (q Query) wants(e Entry) bool {
	switch e.Kind {
	case KindUse, KindDoor, KindRead:
		if !q.chooses(e) {
			return false
		}
	case KindGap, KindLost, KindCrash:
	default:
		return false
	}
	return !e.Time.Before(q.Since) && (q.Until.IsZero() || e.from().Before(q.Until))
}

// from is the beginning of the time that a record tells of.
func (e *Entry) from() time.Time {
	switch {
	case e.Kind == KindGap:
		return e.Time.Add(-alarmEvery - FlushEvery)
	case !e.Since.IsZero():
		return e.Since
	}
	return e.Time
}

// ofAnyKey reports whether the record stands for uses whose keys are not known. See maxSummaries.
func (e *Entry) ofAnyKey() bool {
	return e.Kind == KindGap || e.Kind == KindLost || e.Kind == KindCrash || (e.Count != 0 && e.KeyID == "")
}

// passesVersion reports whether a record may concern the filter's version.
func (f Filter) passesVersion(e *Entry) bool {
	return f.Version == 0 || f.Version == e.Version || e.ofAnyKey()
}

func (q Query) chooses(e Entry) bool {
	read := e.Kind == KindRead
	named := func(a string) bool {
		return a == e.Action || strings.HasSuffix(a, ".") && strings.HasPrefix(e.Action, a)
	}
	return (read == q.Reads || read && len(q.Actions) > 0) && q.passesVersion(&e) &&
		(q.KeyID == "" || e.ofAnyKey() || q.KeyID == e.KeyID || q.KeyName != "" && q.KeyName == e.KeyID) &&
		(q.Principal == "" || q.Principal == e.Principal || strings.HasSuffix(e.Principal, "/"+q.Principal)) &&
		(len(q.Actions) == 0 || slices.ContainsFunc(q.Actions, named)) &&
		(len(q.Outcomes) == 0 || slices.Contains(q.Outcomes, e.Outcome))
}

// asText makes UTF-8 of all texts. Strangers choose some of them, and one bad byte would make a whole page impossible to send.
func (e Entry) asText() Entry {
	for _, s := range []*string{&e.KeyID, &e.Action, &e.Principal, &e.Credential, &e.Address, &e.RequestID, &e.Reason} {
		*s = strings.ToValidUTF8(*s, "?")
	}
	return e
}
