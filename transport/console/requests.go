package console

import (
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice/approval"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// inboxPages bounds what is listed: the cluster keeps fewer requests.
const inboxPages = 20

// historyPause is in seconds.
const historyPause = 3

// request is one that waits for approval, or did.
type request struct {
	*vaultpb.ChangeRequest
	Brief    approval.Brief
	Signed   warrant.Request
	Hash     [32]byte
	Notation string       // of the bytes, RFC 8949 §8
	Key      string       // that it is about; empty: none
	KeyNow   *vaultpb.Key // that key as the node shows it; nil: there is none, or the viewer may not see it
	Yours    bool         // the visitor has asked
	Decides  bool         // the viewer can approve it

	Passkey *passkeyVerdict // nil: the viewer cannot decide it with one

	Reviewing bool    // a verdict leads to the next request
	Review    *review // nil: the page does not mention other requests
}

// Open reports whether it has not ended.
func (r request) Open() bool { return r.GetState() == "waiting" || r.GetState() == "approved" }

// ExpiresWithBlock reports whether the requester must rebuild the transaction after the approval.
func (r request) ExpiresWithBlock() bool { return approval.ExpiresWithBlock(r.ChangeRequest) }

// Creates reports whether the viewer can execute the request here by creating its key.
func (r request) Creates() bool {
	return r.Yours && r.GetState() == "approved" && creationOf(r.Brief.Command) != nil
}

// Rotates reports whether the viewer can execute the request here by rotating its key, as the key's form would.
func (r request) Rotates() bool {
	c, rotates := r.Brief.Command.(fsm.RotateKey)
	fromForm := fsm.RotateKey{Name: c.Name, ID: c.ID, Version: c.Version}
	return r.Yours && r.GetState() == "approved" && rotates && reflect.DeepEqual(c, fromForm)
}

// Executable reports whether the page has a button that executes the request.
func (r request) Executable() bool {
	return r.GetState() == "approved" && (r.Creates() || r.Rotates() || !r.GetRepeat())
}

func (v *visit) requestOf(shown *vaultpb.ChangeRequest) (request, error) {
	b, err := approval.Read(shown, time.Now())
	if err != nil {
		return request{}, err
	}
	signed, command := b.Signed, b.Command
	r := request{ChangeRequest: shown, Brief: b, Signed: signed, Hash: signed.Hash()}
	r.Notation, _ = cbor.Diagnose(signed.Command) // it was decoded
	r.Yours = string(fsm.WhoOf(fsm.Actor(signed.Requester))) == v.session.Who
	r.Decides = r.GetState() == "waiting" && slices.ContainsFunc(r.GetQuorums(), func(q *vaultpb.Quorum) bool { return slices.Contains(q.GetCan(), v.session.Who) })
	r.Key = string(fsm.KeyOf(command))
	return r, nil
}

type inbox struct {
	ForYou, Yours, Others, Ended []request
	All                          bool
}

func (v *visit) inbox(ended bool) (inbox, error) {
	in, q := inbox{All: ended}, &vaultpb.ListRequestsRequest{All: ended, PageSize: 1000}
	if err := v.learnName(); err != nil {
		return in, err
	}
	for n := 0; n == 0 || q.GetPageToken() != ""; n++ {
		page, err := v.ListRequests(v.ctx(), q)
		if err == nil && n == inboxPages {
			err = kind.New(kind.Limit, "there are too many requests for a page", map[string]string{kind.MetaTry: "conclave request list"})
		}
		if err != nil {
			return in, err
		}
		for _, shown := range page.GetItems() {
			switch r, err := v.requestOf(shown); {
			case err != nil: // its own page says why
				in.Others = append(in.Others, request{ChangeRequest: shown, Brief: approval.Brief{Headline: approval.Unreadable}})
			case !r.Open():
				in.Ended = append(in.Ended, r)
			case r.Decides:
				in.ForYou = append(in.ForYou, r)
			case r.Yours:
				in.Yours = append(in.Yours, r)
			default:
				in.Others = append(in.Others, r)
			}
		}
		q.PageToken = page.GetNextPageToken()
	}
	slices.Reverse(in.Ended)
	return in, nil
}

func requestsPage(v *visit) error {
	in, err := v.inbox(v.get("all") != "")
	if err != nil {
		return err
	}
	var forYou []*request
	for i := range in.ForYou {
		r := &in.ForYou[i]
		r.Brief.Reported = slices.DeleteFunc(r.Brief.Reported, func(f approval.Fact) bool { return f.Vague })
		forYou = append(forYou, r)
	}
	return v.render("requests", frame{Title: "Approvals", Section: "requests", Live: true, Slower: v.reportWallets(forYou...)}, in)
}

// reportWallets adds earlier payments and limits to transfers. It returns how much later the page reloads, because the search takes time.
func (v *visit) reportWallets(all ...*request) (slower uint64) {
	v, cancel := v.limited(scanTime)
	defer cancel()
	wallets := approval.NewWallets(v)
	for _, r := range all {
		if wallets.Report(v.ctx(), &r.Brief); r.Brief.Wallet != "" {
			slower = historyPause
		}
	}
	return slower
}

// named is the request whose id the visitor has.
func (v *visit) named() (request, error) {
	if err := v.learnName(); err != nil {
		return request{}, err
	}
	reply, err := v.GetRequest(v.ctx(), &vaultpb.GetRequestRequest{Id: v.get("id")})
	if err != nil {
		return request{}, err
	}
	if reply.GetRequest().GetId() != v.get("id") {
		return request{}, kind.New(kind.NotVerified, "the node shows another request than you asked for: sign nothing, and tell an administrator", nil)
	}
	return v.requestOf(reply.GetRequest())
}

func requestPage(v *visit) error { return v.showRequest(nil) }

func (v *visit) showRequest(problem error) error {
	r, err := v.named()
	if err == nil && r.Key != "" && r.Brief.Wallet == "" {
		if r.KeyNow, err = v.key(r.Key); kind.Of(err) == kind.Denied || kind.Of(err) == kind.NotFound {
			err = nil
		}
	}
	if err == nil {
		r.Passkey, err = v.passkeyVerdict(r)
	}
	if err != nil {
		return err
	}
	f := frame{Title: quote.Line(r.Brief.Headline), Section: "requests", Live: r.Open() && v.r.Method == http.MethodGet}
	f.Slower = v.reportWallets(&r)
	if _, retires := r.Brief.Command.(fsm.RetireVersions); retires { // its report reads a whole folder
		f.Slower = historyPause
	}
	r.Brief.ReportDependants(v.ctx(), v, r.GetId())
	r.Reviewing = v.reviewing()
	f.DoneFirst = r.Reviewing
	if (r.Reviewing || !r.Decides) && !v.liveUpdate() {
		r.Review = v.reviewFrom(r)
	}
	return v.render("request", f.with(problem), r)
}

func decide(v *visit) error {
	r, err := v.named()
	if err != nil {
		return err
	}
	switch do := v.get("do"); {
	case do == "execute" && r.Creates():
		return v.createKey(creationOf(r.Brief.Command), v.showRequest)
	case do == "execute" && r.Rotates():
		reply, err := v.RotateKey(v.ctx(), &vaultpb.RotateKeyRequest{RequestId: newRequestID(), Name: r.Key})
		if err != nil {
			return v.unfinished(err, r.Key, v.showRequest)
		}
		k := reply.GetKey()
		return v.confirmKey(k, changeNamed("rotate").done(k, k, 0))
	case do == "execute":
		_, err = v.ExecuteRequest(v.ctx(), &vaultpb.ExecuteRequestRequest{RequestId: newRequestID(), Id: r.GetId()})
	case do == "withdraw" && r.Yours:
		_, err = v.DecideRequest(v.ctx(), &vaultpb.DecideRequestRequest{RequestId: newRequestID(), Id: r.GetId(), Reason: v.get("reason")})
	case v.local != nil && v.get("hash") != fmt.Sprintf("%x", r.Hash): // an id is too short for this: who makes both requests finds two with the same
		return kind.New(kind.NotVerified, "the node now shows another request than you have read. Nothing was signed: tell an administrator", nil)
	case v.local != nil && (do == "reject" || do == "approve" && v.get("read") != ""):
		_, err = v.local.Decide(v.ctx(), r.ChangeRequest, do == "approve", v.get("reason"))
	case v.local != nil:
		err = kind.New(kind.InvalidArgument, "say that you have read it. Nothing was signed", nil)
	default:
		err = kind.New(kind.InvalidArgument, "a verdict is your signature, and a node does not have your key: "+
			suggest.Command("conclave request approve %s", r.GetId()), nil)
	}
	if err != nil {
		return v.showRequest(err)
	}
	return v.confirmDecision(r, v.get("do"))
}

var decisions = map[string]string{"execute": "Executed", "withdraw": "You withdrew", "approve": "You approved", "reject": "You rejected"}
