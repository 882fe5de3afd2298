package fsm

import (
	"slices"
	"strings"
	"unicode"
)

// This file reads names as people write them. Commands are normalised with it before they are proposed, so the log holds one spelling.
// ParseWho is the narrower rule that Apply enforces.

// trimName removes the blanks and the byte-order mark that come with a name copied from a file.
func trimName(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
}

// ReadWho accepts each spelling that is printed for a person or a group: bob, user/bob, foreign/corp/bob, the SPIFFE ID, and /bob
// from older inventories. A SPIFFE ID of another cluster is an error, unless cluster is empty because the caller does not know it.
func ReadWho(cluster, text string) (Who, error) {
	text = trimName(text)
	if of := Actor(text).Cluster(); of != "" {
		if cluster != "" && of != cluster {
			return "", invalid("%q is not an identity of this cluster (%s); write a client of an external CA as AUTHORITY/NAME", clip(text), cluster)
		}
		text = strings.TrimPrefix(text, "spiffe://"+of)
	}
	return ParseWho(strings.TrimPrefix(text, "/"))
}

// ReadWho also accepts the log's subjects identity/WHO and group/NAME, unless an authority is called identity or group.
func (s *State) ReadWho(text string) (Who, error) {
	kind, rest, cut := strings.Cut(trimName(text), "/")
	if prefix, is := map[string]string{"identity": "", "group": "@"}[kind]; is && cut {
		if s.Access().Identity(ActorOf(s.cluster.ID, RoleForeign, kind)) == nil {
			text = prefix + rest
		}
	}
	return ReadWho(s.cluster.ID, text)
}

// ShortName is ReadWho for comparing names: text that names nobody is only trimmed, and the cluster is ignored.
func ShortName(text string) Who {
	if who, err := ReadWho("", text); err == nil {
		return who
	}
	text = trimName(text)
	if Actor(text).Cluster() != "" {
		text = string(WhoOf(Actor(text)))
	}
	return Who(strings.TrimPrefix(trimName(strings.TrimPrefix(text, "/")), "user/"))
}

// HolderName is the name that certificates of a role have for any spelling of their holder. Other text is only trimmed, and so is
// a SPIFFE ID that is not of the given cluster: it names somebody else.
func HolderName(cluster string, role Role, text string) string {
	text = trimName(text)
	if of := Actor(text).Cluster(); of != "" && of != cluster {
		return text
	}
	if who := ShortName(text); who.role() == role {
		return who.Actor("").Name()
	}
	return text
}

// Alike reports whether a restriction of w reaches other. Names from a provider or an external CA match in any case,
// because that system chooses the spelling. Never use it to give a right.
func (w Who) Alike(other Who) bool {
	return w == other || w.Authority() != "" && equalIgnoringCase(string(w), string(other))
}

// NamesAlike reports whether the label users has a name that a restriction of who reaches.
func (k *Key) NamesAlike(who Who) bool {
	return slices.ContainsFunc(k.Users(), func(user string) bool { return who.Alike(Who(user)) })
}

// matchesAlike reports whether Apply uses the wider matching.
func (c *Cluster) matchesAlike() bool { return c.FeatureLevel >= alikeNamesLevel }

// reaches reports whether a restriction of one name applies to another, by the rule of the cluster's feature level.
func (c *Cluster) reaches(restricted, who Who) bool {
	return restricted == who || c.matchesAlike() && restricted.Alike(who)
}

// sameForeign compares two names of one authority for a restriction, by the rule of the cluster's feature level.
func (c *Cluster) sameForeign(a, b string) bool {
	return a == b || c.matchesAlike() && equalIgnoringCase(a, b)
}

// Spellings lists the spellings of a name, whatever its case, that belong to people who have logged in or who may decrypt under an
// offline lease. At feature level 1, a restriction waits for such a lease only if it has the same spelling.
func (f Foreign) Spellings(w Who) (all []Who) {
	if w.Authority() == "" || w.IsGroup() {
		return nil
	}
	for _, known := range f.state.identities.Values() {
		if own := WhoOf(known.ID); own.Authority() == w.Authority() {
			all = append(all, slices.DeleteFunc([]Who{own, Who(w.Authority() + "/" + known.Called)}, func(o Who) bool { return !w.Alike(o) })...)
		}
	}
	all = append(all, slices.DeleteFunc(f.state.Graces().named(), func(o Who) bool { return !w.Alike(o) })...)
	slices.Sort(all)
	return slices.Compact(all)
}

// Respelled is for restrictions: the provider's spelling of a name if exactly one is known, and otherwise the name as given.
func (f Foreign) Respelled(w Who) Who {
	if all := f.Spellings(w); len(all) == 1 {
		return all[0]
	}
	return w
}

// DeniesAlike finds the denial of an identity in any case. Nodes enforce it at every feature level, Apply from level 2.
func (a *ForeignAuthority) DeniesAlike(identity string) (Denial, bool) {
	i := slices.IndexFunc(a.Denied, func(d Denial) bool { return d.Identity != "" && equalIgnoringCase(d.Identity, identity) })
	if i < 0 {
		return Denial{}, false
	}
	return a.Denied[i], true
}

// denies finds the denial of an identity by the rule of the cluster's feature level.
func (f Foreign) denies(a *ForeignAuthority, identity string) (Denial, bool) {
	if f.state.cluster.matchesAlike() {
		return a.DeniesAlike(identity)
	}
	return a.Denies("", identity)
}

// DeniesAlike visits the denies that reach a foreign person or group under another spelling, directly or through a group of the cluster.
func (a Access) DeniesAlike(who Who, visit func(map[Scope][]*Grant)) {
	i := a.index()
	if len(i.spellings) == 0 || who.Authority() == "" {
		return
	}
	for _, other := range i.spellings[foldName(who)] {
		if other == who {
			continue
		}
		visit(i.denies[other])
		for _, group := range i.groups[other] {
			if !slices.Contains(i.groups[who], group) {
				visit(i.denies[group])
			}
		}
	}
}

// DeniesGroupOf reports whether a deny names one of a provider's groups. It reads the index, so Apply must not call it.
func (a Access) DeniesGroupOf(provider string) bool { return len(a.GroupDenies(provider)) > 0 }

// GroupDenies returns the denies that name any of a provider's groups, by their scopes. Apply must not call it either.
func (a Access) GroupDenies(provider string) map[Scope][]*Grant {
	return a.index().groupDenies[provider]
}

// indexDenies fills the part of the index that DeniesAlike and GroupDenies read.
func (i *accessIndex) indexDenies(a Access) {
	i.denies = map[Who]map[Scope][]*Grant{}
	i.spellings = map[string][]Who{}
	i.groupDenies = map[string]map[Scope][]*Grant{}
	note := func(who Who) {
		if lower := foldName(who); who.Authority() != "" && !slices.Contains(i.spellings[lower], who) {
			i.spellings[lower] = append(i.spellings[lower], who)
		}
	}
	for _, g := range a.naming(func(g *Grant) bool { return g.Deny }) {
		if i.denies[g.Who] == nil {
			i.denies[g.Who] = map[Scope][]*Grant{}
		}
		i.denies[g.Who][g.Scope] = append(i.denies[g.Who][g.Scope], g)
		note(g.Who)
		if g.Who.IsGroup() {
			of := g.Who.Authority()
			if i.groupDenies[of] == nil {
				i.groupDenies[of] = map[Scope][]*Grant{}
			}
			i.groupDenies[of][g.Scope] = append(i.groupDenies[of][g.Scope], g)
		}
	}
	for _, group := range a.Groups() {
		if i.denies[groupWho(group.Name)] != nil {
			for _, m := range group.Members {
				note(m.Who)
			}
		}
	}
}
