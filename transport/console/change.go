package console

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// keyChange is a change that the console offers. Its name is that of the command.
type keyChange struct {
	Name, Label, Does string
	Reason            bool // must be given
	Final             bool // nothing undoes it, so the key's name is typed
	action            vaultpb.KeyAction
	will, did         string // formats for the button and the confirmation; %s stands for the versions
}

func (c keyChange) right() fsm.Action { return fsm.Action("key." + c.Name) }

// changeNamed is for the names in this package's tables.
func changeNamed(name string) keyChange {
	return changes[slices.IndexFunc(changes, func(c keyChange) bool { return c.Name == name })]
}

// rotate is no KeyAction: it needs new material.
const rotate = vaultpb.KeyAction_KEY_ACTION_UNSPECIFIED

var changes = []keyChange{
	{
		Name: "rotate", Label: "Rotate", action: rotate,
		will: "Rotate to %s", did: "Rotated to %s",
		Does: "A new version takes over. Older ones still verify and decrypt.",
	},
	{
		Name: "activate", Label: "Activate", action: vaultpb.KeyAction_KEY_ACTION_ACTIVATE,
		will: "Activate %s", did: "Activated %s",
		Does: "A version that waits becomes active before its date.",
	},
	{
		Name: "suspend", Label: "Suspend", action: vaultpb.KeyAction_KEY_ACTION_SUSPEND, Reason: true,
		will: "Suspend %s", did: "Suspended %s",
		Does: "Its use stops on every node, until somebody resumes it.",
	},
	{
		Name: "resume", Label: "Resume", action: vaultpb.KeyAction_KEY_ACTION_RESUME, Reason: true,
		will: "Resume %s", did: "Resumed %s",
		Does: "The latest suspension ends.",
	},
	{
		Name: "deactivate", Label: "Deactivate", action: vaultpb.KeyAction_KEY_ACTION_DEACTIVATE, Reason: true, Final: true,
		will: "Deactivate %s", did: "Deactivated %s",
		Does: "It permanently stops signing and encrypting.",
	},
	{
		Name: "compromise", Label: "Report a compromise", action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE, Reason: true, Final: true,
		will: "Report the compromise of %s", did: "Reported the compromise of %s",
		Does: "Others may know it, so it stops permanently.",
	},
	{
		Name: "destroy", Label: "Destroy", action: vaultpb.KeyAction_KEY_ACTION_DESTROY, Final: true,
		will: "Schedule destruction of %s", did: "Scheduled the destruction of %s",
		Does: "After the waiting period of its class, it is erased on every node. What it has encrypted is then lost.",
	},
	{
		Name: "cancel-destroy", Label: "Cancel the destruction", action: vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY,
		will: "Cancel destruction of %s", did: "Cancelled the destruction of %s",
		Does: "It is again what it was before: suspended, deactivated or compromised. A deactivated KMIP object becomes usable again.",
	},
	{
		Name: "reopen", Label: "Reopen", action: vaultpb.KeyAction_KEY_ACTION_REOPEN, Reason: true,
		will: "Reopen %s", did: "Reopened %s",
		Does: "A version whose recipient period or key agreement has ended opens its data again, if its class now allows that. " +
			"It stays deactivated.",
	},
}

// anyReason stands in a check for the one that is yet to be typed.
const anyReason = "to be given"

// offer is a change, and what the cluster would answer now.
type offer struct {
	keyChange
	permission
	InUse  string       // why a destruction needs the override; the other fields then assume it
	Needed string       // why it needs the statement that no data needs the versions; likewise
	After  *vaultpb.Key // nil: not known
}

func (v *visit) check(c keyChange, k *vaultpb.Key, req *vaultpb.ChangeKeyRequest) (offer, error) {
	o := offer{keyChange: c}
	if c.action == rotate {
		err := v.checkRotation(&o, k)
		return o, err
	}
	reply, err := v.CheckKeyChange(v.ctx(), req)
	if kind.AwaitsRaise(err) {
		o.Refused = kind.Received(err).Error()
		return o, nil
	}
	if o.InUse = reply.GetNeedsOverride(); o.InUse != "" {
		overriding := proto.CloneOf(req)
		overriding.OverrideInUse = true
		reply, err = v.CheckKeyChange(v.ctx(), overriding)
	} else if o.Needed = reply.GetNeedsUnneeded(); o.Needed != "" {
		declaring := proto.CloneOf(req)
		declaring.Unneeded = true
		reply, err = v.CheckKeyChange(v.ctx(), declaring)
	}
	if o.Refused, o.After = reply.GetRefused(), reply.GetKey(); o.Refused != "" {
		p, err := v.permission(c.right(), k.GetName())
		o.Factor = p.Factor
		return o, err
	}
	o.Needs = approvalsNeeded(reply.GetNeeds())
	return o, err
}

func approvalsNeeded(rules []*vaultpb.Approval) (all []string) {
	for _, rule := range rules {
		needs := fsm.Approval{Quorum: rule.GetQuorum(), Groups: rule.GetGroups(), Passkeys: rule.GetPasskeys()}
		all = append(all, "approval by "+needs.Quota())
	}
	return all
}

// checkRotation cannot try one: that would take an HSM's new key.
func (v *visit) checkRotation(o *offer, k *vaultpb.Key) error {
	p, err := v.permission(o.right(), k.GetName())
	switch o.permission = p; {
	case o.Refused != "":
	case advice.KindOf(k).Rotation == fsm.RotatesNever:
		o.Refused = advice.KindOf(k).WhyNotRotated()
	case advice.KindOf(k).Rotation == fsm.RotatesByHolder:
		o.Refused = "only its public key is here, so its holder rotates it: " +
			suggest.Command("conclave key rotate %s --public-file FILE", k.GetName())
	case k.GetState() == "suspended":
		o.Refused = "it is suspended, and a new version would put it into use again: " +
			suggest.Command("conclave key rotate %s --suspended", k.GetName())
	case strings.HasPrefix(k.GetState(), "destroy"):
		o.Refused = "it is " + k.GetState()
	}
	return err
}

type changeView struct {
	offer
	Key       *vaultpb.Key
	Version   uint32
	Moves     []move
	Warnings  []string
	Funds     string // why the change needs the statement that the funds have been moved
	Halted    bool   // no node could make a new version
	Stops     bool   // somebody would notice
	Findings  []advice.Finding
	Ask       string // the page with the findings, which the form of an urgent change does not wait for
	RequestID string
	Typed     string // the reason
	Here      string // for the way back from the second factor
}

// Button names the act, and the versions that it would change.
func (c changeView) Button() string {
	if c.action == rotate {
		return step{c.keyChange, c.Key.GetName(), nextVersion(c.Key)}.Words()
	}
	return fmt.Sprintf(c.will, versionList(changedVersions(c.Key, c.After, c.Version)))
}

// changedVersions lists the versions that a change has created or changed. Only is the version that it was limited to, or 0.
func changedVersions(before, after *vaultpb.Key, only uint32) (numbers []uint32) {
	if only != 0 {
		return []uint32{only}
	}
	old := map[uint32]*vaultpb.KeyVersion{}
	for _, v := range before.GetVersions() {
		old[v.GetVersion()] = v
	}
	for _, is := range after.GetVersions() {
		was := old[is.GetVersion()]
		sameDates := proto.Equal(is.GetDestroyAt(), was.GetDestroyAt()) &&
			proto.Equal(is.GetCompromisedAt(), was.GetCompromisedAt()) &&
			proto.Equal(is.GetProcessingEndedAt(), was.GetProcessingEndedAt())
		if is.GetState() != was.GetState() || is.GetSuspendedIndex() != was.GetSuspendedIndex() || !sameDates {
			numbers = append(numbers, is.GetVersion())
		}
	}
	return numbers
}

// done says what a change did, from the cluster's answer.
func (c keyChange) done(before, after *vaultpb.Key, only uint32) string {
	if c.action == rotate {
		only = nextVersion(after) - 1
	}
	changed := changedVersions(before, after, only)
	did := fmt.Sprintf(c.did, versionList(changed)) + " of " + before.GetName()
	for _, v := range after.GetVersions() {
		if c.action == vaultpb.KeyAction_KEY_ACTION_DESTROY && v.GetDestroyAt() != nil && slices.Contains(changed, v.GetVersion()) {
			return did + " for " + date(v.GetDestroyAt()) + ". You can cancel it until then."
		}
	}
	return did + "."
}

// move is what becomes of a version.
type move struct {
	From string
	To   *vaultpb.KeyVersion
}

// asked reads which change of which key is meant.
func (v *visit) asked() (keyChange, *vaultpb.ChangeKeyRequest, *vaultpb.Key, error) {
	i := slices.IndexFunc(changes, func(c keyChange) bool { return c.Name == v.get("do") })
	version, err := strconv.ParseUint("0"+v.get("version"), 10, 32)
	if i < 0 || err != nil || version != 0 && changes[i].action == rotate {
		return keyChange{}, nil, nil, kind.New(kind.InvalidArgument, "there is no such change: choose one on the key's page", nil)
	}
	req := &vaultpb.ChangeKeyRequest{RequestId: v.get("id"), Name: v.get("name"), Version: uint32(version), Action: changes[i].action, Reason: v.get("reason")}
	k, err := v.key(req.GetName())
	return changes[i], req, k, err
}

func changePage(v *visit) error { return v.showChange(nil) }

func (v *visit) showChange(problem error) error {
	c, req, k, err := v.asked()
	if err != nil {
		return err
	}
	view := changeView{Key: k, Version: req.GetVersion(), RequestID: newRequestID()}
	view.Here = strings.TrimPrefix(to("change", "name", k.GetName(), "do", c.Name, "version", v.get("version")), Prefix)
	if v.r.Method == http.MethodPost { // a link brings no words into the log
		view.Typed = req.GetReason()
	}
	req.Reason = anyReason
	if view.offer, err = v.check(c, k, req); err != nil {
		return err
	}
	if view.Refused == "" {
		if err := v.consequences(&view, req); err != nil {
			return err
		}
	}
	f := frame{Title: c.Label + ": " + k.GetName(), Section: "keys", Trail: trail(k.GetName())}
	if view.Version != 0 {
		f.Title += ", version " + text(view.Version)
	}
	return v.render("change", f.with(problem), view)
}

// consequences are those that the command line tells.
func (v *visit) consequences(view *changeView, req *vaultpb.ChangeKeyRequest) (err error) {
	for _, was := range view.Key.GetVersions() {
		for _, will := range view.After.GetVersions() {
			if will.GetVersion() == was.GetVersion() && will.GetState() != was.GetState() {
				view.Moves = append(view.Moves, move{was.GetState(), will})
			}
		}
	}
	stops, err := advice.WhatStops(v.ctx(), v, req)
	if err != nil {
		return err
	}
	revoking, err := advice.EndsRevoking(v.ctx(), v, req)
	if err != nil {
		return err
	}
	view.Funds = advice.ChangeStrandsFunds(view.Key, req)
	view.Warnings = slices.DeleteFunc([]string{advice.Lasting(req), stops, revoking}, func(s string) bool { return s == "" })
	if view.action == rotate {
		view.Halted, view.Warnings = v.halted(), afterRotation(view.Key)
	}
	if req.GetAction() == vaultpb.KeyAction_KEY_ACTION_SUSPEND {
		view.Warnings = append(view.Warnings, advice.SuspendsCRLs(v.ctx(), v, req.GetVersion(), view.Key)...)
	}
	view.Stops = view.Final || advice.Urgent(req)
	if advice.Urgent(req) && v.get("dependants") == "" {
		view.Warnings = append(view.Warnings, advice.Copies(view.Key, req.GetVersion(), req.GetAction())...)
		view.Ask = to("change", "name", req.GetName(), "do", view.Name, "version", v.get("version"), "dependants", "show")
	} else if view.Stops {
		q := &vaultpb.ListDependantsRequest{Name: req.GetName(), Version: req.GetVersion()}
		view.Findings = advice.AskDependants(v.ctx(), v, q, advice.KeyPatience).Findings()
		view.Findings = append(advice.StopsMariaDB(v.ctx(), v, req.GetName(), advice.KeyPatience), view.Findings...)
	}
	return nil
}

// afterRotation is what a new version does not settle.
func afterRotation(k *vaultpb.Key) (all []string) {
	if harm := advice.RotationHarm(k, false); harm != "" {
		all = append(all, sentence(harm)+".")
	}
	if k.GetLockdown() != "" {
		all = append(all, "The lockdown suspends the new version, too.")
	}
	return all
}

// change makes one. The form has its request id, so sending it twice does it once.
func change(v *visit) error {
	c, req, k, err := v.asked()
	switch {
	case err != nil:
		return err
	case v.stale(k) != nil:
		return v.showChange(v.stale(k))
	case c.Reason && req.GetReason() == "":
		return v.showChange(kind.New(kind.InvalidArgument, "give a reason: anyone who reads the log later needs it", nil))
	case c.Final && v.get("confirm") != k.GetName():
		return v.showChange(kind.New(kind.InvalidArgument, "what you have typed is not the key's name. Nothing was done", nil))
	case advice.ChangeStrandsFunds(k, req) != "" && v.get("funds") != "moved":
		return v.showChange(kind.New(kind.KeyState, "move the funds first, and suspend the key until you can. Nothing was done", nil))
	}
	var reply *vaultpb.KeyReply
	if c.action == rotate {
		reply, err = v.RotateKey(v.ctx(), &vaultpb.RotateKeyRequest{RequestId: req.GetRequestId(), Name: req.GetName()})
	} else {
		req.OverrideInUse = v.get("override") == "yes"
		req.Unneeded = v.get("unneeded") == "yes"
		reply, err = v.ChangeKey(v.ctx(), req)
	}
	switch {
	case err != nil:
		return v.unfinished(err, k.GetName(), v.showChange)
	case len(reply.GetSamePrivateKey()) > 0:
		return v.render("done", frame{Title: "The same key has other names", Section: "keys"}, reply)
	}
	return v.confirmKey(k, c.done(k, reply.GetKey(), req.GetVersion()))
}

func newRequestID() string { return warrant.NewRequestID(time.Now()) }
