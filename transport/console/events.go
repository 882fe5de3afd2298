package console

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// event is an alert about misuse, as one line: who did what with which key, and the remedy.
type event struct {
	*advice.Event
	Did  string // the key's name follows it
	Step remedy
}

// remedy is the step that the alert's command would take. It is either a form of a key, or a restriction of the caller.
type remedy struct {
	Label, Address string

	Does, Will, did string // of a restriction, like the following
	right           fsm.Action
	path            string
	apply           func(v *visit, id, reason string) error
}

// eventWords has a row for each of fsm.MisuseKinds.
var eventWords = map[fsm.MisuseKind]struct{ withKey, alone string }{
	fsm.DecoyTouched:      {"touched the decoy", "touched decoys"},
	fsm.WalletRefused:     {"was refused by the wallet", "was refused by wallets"},
	fsm.DestructionTried:  {"still asks for", "still asks for versions that await destruction"},
	fsm.LimitExhausted:    {"exhausted a limit of", "exhausted limits"},
	fsm.LimitNearlySpent:  {"nearly exhausted a limit of", "nearly exhausted limits"},
	fsm.CompromisedTried:  {"tried the compromised key", "tried compromised keys"},
	fsm.RevokedCredential: {"tried a revoked credential on", "tried a revoked credential"},
}

// eventOf returns nil for an alert that is a condition.
func eventOf(a *vaultpb.Alert) *event {
	facts := advice.EventOf(a)
	if facts == nil {
		return nil
	}
	words := eventWords[fsm.MisuseKind(a.GetName())]
	did := words.withKey
	if facts.Key == "" {
		did = words.alone
	}
	return &event{facts, cmp.Or(did, "raised the alert "+a.GetName()), remedyOf(facts)}
}

// At is the time of the latest attempt.
func (e event) At() *timestamppb.Timestamp { return timestamppb.New(e.Last) }

// Digest ties a form to the remedy that it has shown.
func (e event) Digest() string { return fmt.Sprintf("%x", sha256.Sum256([]byte(e.Step.Will))) }

func remedyOf(e *advice.Event) remedy {
	switch e.Remedy {
	case "suspend-key":
		return remedy{Label: "Suspend key…", Address: to("change", "name", e.Key, "do", "suspend")}
	case "cancel-destruction":
		return remedy{Label: "Cancel destruction…", Address: to("change", "name", e.Key, "do", "cancel-destroy", "version", uint32(e.Version))}
	case "analyse-incident":
		return remedy{Label: "Investigate", Address: to("incident", "name", e.Key)}
	case "deny-caller":
		return denyCaller(e)
	case "revoke-caller":
		return revokeCaller(e)
	default:
		return remedy{Label: "Show the refusals", Address: to("usage", "outcome", "refused")}
	}
}

func denyCaller(e *advice.Event) remedy {
	name, key := who(string(e.Actor)), string(e.Key)
	what := name + " the use of " + key
	return remedy{
		Label: "Deny access…", Address: to("remedy", "event", e.ID), Will: "Deny " + what, did: "Denied " + what + ".",
		Does:  "A deny rule stops this caller from using any version of the key, and any key below its name, until the rule is removed.",
		right: fsm.ActionGrant, path: key,
		apply: func(v *visit, id, reason string) error {
			rule := &vaultpb.Grant{Who: name, Deny: true, Actions: []string{string(fsm.RoleUser)}, Path: key}
			_, err := v.ChangeGrants(v.ctx(), &vaultpb.ChangeGrantsRequest{RequestId: id, Add: []*vaultpb.Grant{rule}, Reason: reason})
			return err
		},
	}
}

func revokeCaller(e *advice.Event) remedy {
	actor, name := e.Actor, who(string(e.Actor))
	r := remedy{Label: "Revoke access…", Address: to("remedy", "event", e.ID)}
	if actor.Role() != fsm.RoleForeign {
		r.Will, r.did = "Revoke all credentials of "+name, "Revoked all credentials of "+name+"."
		r.Does = "Every credential that this identity has stops working on all nodes. This cannot be undone, but you can issue new ones."
		r.right = fsm.ActionOf(fsm.RevokeCertificates{})
		r.apply = func(v *visit, id, reason string) error {
			req := &vaultpb.RevokeCertificateRequest{RequestId: id, Role: string(actor.Role()), Name: actor.Name(), Reason: reason}
			_, err := v.RevokeCertificate(v.ctx(), req)
			return err
		}
	} else {
		r.Will, r.did = "Deny all access to "+name, "Denied all access to "+name+"."
		r.Does = "All nodes refuse this identity, whatever its CA or provider says, until the denial is removed."
		r.right = fsm.ActionOf(fsm.DenyForeign{})
		r.apply = func(v *visit, id, reason string) error {
			authority, identity, _ := strings.Cut(actor.Name(), "/")
			_, err := v.DenyForeign(v.ctx(), &vaultpb.DenyForeignRequest{RequestId: id, Name: authority, Identity: identity, Reason: reason})
			return err
		}
	}
	return r
}

// restrictable finds the open event that the form names, if its remedy restricts the caller.
func (v *visit) restrictable() (event, error) {
	s, err := v.Status(v.ctx(), &vaultpb.StatusRequest{SkipDigests: true})
	if err != nil {
		return event{}, err
	}
	for _, a := range s.GetAlerts() {
		if e := eventOf(a); e != nil && e.ID == v.get("event") && e.Step.apply != nil {
			return *e, nil
		}
	}
	return event{}, kind.New(kind.NotFound, "no such event is open, or you may not see it", nil)
}

type remedyView struct {
	permission
	Cause                   event
	Reason, RequestID, Here string
}

func remedyPage(v *visit) error { return v.showRemedy(nil) }

func (v *visit) showRemedy(problem error) error {
	e, err := v.restrictable()
	if err != nil {
		return err
	}
	view := remedyView{Cause: e, Reason: "alert " + v.get("event"), RequestID: newRequestID()}
	view.Here = strings.TrimPrefix(e.Step.Address, Prefix)
	if v.r.Method == http.MethodPost {
		view.Reason = v.get("reason")
	}
	if view.permission, err = v.permission(e.Step.right, e.Step.path); err != nil {
		return err
	}
	return v.render("remedy", frame{Title: e.Step.Will, Section: "cluster"}.with(problem), view)
}

func applyRemedy(v *visit) error {
	e, err := v.restrictable()
	if err != nil {
		return err
	}
	if v.get("seen") != e.Digest() {
		return v.showRemedy(kind.New(kind.Conflict, "the event has changed since you looked. Nothing was done", nil))
	}
	if err := e.Step.apply(v, v.get("id"), v.get("reason")); err != nil {
		return v.unfinished(err, "", v.showRemedy)
	}
	return v.confirm(Prefix, e.Step.did+" The event stays until you acknowledge it.")
}

// acknowledge closes an event of misuse. Sending the form twice does no harm.
func acknowledge(v *visit) error {
	if _, err := v.AcknowledgeAlert(v.ctx(), &vaultpb.AcknowledgeAlertRequest{RequestId: newRequestID(), Id: v.get("event")}); err != nil {
		return err
	}
	return v.confirm(Prefix, fmt.Sprintf("Acknowledged event %s.", v.get("event")))
}
