package upgrade_test

import (
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// fillLevel6 stores what needs feature level 6. The earlier levels have left kept versions, which the listing of the keys has.
func (s *contents) fillLevel6() {
	s.t.Helper()
	s.old.ok(`
		key create kept/life/named --algorithm aes-256-gcm
		key rotate kept/life/named
		key sign-off kept/life/named --version 1 --reason test
		key create kept/life/agrees --algorithm ecdh-p256
		ca create pki/waiting --parent pki/root --subject CN=Waiting
		key rotate pki/waiting
		ca create pki/waiting --parent pki/root --publish-before 2d
		ca create pki/stopped --parent pki/root --subject CN=Stopped
		ca template set pki/stopped web --allow dns:*.example.com --usage server --life 30d
		ca chain pki/stopped --out stopped.crt
		ca revoke pki/root --certificate stopped.crt --cause cessation-of-operation --reason test`)
	s.remember("kept/life/agrees", "ecdh-p256")
	s.old.ok("key deactivate kept/life/agrees --reason test")
	for _, command := range []string{"ca show pki/waiting", "ca show pki/stopped"} {
		s.listed[command] = decode[document](s.old, command)
	}
}

// level6Works checks on one node that a job's range skips a kept version, and that the revoked CA stays stopped.
func (s *contents) level6Works(n *node) {
	s.t.Helper()
	cli := s.client.at(n)
	const signOff = "key sign-off kept/life/withdrawn --below 2 --reason test --field skipped.0.version"
	if got := cli.as("retirer").ok(signOff); got != "1" {
		s.t.Errorf("on %s, the range skips version %q", n.ID, got)
	}
	cli.exits(kind.ExitKeyState, "revoked", "ca issue pki/stopped --template web --name no.example.com --out no")
}

// level6Keeps checks that the raise has kept the versions that were seen to be needed. It then expects their keys to be listed
// with a new revision and finish, and with no other change.
func (s *contents) level6Keeps() {
	s.t.Helper()
	causes := map[string]fsm.FateCause{}
	if s.release.Level >= 4 {
		causes["kept/held"] = fsm.BecauseAsked
	}
	if s.release.Level >= 5 {
		causes["kept/life/withdrawn"] = fsm.BecauseOrdered
	}
	for name, cause := range causes {
		if got := s.new.ok("key show " + name + " --field versions.0.finish.kept_for"); got != string(cause) {
			s.t.Errorf("after the raise, %s is kept for %q, want %q", name, got, cause)
		}
	}
	const listing = "key list --prefix kept"
	raised := s.children(decode[document](s.client, listing), "items")
	for i, key := range s.children(s.listed[listing], "items") {
		if name, named := key["name"].(string); !named || causes[name] == "" {
			continue
		}
		key["revision"] = raised[i]["revision"]
		if finish, known := s.children(raised[i], "versions")[0]["finish"]; known {
			s.children(key, "versions")[0]["finish"] = finish
		}
	}
}

// children returns the objects in a list of a document.
func (s *contents) children(parent document, field string) (all []document) {
	s.t.Helper()
	list, is := parent[field].([]any) // any: as JSON is decoded
	for _, item := range list {
		if child, isObject := item.(document); isObject {
			all = append(all, child)
		}
	}
	if !is || len(all) == 0 {
		s.t.Fatalf("there are no %s in %v", field, parent)
	}
	return all
}
