package upgrade_test

import "github.com/conclave-vault/conclave/fsm"

// level6Keeps checks that the raise has kept the versions that were seen to be needed. It then expects their keys to be listed
// with a new revision and finish, and with no other change.
func (s *contents) level6Keeps() {
	s.t.Helper()
	causes := map[string]fsm.KeepCause{}
	if s.release.Level >= 4 {
		causes["kept/held"] = fsm.KeptAsked
	}
	if s.release.Level >= 5 {
		causes["kept/life/withdrawn"] = fsm.KeptByCommand
	}
	for name, cause := range causes {
		if got := s.new.ok("key get " + name + " --field versions.0.finish.kept_for"); got != string(cause) {
			s.t.Errorf("after the raise, %s is kept for %q, want %q", name, got, cause)
		}
	}
	const listing = "key list --prefix kept"
	raised := s.children(decode[document](s.old, listing), "items")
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
