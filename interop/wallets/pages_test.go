package wallets

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/ethereum/go-ethereum/crypto"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// finalise does what Electrum's window does with a PSBT. Its command line cannot finalise with a wallet that has no keys.
const finalise = `
from electrum import util
from electrum.simple_config import SimpleConfig
from electrum.storage import WalletStorage
from electrum.transaction import tx_from_any
from electrum.wallet import Wallet
from electrum.wallet_db import WalletDB

loop, stop, thread = util.create_and_start_event_loop()
try:
    storage = WalletStorage("watching")
    wallet = Wallet(WalletDB(storage.read(), manual_upgrades=False), storage, config=SimpleConfig({"offline": True}))
    assert wallet.is_watching_only()
    tx = tx_from_any(open("signed.psbt").read())
    tx.add_info_from_wallet(wallet)
    assert tx.is_complete()
    print(tx.serialize())
finally:
    loop.call_soon_threadsafe(stop.set_result, 1)
    thread.join()
`

func TestThePageOnWalletClients(t *testing.T) {
	c := start(t, "--nodes", "1")
	c.create("create treasury/hot --chain ethereum --hd", ethereumRules)
	c.create("create treasury/btc --chain bitcoin --hd", bitcoinRules)
	c.Run(t, "conclave client-cert issue --role user --name payouts")
	page := c.Page(t, "wallet-clients.md")
	if got := page.Next("eth_accounts"); !strings.Contains(got, c.address("treasury/hot", "")) {
		t.Errorf("the accounts are %s", got)
	}

	page.Next("restore")
	previous := funding(c.address("treasury/btc", "0/0"), c.address("treasury/btc", "0/7"))
	c.Run(t, "electrum addtransaction --offline -w watching "+inHex(previous))
	c.Run(t, "electrum payto --offline -w watching "+c.address("treasury/btc", "0/7")+" 0.1 --fee 0.0001 --unsigned > own.psbt")
	if said := c.Refuses(t, "conclave wallet sign treasury/btc --psbt own.psbt"); !strings.Contains(said, "own addresses") {
		t.Errorf("a sweep without a limit for it: %s", said)
	}
	page.Next("payto")
	c.write("finalise.py", finalise)
	tx := fromHex(c.line("/usr/bin/python3 finalise.py"))
	if verify(t, tx, previous); len(tx.TxIn) != 2 || len(tx.TxOut) != 2 {
		t.Errorf("Electrum finalised %s", inHex(tx))
	}
	cosigns(t, c, page)
}

// recovered is a wallet in the file of conclave wallet recover.
type recovered struct {
	Wallet, Address, XPrv, Electrum string
	Descriptors                     []string
	Cosigners                       []string `json:"electrum_cosigners"`
	Keys                            []struct {
		Path, Address string
		PrivateKey    string `json:"private_key"`
	}
}

var (
	spareConfig = regexp.MustCompile("(?s)```yaml\n(.*?)```")
	fingerprint = regexp.MustCompile(`(?s)  fingerprint  (.*?)\n\n`)
)

// prepareRecovery saves a backup and the page's configuration.
func (c cluster) prepareRecovery() {
	c.Run(c.t, "conclave backup save monday.backup")
	c.write("spare.yaml", spareConfig.FindStringSubmatch(manualtest.Markdown(c.t, "wallets.md#wallet-recovery"))[1])
}

// answer has alice and bob answer request.txt with a command that is written for alice.
func (c cluster) answer(command string) (shown string) {
	c.t.Helper()
	words := strings.Fields(fingerprint.FindStringSubmatch(string(c.read("request.txt")))[1])
	for _, name := range []string{"alice", "bob"} {
		own := strings.NewReplacer("alice.identity", c.custodian(name), "alice.answer", name+".answer").Replace(strings.TrimSpace(command))
		shown = c.Run(c.t, own+" --fingerprint "+strings.Join(words, "-")+" 2>&1")
	}
	return shown
}

func (c cluster) keys() (all []recovered) {
	if err := json.Unmarshal(c.read("keys.json"), &all); err != nil {
		c.t.Fatal(err)
	}
	return all
}

// recovers runs a whole recovery of the wallets. The flags are for its last step.
func (c cluster) recovers(wallets string, flags ...string) []recovered {
	c.t.Helper()
	c.Run(c.t, "rm -f monday.backup request.txt *.answer keys.json")
	c.prepareRecovery()
	command := "conclave wallet recover monday.backup " + wallets + " --config spare.yaml "
	c.Run(c.t, command+"--reason test --out request.txt")
	c.answer("conclave custodian answer request.txt --identity alice.identity --out alice.answer")
	c.Run(c.t, command+"--answer alice.answer --answer bob.answer --out keys.json "+strings.Join(flags, " "))
	return c.keys()
}

func TestThePageOnWalletRecovery(t *testing.T) {
	c := start(t, "--nodes", "1")
	c.create("create treasury/hot --chain ethereum --hd", ethereumRules)
	c.create("create treasury/btc --chain bitcoin --hd", bitcoinRules)
	c.create("create single --chain bitcoin", bitcoinRules)
	c.create("create taproot --chain bitcoin --script taproot --hd", bitcoinRules)
	c.prepareRecovery()
	page := c.Page(t, "wallets.md#wallet-recovery")
	page.Next("--reason")
	if shown := c.answer(page.Take("")); !strings.Contains(shown, "wallet       treasury/hot") || strings.Contains(shown, "rehearsal") {
		t.Errorf("the custodians read:\n%s", shown)
	}
	const again = "conclave wallet recover monday.backup --config spare.yaml --out other.json --answer alice.answer "
	for arguments, want := range map[string]string{"treasury/hot": "1 of 2 custodians", "single --answer bob.answer": "were not asked"} {
		if said := c.Refuses(t, again+arguments); !strings.Contains(said, want) {
			t.Errorf("%s: %s", arguments, said)
		}
	}
	if printed := page.Next("keys.json"); !strings.Contains(printed, c.address("treasury/hot", "")) || strings.Contains(printed, "prv") {
		t.Errorf("the command prints:\n%s", printed)
	}
	c.Refuses(t, again+"treasury/hot --answer bob.answer") // the answers are used up
	if info := must(os.Stat(filepath.Join(c.Dir, "keys.json"))); info.Mode().Perm() != 0o600 || len(c.keys()) != 2 {
		t.Errorf("the file has the mode %s, and %d wallets", info.Mode(), len(c.keys()))
	}
	page.Next("electrum")
	c.electrumSpends("recovered", c.address("treasury/btc", "0/3"))

	all := c.recovers("single taproot treasury/hot", "--path", "0/5,m/44h/60h/0h/1/9")
	c.Run(t, "jq -r '.[0].electrum' keys.json | electrum restore --offline -w single -")
	c.electrumSpends("single", c.address("single", ""))

	xprv := regexp.MustCompile(`^tr\((xprv\w+)/0/\*\)#`).FindStringSubmatch(all[1].Descriptors[0])[1]
	if got := must(must(hdkeychain.NewKeyFromString(xprv)).Neuter()).String(); got != c.line("conclave wallet address taproot --field xpub") {
		t.Errorf("the Taproot wallet's descriptor has the key of %s", got)
	}

	hot := all[2]
	for i, path := range [][]uint32{{0, 5}, {1, 9}} {
		c.write("geth.key", hot.Keys[i].PrivateKey)
		key := must(crypto.LoadECDSA(filepath.Join(c.Dir, "geth.key"))) // as geth account import reads it
		child := must(must(must(must(hdkeychain.NewKeyFromString(hot.XPrv)).Derive(path[0])).Derive(path[1])).ECPrivKey())
		want := c.address("treasury/hot", fmt.Sprintf("%d/%d", path[0], path[1]))
		if got := crypto.PubkeyToAddress(key.PublicKey).Hex(); got != want || !slices.Equal(child.Serialize(), crypto.FromECDSA(key)) {
			t.Errorf("the key at %s is that of %s, want %s", hot.Keys[i].Path, got, want)
		}
	}
}

// electrumSpends has Electrum sign for a coin of the address by itself.
func (c cluster) electrumSpends(file, address string) {
	c.t.Helper()
	previous, wallet := funding(address), " --offline -w "+file+" "
	c.Run(c.t, "electrum addtransaction"+wallet+inHex(previous))
	verify(c.t, fromHex(c.line("electrum payto"+wallet+payee+" 0.1 --fee 0.0001")), previous)
}
