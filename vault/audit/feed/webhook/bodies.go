package webhook

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/ocsf"
)

const (
	// MaxBody is what nginx and many collectors take unless they are told otherwise.
	MaxBody = 1 << 20
	// maxChat is the size at which a message to a chat takes no further alert. Chats cut or refuse texts of some 4000 characters.
	maxChat = 1800
)

// ocsfArray is a JSON array of events.
var ocsfArray = list{open: "[", separator: ",", close: "]", item: ocsf.Append, maxBytes: MaxBody}

// markup is what calls people or hides a link in a chat.
var markup = strings.NewReplacer("<", "(", ">", ")", "[", "(", "]", ")", "`", "'")

// TestAction marks the record of a test message for a chat. It is in no log, and needs only a node and a time.
const TestAction = "alert.test"

// plain makes a text harmless in a chat. It keeps the @ of an email address, so that a suggested command still works.
func plain(text string) string {
	text = markup.Replace(quote.Line(text))
	var b strings.Builder
	for i, r := range text {
		inAddress := alphanumericAt(text, i-1) && alphanumericAt(text, i+1)
		if r == '@' && !inAddress {
			b.WriteString("(at)")
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// alphanumericAt accepts only ASCII, because a chat may take any other letter for the boundary before a mention.
func alphanumericAt(text string, i int) bool {
	if i < 0 || i >= len(text) {
		return false
	}
	c := text[i]
	return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
}

// Chat appends an object with one field, "text", of records that are alerts.
func Chat(b []byte, alerts []feed.Record) (body []byte, taken int, err error) {
	var text strings.Builder
	for _, r := range alerts {
		at := r.Time.UTC().Format("2006-01-02 15:04 MST")
		about := fmt.Sprintf("%s, from node %s of cluster %.8s at %s", plain(r.Subject), r.Node, r.Cluster, at)
		switch r.Action {
		case TestAction:
			fmt.Fprintf(&text, "TEST: node %s can send Conclave's alerts to this chat. Sent at %s.\n\n", r.Node, at)
		case feed.Cleared:
			fmt.Fprintf(&text, "CLEARED: %s\n\n", about)
		default:
			fmt.Fprintf(&text, "%s: %s\nWhat: %s\nWhy: %s\nNext: %s\n\n", strings.ToUpper(r.Severity), about, plain(r.Reason), plain(r.Detail), plain(r.Next))
		}
		if taken++; text.Len() >= maxChat {
			break
		}
	}
	body, err = json.Marshal(map[string]string{"text": strings.TrimSpace(text.String())})
	return append(b, body...), taken, err
}
