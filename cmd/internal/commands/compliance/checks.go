package compliance

import (
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/cmd/internal/commands/report"
	"github.com/conclave-vault/conclave/fsm"
)

// check is one thing that can be found out about a cluster. In its texts, {name} stands for the value of a parameter.
type check struct {
	name     string
	takes    map[string]parameter
	claim    string   // what is true if it is met, and no more
	evidence []string // commands that show an auditor what it looked at
	advice   string   // how to meet it
	remedy   []string // commands for that; capitals stand for what the administrator puts in
	judge    func(*facts, arguments, *tally)
}

// Commands that several checks name. A report about a part of the keys adds its --prefix to listKeys.
const (
	listKeys    = "conclave key list -o json"
	listClasses = "conclave class list -o json"
	listGrants  = "conclave grant list -o json"
	listNodes   = "conclave node list -o json"
	showStatus  = "conclave status -o json"
	showMinutes = "conclave ceremony minutes --out minutes"
	moveKey     = "conclave key set-class KEY CLASS"
)

var (
	ofKeys        = []string{listKeys}
	ofClasses     = []string{listKeys, listClasses}
	ofCredentials = []string{"conclave client-cert list -o json", "conclave token list -o json"}
	toCustodians  = []string{"conclave help custodians"}
)

type takes = map[string]parameter

var checks = []check{
	{"key-strength", takes{"bits": number}, "Every key that can make new protection has at least {bits} bits of security strength.",
		[]string{listKeys, "conclave report strengths"}, "Make a stronger key, move its users over, and deactivate the weak one.",
		[]string{`conclave key deactivate KEY --reason "replaced"`}, keyStrength},
	{"key-approved", nil, "Every key that can make new protection has an algorithm that the table of strengths approves and still allows.",
		[]string{listKeys, "conclave report strengths"}, "Make a key of an approved algorithm, move its users over, and deactivate the other one.",
		[]string{`conclave key deactivate KEY --reason "replaced"`}, keyIs(report.Acceptable, report.Deprecated)},
	{"key-acceptable", nil, "Every key that can make new protection has an algorithm that the table of strengths approves and has not deprecated.",
		[]string{listKeys, "conclave report strengths"}, "Make a key of an acceptable algorithm, move its users over, and deactivate the other one.",
		[]string{`conclave key deactivate KEY --reason "replaced"`}, keyIs(report.Acceptable)},
	{"key-period", takes{"max": period}, "Every active or suspended version of a key stops making new protection on a date, at most {max} after its activation.",
		ofKeys, "Give the key a class with an originator period. Rotation alone leaves old versions active. Versions that are older than the period are deactivated at once, so rotate first.",
		[]string{"conclave class create CLASS --from standard --originator-period {max}", moveKey}, keyPeriod},
	{"key-described", nil, "Every key has an owner, and a purpose or a description.",
		ofKeys, "Say what the key is for.", []string{`conclave key update KEY --purpose "what it is for"`}, keyDescribed},
	{"key-generated", nil, "Every version of a private or secret key was generated in a node's HSM, and none was imported.",
		ofKeys, "Replace imported keys by keys that the cluster generates, and destroy them.", []string{"conclave help import-export"}, keyGenerated},
	{"key-hardware", nil, "Every version of a private or secret key was generated in a device that its node takes for hardware.",
		ofKeys, "Give the nodes hardware HSMs, and replace the keys by new ones of a class that demands hardware.", []string{"conclave help devices"}, keyHardware},
	{"key-confined", nil, "No version of a key can be exported, and none has been. Destroyed versions are not looked at.",
		ofKeys, "Forbid the export for good. Replace a key that has left.", []string{"conclave key update KEY --never-exportable"}, keyConfined},
	{"key-erased", takes{"within": period}, "Every destruction that has begun has the receipts of all nodes, or began less than {within} ago.",
		[]string{listKeys, listKeys + " --state destroyed,destroyed-compromised"}, "Bring back the node that owes its receipt. Wipe the disk of one that has left, and keep a record of that.",
		[]string{"conclave help at-rest"}, keyErased},
	{"approval", takes{"operation": oneOf(operations()...), "quorum": number}, `The operation "{operation}" needs approvals, at least {quorum}, and enough people can give them.`,
		[]string{"conclave request rules -o json", listKeys}, "Make such a rule. Custodians approve, unless you name a group after the number.",
		[]string{"conclave request require {operation} {quorum}"}, approval},
	{"second-factor", nil, "The class of every key demands a second factor of who changes or exports the key. Using or suspending it needs none.",
		ofClasses, "Enrol the administrators' second factors and show yours, then give the key a class that demands one.",
		[]string{"conclave factor enrol", "conclave factor verify", "conclave class create CLASS --from standard --mfa", moveKey}, secondFactor},
	{"use-recorded", takes{"mode": oneOf("durable", "forwarded")}, "The class of every key holds back a result until the record of its use is {mode}.",
		ofClasses, "Give the key a class with that usage log. Durable is on the node's disk. Forwarded is at a syslog receiver, which every node must have first.",
		[]string{"conclave class create CLASS --from standard --usage-log {mode}", moveKey}, useRecorded},

	{"split-knowledge", takes{"threshold": number}, "The master key is split, at least {threshold} custodians are needed to open it, and the cluster knows of no exposure.",
		[]string{showMinutes, showStatus}, "Deal new shares with a higher threshold. After an exposure, rotate the master.", toCustodians, splitKnowledge},
	{"spare-custodian", nil, "There are more custodians than are needed, so one lost share loses no key.",
		[]string{showMinutes}, "Add a custodian.", toCustodians, spareCustodian},
	{"custodians-independent", nil, "By what the custodians have declared and signed, nobody has or commands enough shares.",
		[]string{showMinutes}, "Deal new shares to people who do not answer to one another.", toCustodians, custodiansIndependent},
	{"custodians-drilled", nil, "No custodian is overdue with the proof that he still has his share.",
		[]string{showStatus}, "Have these custodians hold a drill.", toCustodians, custodiansDrilled},

	{"administrators", takes{"max": number}, "At most {max} names have a valid certificate or token of an administrator.",
		ofCredentials, "Give people grants for what they need, and take the role away.", []string{`conclave client-cert revoke --role ` +
			`administrator --name NAME --reason "not needed"`}, administrators},
	{"credential-life", takes{"max": period}, "No valid certificate or token of the cluster can last longer than {max}.",
		ofCredentials, "Issue shorter ones, and revoke these.", []string{"conclave help certificates", "conclave help tokens"}, credentialLife},
	{"grants-reviewed", takes{"max": period}, "Every grant was made or confirmed in the last {max}, and none is past its own date of review.",
		[]string{listGrants, listKeys}, "Start a review, and confirm or revoke each grant.", []string{`conclave review start --reason "audit"`, "conclave review confirm GRANT"}, grantsReviewed},
	{"grants-current", nil,
		"No grant or name in a label users is orphaned: for somebody without a valid credential, owned by such a one, or for no key.",
		[]string{listGrants, listGrants + " --orphaned"}, "Remove these grants. Remove a name from a label with key update --remove-user.",
		[]string{`conclave grant remove GRANT --reason "not needed"`}, grantsCurrent},
	{"grants-narrow", nil, "No grant of an action on keys is on '*', and no name has grants on classes that together hold every key. How much a path holds is not judged.",
		[]string{listGrants, listClasses}, "Grant the paths that are needed, and remove these grants.", []string{`conclave grant remove ` +
			`GRANT --reason "not needed"`}, grantsNarrow},

	{"node-hardware", nil, "Every node that uses keys says that its HSM has a hardware boundary.",
		[]string{listNodes}, "Replace these nodes by nodes with a hardware HSM.", []string{"conclave help devices"}, nodeHardware},
	{"datacenters", nil, "By the datacenters that the nodes name, the cluster goes on when any one of them is lost.",
		[]string{showStatus}, "Spread the voters over three places, and unseal nodes in two.", []string{"conclave help datacenters"},
		datacenters},
	{"backup", takes{"max": period}, "A node has made a good backup by itself in the last {max}.",
		[]string{showStatus}, "Have a node make backups by itself. Those that people save are not seen here.", []string{"conclave help backup"}, backup},
	{"logs-working", nil, "No node reports trouble with its usage log, its archive, its receivers or its disk, or that its usage log lacks anchored records.",
		[]string{showStatus}, "Mend what the node reports.", []string{"conclave help monitoring"}, logsWorking},
	{"log-agreed", nil, "A signed checkpoint continues the head of the lifecycle log that each node has. The records on the disks were not read.",
		[]string{"conclave log verify"},
		"Keep every data directory. Find out which history is the right one, and replace the other nodes one at a time.",
		[]string{"conclave help audit"}, logAgreed},
}

// operations are those for which the whole cluster can have a rule.
func operations() []string { return fsm.ApprovalOperations(false) }

func checkNamed(name string) *check {
	if i := slices.IndexFunc(checks, func(c check) bool { return c.name == name }); i >= 0 {
		return &checks[i]
	}
	return nil
}

// maxListed is how many problems or gaps a finding names. A report is read on paper, and the commands show all.
const maxListed = 10

// tally is what a check has found. A check only reports; the verdict is made in one place.
type tally struct {
	seen           string // what it looked at; empty: nothing
	problems, gaps listed
}

type listed struct {
	first []string
	count int
}

func (l *listed) add(format string, args ...any) {
	if l.count++; l.count <= maxListed {
		l.first = append(l.first, line(fmt.Sprintf(format, args...)))
	}
}

func (l listed) lines() []string {
	all := append([]string{}, l.first...)
	if l.count > maxListed {
		all = append(all, fmt.Sprintf("and %d more", l.count-maxListed))
	}
	return all
}

func (t *tally) problem(format string, args ...any) { t.problems.add(format, args...) }
func (t *tally) gap(format string, args ...any)     { t.gaps.add(format, args...) }

// looked says at how many things. What is true of none is no evidence.
func (t *tally) looked(n int, what string) {
	if n == 0 {
		t.gap("there are no %s to look at", what)
		return
	}
	t.seen = fmt.Sprintf("%s: %d", what, n)
}

// verdict is met only if the check looked at something and missed nothing. A problem counts whatever else was missed.
func (t *tally) verdict() Verdict {
	switch {
	case t.problems.count > 0:
		return NotMet
	case t.gaps.count > 0 || t.seen == "":
		return NotChecked
	}
	return Met
}
