package reconcile

import (
	"cmp"
	"context"
	"reflect"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/document"
	"github.com/conclave-vault/conclave/cmd/internal/lookup"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// send makes a change with the reason of this run. Approvers sign the reason, so the cluster opens another request whenever it differs,
// as it does with each commit in a pipeline. If the caller has an earlier request for the same change, send continues that one with its
// own reason, and withdraws the others, so that no approval stays behind for a later run to spend.
func (p *Plan) send(ctx context.Context, send func(reason string) error) error {
	result := send(p.Reason)
	if kind.Of(result) == kind.Conflict { // an earlier step may have outdated an approved request, which is closed now
		result = send(p.Reason)
	}
	opened := awaited(result)
	if opened == "" {
		return result
	}
	same, err := p.sameRequests(ctx, opened)
	if err != nil {
		p.Say("warning: cannot look for an earlier request than %s: %s", opened, document.OneLine(err.Error()))
	}
	var spare []string
	kept := opened
	for i, r := range same {
		if r.id == opened {
			spare = append(spare, idsOf(same[i+1:])...)
			break
		}
		err := send(r.reason)
		if id := awaited(err); id != "" && id != r.id { // r was opened with another credential, which alone can execute it
			spare = append(spare, id)
		} else if kind.Of(err) != kind.Conflict { // else r was outdated, and is closed now
			result, kept, spare = err, r.id, append(spare, idsOf(same[i+1:])...)
			break
		}
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(spare))) {
		if id == kept {
			continue
		}
		withdrawal := &vaultpb.DecideRequestRequest{Id: id, Reason: "request " + kept + " is for the same change"}
		if _, err := p.client.DecideRequest(ctx, withdrawal); err != nil {
			p.Say("warning: request %s is no longer needed, but was not withdrawn: %s", id, document.OneLine(err.Error()))
		}
	}
	return result
}

// awaited returns the request that a refused change waits for, if any.
func awaited(err error) string {
	if kind.Of(err) != kind.NeedsApproval {
		return ""
	}
	return kind.Metadata(err)[kind.MetaRequest]
}

type openRequest struct {
	id, requester, reason string
	change                any // the command without its reason
	approvals             int
}

func idsOf(all []openRequest) (ids []string) {
	for _, r := range all {
		ids = append(ids, r.id)
	}
	return ids
}

// sameRequests lists a request and those of its requester that differ from it only in their reason. The one with the most approvals
// comes first, and among equals the oldest.
func (p *Plan) sameRequests(ctx context.Context, id string) ([]openRequest, error) {
	var all []openRequest
	turn := func(q *vaultpb.ListRequestsRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(ctx, p.client.ListRequests, &vaultpb.ListRequestsRequest{PageSize: lookup.MaxPage}, turn) {
		if err != nil {
			return nil, err
		}
		for _, r := range page.GetItems() {
			command, err := fsm.DecodeCommand(r.GetCommand())
			if err != nil { // it is of a later release, and so not one that this program sends
				continue
			}
			change := reflect.New(reflect.TypeOf(command)).Elem()
			change.Set(reflect.ValueOf(command))
			if field := change.FieldByName("Reason"); field.Kind() == reflect.String {
				reason := field.String()
				field.SetString("")
				all = append(all, openRequest{r.GetId(), r.GetRequester(), reason, change.Interface(), len(r.GetConsents())})
			}
		}
	}
	i := slices.IndexFunc(all, func(r openRequest) bool { return r.id == id })
	if i < 0 {
		return nil, nil
	}
	own := all[i]
	all = slices.DeleteFunc(all, func(r openRequest) bool {
		return r.requester != own.requester || !reflect.DeepEqual(r.change, own.change)
	})
	slices.SortStableFunc(all, func(a, b openRequest) int { return cmp.Compare(b.approvals, a.approvals) })
	return all, nil
}
