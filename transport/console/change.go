package console

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/hsm"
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
}

// rotate is no KeyAction: it needs new material.
const rotate = vaultpb.KeyAction_KEY_ACTION_UNSPECIFIED

var changes = []keyChange{
	{"rotate", "Rotate", "A new version takes over. Older ones still verify and decrypt.", false, false, rotate},
	{"activate", "Activate", "A version that waits becomes active before its date.", false, false, vaultpb.KeyAction_KEY_ACTION_ACTIVATE},
	{"suspend", "Suspend", "Its use stops on every node, until somebody resumes it.", true, false, vaultpb.KeyAction_KEY_ACTION_SUSPEND},
	{"resume", "Resume", "The latest suspension ends.", true, false, vaultpb.KeyAction_KEY_ACTION_RESUME},
	{"deactivate", "Deactivate", "It permanently stops signing and encrypting.", true, true, vaultpb.KeyAction_KEY_ACTION_DEACTIVATE},
	{"compromise", "Report a compromise", "Others may know it, so it stops " +
		"permanently.", true, true, vaultpb.KeyAction_KEY_ACTION_COMPROMISE},
	{"destroy", "Destroy", "After the wait of its class it is erased on every node, and nothing of it is left. What it has encrypted is lost then.", false, true, vaultpb.KeyAction_KEY_ACTION_DESTROY},
	{"cancel-destroy", "Cancel the destruction", "It is again what it was before: suspended, deactivated or compromised. " +
		"A deactivated KMIP object becomes usable again.", false, false, vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY},
}

// anyReason stands in a check for the one that is yet to be typed.
const anyReason = "to be given"

// offer is a change, and what the cluster would answer now.
type offer struct {
	keyChange
	Only    uint32 // the version that it is offered for; 0: the whole key
	Refused string
	InUse   string // why a destruction needs the override; the other fields then assume it
	Factor  bool   // it is refused for want of a second one
	Needs   []string
	After   *vaultpb.Key // nil: not known
}

func (v *visit) check(c keyChange, k *vaultpb.Key, req *vaultpb.ChangeKeyRequest) (offer, error) {
	o := offer{keyChange: c}
	if c.action == rotate {
		err := v.checkRotation(&o, k)
		return o, err
	}
	reply, err := v.CheckKeyChange(v.ctx(), req)
	if o.InUse = reply.GetNeedsOverride(); o.InUse != "" {
		overriding := proto.CloneOf(req)
		overriding.OverrideInUse = true
		reply, err = v.CheckKeyChange(v.ctx(), overriding)
	}
	o.Refused, o.After, o.Factor = reply.GetRefused(), reply.GetKey(), strings.Contains(reply.GetRefused(), fsm.ShowFactor)
	for _, rule := range reply.GetNeeds() {
		needs := fsm.Approval{Quorum: rule.GetQuorum(), Groups: rule.GetGroups(), Passkeys: rule.GetPasskeys()}
		o.Needs = append(o.Needs, "approval by "+needs.Quota())
	}
	return o, err
}

// offerFor checks a change of the whole key. If the key cannot be destroyed as a whole, it offers the oldest version that can be.
// The form lets the visitor choose another.
func (v *visit) offerFor(c keyChange, k *vaultpb.Key) (offer, error) {
	req := &vaultpb.ChangeKeyRequest{Name: k.GetName(), Action: c.action, Reason: anyReason}
	whole, err := v.check(c, k, req)
	i := slices.IndexFunc(k.GetVersions(), func(kv *vaultpb.KeyVersion) bool {
		return fsm.StateNamed(kv.GetState()).Accepts(fsm.ActionDestroy) || advice.AwaitsOfficer(kv.GetState(), kv.GetDestroyAt() != nil)
	})
	if err != nil || c.action != vaultpb.KeyAction_KEY_ACTION_DESTROY || whole.Refused == "" || whole.Factor || i < 0 {
		return whole, err
	}
	req.Version = k.GetVersions()[i].GetVersion()
	one, err := v.check(c, k, req)
	one.Only = req.GetVersion()
	return one, err
}

// checkRotation cannot try one: that would take an HSM's new key.
func (v *visit) checkRotation(o *offer, k *vaultpb.Key) error {
	reply, err := v.Explain(v.ctx(), &vaultpb.ExplainRequest{Action: string(fsm.ActionOf(fsm.RotateKey{})), Path: k.GetName()})
	switch o.Needs = reply.GetNeeds(); {
	case !reply.GetAllowed():
		o.Refused = strings.Join(reply.GetReasons(), "; ")
	case slices.Contains(o.Needs, "a second factor"):
		o.Refused = "its class needs a second factor: " + fsm.ShowFactor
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
	o.Factor = strings.Contains(o.Refused+strings.Join(o.Needs, " "), "second factor")
	return err
}

type changeView struct {
	offer
	Key       *vaultpb.Key
	Version   uint32
	Moves     []move
	Warnings  []string
	Halted    bool // no node could make a new version
	Stops     bool // somebody would notice
	Findings  []advice.Finding
	Ask       string // the page with the findings, which the form of an urgent change does not wait for
	RequestID string
	Typed     string // the reason
	Here      string // for the way back from the second factor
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
	return v.render("change", frame{Title: c.Label + ": " + k.GetName(), Section: "keys"}.with(problem), view)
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
	view.Warnings = slices.DeleteFunc([]string{advice.Lasting(req), stops, revoking}, func(s string) bool { return s == "" })
	if view.action == rotate {
		view.Halted, view.Warnings = v.halted(), afterRotation(view.Key)
	}
	view.Stops = view.Final || advice.Urgent(req)
	if advice.Urgent(req) && v.get("dependants") == "" {
		view.Warnings = append(view.Warnings, advice.Copies(view.Key, req.GetVersion(), req.GetAction())...)
		view.Ask = to("change", "name", req.GetName(), "do", view.Name, "version", v.get("version"), "dependants", "show")
	} else if view.Stops {
		q := &vaultpb.ListDependantsRequest{Name: req.GetName(), Version: req.GetVersion()}
		view.Findings = advice.AskDependants(v.ctx(), v, q, advice.KeyPatience).Findings()
	}
	return nil
}

// afterRotation is what a new version does not settle.
func afterRotation(k *vaultpb.Key) (all []string) {
	if k.GetIssues() == string(fsm.IssuesX509) {
		all = append(all, "The authority goes on issuing with the version that it has, until the new one gets a certificate: conclave help ca")
	} else if hsm.Algorithm(k.GetAlgorithm()).Asymmetric() {
		all = append(all, "Anyone who has the public key needs the new one.")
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
	case v.get("revision") != text(k.GetRevision()):
		return v.showChange(kind.New(kind.Conflict, "the key has changed since you looked, perhaps by this very form. Nothing was done now; this is how it stands", nil))
	case c.Reason && req.GetReason() == "":
		return v.showChange(kind.New(kind.InvalidArgument, "give a reason: anyone who reads the log later needs it", nil))
	case c.Final && v.get("confirm") != k.GetName():
		return v.showChange(kind.New(kind.InvalidArgument, "what you have typed is not the key's name. Nothing was done", nil))
	}
	var reply *vaultpb.KeyReply
	if c.action == rotate {
		reply, err = v.RotateKey(v.ctx(), &vaultpb.RotateKeyRequest{RequestId: req.GetRequestId(), Name: req.GetName()})
	} else {
		req.OverrideInUse = v.get("override") == "yes"
		reply, err = v.ChangeKey(v.ctx(), req)
	}
	switch request := kind.Metadata(err)[kind.MetaRequest]; {
	case request != "":
		return v.redirect(to("request", "id", request))
	case kind.Of(err) == kind.BarrierPending || kind.Of(err) == kind.Deadline || kind.Of(err) == kind.Unavailable: // it may have been done
		return v.render("done", frame{Title: "Not confirmed yet", Section: "keys"}.with(err), &vaultpb.KeyReply{Key: k})
	case err != nil:
		return v.showChange(err)
	case len(reply.GetSamePrivateKey()) > 0:
		return v.render("done", frame{Title: "The same key has other names", Section: "keys"}, reply)
	}
	return v.redirect(to("key", "name", k.GetName()))
}

func newRequestID() string { return warrant.NewRequestID(time.Now()) }
