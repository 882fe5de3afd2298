package console

import (
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// credentialsPage is the largest page that the API gives. The cluster keeps about fsm.MaxCertificates credentials.
const credentialsPage = 1000

// person is an identity, with its credentials counted.
type person struct {
	Who                            string
	Certificates, Tokens, Sessions int // valid ones
	Revoked, Expired               int
	Until                          *timestamppb.Timestamp // when the last valid one expires; nil: there is none
	Groups                         []string
}

// Custodian reports whether the person logs in with an identity file, of which the cluster lists no credential.
func (p *person) Custodian() bool { return slices.Contains(p.Groups, fsm.CustodiansGroup) }

// count adds a credential. valid is the counter of its kind.
func (p *person) count(valid *int, revoked bool, expires *timestamppb.Timestamp) {
	switch {
	case revoked:
		p.Revoked++
	case expires.AsTime().Before(time.Now()):
		p.Expired++
	default:
		if *valid++; expires.AsTime().After(p.Until.AsTime()) {
			p.Until = expires
		}
	}
}

// matches reports whether the name contains the query or, for @GROUP, whether the person is in that group.
func (p *person) matches(query string) bool {
	if group, is := strings.CutPrefix(query, "@"); is && slices.Contains(p.Groups, group) {
		return true
	}
	return strings.Contains(strings.ToLower(p.Who), strings.ToLower(query))
}

// directory has people by the names that grants use.
type directory map[string]*person

func (d directory) named(who string) *person {
	if d[who] == nil {
		d[who] = &person{Who: who}
	}
	return d[who]
}

func (d directory) holder(role, name string) *person {
	return d.named(string(fsm.WhoOf(fsm.ActorOf("cluster", fsm.Role(role), name)))) // WhoOf drops the cluster's id
}

func (d directory) addCertificates(v *visit) error {
	next := func(q *vaultpb.ListCertificatesRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(v.ctx(), v.ListCertificates, &vaultpb.ListCertificatesRequest{PageSize: credentialsPage}, next) {
		if err != nil {
			return err
		}
		for _, c := range page.GetItems() {
			p := d.holder(c.GetRole(), c.GetName())
			p.count(&p.Certificates, c.GetRevoked(), c.GetNotAfter())
		}
	}
	return nil
}

func (d directory) addTokens(v *visit) error {
	next := func(q *vaultpb.ListTokensRequest, token string) { q.PageToken = token }
	for page, err := range client.Pages(v.ctx(), v.ListTokens, &vaultpb.ListTokensRequest{PageSize: credentialsPage}, next) {
		if err != nil {
			return err
		}
		for _, t := range page.GetItems() {
			p := d.holder(t.GetRole(), t.GetName())
			valid := &p.Tokens
			if t.GetRole() == string(fsm.RoleForeign) {
				valid = &p.Sessions
			}
			p.count(valid, t.GetRevoked(), t.GetExpiresAt())
		}
	}
	return nil
}

func (d directory) addGroups(v *visit) error {
	reply, err := v.ListGroups(v.ctx(), &vaultpb.ListGroupsRequest{})
	for _, m := range reply.GetItems() {
		if m.GetWho() != "" { // an empty group has one such row
			p := d.named(m.GetWho())
			p.Groups = append(p.Groups, m.GetGroup())
		}
	}
	return err
}

type peopleView struct {
	Query, Next string
	People      []*person
	Total       int      // on all pages
	Hidden      []string // the sources that the viewer may not list
}

// peoplePage reads every credential, because the API lists them by serial number and one person's may be on any of its pages.
func peoplePage(v *visit) error {
	view, all := peopleView{Query: v.get("q")}, directory{}
	if err := v.demandPeople(); err != nil {
		return err
	}
	for _, source := range peopleSources {
		may, err := v.may(string(source.right), "")
		if may {
			err = source.add(all, v)
		} else {
			view.Hidden = append(view.Hidden, source.name)
		}
		if err != nil {
			return err
		}
	}
	maps.DeleteFunc(all, func(_ string, p *person) bool { return !p.matches(view.Query) })
	view.Total = len(all)
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(who string) bool { return who <= v.get("after") })
	if len(names) > pageSize {
		names, view.Next = names[:pageSize], names[pageSize-1]
	}
	for _, who := range names {
		view.People = append(view.People, all[who])
	}
	return v.render("people", frame{Title: "People", Section: "people"}, view)
}

var peopleSources = []struct {
	name  string
	right fsm.Action
	add   func(directory, *visit) error
}{
	{"certificates", fsm.ReadCertificates, directory.addCertificates},
	{"tokens and sessions", fsm.ReadTokens, directory.addTokens},
	{"groups", fsm.ReadGroups, directory.addGroups},
}

// demandPeople accepts a viewer who may read any of the sources.
func (v *visit) demandPeople() error {
	for _, source := range peopleSources {
		if may, err := v.may(string(source.right), ""); may || err != nil {
			return err
		}
	}
	return kind.New(kind.Denied, "this page is for administrators, auditors, and anyone with a grant to list credentials or groups", nil)
}
