package leave_test

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-vault/conclave/interop/rig"
)

// TestLeaving writes through each protocol before and after the keys and the master are rotated. It then deletes the cluster, and
// reads everything with the keys that the manual's commands take out of the backup.
func TestLeaving(t *testing.T) {
	if !rig.Isolated(t) {
		return
	}
	c := rig.Start(t)
	m, secrets := newMachine(t, c.Shell), filepath.Dir(c.CACert)
	page := c.Page(t, "leave.md", "python3", python, "--share bob.paper --out", "--share bob.paper --increment none --out")
	c.Leader(t)
	m.Run(t, `for key in orders:aes-256-gcm kubernetes:aes-256-gcm index:hmac-sha256 inbox:rsa-2048-oaep shop/orders:aes-256-gcm; do
			conclave key create ${key%:*} --algorithm ${key#*:}
		done
		conclave aws credential create --name shop --out shop.credentials
		conclave grant shop user '*'
		export AWS_SHARED_CREDENTIALS_FILE=$PWD/shop.credentials AWS_CA_BUNDLE=$CONCLAVE_CACERT
		export AWS_EC2_METADATA_DISABLED=true AWS_DEFAULT_REGION=conclave
		conclave kmip client app --out app --for pykmip -o json | jq -r .settings >pykmip.conf
		conclave kmip client db --out db --for mariadb
		conclave tang create db1`)
	clients := python + " -B -W ignore " + rig.Root() + "/interop/leave/testdata/clients.py "
	m.Run(t, clients+"setup")

	var samples []sample
	etcd, db, tang := startKubernetes(m), newDatabase(m), newTang(m)
	write := func(version int) {
		m.Run(t, clients+fmt.Sprint("write ", version))
		samples = slices.Concat(samples, writeByConclave(m, version), tang.bind(c.Nodes[0]))
		etcd.write(version)
		db.write(version)
	}
	write(1)
	m.Run(t, "conclave ceremony rotate-master --batch --reason due --identity="+secrets+"/{alice,bob,carol}.custodian")
	m.Run(t, `conclave ceremony retire-master --backup rotated.backup
		for key in orders kubernetes index inbox tenants emails moved moved-128 tang/db1; do conclave key rotate $key; done
		conclave kmip rotate 1 --folder kmip/db`)
	write(2)
	for line := range bytes.Lines(m.read("samples.jsonl")) {
		samples = append(samples, sample{})
		checked(0, json.Unmarshal(line, &samples[len(samples)-1]))
	}
	m.write("order.vault", samples[slices.IndexFunc(samples, func(s sample) bool { return s.Label == "vault" })].Input)

	m.Run(t, `printf hello | conclave encrypt shop/orders --context table=orders --field ciphertext | sed 's/$/\ttable=orders/' >rows.tsv`)

	page.Next("key suspend")
	if got := string(m.read("order.txt")); got != "hello" {
		t.Errorf("the running cluster decrypts %q", got)
	}
	m.Run(t, `conclave backup save last.backup
		for name in alice bob; do conclave custodian paper --batch `+secrets+`/$name.custodian | cat >$name.paper; done`)
	etcd.plugin.Stop()
	c.Stop()
	checked(0, os.RemoveAll(filepath.Dir(secrets)))
	m.Refuses(t, "conclave status")

	if listed := page.Next("conclave-extract"); !strings.Contains(listed, "suspended") {
		t.Errorf("the listing lacks the suspended key:\n%s", listed)
	}
	page.Next("--out keys")
	if got := page.Next("decrypt.py"); got != "hellohello" {
		t.Errorf("the page's commands print %q", got)
	}
	for _, s := range samples {
		m.wantOutput(s)
	}
	checkObjects(m)
	page.Next("--format transit")
	page.Next("convert.py")
	m.Run(t, "jq -e .associated_data rows.json")
	checkVaultReads(m, samples)
	etcd.checkRead()
	db.checkRead()
	tang.checkUnlock(samples)
	t.Logf("%d samples were read", len(samples))
}

// writeByConclave uses the command, and so gRPC and the Go SDK, and then REST.
func writeByConclave(m machine, version int) []sample {
	hello, large := []byte("hello"), bytes.Repeat([]byte("0123456789abcdef"), 2*4096) // two whole chunks, so the last one is empty
	m.write("large", large)
	m.Run(m.t, `rm -f order.enc ./*.made
		printf hello | conclave encrypt orders --context table=orders --out order.enc
		printf hello | conclave encrypt orders --envelope --out small.made
		conclave encrypt orders large --envelope --context table=files --out large.made
		conclave datakey orders --key-out key.made --out datakey.made
		printf hello | conclave encrypt inbox --out rsa.made
		printf hello | conclave mac index --field mac | base64 -d >mac.made
		curl -sS --fail-with-body --cacert $CONCLAVE_CACERT --cert $CONCLAVE_CERT --key $CONCLAVE_KEY -H 'content-type: application/json' \
			"https://${CONCLAVE_ADDR%%,*}/api/v1/keys/orders:encrypt" -d '{"plaintext": "aGVsbG8=", "bare": {"associated_data": "cm93IDc="}}' |
			jq -r .ciphertext | base64 -d >bare.made`)
	return []sample{
		{"conclave", "conclave table=orders", m.read("order.enc"), hello},
		{"file", "file", m.read("small.made"), hello},
		{"large file", "file table=files", m.read("large.made"), large},
		{"data key", "conclave", m.read("datakey.made"), m.read("key.made")},
		{"RSA", fmt.Sprint("bare inbox ", version), m.read("rsa.made"), hello},
		{"MAC", fmt.Sprint("mac index ", version), hello, m.read("mac.made")},
		{"bare", fmt.Sprintf("bare orders %d associated_data=cm93IDc=", version), m.read("bare.made"), hello},
	}
}

// checkObjects compares the extracted files with the secrets that PyKMIP fetched.
func checkObjects(m machine) {
	files := map[string]string{}
	for _, k := range m.index() {
		files[k.KMIP.Identifier] = k.File
	}
	for line := range strings.Lines(string(m.read("fetched.txt"))) {
		identifier, secret, _ := strings.Cut(strings.TrimSpace(line), " ")
		if hex.EncodeToString(m.read("keys/"+files[identifier])) != secret {
			m.t.Errorf("the file of object %s is not its secret", identifier)
		}
	}
}
