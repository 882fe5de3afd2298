package console

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// signOffView is the form that signs off a version, alone or with all earlier ones, or that withdraws its sign-off.
type signOffView struct {
	permission
	Key                     *vaultpb.Key
	Version                 *vaultpb.KeyVersion
	Only                    bool                  // the statement names this version, and so overrules the evidence for it
	Preview                 *vaultpb.SignOffReply // nil for a withdrawal or a refusal
	Findings                []advice.Finding
	Reason, RequestID, Here string
}

// Covered names the versions of the statement.
func (s signOffView) Covered() string { return versionList(s.Preview.GetVersions()) }

// Destructions says when the statement would lead to a destruction.
func (s signOffView) Destructions() []string { return advice.Destructions(s.Preview, true) }

// request is the statement of the form.
func (s signOffView) request() *vaultpb.SignOffRequest {
	if s.Only {
		return &vaultpb.SignOffRequest{Name: s.Key.GetName(), Version: s.Version.GetVersion()}
	}
	return &vaultpb.SignOffRequest{Name: s.Key.GetName(), Below: s.Version.GetVersion() + 1}
}

// Unnamed is the number of other callers whose names the preview lacks.
func (s signOffView) Unnamed() int {
	return int(s.Preview.GetOtherCallerCount()) - len(s.Preview.GetOtherCallers())
}

// signOffPermission asks about a withdrawal, which the same callers may make. For a sign-off, Explain answers only for the grant of
// that name. The answer has no approvals, which only a dry run knows.
func (v *visit) signOffPermission(name string) (permission, error) {
	return v.permission(fsm.ActionWithdrawSignOff, name)
}

// askedSignOff reads which version a form is about.
func (v *visit) askedSignOff(page string) (signOffView, error) {
	k, err := v.key(v.get("name"))
	if err != nil {
		return signOffView{}, err
	}
	i := slices.IndexFunc(k.GetVersions(), func(kv *vaultpb.KeyVersion) bool {
		return text(kv.GetVersion()) == v.get("version") && finishable(k, kv)
	})
	if i < 0 {
		return signOffView{}, kind.New(kind.InvalidArgument,
			"a sign-off is for a version that was replaced and is not destroyed: choose one on the key's page", nil)
	}
	view := signOffView{Key: k, Version: k.GetVersions()[i], Only: v.get("only") == "yes", RequestID: newRequestID()}
	view.Here = strings.TrimPrefix(to(page, "name", k.GetName(), "version", v.get("version"), "only", v.get("only")), Prefix)
	if v.r.Method == http.MethodPost { // a link brings no words into the log
		view.Reason = v.get("reason")
	}
	view.permission, err = v.signOffPermission(k.GetName())
	if err == nil && view.Only && view.Refused == "" {
		view.permission, err = v.permission(fsm.ActionDestroy, k.GetName())
	}
	return view, err
}

func signOffPage(v *visit) error { return v.showSignOff(nil) }

func (v *visit) showSignOff(problem error) error {
	view, err := v.askedSignOff("sign-off")
	if err == nil && view.Refused == "" {
		err = v.previewSignOff(&view)
	}
	if err != nil {
		return err
	}
	name := view.Key.GetName()
	return v.render("signoff", frame{Title: "Sign off: " + name, Section: "keys", Trail: trail(name)}.with(problem), view)
}

func (v *visit) previewSignOff(view *signOffView) error {
	req := view.request()
	req.DryRun = true
	reply, err := v.SignOff(v.ctx(), req)
	if k := kind.Of(err); (k == kind.Unavailable && !kind.AwaitsRaise(err)) || k == kind.Deadline || k == kind.Unauthenticated {
		return err
	} else if err != nil {
		view.Refused = kind.Received(err).Error()
		return nil
	}
	view.Preview = reply
	view.Needs = approvalsNeeded(reply.GetNeeds())
	answer := advice.AskDependants(v.ctx(), v, &vaultpb.ListDependantsRequest{Name: req.GetName()}, advice.KeyPatience)
	answer.Items = slices.DeleteFunc(answer.Items, func(d *vaultpb.VersionDependants) bool {
		return !slices.Contains(reply.GetVersions(), d.GetVersion())
	})
	view.Findings = answer.Findings()
	return nil
}

func signOff(v *visit) error {
	view, err := v.askedSignOff("sign-off")
	if err != nil {
		return err
	}
	k := view.Key
	if err := v.stale(k); err != nil {
		return v.showSignOff(err)
	}
	if v.get("confirm") != "yes" {
		return v.showSignOff(kind.New(kind.InvalidArgument, "tick the box to make the statement. Nothing was done", nil))
	}
	req := view.request()
	req.RequestId = v.get("id")
	req.Reason = view.Reason
	reply, err := v.SignOff(v.ctx(), req)
	if err != nil {
		return v.unfinished(err, k.GetName(), v.showSignOff)
	}
	did := "Nothing was signed off."
	if len(reply.GetVersions()) > 0 {
		did = fmt.Sprintf("Signed off %s of %s.", versionList(reply.GetVersions()), k.GetName())
	}
	for _, clause := range slices.Concat(advice.Skips(reply), advice.Destructions(reply, false)) {
		did += " " + sentence(clause) + "."
	}
	return v.confirmKey(k, did)
}

func withdrawalPage(v *visit) error { return v.showWithdrawal(nil) }

func (v *visit) showWithdrawal(problem error) error {
	view, err := v.askedSignOff("withdraw-sign-off")
	if err != nil {
		return err
	}
	title := "Withdraw a sign-off: "
	if view.Version.GetFinish().GetUndecided() {
		title = "Keep a version: "
	} else if !signedOff(view.Version) {
		view.permission = permission{Refused: "this version has no sign-off to withdraw"}
	}
	name := view.Key.GetName()
	f := frame{Title: title + name, Section: "keys", Trail: trail(name)}
	return v.render("withdrawal", f.with(problem), view)
}

// withdrawSignOff ignores the key's revision, because a withdrawal only keeps data.
func withdrawSignOff(v *visit) error {
	view, err := v.askedSignOff("withdraw-sign-off")
	if err != nil {
		return err
	}
	req := &vaultpb.WithdrawSignOffRequest{
		RequestId: v.get("id"), Name: view.Key.GetName(), Version: view.Version.GetVersion(), Reason: view.Reason,
	}
	reply, err := v.WithdrawSignOff(v.ctx(), req)
	if err != nil {
		return v.unfinished(err, req.GetName(), v.showWithdrawal)
	}
	did := fmt.Sprintf("Withdrew the sign-off of version %d of %s.", req.GetVersion(), req.GetName())
	if view.Version.GetFinish().GetUndecided() {
		did = fmt.Sprintf("Confirmed that version %d of %s stays.", req.GetVersion(), req.GetName())
	}
	for _, kv := range reply.GetKey().GetVersions() {
		if kv.GetVersion() == req.GetVersion() && kv.GetDestroyAt() != nil {
			did += " It will still be destroyed on " + date(kv.GetDestroyAt()) + ", unless you cancel that."
		}
	}
	return v.confirmKey(view.Key, did)
}
