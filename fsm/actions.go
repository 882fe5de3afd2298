package fsm

import (
	"cmp"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"
)

// Action is the name of one thing that is done, the same from the command line to the auditor: "key.create", "node.remove", "key.sign". What
// stands before the dot says what it is done to.
type Action string

// On is what the action is done to: "key" of "key.sign".
func (a Action) On() string { on, _, _ := strings.Cut(string(a), "."); return on }

// Verb is what is done: "sign" of "key.sign".
func (a Action) Verb() string { _, verb, _ := strings.Cut(string(a), "."); return verb }

// Uses of keys. An action without a constant is named nowhere else: its command leads to it (ActionOf).
const (
	OpEncrypt       Action = "key.encrypt"
	OpDecrypt       Action = "key.decrypt"
	OpSign          Action = "key.sign"
	OpVerify        Action = "key.verify"
	OpMAC           Action = "key.mac"
	OpVerifyMAC     Action = "key.verify-mac"
	OpDataKey       Action = "key.datakey"
	OpDerive        Action = "key.derive"
	OpEncapsulate   Action = "key.encapsulate"
	OpDecapsulate   Action = "key.decapsulate"
	OpEncryptPublic Action = "key.encrypt-public"
	OpExport        Action = "key.export"
	OpRewrap        Action = "key.rewrap"
	OpCertify       Action = "key.certify"
	OpIssue         Action = "key.issue"
	OpIssueCA       Action = "key.issue-ca"
	OpSignStatus    Action = "key.sign-status"
	OpSealFactor    Action = "key.seal-factor"
	OpOpenFactor    Action = "key.open-factor"
)

// What follows from other actions, and is named in more than one place.
const (
	endCeremony   Action = "ceremony.done"
	abortCeremony Action = "ceremony.abort"
)

// ActionGrant is what it takes to give somebody a right, by a grant or by the label users.
const ActionGrant Action = "grant.change"

// What only reads.
const (
	ReadKey          Action = "key.get"
	ListKeys         Action = "key.list"
	ReadClasses      Action = "class.get"
	CheckClass       Action = "class.check"
	ReadCertificates Action = "certificate.list"
	ReadTokens       Action = "token.list"
	ReadTrusted      Action = "authority.list"
	ReadNodes        Action = "node.list"
	ReadCeremonies   Action = "ceremony.get"
	ReadStatus       Action = "cluster.status"
	ReadLockdowns    Action = "cluster.lockdowns"
	ReadMetrics      Action = "cluster.metrics"
	ReadAuthority    Action = "cluster.get-authority"
	ReadLog          Action = "log.list"
	WatchLog         Action = "log.watch"
	ProveLog         Action = "log.prove"
	ReadUses         Action = "usage.list"
	SaveBackup       Action = "cluster.backup"
	ReadGrants       Action = "grant.get"
	ListGrants       Action = "grant.list"
	ReadGroups       Action = "group.list"
	ReadApprovals    Action = "approval.list"
	ReadRequests     Action = "request.list"
	ReadProvider     Action = "authority.get-provider"
)

// Deed is a row of the table of actions: everything that is true of one.
type Deed struct {
	Action   Action
	Does     string // for people
	Who      Right
	Traits   Trait
	Approval string // that a class or the cluster can demand for it, see ApprovalOperations; empty: none

	use     usage     // of uses of a key
	number  EntryType // of a command in the log; 0: it writes none. Numbers are never reused
	command Command   // one of its kind. Where several actions are one kind of command, its variant tells them apart
}

// Has reports whether the action has all of some traits.
func (d *Deed) Has(t Trait) bool { return d.Traits&t == t }

// Writes reports whether the action is a command of the log.
func (d *Deed) Writes() bool { return d.number != 0 }

// Uses reports whether the action uses a key.
func (d *Deed) Uses() bool { return d.use != 0 }

// deeds is the one place that lists what can be done. Rights, restrictions, approvals, request hashes, the names of events and of uses, and the reference
// for people read it. The structs of commands are the schema of the log: see codec.go.
var deeds = [...]Deed{ // action, what it does, who may, traits, approval, use, number and kind of its command
	{"cluster.init", "found a cluster", Leaders, Reported, "", 0, 1, InitCluster{}},
	{"cluster.status", "show the cluster and its nodes", Everybody, 0, "", 0, 0, nil},
	{ReadMetrics, "read a node's metrics", Everybody, 0, "", 0, 0, nil},
	{ReadLockdowns, "show the lockdowns", Overseers, 0, "", 0, 0, nil},
	{"cluster.seal", "make every node forget the master", Administrators, Restricts | Rescues | Officers | Operators, "", 0, 17, SealCluster{}},
	{"cluster.epoch", "begin anew with what is left of a cluster that was lost", Leaders, Restricts | Reported, "", 0, 70, BeginEpoch{}},
	{"cluster.migrate", "a cluster of release f15aee9 was migrated", ByItself, Level2, "", 0, 0, nil},
	{"cluster.level", "raise the feature level", Administrators, Operators, "", 0, 24, RaiseFeatureLevel{}},
	{SaveBackup, "save a backup, which only custodians can open", Administrators, Operators | Recorded, "", 0, 0, nil},
	{"cluster.confirm-clock", "say that the nodes' clocks are right after all of them jumped", Administrators, Rescues | Operators, "", 0, 25, ConfirmClock{}},
	{"cluster.keep-time", "have the log tell the time while nothing else happens", Leaders, Reported, "", 0, 26, KeepTime{}},

	{ReadAuthority, "show the authority by which clients know nodes", Everybody, 0, "", 0, 0, nil},
	{"cluster.authority", "have clients know nodes by another authority", Administrators, NeedsMaster | Replaces, "", 0, 46, ReplaceAuthority{}},
	{"cluster.gossip-key", "give the members another key for gossip, because somebody left", Leaders, Reported, "", 0, 47, ReplaceGossipKey{}},

	{"node.list", "show the members", Everybody, 0, "", 0, 0, nil},
	{"node.token", "make a join token", Administrators, Admits, "admit", 0, 2, CreateJoinToken{}},
	{"node.admit", "let a node join with its token", Members, Reported, "", 0, 3, AdmitNode{}},
	{"node.move", "say at which addresses a node is called", Members, Reported, "", 0, 22, MoveNode{}},
	{"node.device", "say what a node's HSM can do", Members, Reported, "", 0, 23, DescribeDevice{}},
	{"node.unseal", "say that a node has opened the master", Members, Reported, "", 0, 13, RecordNodeUnsealed{}},
	{"node.restart", "give a node that has restarted its restart key, so that it needs no custodian", Members, Reported | Foreseen, "", 0, 106, ReturnRestartKey{}},
	{"node.certify", "say that the authority has signed a node's certificate", Members, Reported, "", 0, 45, CertifyNode{}},
	{"node.drain", "take a node out of service", Administrators, Restricts | Rescues | Operators, "", 0, 40, DrainNode{}},
	{"node.undrain", "put a node back in service", Administrators, Operators, "", 0, 41, UndrainNode{}},
	{"node.remove", "take a node out of the cluster", Administrators, Restricts | Rescues | Operators, "", 0, 42, RemoveNode{}},
	{"node.reserve-use", "reserve uses of a key for a node, within the usage limit", Members, Reported | Foreseen, "", 0, 61, ReserveUse{}},
	{"node.return-use", "give back what a node reserved", Members, Reported, "", 0, 62, ReturnUse{}},
	{"node.record-use", "say how often a node used keys", Members, Reported, "", 0, 63, RecordUse{}},
	{"node.lapse-use", "end what a dead node had reserved", Leaders, Restricts | Reported, "", 0, 64, LapseUse{}},
	{"node.take-grace", "let a node decrypt without a quorum, as far as classes allow it", Members, Reported | Foreseen, "", 0, 110, TakeGrace{}},
	{"node.end-grace", "say that a process which could do that has ended", Members, Reported, "", 0, 111, EndGrace{}},
	{"node.age-grace", "count down how long a lost node may still do that", Leaders, Reported, "", 0, 112, AgeGrace{}},

	{"node.removed", "a removed node has left", ByItself, 0, "", 0, 0, nil},
	{"node.token-expire", "a join token has expired", ByItself, 0, "", 0, 0, nil},

	{"certificate.list", "show the certificates of clients", Overseers, Recorded, "", 0, 0, nil},
	{"certificate.issue", "issue a client's certificate", Holders, Foreseen | Grows | Admits, approveGrant, 0, 4, RecordCertificate{}},
	{"certificate.bind", "record the key of a migrated certificate", Members, Reported | Foreseen | Level2, "", 0, 140, BindCertificate{}},
	{"certificate.revoke", "take a role, or one certificate, away", Holders, Restricts | Rescues | Foreseen, "", 0, 5, RevokeCertificates{}},

	{ReadTokens, "show the API tokens", Overseers, Recorded, "", 0, 0, nil},
	{"token.create", "make an API token", Administrators, Foreseen | Grows | Admits, approveGrant, 0, 80, CreateToken{}},
	{"token.renew", "have an API token last longer", Holders, Foreseen, "", 0, 81, RenewToken{}},
	{"token.revoke", "end an API token", Holders, Restricts | Rescues | Foreseen, "", 0, 82, RevokeToken{}},

	{ReadTrusted, "show the foreign authorities that are trusted", Overseers, 0, "", 0, 0, nil},
	{"authority.trust", "trust a foreign authority, by a rule", Administrators, Restricts | Admits, approveGrant, 0, 48, TrustAuthority{}},
	{"authority.distrust", "trust a foreign authority no more", Administrators, Restricts | Rescues | Officers, "", 0, 49, DistrustAuthority{}},
	{"authority.deny", "refuse one certificate or identity of a foreign authority, or accept it again", Administrators, Restricts | Rescues | Officers, approveGrant, 0, 53, DenyForeign{}},

	{ReadProvider, "show where to log in; it needs no credential", Everybody, 0, "", 0, 0, nil},
	{"token.login", "open a session for whom a provider vouches", Members, Replaces | Reported | Foreseen, "", 0, 83, OpenSession{}},

	{"factor.enrol", "enrol one's own second factor", Everybody, NeedsMaster | Foreseen, "", 0, 84, EnrolFactor{}},
	{"factor.verify", "show one's own second factor", Everybody, NeedsMaster | Foreseen, "", 0, 85, VerifyFactor{}},
	{"factor.add-key", "add a security key as one's own second factor", Everybody, Foreseen, "", 0, 137, AddSecurityKey{}},
	{"factor.verify-key", "show one's own security key", Everybody, Foreseen, "", 0, 138, VerifySecurityKey{}},
	{"factor.reset", "forget somebody's second factor", Holders, Restricts | Foreseen, approveReset, 0, 86, ResetFactor{}},

	{ListGrants, "list the grants that one may see, and ask what one may do", Everybody, 0, "", 0, 0, nil},
	{ReadGrants, "see the grants of others, and ask what they may do", Overseers, Governs, "", 0, 0, nil},
	{ActionGrant, "add or remove grants and denies", Administrators, Restricts | Officers | Governs, approveGrant, 0, 90, ChangeGrants{}},
	{"grant.start-review", "put grants up for review", Administrators, Officers, "", 0, 91, StartReview{}},
	{"grant.review", "confirm or revoke grants, with a signature", Administrators, Restricts | Officers, "", 0, 92, DecideReview{}},
	{ReadGroups, "show the groups", Overseers, Governs, "", 0, 0, nil},
	{"group.change", "add members to a group, and remove them", Administrators, Restricts | Officers | Governs | Mends, approveGrant, 0, 93, ChangeGroup{}},

	{ReadApprovals, "show what the cluster and its classes demand approval for", Everybody, 0, "", 0, 0, nil},
	{"approval.require", "say what needs whose approval in the whole cluster", Administrators, Restricts | Officers | Governs | Mends, "", 0, 94, RequireApproval{}},
	{ReadRequests, "show the requests that one has made or can approve; with log.list, all", Everybody, 0, "", 0, 0, nil},
	{"request.decide", "approve or reject a request, with a signature", Everybody, Foreseen, "", 0, 95, DecideRequest{}},
	{"request.open", "a command waits for approval", ByItself, 0, "", 0, 0, nil},
	{"request.end", "a request was executed, rejected or withdrawn, or is outdated", ByItself, 0, "", 0, 0, nil},

	{"ceremony.get", "show ceremonies, rosters and sealed shares", Attendants, Recorded, "", 0, 0, nil},
	{"ceremony.genesis", "begin the ceremony that makes the master", Administrators, Admits, "", 0, 6, StartGenesis{}},
	{"ceremony.commit", "commit to a custodian's entropy", Attendants, Signed | Foreseen, "", 0, 7, CommitEntropy{}},
	{"ceremony.reveal", "say that a custodian's entropy came", Members, Reported, "", 0, 8, RecordReveal{}},
	{"ceremony.deal", "publish the sealed shares", Members, Reported, "", 0, 9, PublishDeal{}},
	{"ceremony.acknowledge", "confirm that a custodian holds the share", Attendants, Signed | Foreseen, "", 0, 10, AcknowledgeShare{}},
	{"ceremony.unseal", "begin an unseal", Attendants, Signed | Foreseen | Rescues, "", 0, 11, StartUnseal{}},
	{"ceremony.share", "say whether a custodian's share is good", Members, Reported, "", 0, 12, RecordShareVerdict{}},
	{"ceremony.abort", "end a ceremony", Conveners, Rescues, "", 0, 14, AbortCeremony{}},
	{"ceremony.roster", "propose the next roster", Attendants, Signed | Foreseen, "roster", 0, 15, StartRoster{}},
	{"ceremony.sign-roster", "sign the proposed roster", Attendants, Signed | Foreseen, "", 0, 16, SignRoster{}},
	{"ceremony.appoint", "propose a new administrator to the custodians", Conveners, Signed | Foreseen | Rescues, "", 0, 43, StartAppointment{}},
	{"ceremony.sign-appointment", "sign for the proposed administrator", Attendants, Signed | Foreseen | Rescues | Restricts, "", 0, 44, SignAppointment{}},
	{"ceremony.change", "begin to change the custodians, or to rotate the master", Conveners, Foreseen, "roster", 0, 100, StartChange{}},
	{"ceremony.consent", "say that a custodian has signed for that, and given his share", Members, Reported, "", 0, 101, RecordConsent{}},
	{"ceremony.drill", "prove that one has one's share, without giving it", Attendants, Foreseen, "", 0, 102, RecordDrill{}},
	{"ceremony.done", "a ceremony has reached its end", ByItself, 0, "", 0, 0, nil},
	{"roster.activate", "a roster has come into force", ByItself, 0, "", 0, 0, nil},
	{"master.activate", "a master has come into force", ByItself, 0, "", 0, 0, nil},
	{"master.reshare", "new shares of the same master have come into force", ByItself, 0, "", 0, 0, nil},
	{"master.rewrap", "wrap keys under the new master", Members, Reported, "", 0, 103, RewrapKeys{}},
	{"master.retire", "have every node erase the former master, when a backup needs it no more", Administrators, Officers | Operators, "", 0, 104, RetireMaster{}},
	{"master.erased", "say that a node has erased the former master", Members, Reported, "", 0, 105, RecordRetirement{}},
	{"master.destroyed", "every node has erased the former master", ByItself, 0, "", 0, 0, nil},

	{"class.get", "show classes", Everybody, 0, "", 0, 0, nil},
	{"class.check", "show what a change of class would do", Overseers, 0, "", 0, 0, nil},
	{"class.create", "make a class", Administrators, Grows | Replaces | Officers, "", 0, 30, CreateClass{}},
	{"class.update", "change a class", Administrators, Restricts | Officers | Mends, "update", 0, 31, UpdateClass{}},
	{"class.delete", "delete a class", Administrators, Officers, "update", 0, 32, DeleteClass{}},

	{"key.get", "show a key, its history and public halves", KeyReaders, 0, "", 0, 0, nil},
	{"key.list", "list the keys that one may see", Everybody, 0, "", 0, 0, nil},
	{"key.create", "make a key", Administrators, NeedsMaster | Grows | Operators, "create", 0, 18, CreateKey{}},
	{"key.import", "bring a key in", Administrators, NeedsMaster | Grows | Operators, "create", 0, 50, ImportKey{}},
	{"key.import-version", "bring in the next version of a key that was imported", Administrators, NeedsMaster | Grows | Operators, "rotate", 0, 74, ImportVersion{}},
	{"key.import-public", "store the public half of somebody else's key", Administrators, Grows | Operators, "create", 0, 72, ImportPublicKey{}},
	{"key.rotate-public", "store their next public key as a new version", Administrators, Grows | Operators, "rotate", 0, 73, RotatePublicKey{}},
	{"key.rotate", "make a new version", Administrators, NeedsMaster | Grows | Officers | Operators, "rotate", 0, 19, RotateKey{}},
	{"key.update", "change a key's labels, users, owner or dates", Administrators, Restricts | Grows | Officers, "update", 0, 34, UpdateKey{}},
	{"key.set-class", "give a key another class", Administrators, Restricts | Officers, "update", 0, 33, SetKeyClass{}},
	{"key.budget", "limit how much a key is used", Administrators, Restricts | Officers, "update", 0, 60, SetBudget{}},
	{ActionActivate, "activate a version before its date", Administrators, Officers | Operators, "activate", 0, 20, ChangeKey{Action: ActionActivate}},
	{ActionSuspend, "stop every use for now", Administrators, Restricts | Rescues | Officers | Operators, "", 0, 20, ChangeKey{Action: ActionSuspend}},
	{ActionResume, "end a suspension", Administrators, Officers, "resume", 0, 20, ChangeKey{Action: ActionResume}},
	{"key.release", "let keys be used again that are held since a new epoch began", Administrators, Officers, "restore", 0, 71, ReleaseKeys{}},
	{ActionDeactivate, "end new protection for good", Administrators, Restricts | Rescues | Officers, "deactivate", 0, 20, ChangeKey{Action: ActionDeactivate}},
	{ActionCompromise, "report a compromise", Administrators, Restricts | Rescues | Officers, "", 0, 20, ChangeKey{Action: ActionCompromise}},
	{ActionRevoke, "deactivate a key or report a compromise, as the reason says", Administrators, Restricts | Rescues | Officers, "deactivate", 0, 20, ChangeKey{Action: ActionRevoke}},
	{ActionDestroy, "schedule a destruction", Administrators, Restricts | Officers, "destroy", 0, 20, ChangeKey{Action: ActionDestroy}},
	{ActionCancelDestroy, "cancel a scheduled destruction", Administrators, Officers, "cancel-destroy", 0, 20, ChangeKey{Action: ActionCancelDestroy}},
	{"key.exception", "open what a key protected although its state forbids it", Administrators, Officers, "exception", 0, 52, RecordException{}},
	{"key.lockdown", "suspend all keys of a class, a label or an owner", Administrators, Restricts | Rescues | Officers, "", 0, 96, StartLockdown{}},
	{"key.lift-lockdown", "end a lockdown", Administrators, Officers, approveLift, 0, 97, LiftLockdown{}},
	{"key.approved-use", "use a key once, where each use needs approval", Everybody, Foreseen, "", 0, 98, UseKey{}},
	{"key.set-issuer", "give an issuer its certificate, and say where it is published", Administrators, Grows | Replaces | Officers, "update", 0, 132, SetIssuer{}},
	{"key.set-template", "say what a key may issue", Administrators, Restricts | Officers, "update", 0, 133, SetTemplate{}},
	{"key.delete-template", "end a template", Administrators, Restricts | Rescues | Officers, "", 0, 134, DeleteTemplate{}},
	{"key.revoke-issued", "revoke a certificate that a key has issued", Administrators, Restricts | Rescues | Officers, "", 0, 135, RevokeIssued{}},
	{"key.withdraw", "revoke one that one has asked for", Everybody, Restricts | Foreseen, "", 0, 136, WithdrawIssued{}},
	{"key.due", "do what a date in a key's life, a token or a ceremony demands", Leaders, Restricts | Reported, "", 0, 35, ExecuteDue{}},
	{"key.erased", "say that a node has erased a destroyed version", Members, Reported, "", 0, 36, RecordErasure{}},
	{"key.hold", "a key, or its destruction, waits for an administrator, because a cluster has lost its latest entries", ByItself, 0, "", 0, 0, nil},
	{"key.set-primary", "another version has become the primary one", ByItself, 0, "", 0, 0, nil},
	{"key.end-processing", "the recipient period of a version is over", ByItself, 0, "", 0, 0, nil},
	{"key.destroying", "a destruction has begun", ByItself, 0, "", 0, 0, nil},
	{"key.destroyed", "a destruction has ended: every node has erased the version", ByItself, 0, "", 0, 0, nil},
	{"key.erasure-missing", "a node has left without its receipt of a destruction", ByItself, 0, "", 0, 0, nil},

	{OpEncrypt, "encrypt", KeyUsers, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpDecrypt, "decrypt", KeyUsers, NeedsMaster | Counted, ApprovalUse, processes, 0, nil},
	{OpRewrap, "encrypt anew what an old version protects", KeyUsers, NeedsMaster | Counted, ApprovalUse, rewraps, 0, nil},
	{OpDataKey, "make a data key", KeyUsers, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpSign, "sign", KeyUsers, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpVerify, "verify a signature with the public half", KeyUsers, 0, "", verifies, 0, nil},
	{OpMAC, "compute a MAC", KeyUsers, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpVerifyMAC, "verify a MAC", KeyUsers, NeedsMaster, "", processes, 0, nil},
	{OpDerive, "agree on a secret", KeyUsers, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpEncapsulate, "encapsulate a secret with the public half", KeyUsers, 0, "", protects, 0, nil},
	{OpDecapsulate, "open an encapsulated secret", KeyUsers, NeedsMaster | Counted, ApprovalUse, processes, 0, nil},
	{OpEncryptPublic, "encrypt with the public half", KeyUsers, 0, "", protects, 0, nil},
	{OpCertify, "sign a node's certificate with the authority's key", Nodes, NeedsMaster | Counted, "", protects, 0, nil},
	{OpIssue, "issue a certificate or a token by a template", KeyUsers, NeedsMaster | Counted | Grows | Foreseen, ApprovalUse, protects, 130, Issue{}},
	{OpIssueCA, "sign the certificate of an authority", Administrators, NeedsMaster | Counted | Grows, ApprovalUse, protects, 131, IssueCA{}},
	{OpSignStatus, "sign which certificates of an issuer are revoked", Nodes, NeedsMaster, "", protects, 0, nil},
	{OpSealFactor, "encrypt the secret of a second factor", Nodes, NeedsMaster, "", protects, 0, nil},
	{OpOpenFactor, "decrypt it, to check a code", Nodes, NeedsMaster, "", processes, 0, nil},
	{OpExport, "hand a key out, wrapped to a recipient", Administrators, NeedsMaster | Counted | Replaces, "export", exports, 51, ExportKey{}},

	{"log.list", "read the lifecycle log", Overseers, Recorded, "", 0, 0, nil},
	{"log.watch", "follow the lifecycle log, as far as one may see the keys", Everybody, Recorded, "", 0, 0, nil},
	{"log.prove", "get signed checkpoints and proofs", Everybody, Recorded, "", 0, 0, nil},
	{"log.floor", "let events that are in enough archives leave the nodes", Members, Reported, "", 0, 121, RaiseFloor{}},
	{"usage.list", "read the nodes' usage logs", Overseers, Recorded, "", 0, 0, nil},
	{"usage.anchor", "say how far the nodes' usage logs have come", Leaders, Reported, "", 0, 120, AnchorUsage{}},
	{"barrier.done", "say that a restriction is in force everywhere", Leaders, Reported, "", 0, 21, CompleteBarrier{}},
	{"barrier.held", "a restriction waits for a node that may decrypt without a quorum", ByItself, 0, "", 0, 0, nil},
}

// variant tells apart what is one kind of command and several actions.
type variant struct {
	kind   reflect.Type
	action Action // of a ChangeKey
}

func variantOf(c Command) variant {
	v := variant{kind: reflect.TypeOf(c)}
	if change, ok := c.(ChangeKey); ok {
		v.action = change.Action
	}
	return v
}

var (
	byAction  = map[Action]*Deed{}
	byCommand = map[variant]*Deed{}
	byNumber  = map[EntryType]*Deed{}        // one of its number
	numbers   = map[reflect.Type]EntryType{} // of commands
)

func init() { // not in the declarations: applying a command leads back to the table
	for i := range deeds {
		d := &deeds[i]
		if byAction[d.Action] != nil {
			panic(fmt.Sprintf("fsm: action %s is listed twice", d.Action))
		}
		byAction[d.Action] = d
		if !d.Writes() {
			continue
		}
		v := variantOf(d.command)
		if n, has := numbers[v.kind]; byCommand[v] != nil || has && n != d.number || !has && byNumber[d.number] != nil {
			panic(fmt.Sprintf("fsm: the command of %s, or its number, is listed twice", d.Action))
		}
		byCommand[v], byNumber[d.number], numbers[v.kind] = d, d, d.number
	}
}

// Deeds lists everything that can be done, by what it is done to.
func Deeds() iter.Seq[*Deed] {
	return func(yield func(*Deed) bool) {
		for i := range deeds {
			if !yield(&deeds[i]) {
				return
			}
		}
	}
}

// Deed finds what is true of an action; an empty row, which permits nothing, if there is none of that name.
func (a Action) Deed() *Deed {
	if d := byAction[a]; d != nil {
		return d
	}
	return &Deed{}
}

// DeedOf finds what is true of a command; an empty row for what is none.
func DeedOf(c Command) *Deed {
	if d := byCommand[variantOf(c)]; d != nil {
		return d
	}
	return &Deed{}
}

// ActionOf is the action that a command carries out.
func ActionOf(c Command) Action { return DeedOf(c).Action }

// Grows reports whether a command makes the state larger for good. Some commands can add or remove, and only adding counts: a user who is taken off a label,
// or somebody's next certificate, must not wait for a disk.
func (s *State) Grows(c Command) bool {
	if c, depends := c.(interface{ grows(*State) bool }); depends {
		return c.grows(s)
	}
	return DeedOf(c).Has(Grows)
}

// Roles are the bundles of actions that a grant can name. A certificate of an administrator or an auditor has its role on Everything, and the label users of a key
// gives RoleUser on that key.
func Roles() []Role {
	return []Role{RoleAdministrator, RoleOfficer, RoleOperator, RoleAuditor, RoleUser}
}

// Has reports whether the role's bundle has an action.
func (r Role) Has(d *Deed) bool {
	switch r {
	case RoleAdministrator:
		return d.Grantable()
	case RoleOfficer:
		return d.Has(Officers) || RoleAuditor.Has(d)
	case RoleOperator:
		return d.Has(Operators) || d.Who == KeyReaders
	case RoleAuditor:
		return d.Who == Overseers || d.Who == KeyReaders
	case RoleUser:
		return d.Who == KeyUsers || d.Who == KeyReaders
	}
	return false
}

// Grantable reports whether grants give and deny the action. What lets somebody in takes the signature of an administrator's certificate instead.
func (d *Deed) Grantable() bool {
	return slices.Contains([]Right{Administrators, Overseers, KeyUsers, KeyReaders}, d.Who) && !d.Has(Admits)
}

// Scoped reports whether a grant can give the action for some keys only.
func (d *Deed) Scoped() bool { return d.Action.On() == "key" || d.Action.On() == "grant" }

// grantedAs has the actions that are another one's form, so that no deny can be got round by choosing the form.
var grantedAs = map[Action]Action{
	OpEncryptPublic: OpEncrypt, "key.import-public": "key.import", "key.rotate-public": "key.rotate", "key.import-version": "key.rotate", ActionDeactivate: ActionRevoke, ActionCompromise: ActionRevoke,
}

// Granted is the name by which grants know the action.
func (a Action) Granted() Action { return cmp.Or(grantedAs[a], a) }

// ParseAction finds an action by its name. That of a key may be short: "sign".
func ParseAction(name string) (*Deed, error) {
	if d := cmp.Or(byAction[Action(name)], byAction[Action("key."+name)]); d != nil {
		return d, nil
	}
	return nil, invalid("there is no action or role %q: see conclave actions, and conclave roles", clip(name))
}

// Command is one of the structs in the table. The file of a command has all of it: its fields, which are its form in the log, how it is applied, and by small
// methods what depends on its fields:
//
//	key, holder, purpose, concerns   what it is done to: see Concerned
//	requested, basis       what approvers sign of it: see execution.request
//	by                     which node may report it: see MayReport. Without this method none may
//	dated, grows, urgent   see Dated, Grows and urgent
//	replay                 what a restore does with it, if it has the trait Restricts or Replaces: see replayer
type Command interface {
	apply(*execution) error
}

// EntryType numbers a command in the log.
type EntryType uint32

// Ignored is an entry of a type that this release does not know and need not: a newer one proposed it with the must-understand
// flag off. It is applied as a no-op. Every type of this release changes the state that all nodes must agree on, so every one
// of them is must-understand.
type Ignored struct{ Type EntryType }

func (Ignored) apply(*execution) error { return nil }
