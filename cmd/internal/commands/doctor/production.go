package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/transport/client"
)

const productionHelp = "With --production, check the whole cluster of the current context instead, as an administrator. The report " +
	"lists what production still needs, in the order in which to do it, and what the command cannot see. The exit code is 1 until " +
	"every requirement is met or named in --accept. It also has the nodes compare their records. See: conclave help production"

// runProduction is `conclave doctor --production`.
func runProduction(cmd *cobra.Command, env *cli.Env, accepted []string) error {
	var names []string
	for _, r := range requirements {
		names = append(names, r.name)
	}
	for _, name := range accepted {
		if !slices.Contains(names, name) {
			return cli.BadArgument(fmt.Sprintf("--accept: there is no requirement %q", name), "one of "+strings.Join(names, ", "))
		}
	}
	return env.WithClient(func(cmd *cobra.Command, c *client.Client, _ []string) error {
		d, err := readDeployment(cmd.Context(), c)
		if err != nil {
			return err
		}
		report := assess(d, accepted)
		return errors.Join(env.PrintText(report, report.text()), report.err())
	})(cmd, nil)
}

// state says how far a requirement is met.
type state string

const (
	stateOK       state = "ok"
	stateAccepted state = "accepted"
	stateMissing  state = "missing"
	stateUnseen   state = "cannot see" // a node did not report; this is not taken as a pass
	stateSkipped  state = "skipped"    // the check could not be made this time, which shows no fault
)

// finding is the result of checking one requirement.
type finding struct {
	Name  string `json:"name"`
	State state  `json:"status"`
	Found string `json:"found"`
	Next  string `json:"advice"`
}

func met(format string, args ...any) finding {
	return finding{State: stateOK, Found: fmt.Sprintf(format, args...)}
}

func missing(format string, args ...any) finding {
	return finding{State: stateMissing, Found: fmt.Sprintf(format, args...)}
}

func unseen(format string, args ...any) finding {
	return finding{State: stateUnseen, Found: fmt.Sprintf(format, args...)}
}

// withNext replaces the requirement's usual advice.
func (f finding) withNext(next string) finding {
	f.Next = next
	return f
}

func (f finding) open() bool { return f.State == stateMissing || f.State == stateUnseen }

const unseenAdvice = "the node is down, waits for a mount, or cannot find this out; check it yourself, beginning on its machine with: " +
	"conclave doctor --config FILE"

// outOfSight is what leaves no trace in the cluster, and so has no effect on the exit code.
var outOfSight = []string{
	"A restore has been rehearsed with the current shares: conclave help backup",
	"A backup, the PINs, the log keys and a checkpoint are kept at a site without nodes.",
	"Each custodian has copies of their identity file.",
	"No administrator is an approver or custodian, and nobody else has their keys.",
	"The nodes are separate machines in the datacenters that they name, and each TPM or HSM is real hardware.",
	"The destination of backup.command or archive.write, or a network share, is on another machine and keeps the files.",
	"No copy of a PIN is on a data disk, and a systemd credential with a PIN is encrypted with the TPM.",
	"A daily job renews each certificate: conclave help renewal",
	"Alerts reach a person, and something outside the cluster checks its health.",
	"Clocks are synchronised, and core dumps are off. On each node: conclave doctor --config FILE",
	"No node is paused or cloned, and none shares its PKCS #11 token.",
	"A firewall admits only nodes to the cluster and gossip ports, and only clients to the others.",
	"You expect every administrator that is listed, and accept each class's periods and revocation delay.",
}

// readiness is the report of doctor --production.
type readiness struct {
	OK        bool      `json:"ok"`
	Cluster   string    `json:"cluster"`
	Left      int       `json:"left"`
	Checks    []finding `json:"checks"`
	CannotSee []string  `json:"cannot_see"`
}

func assess(d deployment, accepted []string) readiness {
	report := readiness{Cluster: d.status.GetCluster(), CannotSee: outOfSight}
	for _, r := range requirements {
		f := r.check(d)
		f.Name = r.name
		if f.State == stateUnseen {
			f.Next = unseenAdvice
		}
		if f.open() {
			f.Next = cmp.Or(f.Next, r.next)
			if slices.Contains(accepted, r.name) {
				f.State = stateAccepted
			} else {
				report.Left++
			}
		}
		report.Checks = append(report.Checks, f)
	}
	report.OK = report.Left == 0
	return report
}

func (r readiness) err() error {
	if r.OK {
		return nil
	}
	return fmt.Errorf("not ready for production, with %d of %d requirements left", r.Left, len(r.Checks))
}

// text puts what is left last, where the terminal ends.
func (r readiness) text() string {
	var done, left strings.Builder
	step := 0
	for _, f := range r.Checks {
		if !f.open() {
			fmt.Fprintf(&done, "%-8s  %-14s  %s\n", f.State, f.Name, oneLine(f.Found))
			continue
		}
		step++
		fmt.Fprintf(&left, "%2d. %s (%s)\n    %s\n    → %s\n", step, f.Name, f.State, oneLine(f.Found), f.Next)
	}
	text := done.String() + "\nThis command cannot see the following. Check them yourself:\n  - " + strings.Join(r.CannotSee, "\n  - ")
	if r.OK {
		return text + "\n\nNothing that this command can see is left to do.\n"
	}
	return text + "\n\nLeft to do, in this order:\n" + left.String() + "\nTo accept a risk instead, add: --accept NAME\n"
}
