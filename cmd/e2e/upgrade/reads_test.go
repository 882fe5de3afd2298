package upgrade_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/cmd/e2e/reads"
	"github.com/conclave-vault/conclave/cmd/e2e/releases"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
)

// moreReads are the previews, and the flags that make a read ask the node something else.
var moreReads = []string{
	"apply -f policy.yaml --check", "apply -f policy.yaml --dry-run --prune", "export --policy",
	"export --policy --folder shop", "grant list --unused 1s", "grant list --orphaned", "grant list --in-review",
	"report access --unused", "report access --who lead", "report access --prefix shop/ --by person",
	"client-cert list --valid --latest --role user", "ca chain pki/root --roots", "ca crl pki/root --chain",
	"key public shop/receipts --jwks", "wallet history treasury --csv", "doctor --production",
	"grant lead sign pki --dry-run", "deny lead encrypt shop --dry-run", "key update shop/cards --add-user lead --dry-run",
	"key suspend shop/cards --reason test --dry-run", "key deactivate shop/cards --reason test --dry-run",
	"key set-class shop/cards critical --dry-run", "class update standard --rotate-every 30d --dry-run",
	"bulk rotate --prefix shop/ --dry-run", "bulk retire --prefix shop/ --idle-for 1d --reason test --dry-run",
	"bulk retire --prefix shop/ --finished --reason test --dry-run", "key sign-off shop/rotated --below 2 --dry-run",
	"bulk sign-off --prefix shop/rotated --below 2 --dry-run", "key sign-off shop/rotated --version 1 --dry-run",
}

// verdicts are the exit codes of reads that work, and answer no.
var verdicts = map[string]int{"doctor --production": kind.ExitError, "alerts": kind.ExitAlerts}

// newIn has the reads whose whole subject a node of an earlier release lacks. Their error must name a release.
var newIn = map[string]uint32{ // by the feature level of the first release that has the subject
	"report calendar": 5, "/calendar": 5, "ca chain pki/root --roots": 5, "ca crl pki/root --chain": 5,
	"key sign-off shop/rotated --below 2 --dry-run":                 5,
	"bulk sign-off --prefix shop/rotated --below 2 --dry-run":       5,
	"bulk retire --prefix shop/ --finished --reason test --dry-run": 5,
	"key sign-off shop/rotated --version 1 --dry-run":               6,
}

// Operators install the new program first, so it reads from old nodes for as long as an upgrade takes.
func TestEveryReadWorksOnTheNodesOfARelease(t *testing.T) {
	t.Parallel()
	all := releases.Upgradable()
	for _, release := range all[len(all)-2:] {
		t.Run(release.Number, func(t *testing.T) {
			t.Parallel()
			r := newReader(t, release)
			page := r.console(r.new)
			for _, line := range slices.Concat(reads.Small, reads.Searches, reads.Whole, moreReads) {
				switch {
				case line == "/passkeys": // only a node's own console has this page
				case strings.HasPrefix(line, "/"):
					r.opens(page, line)
				default:
					r.answers(line)
					r.answersOthers(line)
				}
			}
			r.offersSignOff()
		})
	}
}

// reader is a cluster of a release, with everything that the reads name.
type reader struct {
	*cluster
	variables map[string]string
	files     int
}

func newReader(t *testing.T, release releases.Release) *reader {
	t.Helper()
	r := &reader{cluster: newCluster(t, release), variables: map[string]string{}}
	r.dev(r.old)
	r.write("rules.yaml", reads.Rules)
	r.old.ok(`
		pki issue --role auditor --name audrey
		pki issue --role user --name lead
		group add leads lead
		grant @leads security-officer,user shop
		key create shop/rotated --algorithm aes-256-gcm
		key rotate shop/rotated`)
	for _, line := range reads.Setup {
		if line == reads.OpensRequest {
			r.old.exits(kind.ExitApproval, "", line)
		} else {
			r.old.ok(line)
		}
	}
	for name, line := range reads.Variables {
		r.variables[name] = r.old.ok(line)
	}
	r.write("policy.yaml", r.old.ok("export --policy"))
	return r
}

func (r *reader) expand(line string) string {
	r.files++
	r.variables["OUT"] = fmt.Sprint("out-", r.files)
	return os.Expand(line, func(name string) string { return r.variables[name] })
}

func (r *reader) lacks(line string) bool { return r.release.Level < newIn[line] }

var namesARelease = regexp.MustCompile(`release \d\.\d`)

// answers runs a read as the administrator.
func (r *reader) answers(line string) {
	got := r.new.run(r.expand(line))
	works := got.Code == kind.ExitOK || got.Code == verdicts[line]
	if r.lacks(line) {
		works = got.Code != kind.ExitOK && namesARelease.MatchString(got.Stderr)
	}
	if !works {
		r.t.Errorf("conclave %s: exit %d\n%s%s", line, got.Code, got.Stdout, got.Stderr)
	}
}

// answersOthers runs a read as callers with fewer rights, for whom commands ask other questions. They may be refused,
// but the node must not reject a question as invalid or unknown.
func (r *reader) answersOthers(line string) {
	for _, who := range []string{"audrey", "lead"} {
		if got := r.new.as(who).run(r.expand(line)); got.Code == kind.ExitUsage && !r.lacks(line) {
			r.t.Errorf("conclave %s as %s: exit %d\n%s", line, who, got.Code, got.Stderr)
		}
	}
}

// offersSignOff opens a key's page as a caller who has the right destroy, but not the right sign-off.
func (r *reader) offersSignOff() {
	r.old.ok(`
		pki issue --role user --name kim
		grant kim destroy shop/rotated`)
	status, body := r.console(r.new.as("kim"))("/key?name=shop/rotated")
	offered := strings.Contains(body, "Sign off up to version 1")
	if status != http.StatusOK || offered != (r.release.Level >= fsm.FinishedLevel) {
		r.t.Errorf("a sign-off is offered: %t; status %d\n%s", offered, status, body)
	}
}

var consoleLink = regexp.MustCompile(`(http://\S+/console/)\?\S+\n`)

// console starts the new program's console, and returns a function that fetches one of its pages.
func (r *reader) console(as shell) func(path string) (status int, body string) {
	r.t.Helper()
	p := spawn(as, "console")
	var link []string
	eventually(r.t, "the console prints its link", func() error {
		if link = consoleLink.FindStringSubmatch(p.Output()); link == nil {
			return fmt.Errorf("it printed %q", p.Output())
		}
		return nil
	})
	jar, err := cookiejar.New(nil)
	must(r.t, err)
	// The link names a random host below localhost, which only browsers are sure to resolve.
	transport := &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, "127.0.0.1"+address[strings.LastIndexByte(address, ':'):])
	}}
	r.t.Cleanup(transport.CloseIdleConnections)
	browser := &http.Client{Jar: jar, Transport: transport}
	get := func(address string) (int, string) {
		request, err := http.NewRequestWithContext(r.t.Context(), http.MethodGet, address, nil)
		must(r.t, err)
		reply, err := browser.Do(request)
		must(r.t, err)
		body, err := io.ReadAll(reply.Body)
		must(r.t, err)
		must(r.t, reply.Body.Close())
		return reply.StatusCode, string(body)
	}
	get(strings.TrimSpace(link[0]))
	return func(path string) (int, string) { return get(link[1] + path[1:]) }
}

func (r *reader) opens(page func(string) (int, string), line string) {
	status, body := page(r.expand(line))
	if r.lacks(line) && namesARelease.MatchString(body) || !r.lacks(line) && status == http.StatusOK {
		return
	}
	r.t.Errorf("the page %s: status %d\n%s", line, status, body)
}
