package savedsettings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/vault/custody/backup"
)

// Review says how a new node's settings compare with a lost node's.
type Review struct {
	// Node is the lost node. It is empty if the backup has no settings.
	Node fsm.NodeID
	// Reused means that the new node has the same name.
	Reused bool
	// Added are the differences that were removed by adding to File, and Left are the others.
	Added, Left []Difference
	File        string
}

// Difference is one setting with its two values. An empty value means that it is not set.
type Difference struct {
	Name, Was, Is string
	// Err says why a setting that is normally restored was not.
	Err error
}

// Review compares a node with the lost node of the same name and kind, or else with the backup's writer. Unless file is empty, it also
// adds the restored settings to that file, from which c was loaded. It does not fail, because no setting is worth failing a restore.
func (r Record) Review(c config.Config, file string) Review {
	is := localised(Of(c), c)
	review := Review{Node: r.modelFor(fsm.NodeID(c.Node), c.Witness), File: file}
	review.Reused = review.Node == fsm.NodeID(c.Node)
	if r.Nodes[review.Node] == nil {
		return Review{}
	}
	was := localised(r.Nodes[review.Node], c)
	both := maps.Clone(was)
	maps.Copy(both, is)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		d := Difference{Name: name, Was: was[name], Is: is[name]}
		switch {
		case d.Was == d.Is:
			continue
		case file == "" || d.Was == "" || classes[name] != restored:
		case name == "seal" && d.Was == `"persistent"` && protection(is) < protection(was):
			d.Err = errors.New("the master key would stay on a token with less protection than before")
		default:
			if d.Err = add(file, name, d.Was); d.Err == nil {
				review.Added = append(review.Added, d)
				continue
			}
		}
		review.Left = append(review.Left, d)
	}
	return review
}

// modelFor returns the lost node of the same name and kind, or else the backup's writer.
func (r Record) modelFor(node fsm.NodeID, witness bool) fsm.NodeID {
	if own := r.Nodes[node]; own != nil && (own["witness"] != "") == witness {
		return node
	}
	return r.Writer
}

// protection ranks tokens: a device, then a keystore that a device seals, then one with only a PIN.
func protection(s backup.Settings) int {
	switch {
	case s["hsm.type"] == `"pkcs11"`:
		return 2
	case s["hsm.soft.sealed_by.tpm"] != "" || s["hsm.soft.sealed_by.pkcs11.key"] != "":
		return 1
	}
	return 0
}

const withoutSettings = "warning: the backup does not have the nodes' settings. Before you start this node, check these against your " +
	"own records: seal, api.names, kmip, tang, allow_tls12, host_certificates, hsm, backup, archive, syslog, webhooks, files and traces"

// String returns the text for the operator, without a final line break.
func (r Review) String() string {
	if r.Node == "" {
		return withoutSettings
	}
	node := "node " + quote.Line(string(r.Node))
	if r.Reused {
		node = former(r.Node)
	}
	var lines []string
	if len(r.Added) > 0 {
		lines = append(lines, fmt.Sprintf("these settings of %s in the backup were added to %s:", node, r.File))
	}
	for _, d := range r.Added {
		lines = append(lines, "  "+quote.Line(d.Name+": "+d.Was))
	}
	if len(r.Left) == 0 {
		lines = append(lines, fmt.Sprintf("this node's settings match those of %s in the backup", node))
	}
	groups := map[string][]string{}
	for _, d := range r.Left {
		line := fmt.Sprintf("%s: was %s, is %s", d.Name, cmp.Or(d.Was, "not set"), cmp.Or(d.Is, "not set"))
		if d.Err != nil {
			line += fmt.Sprintf("; not restored: %v", d.Err)
		}
		advice := adviceFor(d.Name)
		groups[advice] = append(groups[advice], "  "+quote.Line(line))
	}
	for _, advice := range []string{copyIfNeeded, checkAddress, doNotCopy} {
		if group := groups[advice]; len(group) > 0 {
			lines = append(lines, fmt.Sprintf("warning: these settings differ from those of %s in the backup. %s:", node, advice))
			lines = append(lines, group...)
		}
	}
	return strings.Join(lines, "\n")
}

func former(node fsm.NodeID) string { return "the former " + quote.Line(string(node)) }

const (
	copyIfNeeded = "Before you start this node, put those that you need into its settings file, and provide the files and " +
		"directories that they name"
	checkAddress = "Copy an address only if it now leads to this machine"
	doNotCopy    = "Do not copy them, because this node already has its own token and PIN. To move the PIN or add a device, see " +
		"\"conclave help devices\""
)

// adviceFor says what the operator should do about a setting that differs.
func adviceFor(name string) string {
	switch name {
	case "api.advertise", "tang.advertise", "gossip.bind":
		return checkAddress
	case "hsm.cache_keys", "hsm.fips", "hsm.pkcs11.sessions": // they do not select or open the token
		return copyIfNeeded
	}
	if strings.HasPrefix(name, "hsm.") {
		return doNotCopy
	}
	return copyIfNeeded
}
