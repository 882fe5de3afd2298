package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/krl"
	"github.com/conclave-vault/conclave/transport/kind"
)

// level7Works uses what a release stored from feature level 7 on, on a node that serves its corpus.
func (s *shell) level7Works() {
	s.heldOrderIsCancelled()
	s.folderRetirementIsCancelled()
	s.moveContinues()
	s.importedSSHCARevokes()

	// A restore or the passing of time changes the rest, so it is read from the backup.
	then := s.backupState()
	first := func(name fsm.KeyName) *fsm.KeyVersion { return then.KeyRecord(name).VersionRecord(1) }
	held, waiting, signOff := first("ordered/held").Held, first("ordered/waiting"), first("retired/idle").SignOff
	for what, kept := range map[string]bool{
		"the caller who holds the order": held != nil && held.Cause == fsm.BecauseAsked && strings.HasSuffix(string(held.Caller), "/admin"),
		"the terms of the waiting order": waiting.DestroyUnlessAsked && waiting.DeclaredUnneeded,
		"the dates of the retirement":    signOff != nil && signOff.WaitFrom != 0 && signOff.DestroyFrom.After(signOff.WaitFrom),
		"the result of the retirement":   slices.ContainsFunc(then.Cluster().EndedRetirements, hasRetiredTwoVersions),
	} {
		if !kept {
			s.t.Errorf("the backup has lost %s", what)
		}
	}
}

func hasRetiredTwoVersions(r fsm.Retirement) bool {
	return r.Order.Folder == "retired" && r.Outcome == fsm.RetirementDone && r.Versions == 2
}

// wantRefusal runs a command that the state of a key must forbid, for a reason that contains a text.
func (s *shell) wantRefusal(line, reason string) {
	s.t.Helper()
	if _, stderr, code := s.try(line, nil); code != kind.ExitKeyState || !strings.Contains(stderr, reason) {
		s.t.Errorf("conclave %s: exit code %d, want %d and %q\n%s", line, code, kind.ExitKeyState, reason, stderr)
	}
}

// callsHoldOrders is not for a restored cluster, because a restore ends every order.
func (s *shell) callsHoldOrders() {
	eventually(s.t, "an alert names the caller who holds the order", func() bool {
		stdout, _, _ := s.try("alerts -o json", nil)
		return strings.Contains(stdout, `"destruction-held"`) && strings.Contains(stdout, "ordered/held version 1 asked for by admin")
	})
	s.prints("key show ordered/held --field versions.0.fate.held_by_caller", "/administrator/admin")

	if date := s.backupState().KeyRecord("ordered/waiting").VersionRecord(1).DestroyAt; date.Before(fsm.TimeOf(time.Now())) {
		return // the other order has had its ten years
	}
	s.exits(kind.ExitKeyState, "decrypt ordered/waiting ordered/waiting.ciphertext")
	eventually(s.t, "today's call holds the release's order", func() bool {
		return strings.HasSuffix(strings.TrimSpace(s.run("key show ordered/waiting --field versions.0.fate.held_by_caller")), "/dora")
	})
}

// heldOrderIsCancelled checks that the version has outlasted the date of its destruction, which was a week after the order.
func (s *shell) heldOrderIsCancelled() {
	const decrypt = "decrypt ordered/held ordered/held.ciphertext"
	s.prints("key show ordered/held --field versions.0.finish.kept_for", string(fsm.BecauseAsked))
	s.exits(kind.ExitKeyState, decrypt)
	s.run("key cancel-destroy ordered/held --version 1 --reason test")
	s.prints(decrypt, string(s.read("made/message")))
}

// folderRetirementIsCancelled checks that the cancellation finds the one version that no call has taken out of the retirement.
func (s *shell) folderRetirementIsCancelled() {
	s.prints("key show retired/called --field versions.0.finish.withdrawn_for", string(fsm.BecauseUsed))
	s.prints("key show retired/idle --field versions.0.finish.with_folder", "true")
	s.run("bulk sign-off --prefix retired/ --withdraw --reason test --yes")
	s.prints("key show retired/idle --field versions.0.finish.withdrawn_for", string(fsm.BecauseRecalled))
	s.prints("key show retired/called --field versions.0.finish.withdrawn_for", string(fsm.BecauseUsed))
}

// retiringKeys is the number of keys below retiring/. Each has one version to retire.
const retiringKeys = 24

// retiredKeys returns the keys below retiring/ that the lifecycle log shows as signed off, once for each event.
func (s *shell) retiredKeys(flags string) (keys []string) {
	var log struct {
		Items []struct{ Subject string } `json:"items"`
	}
	s.check(json.Unmarshal([]byte(s.run("log list --action key.sign-off -o json "+flags)), &log))
	for _, event := range log.Items {
		if strings.HasPrefix(event.Subject, "key/retiring/") {
			keys = append(keys, event.Subject)
		}
	}
	return keys
}

// wantRetirementInterrupted must run before the node starts, because the node continues the retirement even while it is sealed.
func (s *shell) wantRetirementInterrupted() {
	if n := len(s.retiredKeys("--data-dir data --log-key log/n1.log-key")); n == 0 || n >= retiringKeys {
		s.t.Errorf("the release has retired %d of %d keys, want only some of them", n, retiringKeys)
	}
}

// retirementContinues checks that the node goes on from the stored position and count, and takes each key once.
func (s *shell) retirementContinues() {
	var retirement struct {
		State    string `json:"state"`
		Versions int    `json:"changed_versions,string"`
	}
	path := "/api/v1/keys:retirement?id=" + strings.TrimSpace(string(s.read("log/retirement.id")))
	eventually(s.t, "the retirement ends", func() bool {
		s.check(json.Unmarshal(s.call(http.MethodGet, path, nil), &retirement))
		return retirement.State != "running"
	})
	keys := s.retiredKeys("")
	if retirement.State != fsm.RetirementDone || retirement.Versions != retiringKeys || len(keys) != retiringKeys {
		s.t.Errorf("the retirement ends as %+v, and has signed off %v", retirement, keys)
	}
	s.prints(fmt.Sprintf("key show retiring/%d --field versions.127.finish.with_folder", retiringKeys), "true")
}

// moveContinues checks what each version of the moved key does, and then proves the unproved one against its source's answer.
func (s *shell) moveContinues() {
	const mac = "mac moved/trial --in made/message --field mac"
	s.prints(mac, string(s.read("moved/2.mac")))
	s.wantRefusal(mac+" --version 1", fsm.ProofTrimmed.WhyUnusable())
	s.wantRefusal(mac+" --version 3", fsm.ProofFailed.WhyUnusable())
	s.wantRefusal(mac+" --version 4", fsm.ProofOpen.WhyUnusable())
	if _, stderr, code := s.try("key rotate moved/trial", nil); code == 0 || !strings.Contains(stderr, "key allow-rotation") {
		s.t.Errorf("rotating a key that is on trial: exit code %d\n%s", code, stderr)
	}
	s.prints("key show moved/trial -o json",
		`"source":"https://vault.example.com/transit/keys/moved/trial"`, `"witness":"witness of 2"`, `"move_complete":false`)
	s.prints("key show moved/complete --field move_complete", "true")

	reply := s.call(http.MethodPost, "/api/v1/keys/moved/trial:try", []byte(`{"version": 4}`))
	if want := s.read("moved/4.answer"); len(want) == 0 || !bytes.Contains(reply, want) {
		s.t.Errorf("the unproved version answers %s, and its source answered %s", reply, want)
	}
	s.call(http.MethodPost, "/api/v1/keys/moved/trial:record-proof", []byte(`{"version": 4, "passed": true}`))
	s.prints(mac, string(s.read("moved/4.mac")))
}

// importedSSHCARevokes judges the certificates from before the import as a server does, with the files that it would fetch today.
func (s *shell) importedSSHCARevokes() {
	s.run("ca ssh-trust ssh/users --dir trust")
	if ca := bytes.TrimSpace(s.read("ssh/ssh-ca.pub")); len(ca) == 0 || !bytes.Contains(s.read("trust/ca.pub"), ca) {
		s.t.Errorf("servers no longer trust the imported version, which is deactivated:\n%s", s.read("trust/ca.pub"))
	}
	entries, err := krl.Parse(s.read("trust/revoked.krl"))
	s.check(err)
	list := krl.NewList(entries)
	for name, want := range map[string]bool{
		"valid": false, "former-krl": true, "serial": true, "key-id": true, "compromised": true, "same-key": true,
	} {
		key, _, _, _, err := ssh.ParseAuthorizedKey(s.read("ssh/" + name + "-cert.pub"))
		s.check(err)
		if certificate, is := key.(*ssh.Certificate); !is || list.Revokes(certificate) != want {
			s.t.Errorf("want the KRL to revoke the certificate %s: %t", name, want)
		}
	}
}
