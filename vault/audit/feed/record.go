package feed

import (
	"fmt"
	"strconv"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/audit/usage"
)

// Type of a record.
type Type string

// Types of records.
const (
	Event   Type = "event"   // of the lifecycle log
	Use     Type = "use"     // of a key
	Refusal Type = "refusal" // of a use, a request or a connection
	Read    Type = "read"    // of logs, certificates or shares
	Notice  Type = "notice"  // about the logs themselves: a start, a gap, a new epoch
	Alert   Type = "alert"   // was raised or cleared
)

// Record is what a receiver gets. Callers choose many of its texts, so a Sink must escape all of them. The manual's page on syslog explains the fields.
type Record struct {
	Type Type `json:"type"`
	// ID is the same whenever a record is sent again; that of an event is the same on all nodes. Notices that are in no log have none.
	ID       string    `json:"id,omitempty"`
	Time     time.Time `json:"time"`
	Cluster  string    `json:"cluster"`
	Node     string    `json:"node"`
	Leaf     *uint64   `json:"leaf,omitempty"`     // in the lifecycle log
	Sequence *uint64   `json:"sequence,omitempty"` // in the node's usage log
	Index    uint64    `json:"index,omitempty"`

	Action     string `json:"action"`
	Outcome    string `json:"outcome,omitempty"`
	Actor      string `json:"actor,omitempty"`
	Credential string `json:"credential,omitempty"`
	Factors    string `json:"factors,omitempty"`
	Door       string `json:"door,omitempty"`
	Address    string `json:"address,omitempty"`
	Subject    string `json:"subject,omitempty"`
	SubjectID  string `json:"subject_id,omitempty"`
	Version    uint32 `json:"version,omitempty"`
	Class      string `json:"class,omitempty"`
	From       string `json:"from,omitempty"`
	To         string `json:"to,omitempty"`
	Bytes      uint64 `json:"bytes,omitempty"`
	Withholds  uint64 `json:"withholds,omitempty"`
	Missing    uint64 `json:"missing,omitempty"`
	Count      uint64 `json:"count,omitempty"`
	RequestID  string `json:"request_id,omitempty"`
	Reason     string `json:"reason,omitempty"`
	Detail     string `json:"detail,omitempty"`
	Severity   string `json:"severity,omitempty"`  // of an alert: critical, warning or notice
	Next       string `json:"next,omitempty"`      // the command that helps with an alert
	Truncated  bool   `json:"truncated,omitempty"` // a Sink shortened a text
}

// Actions of an Alert.
const Raised, Cleared = "alert.raised", "alert.cleared"

// Texts are those fields of which a caller can choose the length.
func (r *Record) Texts() []*string {
	return []*string{&r.Detail, &r.Reason, &r.Subject, &r.SubjectID, &r.Action, &r.Actor, &r.Credential, &r.Factors, &r.Address, &r.RequestID, &r.From, &r.To}
}

func notice(action, format string, args ...any) Record {
	return Record{Type: Notice, Time: time.Now(), Action: action, Reason: fmt.Sprintf(format, args...)}
}

func ofEvent(e fsm.Event, id string) Record {
	return Record{
		Type: Event, ID: id, Time: e.Time.Time(), Leaf: new(e.Leaf), Index: e.Index, Action: string(e.Action), Actor: string(e.Actor), Subject: e.Subject, SubjectID: e.SubjectID,
		Version: uint32(e.Version), From: e.From, To: e.To, RequestID: string(e.RequestID), Reason: e.Reason, Detail: e.Detail,
	}
}

func ofUsage(e *usage.Entry) (r Record) {
	switch e.Kind {
	case usage.KindStart:
		r = notice("node.started", "the node's process started")
	case usage.KindStop:
		r = notice("node.stopped", "the node's process ended in good order")
	case usage.KindCrash:
		r = notice("usage.missing", "the node was killed, crashed or lost power: uses and refusals of its last half second may not be recorded")
	case usage.KindLost:
		r = notice("usage.missing", "uses and refusals from %s until this start were not recorded, because the usage log or its disk was full", e.Since.Format(time.RFC3339))
	case usage.KindGap:
		r = notice("usage.missing", "%d uses and refusals were not recorded, because the usage log or its disk was full", e.Missing)
	case usage.KindHole:
		r = notice("usage.missing", "records %d to %d of the usage log cannot be sent: %s", e.Sequence+1-e.Missing, e.Sequence, e.Reason)
	case usage.KindAlert:
		r = Record{Type: Alert, Action: e.Action, Subject: e.Alert.Name, SubjectID: e.Alert.ID, Severity: e.Alert.Severity, Reason: e.Reason, Detail: e.Alert.Why, Next: e.Alert.Next}
	default:
		r = Record{
			Type: Use, Index: e.Index, Action: e.Action, Outcome: e.Outcome.String(), Actor: e.Principal, Credential: e.Credential, Factors: e.Factors, Door: e.Door, Address: e.Address,
			Subject: e.KeyID, Version: e.Version, Class: e.Class, Bytes: e.Bytes, Withholds: e.Of, RequestID: e.RequestID, Reason: e.Reason,
		}
		if r.Count = e.Uses(); !e.Since.IsZero() {
			r.Detail = "since " + e.Since.Format(time.RFC3339Nano)
		}
		if e.Key != "" {
			r.Subject, r.SubjectID = "key/"+e.Key, e.KeyID
		}
		if e.Outcome == usage.Refused {
			r.Type = Refusal
		}
		if e.Kind == usage.KindRead {
			r.Type = Read
		}
	}
	r.Time, r.Sequence, r.Missing = e.Time, new(e.Sequence), e.Missing
	if e.Boot != "" {
		r.ID = e.Boot + "/" + strconv.FormatUint(e.Sequence, 10)
	}
	return r
}
