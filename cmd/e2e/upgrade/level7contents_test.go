package upgrade_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/internal/krl"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// fillLevel7 stores what needs feature level 7. The listing of the keys has the hold and the retirement's dates.
func (s *contents) fillLevel7() {
	s.t.Helper()
	s.old.ok(`
		key create kept/ordered --algorithm aes-256-gcm
		key deactivate kept/ordered --reason test
		key destroy kept/ordered --unneeded
		key create kept/retired/cards --algorithm aes-256-gcm
		key rotate kept/retired/cards
		class create moved --originator-period 0 --recipient-period 0 --rotate-every 0`)
	// The checks call kept/destroy-scheduled after every step, so it is held before the keys are listed.
	for _, key := range []string{"kept/ordered", "kept/destroy-scheduled"} {
		s.old.exits(kind.ExitKeyState, "", "encrypt "+key+" --version 1 --in message")
		eventually(s.t, "the call holds the order", func() error {
			if cause := s.old.ok("key show " + key + " --field versions.0.destruction_held_for"); cause != "asked" {
				return fmt.Errorf("the destruction of %s is held for %q", key, cause)
			}
			return nil
		})
	}

	// Version 1 is trimmed, and version 3 stays unproved.
	s.moveVersion(2, false)
	_, err := s.api.RecordProof(s.t.Context(), &vaultpb.RecordProofRequest{Name: "moved/cards", Version: 2, Passed: true, Witness: "test"})
	must(s.t, err)
	s.moveVersion(3, true)
	s.remember("moved/cards", "aes-256-gcm")

	s.importSSHCA()
	// This time is later than the rotation, and the cluster cannot take it for a future one.
	replaced := s.old.ok("key show ssh/imported --field versions.0.changed_at")
	s.old.ok("bulk sign-off --prefix kept/retired/ --destroy-from 90d --reason test --yes --replaced-before " + replaced)
}

// moveVersion imports a version of moved/cards as a move from another vault does.
func (s *contents) moveVersion(version uint32, next bool) {
	s.t.Helper()
	file := fmt.Sprint("moved", version)
	secret := make([]byte, 32)
	_, err := rand.Read(secret)
	must(s.t, err)
	s.write(file+".secret", string(secret))
	create := "key import-key create moved/cards --algorithm aes-256-gcm --out " + file + ".pem"
	importKey := decode[struct{ ID, Fingerprint string }](s.old, create)
	const wrap = "key wrap-for-import --to %[1]s.pem --in %[1]s.secret --out %[1]s.wrapped --fingerprint %[2]s"
	s.old.ok(fmt.Sprintf(wrap, file, importKey.Fingerprint))
	_, err = s.api.ImportKey(s.t.Context(), &vaultpb.ImportKeyRequest{
		Key:       &vaultpb.CreateKeyRequest{Name: "moved/cards", Algorithm: "aes-256-gcm", Class: "moved"},
		ImportKey: importKey.ID, Wrapped: []byte(read(s.t, s.dir, file+".wrapped")), NextVersion: next,
		Source: "https://vault.example.com/transit/keys/moved", SourceVersion: version,
	})
	must(s.t, err)
}

// importSSHCA imports a CA whose former KRL has the serial number 2, revokes the number 3, and replaces the imported version.
func (s *contents) importSSHCA() {
	s.t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // SoftHSM has no Ed25519
	must(s.t, err)
	block, err := ssh.MarshalPrivateKey(private, "")
	must(s.t, err)
	public, err := ssh.NewPublicKey(private.Public())
	must(s.t, err)
	s.write("ssh-ca", string(pem.EncodeToMemory(block)))
	s.write("ssh-ca.pub", string(ssh.MarshalAuthorizedKey(public)))
	s.write("former.krl", string(krl.Header(1, time.Unix(0, 0), ""))+string(krl.Sections(krl.OfSerials(public, 2)...)))
	s.old.ok(`
		ca import ssh/imported --issues ssh --plain-file ssh-ca --crl former.krl
		ca revoke ssh/imported 3 --imported-version 1 --reason test --yes
		key rotate ssh/imported
		key deactivate ssh/imported --version 1 --reason test --yes`)
}

// level7Works checks on one node that the order stays held and the retirement stands, that the moved key refuses its unusable
// versions, and that servers trust the imported CA with its revocations.
func (s *contents) level7Works(n *node) {
	s.t.Helper()
	cli := s.client.at(n)
	if caller := cli.ok("key show kept/ordered --field versions.0.fate.held_by_caller"); !strings.HasSuffix(caller, "/admin") {
		s.t.Errorf("on %s, the order is held by %q", n.ID, caller)
	}
	if retires := cli.ok("key show kept/retired/cards --field versions.0.finish.with_folder"); retires != "true" {
		s.t.Errorf("on %s, the old version retires with its folder: %s", n.ID, retires)
	}
	cli.exits(kind.ExitKeyState, "was trimmed", "encrypt moved/cards --version 1 --in message")
	cli.exits(kind.ExitKeyState, "has not been compared", "encrypt moved/cards --version 3 --in message")

	cli.ok("ca ssh-trust ssh/imported --dir trust")
	line := strings.TrimSpace(read(s.t, s.dir, "ssh-ca.pub"))
	if trusted := read(s.t, s.dir, "trust/ca.pub"); !strings.Contains(trusted, line) {
		s.t.Errorf("%s has servers trust only these versions:\n%s", n.ID, trusted)
	}
	ca, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line))
	must(s.t, err)
	entries, err := krl.Parse([]byte(read(s.t, s.dir, "trust/revoked.krl")))
	must(s.t, err)
	list := krl.NewList(entries)
	if list.RevokesKey(ca) || list.RevokesSerial(ca, 1) || !list.RevokesSerial(ca, 2) || !list.RevokesSerial(ca, 3) {
		s.t.Errorf("the KRL of %s has %+v, want only the serial numbers 2 and 3", n.ID, entries)
	}
}
