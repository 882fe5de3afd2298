package webhook

import (
	"encoding/json"
	"strconv"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/ocsf"
)

// splunkEvents is a batch for the HTTP Event Collector. Its max_content_length is 1,000,000 bytes in some installations.
var splunkEvents = list{separator: "\n", close: "\n", item: splunkEvent, maxBytes: 1_000_000}

// splunkEvent names no index, so the token's default applies.
func splunkEvent(b []byte, r feed.Record) []byte {
	b = strconv.AppendFloat(append(b, `{"time":`...), float64(r.Time.UnixMilli())/1000, 'f', 3, 64)
	b = feed.JSON(b).Text("host", r.Node).Raw(`,"source":"conclave","sourcetype":"conclave:ocsf","event":`)
	return append(ocsf.Append(b, r), '}')
}

// The collector's codes for accepted events. The last two also warn that a queue is nearly full.
const splunkSuccess, splunkQueueFilling, splunkAcksFilling = 0, 24, 25

// splunkReceipt does not trust the status alone, because a login page or the health endpoint also answers 200.
func splunkReceipt(answer []byte, _ int) *refusal {
	var reply struct{ Code *int }
	if json.Unmarshal(answer, &reply) == nil && reply.Code != nil {
		switch *reply.Code {
		case splunkSuccess, splunkQueueFilling, splunkAcksFilling:
			return nil
		}
	}
	return &refusal{reason: string(answer), advice: "this is no acknowledgement, so check that the URL ends in /services/collector/event"}
}
