package webhook

import "github.com/conclave-vault/conclave/vault/audit/feed"

// Format is the protocol of one kind of receiver.
type Format struct {
	// body appends a request for the first records, and returns how many it took: at least one.
	body        func([]byte, []feed.Record) ([]byte, int, error)
	contentType string // empty: application/json
	// scheme precedes a token that names none in the Authorization header.
	scheme string
	// tokenHeader, if set, carries the bare token instead.
	tokenHeader string
	// receipt reads the body of a 2xx answer. It returns nil if all n records were accepted. If receipt is nil, the status is enough.
	receipt func(answer []byte, n int) *refusal
}

// Formats holds every format, by its name in the settings.
var Formats = map[string]Format{
	"ocsf":          {body: ocsfArray.body, scheme: "Bearer"},
	"chat":          {body: Chat, scheme: "Bearer"},
	"splunk":        {body: splunkEvents.body, scheme: "Splunk", receipt: splunkReceipt},
	"elasticsearch": {body: bulkLines.body, contentType: "application/x-ndjson", scheme: "ApiKey", receipt: bulkReceipt},
	"datadog":       {body: datadogLogs.body, tokenHeader: "DD-API-KEY"},
}

// list describes a request body that is a sequence of encoded records.
type list struct {
	open, separator, close string
	item                   func([]byte, feed.Record) []byte
	maxBytes               int
	maxItems               int // 0: no limit
}

func (l list) body(b []byte, records []feed.Record) (body []byte, taken int, err error) {
	body = l.item(append(b, l.open...), records[0])
	for taken = 1; taken < len(records) && taken != l.maxItems; taken++ {
		more := l.item(append(body, l.separator...), records[taken])
		if len(more)-len(b)+len(l.close) > l.maxBytes {
			break
		}
		body = more
	}
	return append(body, l.close...), taken, nil
}
