package ocsf

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/conclave-vault/conclave/vault/audit/feed"
)

// Version of the schema.
const Version = "1.4.0"

// MaxText bounds each text of a record, in bytes before it is escaped. So an event stays below 1 MiB.
const MaxText = 8 << 10

// enum is a value of one of the schema's enumerations, with its caption.
type enum struct {
	id   int64
	name string
}

// other is the id of what an enumeration lacks. Its caption is then the source's own word.
const other = 99

var (
	baseEvent, detectionFinding, apiActivity = enum{0, "Base Event"}, enum{2004, "Detection Finding"}, enum{6003, "API Activity"}
	categories                               = [...]string{0: "Uncategorized", 2: "Findings", 6: "Application Activity"}

	create, read, update, remove, closed        = enum{1, "Create"}, enum{2, "Read"}, enum{3, "Update"}, enum{4, "Delete"}, enum{3, "Close"}
	informational, low, medium, critical        = enum{1, "Informational"}, enum{2, "Low"}, enum{3, "Medium"}, enum{5, "Critical"}
	success, failure, newFinding, solvedFinding = enum{1, "Success"}, enum{2, "Failure"}, enum{1, "New"}, enum{4, "Resolved"}
)

// activities go by what follows the dot in an action. An action that is not here keeps its own name, as do all uses of keys.
var activities = map[string]enum{
	"create": create, "import": create, "import-public": create, "issue": create,
	"get": read, "list": read,
	"update": update, "change": update, "set-class": update, "rotate": update, "renew": update, "activate": update, "suspend": update, "resume": update,
	"deactivate": update, "compromise": update, "revoke": update,
	"delete": remove, "destroy": remove, "remove": remove,
}

// unknown stands where the schema demands a name and the record has none.
const unknown = "unknown"

// Append appends a record as one JSON object in printable ASCII.
func Append(b []byte, r feed.Record) []byte {
	for _, text := range r.Texts() {
		if len(*text) > MaxText {
			*text, r.Truncated = strings.ToValidUTF8((*text)[:MaxText], ""), true
		}
	}
	action := cmp.Or(r.Action, unknown)
	class, activity, severity, status := classify(&r, action)
	j := feed.JSON(b).Raw(`{"time":`).Int(r.Time.UnixMilli()).
		Raw(`,"category_uid":`).Int(class.id/1000).Raw(`,"category_name":"`).Raw(categories[class.id/1000]).
		Raw(`","class_uid":`).Int(class.id).Raw(`,"class_name":"`).Raw(class.name).
		Raw(`","activity_id":`).Int(activity.id).Text("activity_name", activity.name).
		Raw(`,"type_uid":`).Int(class.id*100+activity.id).Text("type_name", class.name+": "+activity.name).
		Raw(`,"severity_id":`).Int(severity.id).Text("severity", severity.name).
		Count("status_id", uint64(status.id)).Text("status", status.name).Text("status_code", r.Outcome).Text("message", r.Reason).
		Count("count", r.Count).
		Raw(`,"metadata":{"version":"`+Version+`","product":{"name":"Conclave","vendor_name":"Conclave"}`).
		Text("uid", r.ID).Text("tenant_uid", r.Cluster).Text("log_name", string(r.Type)).Text("event_code", action).Raw("}")
	switch class {
	case apiActivity:
		j = call(j, &r, action)
	case detectionFinding:
		j = j.Raw(`,"finding_info":{"uid":`).Quote(r.SubjectID).Text("title", r.Subject).Text("desc", r.Detail).Raw("}")
		if r.Detail = ""; r.Next != "" {
			j = j.Raw(`,"remediation":{"desc":`).Quote(r.Next).Raw("}")
		}
	}
	// What the schema has no place for keeps the names of feed.Record. Its metadata.sequence is too small for ours.
	return j.Raw(`,"unmapped":{"node":`).Quote(r.Node).Place("leaf", r.Leaf).Place("sequence", r.Sequence).Count("index", r.Index).
		Text("factors", r.Factors).Text("door", r.Door).Text("class", r.Class).Text("from", r.From).Text("to", r.To).
		Count("bytes", r.Bytes).Count("withholds", r.Withholds).Count("missing", r.Missing).Text("detail", r.Detail).Flag("truncated", r.Truncated).Raw("}}")
}

func classify(r *feed.Record, action string) (class, activity, severity, status enum) {
	switch {
	case r.Type == feed.Notice:
		return baseEvent, enum{other, action}, low, enum{}
	case r.Type == feed.Alert && r.Action == feed.Cleared:
		return detectionFinding, closed, informational, solvedFinding
	case r.Type == feed.Alert && r.Severity == "critical":
		return detectionFinding, create, critical, newFinding
	case r.Type == feed.Alert && r.Severity == "notice":
		return detectionFinding, create, low, newFinding
	case r.Type == feed.Alert:
		return detectionFinding, create, medium, newFinding
	}
	_, verb, _ := strings.Cut(action, ".")
	activity = cmp.Or(activities[verb], enum{other, action})
	if r.Outcome != "" && r.Outcome != "done" {
		return apiActivity, activity, low, failure
	}
	return apiActivity, activity, informational, success
}

// call appends who did what, from where and to what.
func call(j feed.JSON, r *feed.Record, action string) feed.JSON {
	if j = j.Raw(`,"api":{"operation":`).Quote(action); r.RequestID != "" {
		j = j.Raw(`,"request":{"uid":`).Quote(r.RequestID).Raw("}")
	}
	j = j.Raw(`},"actor":{"user":{"name":`).Quote(cmp.Or(r.Actor, unknown)).Text("credential_uid", r.Credential)
	j = source(j.Raw(`}},"src_endpoint":{`), r.Address).Raw("}")
	if r.Node != "" {
		j = j.Raw(`,"dst_endpoint":{"name":`).Quote(r.Node).Raw("}")
	}
	if r.Subject == "" && r.SubjectID == "" {
		return j
	}
	if j = j.Raw(`,"resources":[{`).Text("name", r.Subject).Text("uid", r.SubjectID); r.Version != 0 {
		j = j.Raw(`,"version":"`).Int(int64(r.Version)).Raw(`"`)
	}
	return j.Raw("}]")
}

// source puts nothing into ip that is no address: a receiver that checks types would refuse the whole batch.
func source(j feed.JSON, address string) feed.JSON {
	from, err := netip.ParseAddrPort(address)
	if err != nil {
		ip, err := netip.ParseAddr(address)
		if err != nil {
			return j.Text("name", cmp.Or(address, unknown))
		}
		from = netip.AddrPortFrom(ip, 0)
	}
	j = from.Addr().Unmap().WithZone("").AppendTo(j.Raw(`"ip":"`))
	return j.Raw(`"`).Count("port", uint64(from.Port()))
}
