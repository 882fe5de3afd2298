package upgrade_test

import (
	"fmt"
	"strings"
)

// fillLevel4 stores what needs feature level 4. The listing of the keys has the held destruction and the override.
func (s *contents) fillLevel4() {
	s.t.Helper()
	s.old.ok(`
		class create protected --protect-in-use 90d
		key create kept/held --algorithm ecdsa-p256 --class protected
		key create kept/in-use --algorithm ecdsa-p256 --class protected
		key create kept/overridden --algorithm ecdsa-p256 --class protected
		sign kept/overridden --in message`)
	for _, n := range s.nodes {
		s.old.at(n).as("app").ok("sign kept/in-use --in message")
	}
	s.old.ok(`
		key deactivate kept/held --reason test
		key deactivate kept/in-use --reason test
		key deactivate kept/overridden --reason test
		key destroy kept/held
		key destroy kept/overridden --override-in-use --reason test`)
	s.old.as("app").exits(8, "", "sign kept/held --version 1 --in message")
	eventually(s.t, "the call holds the destruction", func() error {
		if key := s.old.ok("key show kept/held -o json"); !strings.Contains(key, `"destruction_held_for":"asked"`) {
			return fmt.Errorf("the key is %s", key)
		}
		return nil
	})
	s.listed["class show protected"] = decode[document](s.old, "class show protected")
}

// level4Works checks that one node protects a version in use, and adds up the usage summaries of all nodes.
func (s *contents) level4Works(n *node) {
	s.t.Helper()
	cli := s.client.at(n)
	cli.exits(8, "--override-in-use", "key destroy kept/in-use")
	if got := cli.ok("key dependants kept/in-use --field items.0.callers.0.count"); got != fmt.Sprint(len(s.nodes)) {
		s.t.Errorf("%s counts %s signatures, and each of %d nodes made one", n.ID, got, len(s.nodes))
	}
}
