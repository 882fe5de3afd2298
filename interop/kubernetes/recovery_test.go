package kubernetes

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// TestThePodsRecover follows the recovery page twice, on a platform that assigns the user and applies fsGroup at every mount.
func TestThePodsRecover(t *testing.T) {
	t.Parallel()
	r, s, page := installed(t, "--set user.fromPlatform=true,config.archive.every=5s")
	page.Script() // TestTheChartRuns runs the rest
	r.reappliesFSGroup = true

	t.Log("two pods and their volumes are lost")
	s.Run(t, "kubectl delete pod conclave-1 conclave-2; rm -r $KUBE/claims/*-conclave-[12]")
	r.followRunbook(s, "recover", "conclave-1,conclave-2")

	t.Log("the page's last step restarts the pod, which the others unseal despite fsGroup")
	rig.Eventually(t, "the restart keys", func() error { return restartKeysAreKept(s) })
	s.Run(t, "kubectl delete pod conclave-0")
	r.syncAll()
	r.alive(true, r.pods...)
	r.logs(r.pods[0], "removed the group's permissions")
	s.Refuses(t, "kubectl exec conclave-0 -- /conclave files --pack /var/tmp/recovery/admin")

	t.Log("everything is lost, except for a copy of the backups")
	s.Run(t, "conclave key create late --algorithm aes-256-gcm; echo late | conclave encrypt late --out late")
	s.Run(t, "export EVENTS=$(conclave backup save now.backup --field events)")
	rig.Eventually(t, "a backup with the new key", func() error {
		_, err := s.Try(r.copyOut + `
newest=$(ls -t saved/conclave/backups/* | grep -v restrictions | sed -n 1p)
[ "$(conclave backup verify "$newest" --field events)" -ge "$EVENTS" ]
ls saved/conclave/archive/conclave-0-*`)
		return err
	})
	s.Run(t, `kubectl delete pod conclave-0 conclave-1 conclave-2; rm -r $KUBE/claims recovery
for pin in $KUBE/secrets/conclave-pins/*; do head -c 32 /dev/urandom | base64 > $pin; done`)
	r.followRunbook(s, "restore", "conclave-0,conclave-1,conclave-2")
	must(t, says("late")(s.Try("conclave decrypt late --in late --out -")))
}

var requestWords = regexp.MustCompile(`verification words:((?:[^a-z]+[a-z]+){16})\s`)

// followRunbook runs the page's commands for recover or restore, and the custodians' commands beside them.
func (r *release) followRunbook(s *rig.Shell, command, lost string) {
	t := r.t
	page := s.Page(t, "recovery.md#recover-pods", "127.0.0.1:7443", r.api)
	r.syncAll()
	page.Next("create configmap")
	r.syncAll()
	r.logs(r.pods[0], "is paused")
	starts := map[string]string{"recover": page.Take(""), "restore": page.Take("")}
	guide := s.Background(t, starts[command])
	shows := func(p *rig.Process, text string) {
		t.Helper()
		rig.Eventually(t, text, func() error { return says(text)(p.Output(), nil) })
	}
	shows(guide, "Step 1 of 5")
	page.Next("--pack")
	words := strings.Join(strings.Fields(requestWords.FindStringSubmatch(guide.Output())[1]), " ")
	custodian := func(name, more string) *rig.Process {
		return s.Background(t, fmt.Sprintf(`unset "${!CONCLAVE_@}"; exec conclave ceremony recover recovery/request.txt --addr %s `+
			`--identity %s.key --passphrase-file phrase --fingerprint %q --give-up %s %s`, r.api, name, words, lost, more))
	}
	alice, bob := custodian("alice", ""), custodian("bob", "")
	shows(alice, "Send alice.answer")
	shows(bob, "Send bob.answer")
	page.Next("--unpack")
	shows(guide, "End the pod's pause")
	page.Next("delete configmap")
	r.syncAll()
	shows(guide, "conclave-2: its token is in")
	alice.Stop() // without a terminal, the new nodes' words have to be flags
	bob.Stop()
	page.Next("delete pvc")
	r.syncAll()
	r.alive(false, r.pods[1:]...)
	var keys string
	for line := range strings.Lines(page.Next("key_words")) {
		keys += fmt.Sprintf(" --key %q", strings.TrimSpace(line))
	}
	alice, bob = custodian("alice", keys), custodian("bob", keys)
	shows(alice, "Your part is done")
	shows(bob, "Your part is done")
	shows(guide, "The cluster is running again")
	page.Next("dora.crt")
	r.syncAll()
	r.alive(true, r.pods...)
	s.Run(t, `conclave key release --all --reason "nothing was revoked"`)
	must(t, says("hello")(s.Try("conclave decrypt k --in sealed --out -")))
}
