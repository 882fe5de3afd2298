package webhook

import (
	"time"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/ocsf"
)

// datadogLogs is a request to /api/v2/logs, which takes 1,000 entries of 1 MB each, and 5 MB in all.
var datadogLogs = list{open: "[", separator: ",", close: "]", item: datadogLog, maxBytes: MaxBody, maxItems: 1000}

// Datadog keeps entries dated from 18 hours ago to 2 hours ahead, and its 202 says nothing about others. An hour is left for clock skew.
const datadogPast, datadogFuture = 17 * time.Hour, time.Hour

// datadogLog nests the event, because Datadog would read OCSF's status as a log level. A record outside the window has no timestamp,
// so Datadog dates it on arrival.
func datadogLog(b []byte, r feed.Record) []byte {
	j := feed.JSON(b).Raw(`{"ddsource":"conclave","service":"conclave"`).Text("hostname", r.Node).
		Name("message").Quote(r.Action[:min(len(r.Action), ocsf.MaxText)])
	if age := time.Since(r.Time); -datadogFuture < age && age < datadogPast {
		j = j.Name("timestamp").Int(r.Time.UnixMilli())
	} else {
		j = j.Text("ddtags", "dated_on_arrival:true")
	}
	return append(ocsf.Append(j.Name("ocsf"), r), '}')
}
