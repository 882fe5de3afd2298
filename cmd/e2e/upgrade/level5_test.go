package upgrade_test

import "strings"

// fillLevel5 stores what needs feature level 5. The listings of the keys and the grants have the sign-offs and rights.
func (s *contents) fillLevel5() {
	s.t.Helper()
	s.old.ok(`
		class create automatic --rotate-every 90d --publish-before 2d --data-lifetime 1y --protect-in-use 30d --auto-destroy 90d
		key create kept/life/rolls-over --algorithm ecdsa-p256 --class automatic
		key create kept/life/signed-off --algorithm aes-256-gcm
		key create kept/life/withdrawn --algorithm aes-256-gcm
		key rotate kept/life/signed-off
		key rotate kept/life/withdrawn
		client-cert issue --role user --name retirer
		grant retirer get,sign-off,usage kept/life
		ca create pki/renewing --parent pki/root --subject CN=Renewing --auto-renew`)
	s.old.as("retirer").ok(`
		key sign-off kept/life/signed-off --below 2 --reason test
		key sign-off kept/life/withdrawn --below 2 --reason test
		key sign-off kept/life/withdrawn --withdraw --reason test`)
	for _, command := range []string{"class show automatic", "ca show pki/renewing"} {
		s.listed[command] = decode[document](s.old, command)
	}
}

// level5Works checks on one node that only the signed-off version is finished, and that the right usage has its limits.
func (s *contents) level5Works(n *node) {
	s.t.Helper()
	cli := s.client.at(n)
	for key, want := range map[string]bool{"kept/life/signed-off": true, "kept/life/withdrawn": false} {
		if got := cli.ok("key show " + key + " -o json"); strings.Contains(got, `"finished":true`) != want {
			s.t.Errorf("on %s, want a finished version (%t) in %s", n.ID, want, got)
		}
	}
	cli.as("retirer").ok("usage list --key kept/life/signed-off")
	cli.as("retirer").exits(4, "", "usage list --key kept/ecdsa-p256")
}
