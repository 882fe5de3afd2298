package report_test

import (
	"regexp"
	"strings"
	"testing"
)

// leadPreviews are run in order by the lead of pay. says is what the preview or the warning must contain.
var leadPreviews = []struct{ command, says string }{
	{"deny till sign pay --dry-run", "till"},
	{"grant idle sign pay --dry-run", "refused 0 uses"},
	{"grant remove GRANT --dry-run", "till"},
	{"grant rollback INDEX --reason r --dry-run", "till"},
	{"key set-class pay/data guarded --dry-run", "would have needed approval"},
	{"key update pay/data --never-exportable --dry-run", "till"},
	{"key update pay/data --deactivate-at 2099-01-01T00:00:00Z --dry-run", "till"},
	{"key limit pay/data --ops 1 --dry-run", "till"},
	{"key suspend pay/data --reason r --dry-run", "till"},
	{"key deactivate pay/data --reason r --dry-run", "till"},
	{"key revoke pay/data --reason superseded --dry-run", "till"},
	{"key compromise pay/data --reason r --dry-run", "till"},
	{"key sign-off pay/data --below 2 --dry-run", "till"},
	{"key dependants pay/data", "till"},
	{"tang update db --from 10.0.0.0/8 --dry-run", "disks that are bound"},
	{"bulk rotate --all --dry-run", "would rotate"},
	{"bulk suspend --all --reason r --dry-run", "till"},
	{"bulk set-class --prefix pay/ --to guarded --dry-run", "till"},
	{"bulk sign-off --prefix pay/data --below 2 --dry-run", "till"},
	{"bulk retire --all --idle-for 1d --reason r --dry-run", "till"},
	{"incident pay/data", "till"},

	{"key create pay/new --algorithm ed25519 --label users=typo/ann", "cannot check whether typo"},
	{"key update pay/new --add-user typo/bob", "cannot check whether typo"},
	{"who-can sign pay/new", "typo is no longer trusted"},
	{"deny till sign pay/typo", "NOTHING REACHED"},
	{"key rotate pay/a", "relying parties"},
	{"key deactivate pay/data --version 1 --reason r", "till"},
	{"key destroy pay/data --unneeded --version 1 --dry-run", "till"},
	{"key destroy pay/data --unneeded --version 1", "till"},
	{"key set-class pay/data guarded", "till"},
	{"key set-class pay/data standard", "till"},
	{"request show REQUEST", "till"},
	{"key suspend pay/a --reason r", "till"},
}

// weaker matches what commands say when a read was refused.
var weaker = regexp.MustCompile(`not permitted|cannot determine|unnamed caller|you may not`)

func TestALeadGetsEveryPreviewAndWarning(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	w := newTeams(t, "n1")
	w.do("", `class create guarded --from standard --approval use:1
		key create pay/data --algorithm aes-256-gcm
		tang create db --from 127.0.0.0/8
		grant lena security-officer,operator tang/db`)
	w.do("till", "encrypt pay/data ~/message")
	w.do("lena", "key rotate pay/data")
	lookups := map[string]string{
		"GRANT":   "grant list --who till --field items.0.id",
		"INDEX":   "grant history --field items.0.index",
		"REQUEST": "request list --field items.0.id",
	}
	for _, row := range leadPreviews {
		for word, lookup := range lookups {
			if strings.Contains(row.command, word) {
				value := strings.TrimSpace(w.do("lena", lookup))
				row.command = strings.Replace(row.command, word, value, 1)
			}
		}
		stdout, stderr, code := w.try("lena", row.command)
		output := stderr + stdout
		if !strings.Contains(output, row.says) || weaker.MatchString(output) {
			t.Errorf("%s: exit code %d, want %q:\n%s", row.command, code, row.says, output)
		}
		w.hidesOtherTeam(row.command, output)
	}

	w.denied("idle", "deny till sign pay --dry-run", "grant.get")
	w.do("", "grant idle grant.change pay")
	w.says([]string{w.do("idle", "deny till sign pay --dry-run")}, "till")
}
