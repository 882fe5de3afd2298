package fsm

import (
	"slices"
	"strings"
)

// Normalise returns a command with its names in their stored spelling. It is for the proposer; Apply never calls it.
// A name that cannot be read is left for Apply to refuse.
func (s *State) Normalise(command Command) Command {
	switch c := command.(type) {
	case UpdateKey:
		if c.SetLabels = s.NormalLabels(c.SetLabels); c.Owner != nil {
			c.Owner = new(s.normalOwner(string(*c.Owner)))
		}
		return c
	case CreateClass:
		c.Class = s.NormalClass(c.Class)
		return c
	case UpdateClass:
		c.Class = s.NormalClass(c.Class)
		return c
	case StartLockdown:
		c.Selector = s.normalSelector(c.Selector)
		return c
	case LiftLockdown:
		c.Selector = s.selectorInForce(c.Selector)
		return c
	case ReleaseKeys:
		c.Label = s.NormalLabels([]Label{c.Label})[0]
		return c
	case RevokeCertificates:
		c.Name = HolderName(s.cluster.ID, c.Role, string(s.shortName(c.Name)))
		return c
	case ResetFactor:
		if c.Who = s.shortName(string(c.Who)); s.Access().Identity(c.Who.Actor(s.cluster.ID)) == nil {
			c.Who = s.Foreign().Respelled(c.Who)
		}
		return c
	}
	return command
}

func (s *State) shortName(text string) Who {
	if who, err := s.ReadWho(text); err == nil {
		return who
	}
	return Who(trimName(text))
}

// NormalClass returns a class with the names of those who may decrypt without a quorum in their short form.
func (s *State) NormalClass(c Class) Class {
	c.DecryptWithoutQuorumFor = slices.Clone(c.DecryptWithoutQuorumFor)
	for i, who := range c.DecryptWithoutQuorumFor {
		c.DecryptWithoutQuorumFor[i] = s.shortName(string(who))
	}
	return c
}

// NormalLabels returns labels with the names in the label users in their short form. The case stays, because the label gives rights.
func (s *State) NormalLabels(labels []Label) []Label {
	labels = slices.Clone(labels)
	for i, l := range labels {
		if l.Name != UsersLabel {
			continue
		}
		given := splitUsers(l.Value)
		names := make([]string, len(given))
		for j, name := range given {
			names[j] = string(s.shortName(name))
		}
		if slices.Equal(names, given) {
			continue
		}
		var distinct []string
		for _, name := range names {
			if !slices.Contains(distinct, name) {
				distinct = append(distinct, name)
			}
		}
		labels[i].Value = strings.Join(distinct, ",")
	}
	return labels
}

// normalOwner returns an actor of which WhoOf gives the short name. An owner need not be an identity: a team or an address will do.
func (s *State) normalOwner(text string) Actor {
	text, cluster := trimName(text), s.cluster.ID
	if of := Actor(text).Cluster(); of != "" && of != cluster {
		return Actor(text)
	}
	switch who := ShortName(string(s.shortName(text))); {
	case who == "", who.role() == RoleForeign && s.Foreign().Authority(who.Authority()) == nil:
		return Actor("spiffe://" + cluster + "/" + string(who))
	case who.IsGroup():
		return ActorOf(cluster, RoleUser, string(who))
	default:
		return who.Actor(cluster)
	}
}

func (s *State) normalSelector(sel Selector) Selector {
	sel.Class, sel.Label = trimName(sel.Class), s.NormalLabels([]Label{sel.Label})[0]
	if sel.Label.Name == UsersLabel {
		sel.Label.Value = trimName(sel.Label.Value)
	}
	// At level 1, only /bob chooses the keys whose owner was stored without a role.
	if stored := !s.cluster.matchesAlike() && strings.HasPrefix(string(sel.Owner), "/"); !stored {
		sel.Owner = ShortName(string(s.shortName(string(sel.Owner))))
	}
	return sel
}

// selectorInForce prefers a lockdown that is stored exactly as given, so that each one listed can be lifted.
func (s *State) selectorInForce(sel Selector) Selector {
	if slices.ContainsFunc(s.cluster.Lockdowns, func(l Lockdown) bool { return l.Selector == sel }) {
		return sel
	}
	return s.normalSelector(sel)
}
