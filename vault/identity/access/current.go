package access

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// addCurrent adds the present values of what the request would change. Approvers compare them with the signed command, and need no right
// to read the object.
func (r *Request) addCurrent(s *fsm.State) (err error) {
	k := s.KeyRecord(fsm.KeyOf(r.Command))
	if fsm.KeyOf(r.Command) != "" && (k == nil || k.Destroyed()) {
		return nil
	}
	if c, is := r.Command.(fsm.ChangeKey); is && c.Action == fsm.ActionDestroy {
		r.addDestruction(s, k, c)
	} else if was := current(s, k, r.Command); was != nil {
		if _, rules := was.(fsm.SetWalletRules); !rules { // their text can be long, and clients compare the encoded rules
			r.Current = fsm.Words(was)
		}
		r.CurrentCommand, err = fsm.EncodeCommand(was)
	}
	return err
}

// current returns the command with the present values in place of the new ones; nil if it replaces nothing.
func current(s *fsm.State, k *fsm.Key, command fsm.Command) fsm.Command {
	switch c := command.(type) {
	case fsm.SetWalletRules:
		if w := s.Wallets().Of(c.Name); w != nil {
			return fsm.SetWalletRules{Name: c.Name, Rules: w.Rules}
		}
	case fsm.UpdateKey:
		return beforeUpdate(k, c)
	case fsm.SetKeyClass:
		return fsm.SetKeyClass{Name: k.Name, Class: k.Class}
	case fsm.SetBudget:
		return fsm.SetBudget{Name: k.Name, Limit: s.Ledger().Limit(k)}
	case fsm.UpdateClass:
		if class, found := s.Classes().Get(c.Class.Name); found {
			class.CreatedAt, class.Revision = c.Class.CreatedAt, c.Class.Revision // the cluster sets them
			return fsm.UpdateClass{Class: class, Revision: c.Revision}
		}
	case fsm.RequireApproval:
		rule := s.Approvals().Rule(c.Rule.Operation)
		rule.Operation = c.Rule.Operation
		return fsm.RequireApproval{Rule: rule}
	case fsm.SetTemplate:
		for _, was := range s.Issuers().Of(c.Key).Templates {
			if was.Name == c.Template.Name {
				was.Revision = c.Template.Revision
				return fsm.SetTemplate{Key: c.Key, Template: was}
			}
		}
	case fsm.SetIssuer:
		restate(&c.URL, s.Issuers().Of(c.Key).URL)
		return c
	}
	return nil
}

// addDestruction adds the versions that would be destroyed, and the wait.
func (r *Request) addDestruction(s *fsm.State, k *fsm.Key, c fsm.ChangeKey) {
	for _, v := range k.Versions {
		unconfirmed := v.State == fsm.StateDestroyScheduled && v.DestroyAt.IsZero()
		if (c.Version == 0 || c.Version == v.Version) && (unconfirmed || v.State != fsm.StateDestroyScheduled && v.State.Accepts(c.Action)) {
			r.Destroys = append(r.Destroys, v.Version)
			r.Current = append(r.Current, fmt.Sprintf("version: %d", v.Version))
		}
	}
	class, _ := s.Classes().Get(k.Class)
	r.DestroysAfter = cmp.Or(c.After, class.MinDestroyWait)
	r.Current = append(r.Current, fmt.Sprintf("after: %s", r.DestroysAfter))
}

// beforeUpdate is the update with the key's present value in each field that it replaces. Labels that the key lacks are left out.
func beforeUpdate(k *fsm.Key, c fsm.UpdateKey) fsm.UpdateKey {
	touched := slices.Clone(c.RemoveLabels)
	for _, l := range c.SetLabels {
		touched = append(touched, l.Name)
	}
	c.RemoveLabels = nil
	c.SetLabels = slices.DeleteFunc(slices.Clone(k.Labels), func(l fsm.Label) bool { return !slices.Contains(touched, l.Name) })
	version, _ := k.Version(cmp.Or(c.Version, k.Primary))
	dates := cmp.Or(version.Dates, &fsm.Dates{})
	restate(&c.Description, k.Meta().Description)
	restate(&c.Purpose, k.Meta().Purpose)
	restate(&c.Owner, k.Owner)
	restate(&c.ActivateAt, dates.ActivateAt)
	restate(&c.DeactivateAt, dates.DeactivateAt)
	restate(&c.RotateEvery, k.RotateEvery)
	if c.Primary != 0 {
		c.Primary = k.Primary
	}
	c.NeverExportable = c.NeverExportable && k.NeverExportable
	return c
}

func restate[T any](field **T, present T) { // any: fields of every type are replaced alike
	if *field != nil {
		*field = &present
	}
}
