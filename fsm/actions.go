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
	OpSignTransfer  Action = "key.sign-transfer"
	OpSignRescue    Action = "key.sign-rescue"
	OpSealFactor    Action = "key.seal-factor"
	OpOpenFactor    Action = "key.open-factor"

	OpSealCredential Action = "key.seal-credential"
	OpOpenCredential Action = "key.open-credential"
	OpTangAdvertise  Action = "key.tang-advertise"
	OpTangRecover    Action = "key.tang-recover"
)

// What follows from other actions, and is named in more than one place.
const (
	endCeremony   Action = "ceremony.done"
	abortCeremony Action = "ceremony.abort"
	actionHold    Action = "key.hold"

	actionSetPrimary Action = "key.set-primary"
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
	ReadKeyUses      Action = "key.usage"
	SaveBackup       Action = "cluster.backup"
	ReadGrants       Action = "grant.get"
	ListGrants       Action = "grant.list"
	ReadGroups       Action = "group.list"
	ReadApprovals    Action = "approval.list"
	ReadRequests     Action = "request.list"
	ReadProvider     Action = "authority.get-provider"
	ReadMisuse       Action = "key.alerts"
)

// Deed is a row of the table of actions: everything that is true of one.
type Deed struct {
	Action Action
	Does   string // for people
	// PlainName names the action where Does is too long, or fits only the command and not all of its events.
	// If it is empty, the first clause of Does is the name.
	PlainName string

	Who Right
	// grantedAs is the action of which this one is a form, so that nobody can avoid a deny rule by choosing the form.
	grantedAs Action
	Traits    Trait
	Approval  string // that a class or the cluster can demand for it, see ApprovalOperations; empty: none

	use     usage     // of uses of a key
	number  EntryType // of a command in the log; 0: it writes none. Numbers are never reused
	command Command   // one of its kind. Where several actions are one kind of command, its variant tells them apart
}

// itself is the grantedAs of an action that grants know by its own name.
const itself Action = ""

// Has reports whether the action has all of some traits.
func (d *Deed) Has(t Trait) bool { return d.Traits&t == t }

// Writes reports whether the action is a command of the log.
func (d *Deed) Writes() bool { return d.number != 0 }

// Uses reports whether the action uses a key.
func (d *Deed) Uses() bool { return d.use != 0 }

// Protects reports whether the action makes new protection, such as a ciphertext or a signature.
func (d *Deed) Protects() bool { return d.use == protects }

// deeds is the one place that lists what can be done. Rights, restrictions, approvals, request hashes, the names of events and of uses, and the reference
// for people read it. The structs of commands are the schema of the log: see codec.go.
var deeds = [...]Deed{
	// action, what it does, plain name, who may, granted as, traits, approval, use, number and kind of its command
	{"cluster.init", "initialise a cluster", "", Leaders, itself, Reported, "", 0, 1, InitCluster{}},
	{"cluster.status", "show the cluster and its nodes", "", Everybody, itself, 0, "", 0, 0, nil},
	{ReadMetrics, "read a node's metrics", "", Everybody, itself, 0, "", 0, 0, nil},
	{ReadLockdowns, "show the lockdowns", "", Overseers, itself, 0, "", 0, 0, nil},
	{"cluster.seal", "seal the cluster: every node discards the master key", "",
		Administrators, itself, Restricts | Rescues | Officers | Operators | ofEpoch, "", 0, 17, SealCluster{}},
	{"cluster.epoch", "start a new epoch from what remains of a lost cluster", "",
		Leaders, itself, Restricts | Reported | ofEpoch, "", 0, 70, BeginEpoch{}},
	{"cluster.migrate", "record that a cluster of release 0.1 was migrated", "", ByItself, itself, Level2, "", 0, 0, nil},
	{"cluster.level", "raise the feature level", "",
		Administrators, itself, Operators | addsNoAccess, "", 0, 24, RaiseFeatureLevel{}},
	{SaveBackup, "save a backup, which only custodians can decrypt", "",
		Administrators, itself, Operators | Recorded, "", 0, 0, nil},
	{"cluster.confirm-clock", "confirm that the nodes' clocks are correct after all of them jumped", "",
		Administrators, itself, Rescues | Operators | ofEpoch, "", 0, 25, ConfirmClock{}},
	{"cluster.keep-time", "advance the log's time while the cluster is idle", "",
		Leaders, itself, Reported | incidental, "", 0, 26, KeepTime{}},
	{"cluster.lease", "change the length of serving leases to fit the round trips", "",
		Leaders, itself, Reported | Level3 | incidental, "", 0, 27, SetLeaseLength{}},

	{ReadAuthority, "show the cluster CA, which clients use to verify nodes", "", Everybody, itself, 0, "", 0, 0, nil},
	{"cluster.authority", "replace the cluster CA", "",
		Administrators, itself, NeedsMaster | Replaces, "", 0, 46, ReplaceAuthority{}},
	{"cluster.gossip-key", "replace the gossip key after a node has left", "",
		Leaders, itself, Reported | ofEpoch, "", 0, 47, ReplaceGossipKey{}},

	{"node.list", "list the nodes", "", Everybody, itself, 0, "", 0, 0, nil},
	{"node.token", "create a join token", "", Administrators, itself, Admits, "admit", 0, 2, CreateJoinToken{}},
	{"node.admit", "let a node join with its token", "", Members, itself, Reported, "", 0, 3, AdmitNode{}},
	{"node.move", "record a node's addresses", "", Members, itself, Reported | incidental, "", 0, 22, MoveNode{}},
	{"node.device", "record the capabilities of a node's HSM", "",
		Members, itself, Reported | incidental, "", 0, 23, DescribeDevice{}},
	{"node.hybrid-key", "record a node's post-quantum key", "",
		Members, itself, Reported | Level3 | incidental, "", 0, 250, PublishHybridKey{}},
	{"node.unseal", "record that a node is unsealed", "",
		Members, itself, Reported | incidental, "", 0, 13, RecordNodeUnsealed{}},
	{"node.restart", "return a restarted node's restart key, so that it unseals without custodians", "",
		Members, itself, Reported | Foreseen | incidental, "", 0, 106, ReturnRestartKey{}},
	{"node.certify", "record that the cluster CA has signed a node's certificate", "",
		Members, itself, Reported | routine, "", 0, 45, CertifyNode{}},
	{"node.drain", "take a node out of service", "",
		Administrators, itself, Restricts | Rescues | Operators, "", 0, 40, DrainNode{}},
	{"node.undrain", "put a node back in service", "", Administrators, itself, Operators, "", 0, 41, UndrainNode{}},
	{"node.remove", "remove a node from the cluster", "",
		Administrators, itself, Restricts | Rescues | Operators, "", 0, 42, RemoveNode{}},
	{"node.reserve-use", "reserve uses of a key for a node, within the usage limit", "",
		Members, itself, Reported | Foreseen | incidental, "", 0, 61, ReserveUse{}},
	{"node.return-use", "return a node's unused reservation", "",
		Members, itself, Reported | incidental, "", 0, 62, ReturnUse{}},
	{"node.record-use", "record how often a node used keys", "",
		Members, itself, Reported | incidental, "", 0, 63, RecordUse{}},
	{"node.report", "record attempts that raise an alert", "",
		Members, itself, Reported | Level3 | incidental, "", 0, 240, ReportMisuse{}},
	{"node.lapse-use", "release the reservations of a dead node", "",
		Leaders, itself, Restricts | Reported | incidental, "", 0, 64, LapseUse{}},
	{"node.take-grace", "give a node an offline decryption lease, as far as classes allow it", "",
		Members, itself, Reported | Foreseen | incidental, "", 0, 110, TakeGrace{}},
	{"node.end-grace", "record that a process with an offline decryption lease has stopped", "",
		Members, itself, Reported | incidental, "", 0, 111, EndGrace{}},
	{"node.age-grace", "count down the offline decryption lease of a lost node", "",
		Leaders, itself, Reported | incidental, "", 0, 112, AgeGrace{}},

	{"node.removed", "record that a removed node has left", "", ByItself, itself, 0, "", 0, 0, nil},
	{"node.token-expire", "record that a join token has expired", "", ByItself, itself, 0, "", 0, 0, nil},

	{"certificate.list", "list client certificates", "", Overseers, itself, Recorded, "", 0, 0, nil},
	{"certificate.issue", "issue a client certificate", "",
		Holders, itself, Foreseen | Grows | Admits, approveGrant, 0, 4, RecordCertificate{}},
	{"certificate.bind", "record the key of a migrated certificate", "",
		Members, itself, Reported | Foreseen | Level2, "", 0, 140, BindCertificate{}},
	{"certificate.locate", "record an address from which a KMIP client uses its certificate", "",
		Members, itself, Reported | Level3 | incidental, "", 0, 224, RecordClientAddress{}},
	{"certificate.record-use", "record where and when credentials were presented", "",
		Members, itself, Reported | Level5 | incidental, "", 0, 280, RecordCredentialUse{}},
	{"certificate.revoke", "revoke one certificate, or all certificates of a role and name", "revoke certificates",
		Holders, itself, Restricts | Rescues | Foreseen, "", 0, 5, RevokeCertificates{}},

	{ReadTokens, "list the API tokens", "", Overseers, itself, Recorded, "", 0, 0, nil},
	{"token.create", "create an API token", "",
		Administrators, itself, Foreseen | Grows | Admits, approveGrant, 0, 80, CreateToken{}},
	{"token.renew", "renew an API token", "", Holders, itself, Foreseen | routine, "", 0, 81, RenewToken{}},
	{"token.exchange", "get a short-lived child of your own API token", "",
		Everybody, itself, Foreseen | Level2 | routine, "", 0, 171, ExchangeToken{}},
	{"token.revoke", "revoke an API token", "", Holders, itself, Restricts | Rescues | Foreseen, "", 0, 82, RevokeToken{}},

	{ReadTrusted, "list the trusted external CAs", "", Overseers, itself, 0, "", 0, 0, nil},
	{"authority.trust", "trust an external CA, with a rule that maps its names to identities", "",
		Administrators, itself, Restricts | Admits, approveGrant, 0, 48, TrustAuthority{}},
	{"authority.distrust", "stop trusting an external CA", "",
		Administrators, itself, Restricts | Rescues | Officers, "", 0, 49, DistrustAuthority{}},
	{"authority.deny", "deny one certificate or identity of an external CA, or remove the denial", "",
		Administrators, itself, Restricts | Rescues | Officers, approveGrant, 0, 53, DenyForeign{}},

	{ReadProvider, "show the identity provider to log in with; needs no credential", "", Everybody, itself, 0, "", 0, 0, nil},
	{"token.login", "open a session for a user whom an identity provider has authenticated", "",
		Members, itself, Replaces | Reported | Foreseen | routine, "", 0, 83, OpenSession{}},

	{"factor.enrol", "enrol your own second factor", "", Everybody, itself, NeedsMaster | Foreseen, "", 0, 84, EnrolFactor{}},
	{"factor.verify", "verify your own second factor", "",
		Everybody, itself, NeedsMaster | Foreseen | routine | addsNoAccess, "", 0, 85, VerifyFactor{}},
	{"factor.add-key", "add a security key as your own second factor", "",
		Everybody, itself, Foreseen, "", 0, 137, AddSecurityKey{}},
	{"factor.verify-key", "verify your own security key", "",
		Everybody, itself, Foreseen | routine, "", 0, 138, VerifySecurityKey{}},
	{"factor.reset", "reset a person's second factor", "",
		Holders, itself, Restricts | Foreseen, approveReset, 0, 86, ResetFactor{}},

	{ListGrants, "list the grants that you may see, and check your own permissions", "", Everybody, itself, 0, "", 0, 0, nil},
	{ReadGrants, "list the grants of others, and check their permissions", "", Overseers, itself, Governs, "", 0, 0, nil},
	{ActionGrant, "add or remove grants and denies", "",
		Administrators, itself, Restricts | Officers | Governs, approveGrant, 0, 90, ChangeGrants{}},
	{"grant.start-review", "start a review of grants", "",
		Administrators, itself, Officers | addsNoAccess, "", 0, 91, StartReview{}},
	{"grant.review", "confirm or revoke grants, with a signature", "",
		Administrators, itself, Restricts | Officers, "", 0, 92, DecideReview{}},
	{ReadGroups, "list the groups", "", Overseers, itself, Governs, "", 0, 0, nil},
	{"group.change", "add or remove members of a group", "",
		Administrators, itself, Restricts | Officers | Governs | Mends, approveGrant, 0, 93, ChangeGroup{}},

	{ReadApprovals, "list the approval rules of the cluster and its classes", "", Everybody, itself, 0, "", 0, 0, nil},
	{"approval.require", "set the cluster-wide approval rules", "",
		Administrators, itself, Restricts | Officers | Governs | Mends, "", 0, 94, RequireApproval{}},
	{ReadRequests, "list the requests that you have opened or can approve; with log.list, all requests", "",
		Everybody, itself, 0, "", 0, 0, nil},
	{"request.decide", "approve or reject a request, with a signature", "decide on a request",
		Everybody, itself, Foreseen | incidental, "", 0, 95, DecideRequest{}},
	{"request.explain", "give the reason for your own request", "give a reason for a request",
		Everybody, itself, Foreseen | Level3 | incidental, "", 0, 99, ExplainRequest{}},
	{"request.open", "record that a command is waiting for approval", "ask for approval",
		ByItself, itself, incidental, "", 0, 0, nil},
	{"request.end", "record that a request was executed, rejected or withdrawn, or is outdated", "close a request",
		ByItself, itself, incidental, "", 0, 0, nil},

	{"passkey.add", "add a passkey with which its holder approves requests", "",
		Everybody, itself, Foreseen | Mends | Level3, approveGrant, 0, 200, AddPasskey{}},
	{"passkey.revoke", "revoke a person's passkeys", "",
		Holders, itself, Restricts | Rescues | Foreseen | Level3, "", 0, 201, RevokePasskeys{}},
	{"passkey.address", "set the address of the console in which passkeys are used", "",
		Administrators, itself, Restricts | Admits | Level3, approveGrant, 0, 202, SetPasskeyAddress{}},

	{"ceremony.get", "show ceremonies, rosters and sealed shares", "", Attendants, itself, Recorded, "", 0, 0, nil},
	{"ceremony.genesis", "start the ceremony that generates the master key", "",
		Administrators, itself, Admits, "", 0, 6, StartGenesis{}},
	{"ceremony.commit", "commit to a custodian's entropy", "",
		Attendants, itself, Signed | Foreseen, "", 0, 7, CommitEntropy{}},
	{"ceremony.reveal", "record that a custodian's entropy was received", "",
		Members, itself, Reported, "", 0, 8, RecordReveal{}},
	{"ceremony.deal", "publish the sealed shares", "", Members, itself, Reported, "", 0, 9, PublishDeal{}},
	{"ceremony.acknowledge", "confirm that a custodian holds their share", "",
		Attendants, itself, Signed | Foreseen, "", 0, 10, AcknowledgeShare{}},
	{"ceremony.unseal", "start an unseal ceremony", "",
		Attendants, itself, Signed | Foreseen | Rescues | incidental, "", 0, 11, StartUnseal{}},
	{"ceremony.share", "record whether a custodian's share is valid", "",
		Members, itself, Reported | incidental, "", 0, 12, RecordShareVerdict{}},
	{"ceremony.abort", "abort a ceremony", "", Conveners, itself, Rescues | addsNoAccess, "", 0, 14, AbortCeremony{}},
	{"ceremony.roster", "propose the next roster", "", Attendants, itself, Signed | Foreseen, "roster", 0, 15, StartRoster{}},
	{"ceremony.sign-roster", "sign the proposed roster", "", Attendants, itself, Signed | Foreseen, "", 0, 16, SignRoster{}},
	{"ceremony.appoint", "propose a new administrator, or expired approvers, to the custodians", "",
		Conveners, itself, Signed | Foreseen | Rescues, "", 0, 43, StartAppointment{}},
	{"ceremony.sign-appointment", "sign the appointment of the proposed administrator or approvers", "",
		Attendants, itself, Signed | Foreseen | Rescues | Restricts, "", 0, 44, SignAppointment{}},
	{"ceremony.change", "start a change of custodians or a master key rotation", "",
		Conveners, itself, Foreseen, "roster", 0, 100, StartChange{}},
	{"ceremony.consent", "record that a custodian has consented to that change and submitted their share", "",
		Members, itself, Reported, "", 0, 101, RecordConsent{}},
	{"ceremony.drill", "prove that you hold your share, without revealing it", "",
		Attendants, itself, Foreseen, "", 0, 102, RecordDrill{}},
	{"ceremony.done", "record that a ceremony is complete", "", ByItself, itself, incidental, "", 0, 0, nil},
	{"roster.activate", "record that a roster has taken effect", "", ByItself, itself, 0, "", 0, 0, nil},
	{"master.activate", "record that a master key has taken effect", "", ByItself, itself, 0, "", 0, 0, nil},
	{"master.reshare", "record that new shares of the same master key have taken effect", "",
		ByItself, itself, 0, "", 0, 0, nil},
	{"master.rewrap", "rewrap keys under the new master key", "",
		Members, itself, Reported | ofEpoch, "", 0, 103, RewrapKeys{}},
	{"master.retire", "make every node erase the previous master key, once a backup no longer needs it", "",
		Administrators, itself, Officers | Operators, "", 0, 104, RetireMaster{}},
	{"master.erased", "record that a node has erased the previous master key", "",
		Members, itself, Reported, "", 0, 105, RecordRetirement{}},
	{"master.destroyed", "record that every node has erased the previous master key", "", ByItself, itself, 0, "", 0, 0, nil},

	{"class.get", "show classes", "", Everybody, itself, 0, "", 0, 0, nil},
	{"class.check", "show what a change of class would do", "", Overseers, itself, 0, "", 0, 0, nil},
	{"class.create", "create a class", "", Administrators, itself, Grows | Replaces | Officers, "", 0, 30, CreateClass{}},
	{"class.update", "change a class", "",
		Administrators, itself, Restricts | Officers | Mends, "update", 0, 31, UpdateClass{}},
	{"class.delete", "delete a class", "", Administrators, itself, Officers, "update", 0, 32, DeleteClass{}},

	{"key.get", "show a key, its history and its public keys", "read a key", KeyReaders, itself, 0, "", 0, 0, nil},
	{"key.list", "list the keys that you may see", "", Everybody, itself, 0, "", 0, 0, nil},
	{"key.create", "create a key", "", Administrators, itself, NeedsMaster | Grows | Operators, "create", 0, 18, CreateKey{}},
	{"key.import", "import a key", "", Administrators, itself, NeedsMaster | Grows | Operators, "create", 0, 50, ImportKey{}},
	{"key.import-version", "import the next version of an imported key", "",
		Administrators, "key.rotate", NeedsMaster | Grows | Operators, "rotate", 0, 74, ImportVersion{}},
	{ActionProve, "compare a moved version with its source, and record the result", "prove a moved version",
		Administrators, "key.import", Operators | Level7, "", 0, 290, RecordProof{}},
	{actionCompleteMove, "record that a moved key has its source's versions and minimum versions", "complete a move",
		Administrators, "key.import", Operators | Level7 | addsNoAccess, "", 0, 291, CompleteMove{}},
	{actionAllowRotation, "permanently allow the rotation of a key that was imported without it", "allow rotation",
		Administrators, "key.rotate", Officers | Operators | Level7 | addsNoAccess, "rotate", 0, 292, AllowRotation{}},
	{"key.import-public", "store an external public key", "",
		Administrators, "key.import", Grows | Operators, "create", 0, 72, ImportPublicKey{}},
	{"key.rotate-public", "store the next version of an external public key", "",
		Administrators, "key.rotate", Grows | Operators, "rotate", 0, 73, RotatePublicKey{}},
	{"key.rotate", "create a new version of a key", "rotate",
		Administrators, itself, NeedsMaster | Grows | Officers | Operators, "rotate", 0, 19, RotateKey{}},
	{"key.update", "change a key's labels, users, owner or dates", "update a key",
		Administrators, itself, Restricts | Grows | Officers, "update", 0, 34, UpdateKey{}},
	{"key.set-class", "move a key to another class", "",
		Administrators, itself, Restricts | Officers, "update", 0, 33, SetKeyClass{}},
	{"key.budget", "limit how much a key is used", "limit a key's use",
		Administrators, itself, Restricts | Officers, "update", 0, 60, SetBudget{}},
	{ActionActivate, "activate a version before its date", "activate",
		Administrators, itself, Officers | Operators, "activate", 0, 20, ChangeKey{Action: ActionActivate}},
	{ActionSuspend, "temporarily stop all use of a key", "suspend",
		Administrators, itself, Restricts | Rescues | Officers | Operators, "", 0, 20, ChangeKey{Action: ActionSuspend}},
	{ActionResume, "lift a suspension", "resume",
		Administrators, itself, Officers, "resume", 0, 20, ChangeKey{Action: ActionResume}},
	{"key.release", "release keys that have been held since a new epoch began", "",
		Administrators, itself, Officers, "restore", 0, 71, ReleaseKeys{}},
	{ActionDeactivate, "permanently stop a key from protecting new data", "deactivate",
		Administrators, ActionRevoke, Restricts | Rescues | Officers, "deactivate", 0, 20, ChangeKey{Action: ActionDeactivate}},
	{ActionCompromise, "report a compromise", "",
		Administrators, ActionRevoke, Restricts | Rescues | Officers, "", 0, 20, ChangeKey{Action: ActionCompromise}},
	{ActionRevoke, "deactivate a key or report a compromise, depending on the reason", "revoke a key",
		Administrators, itself, Restricts | Rescues | Officers, "deactivate", 0, 20, ChangeKey{Action: ActionRevoke}},
	{ActionDestroy, "schedule a destruction", "",
		Administrators, itself, Restricts | Officers | addsNoAccess, "destroy", 0, 20, ChangeKey{Action: ActionDestroy}},
	{ActionCancelDestroy, "cancel a scheduled destruction", "",
		Administrators, itself, Officers, "cancel-destroy", 0, 20, ChangeKey{Action: ActionCancelDestroy}},
	{"key.exception", "process data that a key protected, even though its state forbids it", "use a key by exception",
		Administrators, itself, Officers | incidental, "exception", 0, 52, RecordException{}},
	{ActionReopen, "let a version decrypt again after its recipient period, if its class now allows that", "reopen decryption",
		Administrators, "key.exception", Officers | Level5, "exception", 0, 20, ChangeKey{Action: ActionReopen}},
	{ActionSignOff, "state that no data needs a key's old versions; the right and the approvals to destroy also allow it", "sign off",
		Administrators, itself, ByName | Foreseen | Level5 | addsNoAccess, "destroy", 0, 260, SignOff{}},
	{ActionWithdrawSignOff, "withdraw a sign-off", "",
		Administrators, ActionSignOff, ByName | Restricts | Foreseen | Level5 | addsNoAccess, "", 0, 261, WithdrawSignOff{}},
	{ActionRetire, "sign off the old versions of a folder's keys, and have them destroyed from a date", "retire a folder's old versions",
		Administrators, ActionDestroy, Officers | Foreseen | Level7 | addsNoAccess, "destroy", 0, 265, RetireVersions{}},
	{ActionCancelRetirement, "cancel the retirement of a folder's old versions", "",
		Administrators, ActionSignOff, ByName | Replaces | Level7 | addsNoAccess, "", 0, 266, CancelRetirement{}},
	{actionContinueRetirement, "apply a folder's retirement, or its cancellation, to the next keys", "continue a retirement",
		Leaders, itself, Reported | Level7 | addsNoAccess, "", 0, 267, ContinueRetirement{}},
	{"key.lockdown", "suspend all keys of a class, a label or an owner", "start a lockdown",
		Administrators, itself, Restricts | Rescues | Officers, "", 0, 96, StartLockdown{}},
	{"key.lift-lockdown", "lift a lockdown", "", Administrators, itself, Officers, approveLift, 0, 97, LiftLockdown{}},
	{"key.approved-use", "use a key once, where each use needs approval", "",
		Everybody, itself, Foreseen | incidental, "", 0, 98, UseKey{}},
	{"key.set-issuer", "install an issuer's certificate, and set where it is published", "",
		Administrators, itself, Grows | Replaces | Officers, "update", 0, 132, SetIssuer{}},
	{ActionAutoRenew, "give the standing order to renew an intermediate CA", "",
		Administrators, "key.set-issuer", Officers | Level5, "update", 0, 262, SetRenewal{}},
	{ActionEndRenewal, "end the standing order to renew an intermediate CA", "",
		Administrators, "key.set-issuer", Restricts | Rescues | Officers | Level5, "", 0, 263, EndRenewal{}},
	{actionStopIssuing, "record that a revoked CA issues no more under the certificates that it has", "",
		Leaders, itself, Restricts | Level6 | addsNoAccess, "", 0, 264, StopIssuing{}},
	{"key.set-template", "set a template, which defines what a key may issue", "",
		Administrators, itself, Restricts | Officers, "update", 0, 133, SetTemplate{}},
	{"key.delete-template", "delete a template", "",
		Administrators, itself, Restricts | Rescues | Officers, "", 0, 134, DeleteTemplate{}},
	{"key.revoke-issued", "revoke a certificate that a key has issued", "",
		Administrators, itself, Restricts | Rescues | Officers, "", 0, 135, RevokeIssued{}},
	{"key.withdraw", "revoke a certificate that you requested", "",
		Everybody, itself, Restricts | Foreseen | addsNoAccess, "", 0, 136, WithdrawIssued{}},
	{"key.set-rules", "replace a wallet's rules", "",
		Administrators, itself, Restricts | Officers | Mends | Level2, "update", 0, 192, SetWalletRules{}},
	{"key.release-wallet", "release a wallet that a new epoch holds, or that refusals have stopped", "",
		Administrators, itself, Officers | Level2, "", 0, 193, ReleaseWallet{}},
	{"key.set-rescue", "open or close the rescue of a compromised or deactivated wallet", "",
		Administrators, itself, Restricts | Officers | Level3, "", 0, 195, SetRescue{}},
	{"key.count-refusal", "count a refusal towards a wallet's stop", "",
		KeyUsers, OpSign, Replaces | Level3 | addsNoAccess, "", 0, 196, CountRefusal{}},
	{"key.set-address-list", "create, change or delete an address list for wallets", "",
		Administrators, itself, Restricts | Officers | Level3, "", 0, 197, ChangeAddressList{}},
	{"key.stage-addresses", "stage a piece of a large change of an address list", "",
		Administrators, "key.set-address-list", Grows | Officers | Level3 | incidental, "", 0, 198, StageAddresses{}},
	{"key.backed-up", "record that wallets are in a backup", "wallet backed up",
		Members, itself, Reported | Level2 | routine, "", 0, 194, RecordWalletBackup{}},
	{"key.mount", "enable, tune or disable a mount of Vault's API", "change a mount",
		Administrators, "key.create", Grows | Operators | Level2, "", 0, 170, SetMount{}},
	{ActionCreateObject, "create or register a KMIP object", "",
		Administrators, itself, NeedsMaster | Grows | Operators | Level2, "create", 0, 215, CreateObject{}},
	{ActionRekeyObject, "replace a KMIP object by a new one", "",
		Administrators, ActionCreateObject, NeedsMaster | Grows | Operators | Level2, "create", 0, 216, RekeyObject{}},
	{ActionUpdateObject, "activate a KMIP object, or change its attributes", "",
		Administrators, itself, NeedsMaster | Grows | Operators | Level2, "", 0, 217, UpdateObject{}},
	{ActionDestroyObject, "hide a KMIP object from clients, and keep its material", "",
		Administrators, itself, Restricts | Officers | Level2 | addsNoAccess, "", 0, 218, DestroyObject{}},
	{ActionRestoreObject, "bring back a KMIP object that a client has destroyed", "",
		Administrators, itself, Officers | Level2, "cancel-destroy", 0, 219, RestoreObject{}},
	{ActionSetFolder, "demand unique names of KMIP objects in a folder, or stop demanding them", "",
		Administrators, itself, Grows | Officers | Operators | Level3, "", 0, 220, SetObjectFolder{}},
	{ActionRenameObject, "rename a KMIP object", "",
		Administrators, itself, Officers | Level3, "update", 0, 221, RenameObject{}},
	{ActionImportObject, "import a KMIP object with its existing identifier", "",
		Administrators, itself, NeedsMaster | Grows | Operators | Level3, "create", 0, 222, ImportObject{}},
	{ActionSetNetworks, "change the networks that a machine's Tang keys answer", "",
		Administrators, itself, Restricts | Officers | Level3, "update", 0, 223, SetTangNetworks{}},
	{ReadMisuse, "see the events of misuse of a key, and whether it is a decoy", "",
		Overseers, itself, Level3, "", 0, 0, nil},
	{ReadKeyUses, "read the recorded uses of a key; usage.list also allows it", "",
		Administrators, itself, ByName | Level5, "", 0, 0, nil},
	{"key.acknowledge", "acknowledge an event of misuse", "",
		Administrators, itself, Officers | Level3, "", 0, 241, AcknowledgeMisuse{}},
	{"key.set-alert", "mark a key as a decoy, or remove the mark", "",
		Administrators, itself, Officers | Level3, "", 0, 242, SetDecoy{}},
	{"key.due", "run the scheduled action of a key, a token or a ceremony", "",
		Leaders, itself, Restricts | Reported, "", 0, 35, ExecuteDue{}},
	{"key.erased", "record that a node has erased a destroyed version", "",
		Members, itself, Reported | ofEpoch, "", 0, 36, RecordErasure{}},
	{actionKeep, "record that a version is kept, because it was seen to be needed", "keep a version",
		ByItself, itself, Level6 | addsNoAccess, "", 0, 0, nil},
	{actionHold, "record that a key, or its destruction, is held because the cluster lost its latest entries or the version is in use",
		"hold a key", ByItself, itself, ofEpoch, "", 0, 0, nil},
	{actionSetPrimary, "record that another version has become the primary one", "set the primary version",
		ByItself, itself, 0, "", 0, 0, nil},
	{"key.end-processing", "record that the recipient period of a version has ended", "",
		ByItself, itself, addsNoAccess, "", 0, 0, nil},
	{"key.destroying", "record that a destruction has begun", "", ByItself, itself, addsNoAccess, "", 0, 0, nil},
	{"key.destroyed", "record that a destruction is complete: every node has erased the version", "",
		ByItself, itself, addsNoAccess, "", 0, 0, nil},
	{"key.erasure-missing", "record that a node has left without its destruction receipt", "",
		ByItself, itself, 0, "", 0, 0, nil},

	{OpEncrypt, "encrypt", "", KeyUsers, itself, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpDecrypt, "decrypt", "", KeyUsers, itself, NeedsMaster | Counted, ApprovalUse, processes, 0, nil},
	{OpRewrap, "re-encrypt a ciphertext of an old version", "re-encrypt",
		KeyUsers, itself, NeedsMaster | Counted, ApprovalUse, rewraps, 0, nil},
	{OpDataKey, "generate a data key", "", KeyUsers, itself, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpSign, "sign", "", KeyUsers, itself, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpVerify, "verify a signature with the public key", "verify a signature", KeyUsers, itself, 0, "", verifies, 0, nil},
	{OpMAC, "compute a MAC", "", KeyUsers, itself, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpVerifyMAC, "verify a MAC", "", KeyUsers, itself, NeedsMaster, "", processes, 0, nil},
	{OpDerive, "compute a shared secret by key agreement", "",
		KeyUsers, itself, NeedsMaster | Counted, ApprovalUse, protects, 0, nil},
	{OpEncapsulate, "encapsulate a secret with the public key", "", KeyUsers, itself, 0, "", protects, 0, nil},
	{OpDecapsulate, "decapsulate a secret", "", KeyUsers, itself, NeedsMaster | Counted, ApprovalUse, processes, 0, nil},
	{OpEncryptPublic, "encrypt with the public key", "", KeyUsers, OpEncrypt, 0, "", protects, 0, nil},
	{OpFetch, "fetch the secret of a KMIP object", "",
		KeyUsers, itself, NeedsMaster | Counted | Level2, ApprovalUse, processes, 0, nil},
	{OpObjectEncrypt, "encrypt under a KMIP object", "",
		KeyUsers, itself, NeedsMaster | Counted | Level3, ApprovalUse, protects, 0, nil},
	{OpObjectDecrypt, "decrypt under a KMIP object", "",
		KeyUsers, itself, NeedsMaster | Counted | Level3, ApprovalUse, processes, 0, nil},
	{OpCertify, "sign a node's or a KMIP client's certificate with the key of the cluster CA", "",
		Nodes, itself, NeedsMaster | Counted, "", protects, 0, nil},
	{OpIssue, "issue a certificate or a JWT from a template", "issue from a template",
		KeyUsers, itself, NeedsMaster | Counted | Grows | Foreseen | routine, ApprovalUse, protects, 130, Issue{}},
	{OpIssueCA, "sign a CA certificate", "",
		Administrators, itself, NeedsMaster | Counted | Grows, ApprovalUse, protects, 131, IssueCA{}},
	{OpSignStatus, "sign an issuer's revocation data", "", Nodes, itself, NeedsMaster, "", protects, 0, nil},
	{OpSignTransfer, "sign a transaction or a message that a wallet's rules allow", "sign for a wallet",
		KeyUsers, OpSign, NeedsMaster | Counted | Grows | Level2 | routine, ApprovalUse, protects, 190, SignTransfer{}},
	{OpSignRescue, "sign a transfer from a compromised or deactivated wallet to its rescue address", "sign a wallet's rescue",
		KeyUsers, OpSign, NeedsMaster | Counted | Level2 | routine, ApprovalUse, rescues, 191, SignRescue{}},
	{OpSealFactor, "encrypt the secret of a second factor or of a provider", "",
		Nodes, itself, NeedsMaster, "", protects, 0, nil},
	{OpOpenFactor, "decrypt the secret of a second factor or of a provider", "",
		Nodes, itself, NeedsMaster, "", processes, 0, nil},
	{OpSealCredential, "encrypt the secret of an AWS credential", "",
		Nodes, itself, NeedsMaster | Level2, "", protects, 0, nil},
	{OpOpenCredential, "decrypt the secret of an AWS credential, to check signatures", "",
		Nodes, itself, NeedsMaster | Level2, "", processes, 0, nil},
	{OpTangAdvertise, "sign a machine's Tang advertisement", "", Nodes, itself, NeedsMaster | Level2, "", protects, 0, nil},
	{OpTangRecover, "unlock a machine by Tang", "",
		Nodes, itself, NeedsMaster | Counted | Level2, ApprovalUse, processes, 0, nil},
	{OpExport, "export a key, wrapped for a recipient", "",
		Administrators, itself, NeedsMaster | Counted | Replaces, "export", exports, 51, ExportKey{}},

	{"log.list", "read the lifecycle log", "", Overseers, itself, Recorded, "", 0, 0, nil},
	{"log.watch", "follow the lifecycle log, for the keys that you may see", "", Everybody, itself, Recorded, "", 0, 0, nil},
	{"log.prove", "get signed checkpoints and proofs", "", Everybody, itself, Recorded, "", 0, 0, nil},
	{"log.floor", "remove events from the nodes once enough archives have them", "",
		Members, itself, Reported | incidental, "", 0, 121, RaiseFloor{}},
	{"usage.list", "read the nodes' usage logs", "", Overseers, itself, Recorded, "", 0, 0, nil},
	{"usage.anchor", "record the heads of the nodes' usage logs", "",
		Leaders, itself, Reported | incidental, "", 0, 120, AnchorUsage{}},
	{"barrier.done", "record that every node enforces a restriction", "in force on every node",
		Leaders, itself, Reported | incidental, "", 0, 21, CompleteBarrier{}},
	{"barrier.held", "record that a restriction is waiting for a node with an offline decryption lease", "",
		ByItself, itself, incidental, "", 0, 0, nil},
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
		return d.Grantable() && !d.Has(ByName)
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

// Granted is the name by which grants know the action.
func (a Action) Granted() Action { return cmp.Or(a.Deed().grantedAs, a) }

// ParseAction finds an action by its name. That of a key may be short: "sign".
func ParseAction(name string) (*Deed, error) {
	if d := cmp.Or(byAction[Action(name)], byAction[Action("key."+name)]); d != nil {
		return d, nil
	}
	return nil, invalid("there is no action or role %q: see conclave actions and conclave roles", clip(name))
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
