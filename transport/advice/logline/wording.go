package logline

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// describe has a case for each action whose subject and new state do not say enough. testdata/lines.golden shows every action.
func (l *Line) describe() {
	e := l.event
	field := l.fields.Get
	switch e.Action {
	case "certificate.issue", "certificate.bind", "certificate.revoke", "token.create", "token.exchange", "token.login", "token.revoke":
		if l.fields.Has("name") {
			holder := l.who(string(fsm.ShortName(join("/", field("role"), field("name")))))
			l.summary = join(" ", holder, e.To, l.until("not_after"), labelled("with the groups ", field("groups")))
		}
	case "token.renew":
		l.summary = labelled("valid ", l.until("expires"))
	case "passkey.add", "passkey.revoke":
		l.summary = join(" ", l.who(field("who")), e.To, labelled("for the groups ", field("groups")))
	case "group.change":
		l.summary = l.who(field("who")) + " added"
		if e.To == "" {
			l.summary = l.who(field("who")) + " removed"
		}
	case fsm.ActionGrant, "grant.review":
		l.summary = l.rule()
	case "authority.deny":
		identity := l.who(labelled(l.name+"/", field("identity")))
		l.summary = join(" ", identity, labelled("certificate ", field("serial")), e.To)
	case "approval.require", "passkey.address", "authority.distrust":
		if e.To == "" {
			l.summary = labelled("removed ", e.From)
		}
	case "request.open":
		l.summary = join(" ", labelled("asks to ", l.nameAction(field("action"))), labelled("on ", field("key")))
	case "grant.start-review":
		l.addition = labelled("on ", field("path"))

	case "ceremony.appoint":
		l.summary = join(" ", l.each("administrator/", "administrator"), l.each("", "approvers"), "proposed")
	case "ceremony.change":
		l.summary = join(" ", field("purpose"), labelled("for ", l.each("custodian/", "custodians")))
	case "ceremony.commit", "ceremony.reveal", "ceremony.deal", "ceremony.acknowledge", "ceremony.consent", "ceremony.unseal",
		"ceremony.sign-roster", "ceremony.sign-appointment":
		if l.fields.Has("custodian") {
			l.summary = join(", next step ", l.each("custodian/", "custodian"), e.To)
		}
	case "ceremony.abort":
		l.addition = field("purpose")
	case "key.erased", "key.erasure-missing", "master.erased", "master.rewrap":
		l.addition = labelled("on ", l.each("node/", "node"))
	case "node.remove":
		l.addition = labelled("as ", l.fields.Find("stolen").Text)
	case "cluster.epoch":
		l.summary = join(" ", "epoch", e.To, labelled("on ", l.each("node/", "node")))
	case "log.floor":
		l.summary = "the nodes keep the events from " + e.To

	case "key.create", "key.import", "key.import-public", fsm.ActionCreateObject, fsm.ActionRekeyObject, fsm.ActionImportObject:
		l.addition = l.keyAccess()
	case "key.update": // its details name the users, and also what else has changed
		l.keyAccess()
	case "key.lockdown":
		l.summary = "suspended " + l.selector()
	case "key.lift-lockdown":
		l.summary = "lifted " + l.selector()
	case "key.release":
		l.addition = l.selector()
	case "key.set-class":
		l.addition = join(" ", labelled("from ", field("from")), labelled("to ", field("class")))
	case "key.exception", "key.approved-use":
		l.summary = join(" ", "may", l.nameAction(field("action")), l.until("until"))
	case fsm.ActionDestroy:
		if l.fields.Has("override") {
			l.summary = l.fields.Find("override").Text + " " + e.To
		} else if l.fields.Has("unneeded") {
			l.summary = l.fields.Find("unneeded").Text + " " + e.To
		}
	case fsm.ActionRetire:
		l.summary = join(" ", "old versions in", field("folder")+"/", labelled("are destroyed from ", l.date("destroy_from")))
	case fsm.ActionCancelRetirement:
		l.summary = "no retirement in " + field("folder") + "/ goes ahead"
	case "key.continue-retirement":
		l.summary = join(" ", field("folder")+"/", e.To, "after changing", field("versions"), "of its versions")
	case fsm.ActionSignOff:
		if l.fields.Has("retirement") {
			l.summary = join(" ", "with", field("folder")+"/", labelled("to be destroyed from ", l.date("destroy_from")))
		}
	case "key.keep": // a person's reason does not give the cause
		l.summary = l.fields.Find("cause").Text
	case fsm.OpExport: // the recipient comes first, and in full, because people compare it
		l.summary = join(" ", l.fields.Without("form").String(), l.fields.Find("form").Text)
	case fsm.OpIssue, fsm.OpIssueCA:
		l.addition = labelled("for ", l.issuedNames())
	case "key.set-template", "key.delete-template":
		l.addition = "template=" + field("template")
	case "key.set-rules":
		l.summary = labelled("rules ", field("change"))
	case "key.set-rescue":
		l.addition = join(" ", labelled("for ", l.who(field("by"))), labelled("to ", field("to")))
	case fsm.OpSignTransfer, fsm.OpSignRescue:
		l.addition = l.transfer()
	case "key.acknowledge":
		l.summary = labelled("event ", e.SubjectID)
	}
}

func (l *Line) until(field string) string { return labelled("until ", l.date(field)) }

func (l *Line) date(field string) string {
	at, err := l.fields.Time(field)
	if err != nil {
		return ""
	}
	return plain.Date(at.Time())
}

// rule reads the text of an fsm.Rule: grant or deny, who, the actions, the path and any conditions. A review adds its signature.
func (l *Line) rule() string {
	words := l.fields
	if len(words) < 4 {
		return ""
	}
	who := l.who(fsm.ReadDetail("who=" + words[1].Text).Get("who")) // as a value, because a name may contain =
	actions := strings.Split(words[2].Text, ",")
	for i, action := range actions {
		actions[i] = l.nameAction(action)
	}
	verb := "granted"
	if words[0].Name == "deny" {
		verb = "denied"
	}
	switch l.event.To {
	case "removed":
		verb = "had a " + words[0].Name + " removed:"
	case "confirmed":
		verb = "had a " + words[0].Name + " confirmed:"
	}
	conditions := words[4:]
	if l.event.Action == "grant.review" {
		conditions = conditions.Without("grants").Without("key").Without("signature")
	}
	return join(" ", who, verb, strings.Join(actions, ", "), "on", words[3].Name, conditions.String())
}

// keyAccess names a key's new users and owner. The event also affects the former ones, if it lists them.
func (l *Line) keyAccess() string {
	edits, _ := l.fields.Edits()
	for _, edit := range edits {
		switch {
		case edit.Was == nil:
		case edit.Field == "owner":
			l.who(*edit.Was)
		case edit.Field == "label "+fsm.UsersLabel:
			former := fsm.Key{Labels: []fsm.Label{{Name: fsm.UsersLabel, Value: *edit.Was}}}
			for _, user := range former.Users() {
				l.who(user)
			}
		}
	}
	owner := l.who(string(fsm.ShortName(l.fields.Get("owner"))))
	return join(" ", labelled("users=", l.each("", "users")), labelled("owner=", owner))
}

// selector returns the text that chooses the keys of a lockdown or a release, and notes the owner or user whom it names.
func (l *Line) selector() string {
	text := l.event.Detail
	for _, prefix := range []string{"--owner ", "--label users=", "label=users="} {
		if name, is := strings.CutPrefix(text, prefix); is { // the name is not quoted
			name, _, _ = strings.Cut(name, " keys=")
			name, _, _ = strings.Cut(name, " first_at=")
			l.who(name)
		}
	}
	return text
}

// issuedNames returns the names in an issued certificate. Their list has spaces, so it is not one field.
func (l *Line) issuedNames() string {
	_, names, _ := strings.Cut(l.event.Detail, " names=")
	return names
}

// transfer lists the recipients of what a wallet has signed, or else gives its kind.
func (l *Line) transfer() string {
	var moves []string
	for _, f := range l.fields {
		if slices.Contains([]string{"pay", "allow"}, f.Name) && len(f.Items) == 3 {
			moves = append(moves, join(" ", f.Name, plain.Amount(f.Items[0]), f.Items[1], labelled("to ", f.Items[2])))
		}
	}
	return cmp.Or(labelled("to ", join(", ", moves...)), l.fields.Get("kind"))
}
