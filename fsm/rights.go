package fsm

// Right says who may do something. vault/policy decides by it.
type Right uint8

const (
	ByItself       Right = iota // nobody asks for it: it follows from something else
	Administrators              // and nobody else
	Overseers                   // administrators, and auditors, who change nothing
	KeyUsers                    // administrators, and the users that the key's label names
	KeyReaders                  // KeyUsers and auditors
	Holders                     // everybody for their own certificate, administrators for anybody's
	Attendants                  // administrators and custodians; what a custodian decides carries a signature, which is what counts
	Conveners                   // administrators; also custodians, for the ceremonies that are theirs alone; and only these for an appointment, which may be against an administrator
	Everybody                   // whom the cluster knows
	Members                     // a node, about itself
	Nodes                       // a node, with the cluster's own keys
	Leaders                     // the leader alone
)

var rightNames = [...]string{
	ByItself: "-", Administrators: "administrator", Overseers: "administrator, auditor", KeyUsers: "administrator, users of the key",
	KeyReaders: "administrator, auditor, users of the key", Holders: "administrator, everybody for themselves", Attendants: "administrator, custodian",
	Conveners: "administrator, custodian", Everybody: "everybody", Members: "node", Nodes: "node", Leaders: "leader",
}

func (r Right) String() string { return rightNames[r] }

// Trait is what else is true of an action.
type Trait uint32

const (
	// Restricts: it can take a right away. Then its acknowledgement waits until every node has applied it, as that of every order about a key does,
	// and its event carries the command.
	Restricts Trait = 1 << iota
	// Reported: nodes propose it by themselves, so it may come without a request id. All of these are idempotent, or guarded by what they refer
	// to: a second proposal does no harm.
	Reported
	// Rescues: it takes something out of use, or gets a cluster out of trouble. See urgent.
	Rescues
	// NeedsMaster: the node that is called must be unsealed. Everything else works in a sealed cluster.
	NeedsMaster
	// Signed: what counts is a signature inside the command, which every replica verifies.
	Signed
	// Foreseen: the leader tries it on a copy of the state first, and keeps what would be refused out of the log, because others than administrators can send it.
	Foreseen
	// Counted: it counts against the key's budget, because it uses the secret half. Verifying a MAC does not count.
	Counted
	// Grows: it makes the state larger for good, so it waits while a node's disk is nearly full. See State.Grows.
	Grows
	// Replaces: it restricts nobody, but a restored backup would bring back what it replaced. So its event carries the command, too. See TakeAgain.
	Replaces
	// Admits: it lets somebody in. No API token may do that, or its thief would stay when it is revoked.
	Admits
	// Officers and Operators: the role security-officer, or operator, has it. See Role.Has.
	Officers
	Operators
	// Governs: no deny takes it from an administrator. See Grant.Covers.
	Governs
	// Mends: it can change who approves. Where too few approvers are left for it, as many custodians as the threshold approve instead.
	Mends
	// Recorded: it reads logs, certificates or shares, and the usage log of the node that was called says who did.
	Recorded
	// Level2, Level3 and Level5: the action is new in that feature level. See State.Admits.
	Level2
	Level3
	Level5
	// ByName: no role has it, so only a grant that names it gives it.
	ByName
	// Level6 and Level7 are like Level5. They stand here because the released traits keep their values.
	Level6
	Level7

	// The remaining traits are for backups and restores. routine and incidental are the action's Urgency.
	routine
	incidental
	// ofEpoch: a new epoch undoes or redoes it anyway, so a restore does not report it as lost.
	ofEpoch
	// addsNoAccess: see State.AddsAccess.
	addsNoAccess
)

// usage says what a use of a key is by NIST SP 800-57 Part 1 Rev. 5 §7: the rules for states differ. See Permit.
type usage uint8

const (
	protects  usage = iota + 1 // makes new protection
	processes                  // opens or checks what was protected
	verifies                   // checks with the public half
	exports
	rewraps
	rescues // signs with a wallet that has ended
)
