package e2e_test

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// addOfficers gives each custodian a certificate, with its context in the same home as their identity file.
func (s *productionSite) addOfficers() {
	earlier := maps.Clone(s.taken)
	issue, _ := s.take("--name alice")
	takeOver, _ := s.take("--take-over")
	s.taken = earlier // later administrators repeat Ben's commands
	s.officers = map[string]caller{}
	for _, name := range custodians {
		s.admin.ok(s.t, manualtest.Split(issue, "alice", name)...)
		officer := s.admin.with("HOME", s.people[name].dir)
		officer.ok(s.t, manualtest.Split(takeOver, "alice", name)...)
		s.officers[name] = officer
	}
}

// reviews answers the question about one request, which the screen must describe with the text.
func (o *sitter) reviews(text, answer string) {
	o.t.Helper()
	o.sees(text)
	o.sees("Your signature will approve")
	o.answers("Type yes to go on: ", answer)
}

// addTeam runs the page's section for a new team while the shares are locked away, and counts the sittings.
func (s *productionSite) addTeam() {
	safe := s.t.TempDir()
	for name, person := range s.people {
		file := filepath.Join(person.dir, name+".identity")
		move(s.t, file, filepath.Join(safe, name))
		defer move(s.t, filepath.Join(safe, name), file)
	}
	sittings := 0
	sit := func(requests ...string) {
		command, _ := s.take("approve --waiting")
		sittings++
		for _, name := range custodians[:2] {
			officer := s.people[name].runs(manualtest.Split(command)...)
			officer.reviews("forgotten", "no") // Ben's request
			for _, text := range requests {
				officer.reviews(text, "yes")
			}
			officer.ends(0, "Requests that you approved")
		}
	}
	asks := func(text string) []string {
		command, _ := s.take(text)
		s.admin.exits(s.t, 5, manualtest.Split(command)...)
		return manualtest.Split(command)
	}
	lead := asks("--name lena")
	application := asks("--name till")
	sit("lena", "till")
	s.admin.ok(s.t, lead...)
	s.admin.ok(s.t, application...)
	s.extendPolicy(s.page.Take("yaml"))
	asks("apply")
	sit("@checkout-leads", "till")
	s.do("apply")

	s.withFiles("till", "till").input([]byte("hello")).ok(s.t, "sign", "checkout/api")
	s.withFiles("lena", "lena").ok(s.t, "key", "rotate", "checkout/api")
	s.ben.refuses(s.t, 5, "has 0", "grant", "app", "user", "forgotten")
	if onPage := strings.Count(manualtest.Markdown(s.t, "production.md"), "conclave request approve"); onPage != sittings || onPage > 2 {
		s.t.Errorf("the page has %d sittings for each officer, and the test %d; want at most 2", onPage, sittings)
	}
}

// extendPolicy adds the entries of each section to the same section of the policy file.
func (s *productionSite) extendPolicy(sections string) {
	file := filepath.Join(s.desk.dir, "policy.yaml")
	policy := string(read(s.t, file))
	for _, section := range regexp.MustCompile(`(?m)^(\w+:)(\n .*)+`).FindAllStringSubmatch(sections, -1) {
		policy = strings.Replace(policy, "\n"+section[1], "\n"+section[0], 1)
	}
	s.desk.must(os.WriteFile(file, []byte(policy), 0o600))
}

// checkWhatCustodiansKeep also shows that a custodian opens their file once for several requests.
func (s *productionSite) checkWhatCustodiansKeep() {
	for _, commands := range [][]string{
		{"grant till sign-off checkout"},
		{"client-cert issue --role user --name till --out again/", "token create --role user --name till --out till.token"},
	} {
		approve := []string{"request", "approve"}
		for _, command := range commands {
			var opened struct{ Request string }
			s.admin.exits(s.t, 5, strings.Fields(command+" -o json")...).decode(s.t, &opened)
			approve = append(approve, opened.Request)
		}
		for _, name := range custodians[:2] {
			s.officers[name].ok(s.t, approve...)
		}
		for _, name := range custodians[:2] {
			s.admin.refuses(s.t, 5, "2 of @custodians", strings.Fields(commands[0])...)
			custodian := s.people[name].runs("request", "approve", "--waiting", "--identity", name+".identity").opens()
			for range commands {
				custodian.reviews("holder of sign-off", "yes")
			}
			custodian.ends(0)
		}
		s.admin.ok(s.t, strings.Fields(commands[0])...)
	}
}

// withFiles returns a caller with the credential that a directory on the desk has for a name.
func (s *productionSite) withFiles(dir, name string) caller {
	dir = filepath.Join(s.desk.dir, dir)
	return s.app.with("CONCLAVE_CACERT", dir+"/ca.crt").
		with("CONCLAVE_CERT", dir+"/"+name+".crt").with("CONCLAVE_KEY", dir+"/"+name+".key")
}
