package transit

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

const (
	// maxBatch items, which all have the time of one request.
	maxBatch = 2000
	// partBytes bounds the JSON of the items in one Batch call. The agent sends it over gRPC, whose requests are smaller than ours.
	partBytes = 1 << 20
	// maxResultsBody bounds a request that brings back the results of a batch. The largest batch, which is an agent's, has 4 MiB. Each of its
	// items grows by up to 700 bytes as an RSA ciphertext or signature, and some JSON encoders add a tenth by escaping base64.
	maxResultsBody = 8 << 20
)

// LargerBody returns the limit on the body of a request that decrypts, rewraps or verifies, and 0 for any other request.
func LargerBody(r *http.Request) int {
	path, isVaults := strings.CutPrefix(r.URL.Path, Prefix)
	_, routes := (&request{door: new(door)}).find(path)
	if isVaults && routes != nil && slices.Contains([]string{"key.decrypt", "key.rewrap", "key.verify"}, routes[0].action) {
		return maxResultsBody
	}
	return 0
}

// items are those of the batch, or else the request itself.
func (r *request) items() []*params {
	if !r.has("batch_input") {
		return []*params{r.params}
	}
	if r.batch != nil {
		return r.batch
	}
	switch given := r.values["batch_input"].(type) {
	case plainItems:
		r.batch = r.scratch.batch.take(len(given))
		for i := range given {
			r.batch = append(r.batch, &given[i])
		}
	case []any:
		for _, item := range given[:min(len(given), maxBatch+1)] {
			values, ok := item.(map[string]any)
			if !ok && len(given) <= maxBatch {
				r.refuse("batch_input must be a list of objects")
			}
			r.batch = append(r.batch, newParams(values))
		}
	}
	if len(r.batch) == 0 || len(r.batch) > maxBatch {
		r.refuse("batch_input must be a list of 1 to %d objects", maxBatch)
		r.batch = nil
	} else if r.text("associated_data") != "" || r.text("context") != "" {
		r.refuse("in a batch, each item has its own context and associated_data")
	}
	return r.batch
}

// operation is how a request, or each item of its batch, becomes a call of the API.
type operation[Q, R proto.Message] struct {
	// failed is the HTTP status of a batch in which an item fails.
	failed int
	// decoded: ask puts no string of the body into the request, so nothing refers to the body after a successful call.
	decoded bool
	call    func(context.Context, Q, ...grpc.CallOption) (R, error)
	// ask makes the call's request. It is not sent if that sets the parameters' error.
	ask    func(*params) Q
	answer func(*params, Q, R, error) (result, error)
}

// each answers the request, or each item of its batch. What is wrong with one item stands in its place.
// What is wrong with the caller or the node ends the whole request.
func (o operation[Q, R]) each(ctx context.Context, r *request) (results, error) {
	items, partial := r.items(), int(r.number("partial_failure_response_code"))
	if partial != 0 && (partial < 200 || partial > 599 || partial == http.StatusNoContent || partial == http.StatusNotModified) {
		r.refuse("partial_failure_response_code must be an HTTP status code that allows a body")
	}
	if r.err != nil {
		return results{}, r.err
	}
	if !r.has("batch_input") {
		request := o.ask(r.params)
		if r.err != nil {
			return results{}, r.err
		}
		reply, err := o.call(ctx, request)
		err = r.confirm(reply, err)
		r.scratch.settled = o.decoded && err == nil
		one, err := o.answer(r.params, request, reply, err)
		return results{all: []result{one}}, err
	}
	if err := r.checkNow(ctx); err != nil {
		return results{}, err
	}
	all, good := r.scratch.results.take(len(items)), 0
	for rest := items; len(rest) > 0; rest = items[len(all):] {
		part, requests, replies, err := o.send(ctx, r, rest)
		for i := 0; i < len(part) && err == nil; i++ {
			var one result
			if err = part[i].err; err == nil {
				reply, _ := replies[0].Reply().(R)
				one, err = o.answer(part[i], requests[i], reply, replies[0].Err())
				replies = replies[1:]
			}
			if err == nil {
				good++
			} else if is(err, kind.InvalidArgument, kind.NotVerified, kind.KeyState, kind.NotFound, kind.Unsupported, kind.Budget,
				kind.NeedsApproval) {
				one, err = result{failure: textOf(err)}, nil
			}
			one.reference = part[i].text("reference")
			all = append(all, one)
		}
		if ctx.Err() != nil {
			return results{}, kind.New(kind.Deadline, "the batch has taken too long; send smaller ones", nil)
		}
		if err != nil {
			return results{}, err
		}
	}
	if good < len(items) {
		if r.code = o.failed; good > 0 && partial != 0 {
			r.code = partial
		}
	}
	return results{all, true}, nil
}

// send makes one Batch call for the first part of the items. There is a reply for each item of the part that has no error of its own.
func (o operation[Q, R]) send(ctx context.Context, r *request, items []*params) ([]*params, []Q, []*vaultpb.ItemReply, error) {
	n, size := 0, 0
	for ; n < min(len(items), vaultpb.MaxItems); n++ {
		if size += items[n].size() + len(r.folder) + len(r.name); n > 0 && size > partBytes {
			break
		}
	}
	requests, batch := make([]Q, n), &vaultpb.BatchRequest{Items: make([]*vaultpb.Item, 0, n)}
	for i, p := range items[:n] {
		if requests[i] = o.ask(p); p.err == nil {
			batch.Items = append(batch.Items, vaultpb.NewItem(requests[i]))
		}
	}
	if len(batch.Items) == 0 {
		return items[:n], requests, nil, nil
	}
	reply, err := r.crypto.Batch(ctx, batch)
	if err == nil && len(reply.GetItems()) != len(batch.Items) {
		err = kind.New(kind.Internal, "the node has not answered every item of the batch", nil)
	}
	return items[:n], requests, reply.GetItems(), err
}
