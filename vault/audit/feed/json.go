package feed

import (
	"encoding/json"
	"fmt"
	"strconv"
	"time"
	"unicode/utf16"
)

// JSON is a buffer to which the members of objects are appended, in printable ASCII: nothing in it ends a line, steers a terminal or turns the direction of a text.
// It is here because every use is encoded for every receiver, and reflection costs several times as much. Names are constants, and are not escaped.
type JSON []byte

// Raw appends what is JSON already, such as a bracket.
func (j JSON) Raw(s string) JSON { return append(j, s...) }

// Name begins a member of the object that is open.
func (j JSON) Name(name string) JSON {
	if j[len(j)-1] != '{' {
		j = append(j, ',')
	}
	return append(append(append(j, '"'), name...), '"', ':')
}

// plain are the bytes that stand for themselves in a string.
var plain = func() (is [256]bool) {
	for c := ' '; c <= '~'; c++ {
		is[c] = c != '"' && c != '\\' && c != '<' && c != '>' && c != '&'
	}
	return is
}()

// Quote appends a string. One that needs any escape is left to encoding/json.
func (j JSON) Quote(s string) JSON {
	for i := range len(s) {
		if !plain[s[i]] {
			return j.escape(s)
		}
	}
	return append(append(append(j, '"'), s...), '"')
}

func (j JSON) escape(s string) JSON {
	encoded, _ := json.Marshal(string([]byte(s))) // a string does not fail. The copy lets callers keep s on their stack
	for _, c := range string(encoded) {
		if c <= '~' { // the control characters are escaped already
			j = append(j, byte(c))
			continue
		}
		for _, unit := range utf16.AppendRune(nil, c) {
			j = fmt.Appendf(j, `\u%04x`, unit)
		}
	}
	return j
}

// Int appends a number.
func (j JSON) Int(n int64) JSON { return strconv.AppendInt(j, n, 10) }

// Text appends a member, unless it is empty.
func (j JSON) Text(name, s string) JSON {
	if s == "" {
		return j
	}
	return j.Name(name).Quote(s)
}

// Count appends a member, unless it is 0.
func (j JSON) Count(name string, n uint64) JSON {
	if n == 0 {
		return j
	}
	return j.Place(name, &n)
}

// Place appends a member, unless it is nil.
func (j JSON) Place(name string, n *uint64) JSON {
	if n == nil {
		return j
	}
	return strconv.AppendUint(j.Name(name), *n, 10)
}

// Flag appends a member, unless it is false.
func (j JSON) Flag(name string, is bool) JSON {
	if !is {
		return j
	}
	return j.Name(name).Raw("true")
}

// Record appends a record as its tags say.
func (j JSON) Record(r *Record) JSON {
	j = j.Raw(`{"type":`).Quote(string(r.Type)).Text("id", r.ID)
	j = JSON(r.Time.AppendFormat(j.Raw(`,"time":"`), time.RFC3339Nano)).Raw(`","cluster":`).Quote(r.Cluster).Name("node").Quote(r.Node)
	return j.Place("leaf", r.Leaf).Place("sequence", r.Sequence).Count("index", r.Index).Name("action").Quote(r.Action).Text("outcome", r.Outcome).
		Text("actor", r.Actor).Text("credential", r.Credential).Text("factors", r.Factors).Text("door", r.Door).Text("address", r.Address).
		Text("subject", r.Subject).Text("subject_id", r.SubjectID).Count("version", uint64(r.Version)).Text("class", r.Class).Text("from", r.From).Text("to", r.To).
		Count("bytes", r.Bytes).Count("withholds", r.Withholds).Count("missing", r.Missing).Count("count", r.Count).
		Text("request_id", r.RequestID).Text("reason", r.Reason).
		Text("detail", r.Detail).Text("severity", r.Severity).Text("next", r.Next).Flag("truncated", r.Truncated).Raw("}")
}
