package webhook

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/conclave-vault/conclave/vault/audit/feed"
	"github.com/conclave-vault/conclave/vault/audit/feed/ocsf"
)

// bulkLines is a request to the bulk API. Its answer has an item for each record, and maxItems keeps that within maxReceipt.
var bulkLines = list{item: bulkCreate, maxBytes: MaxBody, maxItems: 1000}

// bulkCreate uses the only action that data streams accept. With the record's ID, the index recognises a repeat.
func bulkCreate(b []byte, r feed.Record) []byte {
	j := feed.JSON(b).Raw(`{"create":{`)
	if r.ID != "" {
		j = j.Text("_id", r.Cluster+"/"+r.ID)
	}
	j = ocsf.Append(j.Raw("}}\n"), r)
	reopened := j[:len(j)-1]
	return reopened.Text("@timestamp", r.Time.UTC().Format("2006-01-02T15:04:05.000Z")).Raw("}\n")
}

// bulkReceipt reads the result of each record: the bulk API answers 200 even if it rejects all of them.
func bulkReceipt(answer []byte, n int) *refusal {
	var reply struct {
		Items []struct {
			Create struct {
				Status int
				Error  struct{ Type, Reason string }
			}
		}
	}
	if json.Unmarshal(answer, &reply) != nil || len(reply.Items) != n {
		return &refusal{
			reason: string(answer), advice: "this has no result for each record, so check that the URL ends in /INDEX/_bulk",
		}
	}
	var refused refusal
	for i, item := range reply.Items {
		result := item.Create
		repeat := result.Status == http.StatusConflict && result.Error.Type == "version_conflict_engine_exception"
		if result.Status/100 == 2 || repeat {
			refused.accepted = append(refused.accepted, i)
		} else if refused.reason == "" {
			// A mapping error quotes the record, and callers who may not read the logs can read the node's status.
			reason, _, _ := strings.Cut(result.Error.Reason, ". Preview of field")
			refused.reason = fmt.Sprintf("%d %s: %s", result.Status, result.Error.Type, reason)
		}
	}
	if len(refused.accepted) == n {
		return nil
	}
	refused.advice = fmt.Sprintf("it rejected %d of %d records", n-len(refused.accepted), n)
	return &refused
}
