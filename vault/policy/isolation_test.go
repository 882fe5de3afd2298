package policy_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/health/alert"
	"github.com/conclave-vault/conclave/vault/health/calendar"
	"github.com/conclave-vault/conclave/vault/identity/access"
	"github.com/conclave-vault/conclave/vault/objects"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// A lead runs random commands, in their own folder and in another team's. Nothing that the other team is told about its folder
// may change. Each kind of command must change what the lead's own team is told, and each kind of answer must change there.
func TestALeadChangesNothingForAnotherTeam(t *testing.T) {
	effective := map[string]bool{}
	changed := map[string]bool{}
	var kinds []string
	for seed, folders := range [][2]string{{"pay", "payroll"}, {"payroll", "pay"}, {"org/a", "org/b"}} {
		synctest.Test(t, func(t *testing.T) { // the clock stands still, so only commands change anything
			c := newLive(t, fsm.FeatureLevel)
			class := *c.state().Classes().Record(fsm.ClassStandard)
			class.Name = "shared"
			c.Propose(fsm.CreateClass{Class: class})
			acting := newTeam(t, c, "red", folders[0])
			other := newTeam(t, c, "blue", folders[1])
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			want := other.view()
			own := acting.view()
			for _, i := range random.Perm(3 * len(leadCommands)) {
				command := leadCommands[i%len(leadCommands)]
				if err := command.run(move{acting, random, other.folder, other}); !errors.Is(err, policy.ErrDenied) {
					t.Fatalf("seed %d: %s in the other team's folder: %v", seed, command.name, err)
				}
				err := command.run(move{acting, random, acting.folder, other})
				t.Logf("seed %d: %s: %v", seed, command.name, err)
				other.logIn()
				if diff := cmp.Diff(want, other.view()); diff != "" {
					t.Fatalf("seed %d: %s changed the other team's answers:\n%s", seed, command.name, diff)
				}
				before := own
				own = acting.view()
				kinds = nil
				for kind := range own {
					kinds = append(kinds, kind)
					if !slices.Equal(before[kind], own[kind]) {
						effective[command.name] = effective[command.name] || err == nil
						changed[kind] = true
					}
				}
			}
			for _, client := range other.databases {
				k, _, err := other.node.Objects.Create(t.Context(), client, vaulttest.Request(), newObject("", "next"))
				if err != nil || k.Name.Folder() != other.folder+"/db" {
					t.Errorf("seed %d: %s created its object as %q: %v", seed, client.ID.Name(), k.Name, err)
				}
			}
		})
	}
	for _, command := range leadCommands {
		if !effective[command.name] {
			t.Errorf("%s never took effect in the lead's own folder", command.name)
		}
	}
	for _, kind := range kinds {
		if !changed[kind] {
			t.Errorf("no command changed the %s of the lead's own team", kind)
		}
	}
}

// team has a folder, set up as the access guide advises. All teams use the same names within their folders.
type team struct {
	t            *testing.T
	cluster      live
	node         *vaulttest.Node
	name, folder string

	lead      policy.Principal
	staff     policy.Principal   // has its rights through a group of the provider
	job       policy.Principal   // logged in without a groups claim
	databases []policy.Principal // KMIP clients: one was set up by an administrator, and one by the lead
}

var teamKeys = []string{"/data", "/files", "/mail"}

const day = 24 * time.Hour

func newTeam(t *testing.T, c live, name, folder string) *team {
	m := &team{
		t: t, cluster: c, node: c.Node("n1"), name: name, folder: folder,
		lead:      c.Client(fsm.RoleUser, name+"-lead"),
		staff:     c.login(name+"-staff", fsm.Session{Groups: []string{name}}),
		job:       c.login(name+"-job", fsm.Session{GroupsUnknown: true}),
		databases: []policy.Principal{c.Client(fsm.RoleUser, name+"-db1"), c.Client(fsm.RoleUser, name+"-db2")},
	}
	scope := fsm.Scope(folder)
	m.must(m.grant(c.Admin, rule(fsm.WhoOf(m.lead.ID), "security-officer,operator", scope)))
	m.must(m.grant(c.Admin, rule(fsm.WhoOf(m.databases[0].ID), fetchAndCreate, scope+"/db")))
	m.must(m.grant(m.lead,
		rule(fsm.WhoOf(m.databases[1].ID), fetchAndCreate, scope+"/db"),
		rule(fsm.WhoOf(m.job.ID), "encrypt,decrypt", scope),
		rule(fsm.Who("@sso/"+name), "encrypt,decrypt", scope)))
	for _, key := range append(teamKeys, "/leaked") {
		m.must(m.create(folder + key))
	}
	m.must(m.order(fsm.ChangeKey{Name: fsm.KeyName(folder + "/leaked"), Action: fsm.ActionRevoke, Reason: "key-compromise"}))
	m.must(m.importObject(folder+"/db/1", "master"))
	return m
}

func (m *team) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatalf("team %s: %v", m.name, err)
	}
}

func (m *team) members() []policy.Principal {
	return append([]policy.Principal{m.lead, m.staff, m.job}, m.databases...)
}

func (m *team) grant(by policy.Principal, rules ...fsm.Rule) error {
	return m.cluster.grantAs(m.t, by, rules...)
}

func (m *team) order(command fsm.Command) error {
	_, err := m.node.Control.Order(m.t.Context(), m.lead, vaulttest.Request(), command)
	return err
}

func (m *team) create(name string) error {
	key := vault.NewKey{Name: fsm.KeyName(name), Algorithm: "aes-256-gcm", DeactivateAt: time.Now().Add(5 * day)}
	_, _, err := m.node.Keys.Create(m.t.Context(), m.lead, vaulttest.Request(), key)
	return err
}

func newObject(folder, name string) objects.NewObject {
	const text = 7 // TTLV item type
	return objects.NewObject{
		Folder: folder, Content: fsm.Content{Type: fsm.SecretData, Format: 2, SecretType: 1}, Secret: []byte("secret"),
		Attributes: []fsm.Attribute{{Name: fsm.AttributeName, Type: text, Value: []byte(name)}},
	}
}

// importObject dates each object later than the one before, so that their order does not depend on random ids.
func (m *team) importObject(key, name string) error {
	in := objects.Imported{Key: fsm.KeyName(key), NewObject: newObject("", name), State: fsm.StateActive}
	in.InitialAt = fsm.TimeOf(time.Unix(int64(m.cluster.state().Applied()), 0))
	_, _, err := m.node.Objects.Import(m.t.Context(), m.lead, vaulttest.Request(), in)
	return err
}

// logIn fails the test unless the team's job can open another session.
func (m *team) logIn() {
	s := m.cluster.state()
	m.cluster.Propose(fsm.OpenSession{
		Provider: "sso", Subject: m.name + "-job", Name: m.name + "-job", Key: fingerprint(fmt.Sprint(s.Applied())),
		Session: s.CertificateRecord(m.job.Serial).Session(),
	})
}

// answers are what a team is told, by their kind.
type answers map[string][]string

// add takes the results of any call.
func (a answers) add(kind string, err error, results ...any) {
	text, unwritable := json.Marshal(results)
	if unwritable != nil {
		panic(unwritable)
	}
	a[kind] = append(a[kind], fmt.Sprint(string(text), " ", err))
}

func (m *team) view() answers {
	a := answers{}
	m.decisions(a)
	m.listings(a)
	m.lookups(a)
	return a
}

func (m *team) decisions(a answers) {
	ctx := m.t.Context()
	s := m.cluster.state()
	for _, who := range m.members() {
		for _, key := range teamKeys {
			on := s.OfKey(fsm.KeyName(m.folder + key))
			var allowed []fsm.Action
			for d := range fsm.Deeds() {
				if d.Grantable() && who.Asks(s, d, on).Ask(s, nil).Allowed {
					allowed = append(allowed, d.Action)
				}
			}
			a.add("decisions", policy.Identify(s, who), who.ID.Name(), key, allowed)
			_, refusal := m.node.Crypto.Encrypt(ctx, who, on.Name, vault.Plaintext{Bytes: []byte("row")})
			a.add("uses", refusal, who.ID.Name(), key)
			query := access.Query{Action: "encrypt", Path: string(on.Name), As: string(fsm.WhoOf(who.ID))}
			told, err := m.node.Access.Explain(ctx, m.lead, query)
			m.must(err)
			if told.Allowed != (refusal == nil) {
				m.t.Fatalf("can-i says %+v, but encrypting with %s gives: %v", told, on.Name, refusal)
			}
			a.add("explanations", nil, told.Reasons, told.Needs)
		}
	}
}

// listings are compared in full, except for rules of another folder that name the lead. Everyone may see their own rules.
func (m *team) listings(a answers) {
	ctx := m.t.Context()
	keys, err := m.node.Keys.List(ctx, m.lead, vault.KeyFilter{}, "", 0)
	m.must(err)
	a.add("keys", nil, keys.Keys)
	grants, _, _, err := m.node.Access.Grants(ctx, m.lead, access.Filter{}, "", 0)
	m.must(err)
	a.add("grants", nil, slices.DeleteFunc(grants, func(g access.Listed) bool { return g.Deny && g.Who == fsm.WhoOf(m.lead.ID) }))
	holders, _, err := m.node.Access.WhoCan(ctx, m.lead, "encrypt", m.folder)
	m.must(err)
	a.add("holders", nil, holders)
	requests, _, _, err := m.node.Access.Requests(ctx, m.lead, true, 0, 0)
	m.must(err)
	a.add("requests", nil, len(requests))
	mounts, _, _, err := m.node.Keys.Mounts(ctx, m.lead, "", "")
	m.must(err)
	a.add("mounts", nil, mounts)
	unique, _, err := m.node.Objects.UniqueNamesIn(ctx, m.lead, m.folder+"/db")
	m.must(err)
	a.add("folder settings", nil, unique)
	dates, err := m.node.Calendar.List(ctx, m.lead, calendar.Query{})
	m.must(err)
	a.add("calendar", nil, slices.DeleteFunc(dates.Entries, func(e calendar.Entry) bool { return e.Role != "" })) // not of a folder
	a.add("alerts", nil, alert.ForTeam(m.cluster.state(), m.node.Objects.Now(), m.lead))
}

// lookups name no folder.
func (m *team) lookups(a answers) {
	ctx := m.t.Context()
	for _, client := range m.databases {
		named, err := m.node.Objects.Locate(ctx, client, fsm.ObjectFilter{Attributes: newObject("", "master").Attributes}, 0, 0)
		a.add("objects by name", err, named.IDs, named.Total)
		first, err := m.node.Objects.Locate(ctx, client, fsm.ObjectFilter{}, 0, 1)
		a.add("first objects", err, first.IDs)
		k, _, err := m.node.Objects.Get(ctx, client, "1")
		a.add("objects by identifier", err, k.Name, k.Revision)
	}
}

// move is one turn of a team's lead.
type move struct {
	*team
	random *rand.Rand
	in     string // the folder at which the command is aimed
	other  *team
}

func (m move) pick(of ...string) string { return of[m.random.IntN(len(of))] }
func (m move) key() fsm.KeyName         { return fsm.KeyName(m.in + m.pick(teamKeys...)) }
func (m move) scope() fsm.Scope         { return fsm.Scope(m.in + m.pick("", "", "/db", "/data")) }
func (m move) word() string             { return fmt.Sprint("w", m.random.Uint32()) }

// outsider is any member of the other team but its lead, whose listings would rightly show what is shared.
func (m move) outsider() fsm.Who {
	members := m.other.members()[1:]
	return fsm.WhoOf(members[m.random.IntN(len(members))].ID)
}

// change applies actions to one key, up to the first refusal.
func change(reason string, actions ...fsm.Action) func(move) error {
	return func(m move) error {
		key := m.key()
		for _, action := range actions {
			change := fsm.ChangeKey{Name: key, Version: 1, Action: action, Reason: reason, Unneeded: action == fsm.ActionDestroy}
			if err := m.order(change); err != nil {
				return err
			}
		}
		return nil
	}
}

var leadCommands = []struct {
	name string
	run  func(move) error
}{
	{"grant", func(m move) error {
		return m.grant(m.lead, rule(m.outsider(), m.pick("encrypt", "user", "operator", "security-officer", "administrator"), m.scope()))
	}},
	{"grant to a database", func(m move) error {
		client := m.other.databases[m.random.IntN(len(m.other.databases))]
		return m.grant(m.lead, rule(fsm.WhoOf(client.ID), m.pick(fetchOnly, fetchAndCreate), fsm.Scope(m.in+m.pick("", "/db"))))
	}},
	{"deny", func(m move) error {
		who := m.pick(string(m.outsider()), strings.Replace(m.other.job.ID.Name(), "job", "JOB", 1), m.other.lead.ID.Name())
		return m.grant(m.lead, denying(rule(fsm.Who(who), m.pick("encrypt", "user", "administrator"), m.scope())))
	}},
	{"deny a group", func(m move) error {
		group := fsm.Who("@sso/" + m.pick("contractors", m.name, m.other.name))
		return m.grant(m.lead, denying(rule(group, m.pick("encrypt", "user"), m.scope())))
	}},
	{"remove a rule", func(m move) error {
		all := slices.DeleteFunc(m.cluster.state().Access().Grants(), func(g *fsm.Grant) bool {
			return !fsm.Scope(m.in).Contains(g.Scope) || g.Who == fsm.WhoOf(m.lead.ID)
		})
		return m.order(fsm.ChangeGrants{Remove: []fsm.Rule{all[m.random.IntN(len(all))].Rule}})
	}},
	{"start a review", func(m move) error { return m.order(fsm.StartReview{Scope: m.scope(), Within: day}) }},
	{"create", func(m move) error { return m.create(m.in + "/" + m.word()) }},
	{"rotate", func(m move) error {
		_, _, err := m.node.Keys.Rotate(m.t.Context(), m.lead, vaulttest.Request(), m.key(), time.Time{}, false)
		return err
	}},
	{"name a user and an owner", func(m move) error {
		users := fsm.Label{Name: fsm.UsersLabel, Value: string(m.outsider())}
		return m.order(fsm.UpdateKey{Name: m.key(), SetLabels: []fsm.Label{users}, Owner: &m.other.lead.ID})
	}},
	{"link", func(m move) error {
		return m.order(fsm.UpdateKey{Name: m.key(), AddLinks: []fsm.Link{{Kind: fsm.LinkReplaces, Target: m.other.folder + "/data"}}})
	}},
	{"set a date", func(m move) error {
		return m.order(fsm.UpdateKey{Name: m.key(), DeactivateAt: new(m.node.Objects.Now().Add(2 * day))})
	}},
	{"set the class", func(m move) error {
		return m.order(fsm.SetKeyClass{Name: m.key(), Class: m.pick("shared", fsm.ClassLow), Reason: "test"})
	}},
	{"suspend", change("test", fsm.ActionSuspend)},
	{"resume", change("test", fsm.ActionSuspend, fsm.ActionResume)},
	{"report a compromise", change("key-compromise", fsm.ActionRevoke)},
	{"destroy", change("superseded", fsm.ActionRevoke, fsm.ActionDestroy)},
	{"set a mount", func(m move) error {
		return m.order(fsm.SetMount{Mount: fsm.Mount{Folder: m.in, Path: m.in, Disabled: m.random.IntN(2) == 0}})
	}},
	{"import an object", func(m move) error { return m.importObject(m.in+m.pick("/1", "/db/"+m.word()), "master") }},
	{"rename an object", func(m move) error {
		return m.order(fsm.RenameObject{Name: fsm.KeyName(m.in + "/db/1"), To: m.pick("master", m.word())})
	}},
	{"hide an object", func(m move) error {
		return m.order(fsm.DestroyObject{Name: fsm.KeyName(m.in + m.pick("/1", "/db/1")), Hide: true, Reason: "test"})
	}},
	{"require unique names", func(m move) error {
		return m.order(fsm.SetObjectFolder{Folder: m.in, UniqueNames: m.random.IntN(2) == 0})
	}},
}
