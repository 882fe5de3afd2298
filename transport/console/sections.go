package console

import (
	"net/http"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// section is a tab of the navigation.
type section struct {
	Name, Label, Path string
	demand            func(*visit) error // the check with which its page begins; nil: the page is for everyone
}

var sections = []section{
	{"cluster", "Cluster", "", nil},
	{"keys", "Keys", "keys", nil},
	{"wallets", "Wallets", "wallets", nil},
	{"requests", "Approvals", "requests", nil},
	{"people", "People", "people", (*visit).demandPeople},
	{"grants", "Grants", "grants", nil},
	{"calendar", "Calendar", "calendar", nil},
	{"ceremonies", "Ceremonies", "ceremonies", (*visit).demandCeremonies},
	{"log", "Log", "log", func(v *visit) error { return v.demand(string(fsm.ReadLog), logReaders) }},
	{"usage", "Usage", "usage", func(v *visit) error {
		_, err := v.demandUses("")
		return err
	}},
}

// openSections leaves out the sections that would refuse the viewer. A section stays if the cluster cannot tell.
// The questions are asked in turn, because the calls of one HTTP request share what the node knows of its token.
func (v *visit) openSections(f frame) (open []section) {
	if f.Who == "" || f.leaderless || f.status >= http.StatusInternalServerError || v.liveUpdate() {
		return sections
	}
	v, cancel := v.limited(glance)
	defer cancel()
	for _, s := range sections {
		if s.demand == nil || kind.Of(s.demand(v)) != kind.Denied {
			open = append(open, s)
		}
	}
	return open
}

// liveUpdate reports whether a script has asked for the page, in which case only its live parts are used.
func (v *visit) liveUpdate() bool { return v.r.Header.Get("Sec-Fetch-Dest") == "empty" }

// Opens reports whether a page should link to a section.
func (f frame) Opens(name string) bool {
	return slices.ContainsFunc(f.Sections, func(s section) bool { return s.Name == name })
}
