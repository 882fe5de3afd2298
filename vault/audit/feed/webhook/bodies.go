package webhook

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/ocsf"
	"github.com/conclave-vault/conclave/vault/quote"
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
var markup = strings.NewReplacer("<", "(", ">", ")", "[", "(", "]", ")", "@", "(at)", "`", "'")

// Chat appends an object with one field, "text", of records that are alerts.
func Chat(b []byte, alerts []feed.Record) (body []byte, taken int, err error) {
	plain := func(s string) string { return markup.Replace(quote.Line(s)) }
	var text strings.Builder
	for _, r := range alerts {
		about := fmt.Sprintf("%s, from node %s of cluster %.8s at %s", plain(r.Subject), r.Node, r.Cluster, r.Time.UTC().Format("2006-01-02 15:04 MST"))
		if r.Action == feed.Cleared {
			fmt.Fprintf(&text, "CLEARED: %s\n\n", about)
		} else {
			fmt.Fprintf(&text, "%s: %s\nWhat: %s\nWhy: %s\nNext: %s\n\n", strings.ToUpper(r.Severity), about, plain(r.Reason), plain(r.Detail), plain(r.Next))
		}
		if taken++; text.Len() >= maxChat {
			break
		}
	}
	body, err = json.Marshal(map[string]string{"text": strings.TrimSpace(text.String())})
	return append(b, body...), taken, err
}
