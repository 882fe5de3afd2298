package syslog

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-vault/conclave/vault/audit/feed"
)

// MaxMessage is below the 8192 bytes that receivers should take (RFC 5425 §4.3.1), and below rsyslog's 8096. Some receivers split a longer message, and
// a caller could then choose how the second one begins.
const MaxMessage = 8000

// facility is "log audit" (RFC 5424 §6.2.1).
const facility = 13

// severities are warning (4), notice (5) and informational (6).
var severities = map[feed.Type]int64{feed.Alert: 4, feed.Refusal: 4, feed.Notice: 4, feed.Event: 5, feed.Use: 6, feed.Read: 6}

// Append appends a record in the form of RFC 5424: a header with nothing that a caller chose, and the record as JSON. All of it is printable ASCII.
// The longest texts are shortened until it has at most MaxMessage bytes.
func Append(b []byte, r feed.Record) ([]byte, error) {
	for {
		m := append(strconv.AppendInt(append(b, '<'), facility*8+severities[r.Type], 10), ">1 "...)
		m = r.Time.UTC().AppendFormat(m, "2006-01-02T15:04:05.000000Z ")
		m = feed.JSON(m).Raw(r.Node).Raw(" conclave - ").Raw(string(r.Type)).Raw(" - ").Record(&r)
		if len(m)-len(b) <= MaxMessage {
			return m, nil
		}
		var ok bool
		if r, ok = shorter(r); !ok {
			return nil, fmt.Errorf("a record has %d bytes without its texts; the limit is %d", len(m)-len(b), MaxMessage)
		}
	}
}

// shorter takes a quarter off the longest text, if there is any.
func shorter(r feed.Record) (feed.Record, bool) {
	longest := slices.MaxFunc(r.Texts(), func(a, b *string) int { return len(*a) - len(*b) })
	had := *longest != ""
	*longest, r.Truncated = strings.ToValidUTF8((*longest)[:len(*longest)*3/4], ""), true
	return r, had
}
