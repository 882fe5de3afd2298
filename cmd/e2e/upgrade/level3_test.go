package upgrade_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// fillLevel3 stores what needs feature level 3. The rules, transactions and the KMIP object come from the release's corpus.
func (s *contents) fillLevel3() {
	s.t.Helper()
	for _, dir := range []string{"wallets", "kmip"} {
		from := os.DirFS(filepath.Join("../../conclave/testdata", s.release.Corpus(), dir))
		must(s.t, os.CopyFS(filepath.Join(s.dir, dir), from))
	}
	s.write("phrase", read(s.t, s.dir, "wallets/phrase")) // with a private mode
	s.old.ok(`
		wallet set-address-list customers --kind allow --chain ethereum --file wallets/customers.txt
		wallet set-address-list sanctions --kind deny --chain ethereum --file wallets/sanctions.txt
		wallet create listed --chain ethereum --rules wallets/listed.yaml
		wallet sign listed --transaction wallets/listed.tx
		kmip folder kmip/nas --unique-names
		kmip import kmip/import.json --folder kmip/nas
		passkey address https://vault.example.com
		key create kept/refused --algorithm ecdsa-p256
		sign kept/refused --in message --out refused.signature
		key revoke kept/refused --reason key-compromise --refuse-signatures
		key create kept/bait --algorithm ecdsa-p256
		key update kept/bait --decoy`)
	s.old.as("app").ok("sign kept/bait --in message")
	for _, chain := range s.level3Chains() {
		s.old.ok(fmt.Sprintf(`
			wallet import %s --chain %[1]s --rules wallets/%[1]s.yaml --phrase-file phrase
			wallet sign %[1]s --transaction wallets/%[1]s.tx --withdrawal-id w1`, chain))
	}
	var err error
	s.proofs["a KMIP ciphertext"], err = encryptedByObject(s.t.Context(), s.api)
	must(s.t, err)
	for _, command := range []string{"wallet address-list", "kmip folder kmip/nas", "passkey list"} {
		s.listed[command] = decode[document](s.old, command)
	}
}

// level3Chains are none on SoftHSM, which has neither HD keys nor Ed25519.
func (s *contents) level3Chains() []string {
	if s.hsm != "soft" {
		return nil
	}
	return []string{"tron", "solana"}
}

func encryptedByObject(ctx context.Context, api *client.Client) (proof, error) {
	const id, gcm = "kmip/nas/moved-1", 9 // KMIP's number
	made, err := api.EncryptObject(ctx, &vaultpb.ObjectCipherRequest{Key: id, Mode: gcm, Data: message})
	return func(ctx context.Context, api *client.Client) error {
		req := &vaultpb.ObjectCipherRequest{Key: id, Mode: gcm, Data: made.GetData(), Iv: made.GetIv()}
		reply, err := api.DecryptObject(ctx, req)
		return same(reply.GetData(), message, err)
	}, err
}

// level3Works checks on one node that the wallets remember their payments, and that the refusals and the decoy's event stay.
func (s *contents) level3Works(n *node) {
	s.t.Helper()
	cli := s.client.at(n)
	for _, chain := range s.level3Chains() {
		sign := fmt.Sprintf("wallet sign %s --transaction wallets/%[1]s.tx --withdrawal-id ", chain)
		cli.exits(4, "signed already", sign+"w2")
		if got, want := cli.ok(sign+"w1"), strings.TrimSpace(read(s.t, s.dir, "wallets", chain+".signed")); got != want {
			s.t.Errorf("%s signs %s on %s, want %s", chain, got, n.ID, want)
		}
	}
	cli.ok("wallet sign listed --transaction wallets/listed.tx")
	cli.exits(4, "", "wallet check listed --transaction wallets/denied.tx")
	cli.exits(8, "are refused", "verify kept/refused --in message --signature-file refused.signature")
	if alerts := cli.exits(11, "", "alerts -o json").Stdout; !strings.Contains(alerts, "kept/bait") {
		s.t.Errorf("the use of the decoy is not among the alerts of %s: %s", n.ID, alerts)
	}
	if got := cli.ok("status --field master_post_quantum"); got != "true" {
		s.t.Errorf("%s reports master_post_quantum as %s", n.ID, got)
	}
}
