package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// leftovers has the access that a plan leaves in force, although the file does not have it.
type leftovers struct {
	prunable []string // what --prune would remove
	keys     []string // someone else created them, with settings that the file omits
}

// keptAccess is kept for something that gives access, and that --prune would remove.
func (p *Plan) keptAccess(of, name, field, what string) *change {
	c := p.kept(of, name, field, what, "--prune")
	p.leftovers.prunable = append(p.leftovers.prunable, fmt.Sprintf("%s (%s)", c, what))
	return c
}

// Leftovers returns an error if the plan leaves such access. Someone who deletes a line of the file believes that the access is
// gone when the run succeeds.
func (p *Plan) Leftovers() error {
	var try []string
	if len(p.leftovers.prunable) > 0 {
		try = append(try, "add what must stay to the file, leave it to another file with folders, or remove it with --prune --idle-for 90d")
	}
	if len(p.leftovers.keys) > 0 {
		try = append(try, "if you trust a key's maker, write those settings into the file, and otherwise give your key another name")
	}
	if len(try) == 0 {
		return nil
	}
	why := "the cluster still gives access that the file lacks: " + someOf(slices.Concat(p.leftovers.prunable, p.leftovers.keys))
	return kind.New(kind.Conflict, why, map[string]string{kind.MetaTry: strings.Join(try, "; ")})
}

// objectClientActions are those that conclave kmip client grants.
var objectClientActions = []fsm.Action{
	fsm.OpFetch, fsm.OpObjectEncrypt, fsm.OpObjectDecrypt,
	fsm.ActionCreateObject, fsm.ActionUpdateObject, fsm.ActionDestroyObject, fsm.ActionRevoke,
}

// databaseNeeds reports whether a grant that the file lacks is how a client such as a database fetches its key. Such a client would
// notice the removal only at its next start. A grant that also allows other uses of keys does not count, or it would shelter those.
func (p *Plan) databaseNeeds(g *vaultpb.Grant) bool {
	rule := ruleOf(g)
	isOther := func(action string) bool { return !slices.Contains(objectClientActions, fsm.Action(action)) }
	if rule.Deny || !rule.Names(fsm.OpFetch.Deed()) || slices.ContainsFunc(rule.Actions, isOther) {
		return false
	}
	a := newAccess()
	old := a.rightOf(&fsm.Grant{Rule: rule}, nil)
	return !slices.ContainsFunc(p.want.grants, func(inFile *vaultpb.Grant) bool {
		if fsm.ShortName(inFile.GetWho()) != rule.Who {
			return false
		}
		fresh := a.rightOf(&fsm.Grant{Rule: ruleOf(inFile)}, nil)
		return fresh.rule.Names(fsm.OpFetch.Deed()) && fresh.contains(&old.region)
	})
}
