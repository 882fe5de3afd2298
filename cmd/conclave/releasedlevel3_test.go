package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
)

// level3Wallets have each signed wallets/NAME.tx.
var level3Wallets = []string{"tron", "solana", "listed"}

// level3Works uses what a release stored from feature level 3 on, on a node that serves its corpus.
// It runs before level2Works, which adds a grant that the stored policy lacks.
func (s *shell) level3Works() {
	const forbidden, refusedByState, alerting = 4, 8, 11
	s.prints("status -o json", `"master_post_quantum":true`)

	then := s.backupState().Wallets()
	for name, want := range map[fsm.KeyName]fsm.Decimal{"tron": "1.5", "solana": "1.5", "listed": "4"} {
		if got := then.Uses(then.Of(name))[0].Spent; got != want {
			s.t.Errorf("in the backup, %s has spent %s, want %s", name, got, want)
		}
	}
	for _, name := range level3Wallets {
		sign := fmt.Sprintf("wallet sign %s --transaction wallets/%[1]s.tx --withdrawal-id w1", name)
		s.prints(sign, string(s.read("wallets/"+name+".signed")))
	}
	s.exits(forbidden, "wallet check listed --transaction wallets/denied.tx")
	s.prints("wallet address multisig --field address", string(s.read("wallets/multisig.address")))

	for _, file := range s.glob("kmip/*.ciphertext") {
		var reply struct{ Data []byte }
		s.check(json.Unmarshal(s.call(http.MethodPost, "/api/v1/objects/kmip/nas/moved-1:decrypt", s.read(file)), &reply))
		if !bytes.Equal(reply.Data, s.read("made/message")) {
			s.t.Errorf("%s decrypts to %q", file, reply.Data)
		}
	}
	s.prints("kmip folder kmip/nas --field unique_names", "true")
	s.prints("tang show db1 -o json", "127.0.0.0/8")

	s.exits(refusedByState, "verify refused made/message --signature-file made/refused.sig")
	if alerts := s.exits(alerting, "alerts -o json"); !strings.Contains(alerts, "bait") {
		s.t.Errorf("the use of the decoy is not among the alerts: %s", alerts)
	}
	s.prints("key show copied -o json", "arn:aws:kms:eu-west-1:111122223333:key/")
	if mount := s.call(http.MethodGet, "/v1/sys/mounts/shop/tune", nil); !bytes.Contains(mount, []byte(`"class":"lasting"`)) {
		s.t.Errorf("the mount has lost its option: %s", mount)
	}
	s.prints("passkey list -o json", "vault.example.com")
	s.run("apply -f policy.yaml --check")
}
