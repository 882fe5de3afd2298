package approval

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/advice/plain"
)

// inHeadline is how many items of a list a headline names.
const inHeadline = 3

// headline says the act. A command that has no sentence of its own gets the name of its action, and what it is about.
func headline(command fsm.Command, terms []fsm.Term) string {
	if own := cmp.Or(walletAct(command, terms), keyAct(command, terms), accessAct(command)); own != "" {
		return own
	}
	about := string(fsm.KeyOf(command))
	names := func(f fsm.Term) bool {
		return slices.Contains([]string{"holder", "who", "name", "address"}, f.Name) || strings.HasSuffix(f.Name, ".name")
	}
	if i := slices.IndexFunc(terms, names); i >= 0 {
		about = cmp.Or(about, fsm.FormatValue(terms[i].Value))
	}
	if about != "" {
		about = ": " + about
	}
	return plain.Action(string(fsm.ActionOf(command))) + about
}

func versionOf(name fsm.KeyName, v fsm.Version) string {
	if v == 0 {
		return "key " + string(name)
	}
	return fmt.Sprintf("version %d of key %s", v, name)
}

func keyAct(command fsm.Command, terms []fsm.Term) string {
	switch c := command.(type) {
	case fsm.ChangeKey:
		return stateChange(c)
	case fsm.CreateKey:
		return "create " + newKey(c)
	case fsm.ImportKey:
		return "import " + newKey(c.Key)
	case fsm.RotateKey:
		return "rotate key " + string(c.Name)
	case fsm.ExportKey:
		if c.Cloud != "" {
			return "export " + versionOf(c.Name, c.Version) + " to " + c.Cloud.Title()
		}
		return "export " + versionOf(c.Name, c.Version)
	case fsm.UpdateKey:
		return "change " + some(updated(c, terms), inHeadline) + " of key " + string(c.Name)
	case fsm.SetKeyClass:
		return fmt.Sprintf("move key %s to class %s", c.Name, c.Class)
	case fsm.SignOff:
		if c.Version != 0 {
			return "state that no data needs " + versionOf(c.Name, c.Version) + ", so that it can be destroyed even if it is kept"
		}
		return fmt.Sprintf("state that no data needs key %s below version %d, so that those versions can be destroyed", c.Name, c.Below)
	case fsm.RetireVersions:
		return retirementAct(c)
	case fsm.SetBudget:
		if c.Limit.None() {
			return "remove the usage limit of key " + string(c.Name)
		}
		return "change the usage limit of key " + string(c.Name)
	case fsm.UseKey:
		return fmt.Sprintf("use %s once, to %s", versionOf(c.Name, c.Version), plain.Action(string(c.Operation)))
	case fsm.RecordException:
		return fmt.Sprintf("use %s to %s, although its state forbids it", versionOf(c.Name, c.Version), plain.Action(string(c.Operation)))
	case fsm.SetTemplate:
		return fmt.Sprintf("set template %s of key %s", c.Template.Name, c.Key)
	case fsm.CreateClass:
		if c.Class.AutoDestroy != 0 {
			return "create class " + c.Class.Name + ", which destroys finished versions automatically"
		}
	case fsm.UpdateClass:
		return "change class " + c.Class.Name
	case fsm.DeleteClass:
		return "delete class " + c.Name
	case fsm.LiftLockdown:
		return "lift the lockdown of the keys with " + strings.TrimPrefix(c.String(), "--")
	}
	return ""
}

func stateChange(c fsm.ChangeKey) string {
	key := versionOf(c.Name, c.Version)
	switch c.Action {
	case fsm.ActionDestroy:
		if c.Version == 0 {
			key = "all versions of " + key
		}
		if c.After != 0 {
			key += " after " + plain.Duration(c.After)
		}
		if c.OverrideInUse {
			key += ", even if it is in use"
		} else if c.Unneeded {
			key += ", on the requester's word that no data needs it"
		}
		if c.IfFinished {
			key += ", provided that it stays finished"
		} else if c.UnlessKept {
			key += ", unless it is seen to be needed"
		}
		return "destroy " + key
	case fsm.ActionCancelDestroy:
		return "cancel the destruction of " + key
	case fsm.ActionReopen:
		return "let " + key + " decrypt again after its recipient period, or agree on keys again"
	case fsm.ActionCompromise:
		return "report " + key + " as compromised"
	}
	return c.Action.Verb() + " " + key
}

func newKey(c fsm.CreateKey) string {
	switch {
	case c.Wallet != nil:
		return "wallet " + string(c.Name)
	case c.Material.Exportable:
		return fmt.Sprintf("exportable key %s (%s)", c.Name, c.Algorithm)
	}
	return fmt.Sprintf("key %s (%s)", c.Name, c.Algorithm)
}

var updateNames = map[string]string{
	"add_links": "links", "remove_links": "links", "activate_at": "activation date", "deactivate_at": "deactivation date",
	"never_exportable": "exportability", "rotate_every": "rotation period", "primary": "primary version",
}

// updated names what an update changes. The label users comes first, because it gives access.
func updated(c fsm.UpdateKey, terms []fsm.Term) (all []string) {
	if slices.Contains(c.RemoveLabels, fsm.UsersLabel) ||
		slices.ContainsFunc(c.SetLabels, func(l fsm.Label) bool { return l.Name == fsm.UsersLabel }) {
		all = append(all, "the users")
	}
	for _, f := range terms {
		field := f.Name
		if !isLabel(field) {
			field, _, _ = strings.Cut(field, ".")
		}
		name := "the " + cmp.Or(updateNames[field], field)
		if !slices.Contains([]string{"name", "revision", "version", "label " + fsm.UsersLabel}, field) && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	if len(all) == 0 {
		return []string{"the settings"}
	}
	return all
}

func accessAct(command fsm.Command) string {
	switch c := command.(type) {
	case fsm.ChangeGrants:
		return grantsChange(c)
	case fsm.ChangeGroup:
		return groupChange(c)
	case fsm.RequireApproval:
		if c.Rule.Quorum == 0 {
			return fmt.Sprintf("stop requiring approval for “%s”", c.Rule.Operation)
		}
		return fmt.Sprintf("require %s to approve “%s”", c.Rule.Quota(), c.Rule.Operation)
	case fsm.RecordCertificate:
		return fmt.Sprintf("issue a certificate to %s %s", c.Certificate.Role, c.Certificate.Name)
	case fsm.CreateToken:
		return fmt.Sprintf("create an API token for %s %s", c.Record.Certificate.Role, c.Record.Certificate.Name)
	case fsm.CreateJoinToken:
		return fmt.Sprintf("let node %s join the cluster", c.Node)
	case fsm.ResetFactor:
		return "reset the second factor of " + string(c.Who)
	case fsm.AddPasskey:
		return fmt.Sprintf("let passkey %s approve as %s", c.Passkey.ID(), c.Passkey.Holder.Who)
	case fsm.SetPasskeyAddress:
		return "set the address for passkeys to " + c.Address
	case fsm.TrustAuthority:
		return "trust the identities that " + c.Authority.Name + " vouches for"
	case fsm.DenyForeign:
		if c.Undo {
			return fmt.Sprintf("accept %s of %s again", cmp.Or(c.Identity, "certificate "+c.Serial), c.Authority)
		}
	}
	return ""
}

func rulesOf(c fsm.ChangeGrants) (all []fsm.Rule) {
	for _, g := range c.Add {
		all = append(all, g.Rule)
	}
	return append(all, c.Remove...)
}

// grant says a rule without its conditions.
func grant(r fsm.Rule) string {
	verb, scope, rights := "allow", string(r.Scope), make([]string, len(r.Actions))
	if r.Deny {
		verb = "deny"
	}
	if r.Scope == fsm.Everything {
		scope = "everything"
	}
	for i, name := range r.Actions {
		if rights[i] = "“" + plain.Action(name) + "”"; slices.Contains(fsm.Roles(), fsm.Role(name)) {
			rights[i] = "the role " + name
		}
	}
	return fmt.Sprintf("%s %s %s on %s", verb, r.Who, some(rights, len(rights)), scope)
}

func grantsChange(c fsm.ChangeGrants) string {
	switch rules := rulesOf(c); {
	case len(rules) == 1 && len(c.Add) == 1:
		return grant(rules[0])
	case len(rules) == 1:
		return "remove the rule to " + grant(rules[0])
	case len(c.Remove) == 0:
		return "add " + plain.Count(len(c.Add), "access rule")
	case len(c.Add) == 0:
		return "remove " + plain.Count(len(c.Remove), "access rule")
	}
	return fmt.Sprintf("add %s and remove %d", plain.Count(len(c.Add), "access rule"), len(c.Remove))
}

func groupChange(c fsm.ChangeGroup) string {
	var added, removed, parts []string
	for _, m := range c.Add {
		added = append(added, string(m.Who))
	}
	for _, who := range c.Remove {
		removed = append(removed, string(who))
	}
	if len(added) > 0 {
		parts = append(parts, "add "+some(added, inHeadline)+" to @"+c.Name)
	}
	if len(removed) > 0 {
		parts = append(parts, "remove "+some(removed, inHeadline)+" from @"+c.Name)
	}
	return strings.Join(parts, ", and ")
}
