package e2e_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/btcsuite/btcd/address/v2/base58"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
)

// TestHotWallet runs the guide's examples.
func TestHotWallet(t *testing.T) {
	t.Parallel()
	p, b := newTroupe(t, dev(t)), manualtest.Open(t, "wallets.md")
	admin := p.who("")
	p.write("rules.yaml", b.Take("yaml"))
	p.write("btc.yaml", b.Take("yaml"))
	p.write("tron.yaml", b.Take("yaml"))
	p.write("sol.yaml", b.Take("yaml"))
	for _, name := range []string{"pay", "theft", "large", "rescue"} {
		p.write(name+".json", b.Take("json"))
	}

	p.sees(b, "wallet create", `^address +0x[0-9a-fA-F]{40}$`, `is in no backup yet`)
	if p.sees(b, "wallet address", `^0x[0-9a-fA-F]{40}$`); p.last.errors != "" {
		t.Errorf("after a backup: %s", p.last)
	}
	p.sees(b, "wallet check", `^decision +allowed$`, `^pays +4 ETH to 0x1111`)
	p.sees(b, "wallet sign", `^0x02f8[0-9a-f]+$`)
	p.sees(b, "wallet show", `^1 +ETH +4 +16 +6 +any$`, `^1 +ETH +0.00063 +0.99937 +- +fees$`)

	p.sees(b, "wallet sign", `no limit allows USDC to 0x6666`)
	p.sees(b, "sign", `the key is a wallet`)
	p.awaitEvent("wallet-refused")
	p.sees(b, "alerts", `payouts tried key.sign\S* with key treasury/hot`, `next: conclave key suspend treasury/hot`)
	eventually(t, 30*time.Second, "the usage logs have the refusal", func() error {
		return admin.run(t, "usage", "list", "--key", "treasury/hot", "-o", "json").has("no limit allows USDC")
	})

	p.sees(b, "wallet sign", `more than 5 ETH`, `needs 2 of @treasury`)
	p.sees(b, "request list", `Pay 7 ETH on Ethereum to 0x3333…3333 \(treasury/hot\)`)
	p.sees(b, "wallet show", `^1 +ETH +4 +16 +6 +any$`)
	p.sees(b, "request show", `\(chain ID 1\)$`, `^ +sender +0x`, `^ +pays +7 ETH to 0x3333`, `^ +fee at most +0.02 ETH$`)
	p.sees(b, "wallet sign", `^0x02f8`)
	p.sees(b, "wallet history", `4 ETH to 0x1111`, `7 ETH to 0x3333`)
	p.sees(b, "wallet history", `^time,id,kind,entry,amount,asset,address,`,
		`,transfer,payment,7,ETH,0x3333.*,true,false,$`, `,max_fee,0.00063,`)

	p.write("tighter.yaml", strings.Replace(admin.ok(t, "wallet", "rules", "treasury/hot").out, `per_period: "20"`, `per_period: "12"`, 1))
	p.sees(b, "wallet set-rules", `^1 +ETH +11 +1 +6 +any$`)
	p.sees(b, "wallet set-rules", `the limit for ETH to any allows more`)
	p.sees(b, "request show", `^ +change +.*ETH to any, per period changes from 12 to 20$`)

	p.sees(b, "wallet address", `^bc1q`)
	p.sees(b, "wallet address", `^wpkh\(.*/0/\*\)#`, `^wpkh\(.*/1/\*\)#`)

	p.sees(b, "wallet create", `^chain +tron`)
	p.sees(b, "wallet address", `^T\w{33}$`)
	p.write("usdt.json", tronTransfer(t, strings.TrimSpace(admin.ok(t, "wallet", "address", "treasury/tron", "--path", "0/41").out)))
	p.sees(b, "wallet sign", `^0a[0-9a-f]+$`)
	p.sees(b, "wallet address", `^\w{42,44}$`)

	p.sees(b, "wallet sign", `this rescues its funds`)
	p.sees(b, "wallet sign", `^0x02f8`)
	p.sees(b, "wallet rescue", `opens every transfer`)
	p.sees(b, "wallet rescue", `^rescue +open to rescuer until .*spent 0 of 0.5 on chain 1$`)
	p.sees(b, "key destroy", `confirms that it is empty`)
	p.hasNoEvent()
}

// tronTransfer is a node's answer for a transfer of 25 USDT.
func tronTransfer(t *testing.T, sender string) string {
	owner, _, err := base58.CheckDecode(sender)
	if err != nil {
		t.Fatal(err)
	}
	const answer = `{"result": {"result": true}, "transaction": {"raw_data_hex": "0a02000122080101010101010101` +
		`40%x5aae01081f12a9010a31%x12740a1541%x121541a614f803b6fd780986a42c78ec9c7f77e6ded13c2244a9059cbb%064x%064x90018087a70e"}}`
	expiration := binary.AppendUvarint(nil, uint64(time.Now().Add(time.Hour).UnixMilli()))
	return fmt.Sprintf(answer, expiration, "type.googleapis.com/protocol.TriggerSmartContract", owner, 7, 25_000_000)
}

// TestWalletRules runs that page's examples.
func TestWalletRules(t *testing.T) {
	t.Parallel()
	p, b := newTroupe(t, dev(t)), manualtest.Open(t, "wallet-rules.md")
	for _, name := range []string{"tara", "payouts"} {
		p.who("").ok(t, "client-cert", "issue", "--role", "user", "--name", name)
	}
	p.who("").ok(t, "group", "add", "treasury", "tara")
	p.write("customers.txt", b.Take("text"))
	p.write("rules.yaml", b.Take("yaml"))
	p.write("withdrawals.yaml", b.Take("yaml"))
	const tx = `{"chainId": 1, "nonce": 0, "gas": 90000, "gasPrice": 1, "to": "0x%s", "value": 3, "data": "0x%s"}`
	repeated := func(digit string) string { return strings.Repeat(digit, 40) }
	batch := fmt.Sprintf("e63d38ed%064x%064x%064x%064s%064s%064x%064x%064x", 64, 160, 2, repeated("1"), repeated("3"), 2, 1, 2)
	p.write("batch.json", fmt.Sprintf(tx, "D152f549545093347A162Dce210e7293f1452150", batch))
	p.write("denied.json", fmt.Sprintf(tx, repeated("6"), ""))
	p.write("unlisted.json", fmt.Sprintf(tx, repeated("7"), ""))

	p.sees(b, "wallet set-address-list", `^customers +allow +ethereum +2 `)
	p.sees(b, "wallet address-list", `^customers +allow +ethereum +3 +0 +treasury/hot$`, `^sanctions +deny +ethereum +1 `)
	p.sees(b, "wallet history", `,batch,payment,0.000000000000000002,ETH,0x3333.*,w-1042,`)
	p.sees(b, "wallet sign", `on the deny list sanctions`)
	p.sees(b, "wallet sign", `only to addresses in customers`)
	p.sees(b, "wallet show", `^state +active, stopped`)
	p.sees(b, "wallet release", `payouts was told: 0x6666.* is on the deny list`)
	p.awaitEvent("wallet-refused")
}
