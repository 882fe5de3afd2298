package wallets

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/btcsuite/btcd/btcec/v2"
	"github.com/btcsuite/btcd/btcutil/v2/hdkeychain"
	"github.com/btcsuite/btcd/psbt/v2"
	"github.com/btcsuite/btcd/txscript/v2"
	"github.com/btcsuite/btcd/wire/v2"
	"github.com/ethereum/go-ethereum/common"
	"github.com/ethereum/go-ethereum/crypto"
	"github.com/ethereum/go-ethereum/signer/core/apitypes"

	"github.com/conclave-vault/conclave/interop/rig"
)

// electrumMultisig does what Electrum's wizard does, which its command line cannot. Without arguments it prints a new signer's keys.
// Otherwise it writes a wallet file for two of the given keys.
const electrumMultisig = `
import os, sys
from electrum import keystore
from electrum.storage import WalletStorage
from electrum.wallet_db import WalletDB

if len(sys.argv) == 1:
    k = keystore.from_bip43_rootseed(os.urandom(32), "m/48'/0'/0'/2'", xtype="p2wsh")
    sys.exit(print(k.xprv, k.xpub))
db = WalletDB("", manual_upgrades=False)
db.put("wallet_type", "2of3")
for i, key in enumerate(sys.argv[2:]):
    db.put("x%d/" % (i + 1), keystore.from_master_key(key).dump())
db.write(WalletStorage(sys.argv[1]))
`

const (
	shared     = "treasury/shared"
	signShared = "conclave wallet sign " + shared + " --psbt "
)

// consortium is two clusters and an offline Electrum with one key each. Electrum's files are in the first cluster's directory.
type consortium struct {
	first, second cluster
	offlineZpub   string
	previous      *wire.MsgTx
}

// approves has two custodians approve the request that a command opens, in which they must see the texts.
func (c cluster) approves(command string, sees ...string) {
	c.t.Helper()
	said := c.Refuses(c.t, command)
	request := regexp.MustCompile(`request (\S+) needs`).FindStringSubmatch(said)
	if request == nil {
		c.t.Fatalf("%s asks nobody: %s", command, said)
	}
	for _, want := range sees {
		if shown := c.Run(c.t, "conclave request show "+request[1]+" --identity "+c.custodian("alice")); !strings.Contains(shown, want) {
			c.t.Errorf("approvers do not see %q:\n%s", want, shown)
		}
	}
	for _, name := range []string{"alice", "bob"} {
		c.Run(c.t, fmt.Sprintf("conclave request approve %s --identity %s --yes", request[1], c.custodian(name)))
	}
}

func (c cluster) refuses(command, want string) {
	c.t.Helper()
	if said := c.Refuses(c.t, command); !strings.Contains(said, want) {
		c.t.Errorf("%s: want %q: %s", command, want, said)
	}
}

func (c cluster) zpub() string {
	return c.line("conclave wallet address " + shared + " --xpub --field electrum_key")
}

// setUp follows the page in both clusters. The second one has a lower limit.
func setUp(t *testing.T, first cluster, page *rig.Page) *consortium {
	s := &consortium{first: first, second: start(t, "--nodes", "1")}
	first.write("multisig.py", electrumMultisig)
	offline := strings.Fields(first.line("/usr/bin/python3 multisig.py"))
	s.offlineZpub = offline[1]
	rules, descriptor := page.Take("yaml"), page.Take("yaml")
	create, fix, finish := page.Take(""), page.Take(""), page.Take("")
	clusters, xpubs := []cluster{s.first, s.second}, make([]string, 2)
	limits := []string{rules, strings.Replace(rules, `per_period: "2"`, `per_period: "0.6"`, 1)}
	for i, c := range clusters {
		c.write("shared.yaml", limits[i])
		xpubs[i] = regexp.MustCompile(`xpub\w{100,}`).FindString(must(c.Play(create)))
		c.refuses("conclave wallet address "+shared, "no addresses until")
		c.refuses("conclave wallet address "+shared+" --path 0/1", "no addresses until")
		c.refuses(signShared+"shared.yaml", "signs nothing until")
		c.Run(t, "conclave backup save early.backup")
	}
	descriptor = strings.NewReplacer("FIRST_XPUB", xpubs[0], "SECOND_XPUB", xpubs[1], "OFFLINE_XPUB", s.offlineZpub).Replace(descriptor)
	stranger := strings.Fields(first.line("/usr/bin/python3 multisig.py"))[1]
	first.Run(t, fmt.Sprintf("/usr/bin/python3 multisig.py offline %s %s %s", offline[0], first.zpub(), s.second.zpub()))
	first.Run(t, fmt.Sprintf("/usr/bin/python3 multisig.py watching-shared %s %s %s", first.zpub(), s.second.zpub(), s.offlineZpub))
	var addresses []string // as Electrum derives them
	if err := json.Unmarshal([]byte(first.line("electrum listaddresses --offline -w offline --receiving")), &addresses); err != nil {
		t.Fatal(err)
	}
	for i, c := range clusters {
		const replace = "conclave wallet set-rules " + shared + " --rules other.yaml"
		c.write("other.yaml", limits[i]+strings.Replace(descriptor, xpubs[i], stranger, 1))
		c.refuses(replace, "lacks this wallet's own key")
		c.write("shared.yaml", limits[i]+descriptor)
		c.approves(fix, "2 of 3", s.offlineZpub, fmt.Sprintf("key %d is this cluster's", i+1))
		if said := c.line(strings.TrimSpace(strings.Split(fix, "#")[0]) + " 2>&1"); !strings.Contains(said, "in no backup yet") {
			t.Errorf("the earlier backup lacks the descriptor, and the command says: %s", said)
		}
		if got := must(c.Play(finish)); !strings.Contains(got, addresses[0]) || c.address(shared, "0/7") != addresses[7] {
			t.Fatalf("Electrum's first address is %s, and the cluster says: %s", addresses[0], got)
		}
		c.write("other.yaml", limits[i]+strings.Replace(descriptor, s.offlineZpub, stranger, 1))
		c.refuses(replace, "is fixed")
		c.Run(t, "conclave wallet rules "+shared+" > other.yaml && "+replace)
	}
	s.previous = funding(addresses[0], addresses[7])
	first.Run(t, "electrum addtransaction --offline -w watching-shared "+inHex(s.previous))
	return s
}

// draft has Electrum write pay.psbt for both clusters.
func (s *consortium) draft(amount string) *psbt.Packet {
	text := s.first.line("electrum payto --offline -w watching-shared " + payee + " " + amount + " --fee 0.0001 --unsigned")
	s.first.write("pay.psbt", text)
	s.second.write("pay.psbt", text)
	return must(psbt.NewFromRawBytes(strings.NewReader(text), true))
}

// cosigns runs the page's section on multisig wallets, and then what can go wrong.
func cosigns(t *testing.T, first cluster, page *rig.Page) {
	s := setUp(t, first, page)
	second := s.second
	s.draft("0.5")
	first.refuses(signShared+"pay.psbt --field hex", "needs more signers")
	page.Next("half.psbt")
	second.write("half.psbt", string(first.read("half.psbt")))
	verify(t, fromHex(strings.TrimSpace(page.In(second.Shell).Next("--field hex"))), s.previous)
	page.In(first.Shell)
	both := must(psbt.NewFromRawBytes(strings.NewReader(second.line(signShared+"half.psbt")), true))
	verify(t, must(psbt.Extract(must(both, psbt.MaybeFinalizeAll(both)))), s.previous)
	for _, c := range []cluster{first, second} {
		if shown := c.line("conclave wallet show " + shared); !regexp.MustCompile(`BTC +0.5 `).MatchString(shown) {
			t.Errorf("the payment counts once, and change not at all:\n%s", shown)
		}
	}

	// Electrum is the other signer, after a cluster and before one.
	verify(t, fromHex(first.line("electrum signtransaction --offline -w offline - < half.psbt")), s.previous)
	second.write("half.psbt", first.line("electrum signtransaction --offline -w offline - < pay.psbt"))
	verify(t, fromHex(second.line(signShared+"half.psbt --field hex")), s.previous)

	s.survivesOneCluster(t)
}

// survivesOneCluster takes the first cluster's key and descriptor from its backup, which is all that its custodians or a node have.
func (s *consortium) survivesOneCluster(t *testing.T) {
	first, second := s.first, s.second
	key := first.recovers(shared)[0]
	if len(key.Descriptors) != 2 || strings.Count(key.Descriptors[0], "xpub") != 2 || !strings.Contains(key.Descriptors[1], key.XPrv+"/1/*") ||
		key.Address != second.address(shared, "") {
		t.Fatalf("the recovered wallet has the address %s, and %d descriptors", key.Address, len(key.Descriptors))
	}
	first.Run(t, fmt.Sprintf("/usr/bin/python3 multisig.py stolen %s %s %s", key.Electrum, key.Cosigners[0], key.Cosigners[1]))
	const steal = "electrum signtransaction --offline -w stolen - < pay.psbt"

	theft := s.draft("0.7")
	second.write("half.psbt", first.line(steal))
	second.refuses(signShared+"half.psbt", "limit of 0.6")
	account := must(hdkeychain.NewKeyFromString(key.XPrv))
	for i, in := range theft.Inputs {
		path := in.Bip32Derivation[0].Bip32Path
		private := must(must(must(account.Derive(path[len(path)-2])).Derive(path[len(path)-1])).ECPrivKey())
		oneKeyFails(t, theft.UnsignedTx.Copy(), i, s.previous, in.WitnessScript, private)
	}

	// The attacker keeps the change's derivations, and lowers its threshold to 1.
	theft = s.draft("0.1")
	change := slices.IndexFunc(theft.Outputs, func(o psbt.POutput) bool { return len(o.WitnessScript) > 0 })
	theft.Outputs[change].WitnessScript[0] = txscript.OP_1
	hash := sha256.Sum256(theft.Outputs[change].WitnessScript)
	copy(theft.UnsignedTx.TxOut[change].PkScript[2:], hash[:])
	second.write("theft.psbt", must(theft.B64Encode()))
	if said, _ := second.Try("conclave wallet check " + shared + " --psbt theft.psbt"); !strings.Contains(said, "0.2999 BTC to") {
		t.Errorf("the change is not counted as a payment:\n%s", said)
	}

	// The recovered key is a signer for what the other cluster allows.
	s.draft("0.5")
	second.write("half.psbt", first.line(steal))
	verify(t, fromHex(second.line(signShared+"half.psbt --field hex")), s.previous)

	// A new cluster takes the place of the first one.
	heir := start(t, "--nodes", "1")
	heir.write("xprv.txt", key.XPrv)
	heir.create("import "+shared+" --chain bitcoin --script multisig --key-file xprv.txt", string(first.read("shared.yaml")))
	heir.write("half.psbt", second.line(signShared+"pay.psbt"))
	verify(t, fromHex(heir.line(signShared+"half.psbt --field hex")), s.previous)

	// Without the first cluster, the second one and the offline key rescue everything.
	s.draft("!")
	second.Run(t, "conclave key revoke "+shared+" --reason key-compromise --yes")
	second.approves(signShared + "pay.psbt")
	first.write("half.psbt", second.line(signShared+"pay.psbt"))
	rescue := fromHex(first.line("electrum signtransaction --offline -w offline - < half.psbt"))
	if verify(t, rescue, s.previous); len(rescue.TxOut) != 1 || rescue.TxOut[0].Value != 0.7999e8 {
		t.Errorf("the rescue is %s", inHex(rescue))
	}
}

// oneKeyFails gives btcd's engine the witnesses that one private key can make for an input. Only the consensus rules apply.
func oneKeyFails(t *testing.T, tx *wire.MsgTx, i int, previous *wire.MsgTx, script []byte, key *btcec.PrivateKey) {
	t.Helper()
	if !bytes.Contains(script, key.PubKey().SerializeCompressed()) {
		t.Fatalf("the key is not one of input %d", i)
	}
	coin := previous.TxOut[tx.TxIn[i].PreviousOutPoint.Index]
	coins := txscript.NewCannedPrevOutputFetcher(coin.PkScript, coin.Value)
	hashes, lowered := txscript.NewTxSigHashes(tx, coins), append([]byte{txscript.OP_1}, script[1:]...)
	signature := func(script []byte, kind txscript.SigHashType) []byte {
		return must(txscript.RawTxInWitnessSignature(tx, hashes, i, coin.Value, script, kind, key))
	}
	all, none := signature(script, txscript.SigHashAll), signature(script, txscript.SigHashNone)
	for name, witness := range map[string]wire.TxWitness{
		"alone": {nil, all, script}, "twice": {nil, all, all, script}, "in two forms": {nil, all, none, script},
		"before a blank": {nil, all, nil, script}, "after a blank": {nil, nil, all, script},
		"with a lower threshold": {nil, signature(lowered, txscript.SigHashAll), lowered},
	} {
		tx.TxIn[i].Witness = witness
		const consensus = txscript.ScriptBip16 | txscript.ScriptVerifyWitness
		if must(txscript.NewEngine(coin.PkScript, tx, i, consensus, nil, hashes, coin.Value, coins)).Execute() == nil {
			t.Errorf("one signature %s spends input %d", name, i)
		}
	}
}

// safeTx is a message of Safe 1.3 and later.
func safeTx(safe, to string, ether, nonce int, data string) string {
	var members []string
	for m := range strings.SplitSeq("address to,uint256 value,bytes data,uint8 operation,uint256 safeTxGas,uint256 baseGas,"+
		"uint256 gasPrice,address gasToken,address refundReceiver,uint256 nonce", ",") {
		kind, name, _ := strings.Cut(m, " ")
		members = append(members, fmt.Sprintf(`{"name": %q, "type": %q}`, name, kind))
	}
	return fmt.Sprintf(`{"primaryType": "SafeTx", "domain": {"chainId": "1", "verifyingContract": %q}, "types": {"SafeTx": [%s],
		"EIP712Domain": [{"name": "chainId", "type": "uint256"}, {"name": "verifyingContract", "type": "address"}]},
		"message": {"to": %q, "value": "%d", "data": "0x%s", "operation": "0", "safeTxGas": "0", "baseGas": "0", "gasPrice": "0",
		"gasToken": %[6]q, "refundReceiver": %[6]q, "nonce": "%d"}}`,
		safe, strings.Join(members, ","), to, ether*1e18, data, common.Address{}.Hex(), nonce)
}

// TestTwoClustersSignForASafe has geth hash each message and recover its signer. No Safe contract runs.
func TestTwoClustersSignForASafe(t *testing.T) {
	safe, shop, other := common.HexToAddress(strings.Repeat("a", 40)).Hex(), "0x"+strings.Repeat("1", 40), "0x"+strings.Repeat("2", 40)
	const sign = "conclave wallet sign owner --token-file payouts.token --typed-data safe.json"
	for _, perPeriod := range []int{5, 7} {
		c := start(t, "--nodes", "1")
		c.create("create owner --chain ethereum", fmt.Sprintf(`{period: 24h, chains: [{chain_id: 1, counted_safes: [%q],
  fees: {per_transaction: "0.01", per_period: "0.1"}, limits: [{asset: ETH, to: any, per_period: "%d"}]}]}`, safe, perPeriod))
		for _, message := range []string{safeTx(safe, shop, 3, 0, ""), safeTx(safe, other, 4, 0, ""), safeTx(safe, shop, perPeriod-4, 1, "")} {
			c.write("safe.json", message)
			var typed apitypes.TypedData
			if err := json.Unmarshal([]byte(message), &typed); err != nil {
				t.Fatal(err)
			}
			digest, _, err := apitypes.TypedDataAndHash(typed)
			signature := common.FromHex(c.line(sign))
			signature[crypto.RecoveryIDOffset] -= 27
			if got := crypto.PubkeyToAddress(*must(crypto.SigToPub(must(digest, err), signature))).Hex(); got != c.address("owner", "") {
				t.Errorf("geth recovers the signer %s", got)
			}
		}
		c.write("safe.json", safeTx(safe, shop, 1, 2, ""))
		c.refuses(sign, fmt.Sprintf("spent %d of its limit", perPeriod))
		c.write("safe.json", safeTx(safe, safe, 0, 1, "")) // a rejection
		c.Run(t, sign)
		c.write("safe.json", safeTx(safe, safe, 0, 2, fmt.Sprintf("694e80c3%064x", 1))) // changeThreshold(1)
		c.refuses(sign, "safes does not list")
	}
}
