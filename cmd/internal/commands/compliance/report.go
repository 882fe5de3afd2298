package compliance

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/internal/quote"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Verdict is what a report says of a control or a check.
type Verdict string

// The verdicts. A check is only ever met, not met or not checked.
const (
	Met        Verdict = "met"
	PartMet    Verdict = "checked part met" // every check is met, and the control asks for more
	NotMet     Verdict = "not met"
	NotChecked Verdict = "could not be checked"
	Outside    Verdict = "outside the software"
)

// format names the form of the JSON and of the page. Both are frozen with it: a report must verify for as long as somebody keeps it.
const format = "conclave compliance report 1"

const notice = "This report is no certification and no assessment. It shows what one Conclave cluster answered at one time. " +
	"The controls are described in the words of the profile's author, not in those of the standard. Only an auditor can say whether a standard is met."

// Report is what its maker signs.
type Report struct {
	Format      string    `json:"format"`
	Notice      string    `json:"notice"`
	Profile     Source    `json:"profile"`
	Covers      string    `json:"covers"`
	Strengths   Source    `json:"strengths"`
	Cluster     string    `json:"cluster"`
	Development bool      `json:"development"`
	KeyPrefix   string    `json:"key_prefix"` // empty: all keys
	Keys        int       `json:"keys"`       // that were judged
	Made        time.Time `json:"made"`       // by the maker's clock
	Software    string    `json:"software"`
	Nodes       []Node    `json:"nodes"`
	Origins     []Origin  `json:"origins"`
	Controls    []Control `json:"controls"`
	Maker       Maker     `json:"maker"`
	Log         Log       `json:"log"`
}

// Source is a file that the report judged by.
type Source struct {
	Name   string `json:"name"`
	Title  string `json:"title"`
	SHA256 string `json:"sha256"`
}

// Node is a member, and what it says that it makes keys with.
type Node struct {
	ID         string `json:"id"`
	Datacenter string `json:"datacenter"`
	Standing   string `json:"standing"`
	Software   string `json:"software"`
	HSM        string `json:"hsm"`
	Library    string `json:"hsm_library"` // names the FIPS module of a program that was built with one
	Hardware   bool   `json:"hardware"`
}

// Origin is how many of the judged versions of keys one module generated.
type Origin struct {
	Module   string `json:"module"`
	Versions int    `json:"versions"`
}

// Control is one of the standard, with its evidence.
type Control struct {
	ID        string    `json:"id"`
	Subject   string    `json:"subject"`
	Verdict   Verdict   `json:"verdict"`
	Findings  []Finding `json:"findings"`
	Unchecked string    `json:"unchecked"` // the part that no check looks at
	Outside   string    `json:"outside"`   // the part that is about people and premises
}

// Finding is the result of one check.
type Finding struct {
	Check    string   `json:"check"`
	Claim    string   `json:"claim"`
	Verdict  Verdict  `json:"verdict"`
	Seen     string   `json:"seen"`
	Problems []string `json:"problems"`
	Gaps     []string `json:"gaps"`
	Commands []string `json:"commands"` // that show the evidence
	Advice   string   `json:"advice"`   // empty unless it is not met
	Remedy   []string `json:"remedy"`
}

// maxLine bounds what others wrote, such as a node's error.
const maxLine = 300

func line(s string) string {
	if r := []rune(quote.Line(s)); len(r) > maxLine {
		return string(r[:maxLine]) + "…"
	}
	return quote.Line(s)
}

// assess judges the facts. The report has no maker and no checkpoint yet.
func assess(p *profile, f *facts, software string) Report {
	r := Report{
		Format: format, Notice: notice, Profile: Source{p.Name, quote.Line(p.Title), p.sha256}, Covers: quote.Line(p.Covers),
		Strengths: Source{line(f.strengths.Title), "checked on " + string(f.strengths.Checked), f.strengths.SHA256},
		Cluster:   f.status.GetCluster(), Development: f.status.GetDev(), KeyPrefix: f.prefix, Keys: len(f.keys.value),
		Made: f.now.UTC().Truncate(time.Second), Software: software, Nodes: []Node{}, Origins: f.origins(),
	}
	for _, n := range f.status.GetNodes() {
		var record *vaultpb.Node // has the device of a silent node, too
		if i := slices.IndexFunc(f.nodes.value, func(m *vaultpb.Node) bool { return m.GetId() == n.GetId() }); i >= 0 {
			record = f.nodes.value[i]
		}
		r.Nodes = append(r.Nodes, Node{
			ID: line(n.GetId()), Datacenter: line(n.GetDatacenter()), Standing: line(n.GetStanding()), Software: line(n.GetVersion()),
			HSM: line(record.GetHsm()), Library: line(record.GetHsmLibrary()), Hardware: record.GetHardwareSafe(),
		})
	}
	for _, req := range p.Controls {
		c := req.control()
		for _, u := range req.Checks {
			c.Findings = append(c.Findings, checkNamed(u.Check).run(f, u.With))
		}
		c.Verdict = c.verdict()
		r.Controls = append(r.Controls, c)
	}
	return r
}

func (req requirement) control() Control {
	return Control{ID: line(req.ID), Subject: quote.Line(req.Subject), Unchecked: quote.Line(req.Unchecked), Outside: quote.Line(req.Outside), Findings: []Finding{}}
}

func (f *facts) origins() []Origin {
	versions, all := map[string]int{}, []Origin{}
	f.eachSecret(&tally{}, func(_ *vaultpb.Key, v *vaultpb.KeyVersion) {
		module := cmp.Or(line(v.GetMadeBy()), "not recorded")
		if v.GetOrigin() != generated {
			module = "not known: they were imported"
		}
		versions[module]++
	})
	for _, module := range slices.Sorted(maps.Keys(versions)) {
		all = append(all, Origin{module, versions[module]})
	}
	return all
}

func (c *check) run(f *facts, a arguments) Finding {
	var t tally
	c.judge(f, a, &t)
	if f.status.GetDev() && t.verdict() == Met {
		t.gap("nothing is met in a development cluster: its secrets lie in clear")
	}
	found := Finding{Check: c.name, Claim: a.fill(c.claim), Verdict: t.verdict(), Seen: line(t.seen), Problems: t.problems.lines(), Gaps: t.gaps.lines(), Remedy: []string{}}
	for _, command := range c.evidence {
		if strings.HasPrefix(command, listKeys) && f.prefix != "" {
			command += " " + suggest.Command("--prefix %s", f.prefix)
		}
		found.Commands = append(found.Commands, command)
	}
	if found.Verdict == NotMet {
		found.Advice = c.advice
		for _, command := range c.remedy {
			found.Remedy = append(found.Remedy, a.fill(command))
		}
	}
	return found
}

// verdict is the worst of the findings, and never more than they cover.
func (c Control) verdict() Verdict {
	switch {
	case slices.ContainsFunc(c.Findings, func(f Finding) bool { return f.Verdict == NotMet }):
		return NotMet
	case slices.ContainsFunc(c.Findings, func(f Finding) bool { return f.Verdict != Met }):
		return NotChecked
	case len(c.Findings) == 0 && c.Unchecked == "" && c.Outside != "":
		return Outside
	case len(c.Findings) == 0:
		return NotChecked
	case c.Unchecked != "" || c.Outside != "":
		return PartMet
	}
	return Met
}

// count is how many controls have a verdict.
type count struct {
	Verdict  Verdict `json:"verdict"`
	Controls int     `json:"controls"`
	Means    string  `json:"-"`
}

func (r Report) summary() []count {
	all := []count{
		{Verdict: NotMet, Means: "A check of this profile found a problem. The standard may admit another way."},
		{Verdict: NotChecked, Means: "Evidence is missing, or no check looks at it. This is no pass."},
		{Verdict: PartMet, Means: "Every check is met. The control asks for more, and the report says what."},
		{Verdict: Met, Means: "Every check is met, for this cluster, and the profile names nothing more."},
		{Verdict: Outside, Means: "It is about people and premises. The auditor has to look."},
	}
	for i := range all {
		for _, c := range r.Controls {
			if c.Verdict == all[i].Verdict {
				all[i].Controls++
			}
		}
	}
	return all
}
