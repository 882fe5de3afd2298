package solana

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	sol "github.com/gagliardetto/solana-go"
	ata "github.com/gagliardetto/solana-go/programs/associated-token-account"
	"github.com/gagliardetto/solana-go/programs/memo"
	"github.com/gagliardetto/solana-go/programs/system"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/interop/rig"
)

var (
	usdc   = sol.MPK("EPjFWdd5AufqSSqeM2qN1xzybapC8G4wEGGkZwyTDt1v")
	rescue = sol.MustPublicKeyFromBase58("BLbDu5FZUdSfLrGejhuaWw5iMJBo3j3TVRyPv9rfJyMA") // as in the guide

	yamlBlock   = regexp.MustCompile("(?s)```yaml\n(.*?)```")
	fingerprint = regexp.MustCompile(`(?s)  fingerprint  (.*?)\n\n`)
)

type cluster struct {
	*rig.Cluster
	t      *testing.T
	blocks byte
}

func (c *cluster) write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.Dir, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) run(commands string) string {
	c.t.Helper()
	printed, err := c.Play(commands)
	if err != nil {
		c.t.Fatal(err)
	}
	return strings.TrimSpace(printed)
}

func (c *cluster) shows(commands string, all ...string) {
	c.t.Helper()
	printed := c.run(commands)
	for _, want := range all {
		if !strings.Contains(printed, want) {
			c.t.Errorf("%s does not show %q:\n%s", commands, want, printed)
		}
	}
}

// build writes pay.tx, each time with another blockhash.
func (c *cluster) build(all ...sol.Instruction) *sol.Transaction {
	c.blocks++
	tx := must(sol.NewTransaction(all, sol.Hash{c.blocks}, sol.TransactionPayer(own)))
	c.write("pay.tx", tx.MustToBase64())
	return tx
}

const sign = "conclave wallet sign sol --transaction pay.tx "

// signs demands the transaction that solana-go makes with the same key, and returns its id.
func (c *cluster) signs(tx *sol.Transaction, flags string) string {
	c.t.Helper()
	id := must(tx.Sign(func(sol.PublicKey) *sol.PrivateKey { return &key }))[0]
	if got := c.run(sign + flags); got != tx.MustToBase64() {
		c.t.Fatalf("the wallet signed %s, and solana-go %s", got, tx.MustToBase64())
	}
	return id.String()
}

func (c *cluster) identity(name string) string {
	return " --identity " + filepath.Join(filepath.Dir(c.CACert), name+".custodian")
}

// approve has two custodians approve the request for pay.tx, who must see the texts.
func (c *cluster) approve(flags string, sees ...string) {
	c.t.Helper()
	c.run(sign + flags + " # exit 5")
	id := c.run("conclave request list --field items.0.id")
	c.shows("conclave request show "+id, sees...)
	for _, name := range []string{"alice", "bob"} {
		c.run("conclave request approve " + id + " --yes" + c.identity(name))
	}
}

func TestAWalletFromImportToRecovery(t *testing.T) {
	c := &cluster{Cluster: rig.Start(t, "--nodes", "1"), t: t}
	_, section, _ := strings.Cut(manualtest.Markdown(t, "wallets.md"), "\n## Use Solana\n")
	c.write("rules.yaml", yamlBlock.FindStringSubmatch(section)[1]+"deny_lists: [sanctions]\n")
	c.write("id.json", strings.ReplaceAll(fmt.Sprintf("%d", key), " ", ","))
	denied := sol.PublicKey{6}
	c.run("conclave wallet set-address-list sanctions --kind deny --chain solana --add " + denied.String())
	c.shows("conclave wallet create hd --chain solana --rules rules.yaml --hd 2>&1 # exit 2", "one address")
	generated := c.run("conclave wallet create generated --chain solana --rules rules.yaml --field address")
	c.shows("conclave wallet import sol --chain solana --rules rules.yaml --key-file id.json", own.String())
	c.run("conclave sign sol --in rules.yaml # exit 8")

	tx := c.build(system.NewTransferInstruction(1_500_000_000, own, customer).Build())
	c.write("pay.tx", string(must(tx.MarshalBinary())))
	c.signs(tx, "--withdrawal-id w-1")
	first := c.signs(tx, "--withdrawal-id w-1")
	c.build(system.NewTransferInstruction(1_500_000_000, own, customer).Build())
	c.shows(sign+"--withdrawal-id w-1 2>&1 # exit 4", "could execute both")
	c.build(payTokens(own, denied, usdc, 1, 6))
	c.shows(sign+"2>&1 # exit 2", "--recipient")
	c.shows(sign+"--recipient "+denied.String()+" 2>&1 # exit 4", "sanctions")
	c.build(system.NewTransferInstruction(1, own, customer).Build(), system.NewAssignInstruction(denied, own).Build())
	c.shows(sign+"2>&1 # exit 4", "only Transfer")

	large := []sol.Instruction{
		ata.NewCreateIdempotentInstruction(own, customer, usdc).Build(), payTokens(own, customer, usdc, 60_000e6, 6),
		memo.NewMemoInstruction([]byte("invoice 7")).Build(),
	}
	c.build(large...)
	c.approve("", "Pay 60,000 USDC on Solana", `"invoice 7"`, usdc.String())
	second := c.signs(c.build(large...), "")
	c.build(large...)
	c.shows("conclave wallet check sol --transaction pay.tx # exit 5", "needs-approval")
	c.shows("conclave wallet history sol --csv", first, second, "1.5,SOL,"+customer.String(), "60000,USDC,"+customer.String(), "0.00204428")

	c.run("conclave key revoke sol --reason key-compromise --yes")
	c.run(sign + "# fails")
	all := payTokens(own, rescue, sol.PublicKey{5}, 1e18, 9)
	c.build(all)
	c.approve("--recipient "+rescue.String(), "Rescue funds")
	c.signs(c.build(all), "--recipient "+rescue.String())

	c.recovers(generated, own.String())
}

// recovers checks that solana-go reads both forms of the keys of the wallets generated and sol.
func (c *cluster) recovers(addresses ...string) {
	const command = "conclave wallet recover monday.backup generated sol --config spare.yaml "
	c.write("spare.yaml", yamlBlock.FindStringSubmatch(manualtest.Markdown(c.t, "wallets.md#wallet-recovery"))[1])
	c.run("conclave backup save monday.backup\n" + command + "--reason test --out request.txt")
	words := strings.Join(strings.Fields(fingerprint.FindStringSubmatch(c.run("cat request.txt"))[1]), "-")
	for _, name := range []string{"alice", "bob"} {
		c.run("conclave custodian answer request.txt --out " + name + ".answer --fingerprint " + words + c.identity(name))
	}
	c.run(command + "--answer alice.answer --answer bob.answer --out keys.json")
	var wallets []struct {
		KeyFile string `json:"key_file"`
		Keys    []map[string]string
	}
	if err := json.Unmarshal([]byte(c.run("cat keys.json")), &wallets); err != nil {
		c.t.Fatal(err)
	}
	for i, want := range addresses {
		file := must(sol.PrivateKeyFromSolanaKeygenFileBytes([]byte(wallets[i].KeyFile)))
		if file.PublicKey().String() != want || file.String() != wallets[i].Keys[0]["private_key"] {
			c.t.Errorf("the key of %s is %+v", want, wallets[i])
		}
	}
}
