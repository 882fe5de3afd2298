package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/cmd/manual/manualtest"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// TestTheMastersOwnLife plays the pages on restarts, custodians and a new master, on real processes: two soft tokens and a PKCS#11 device.
func TestTheMastersOwnLife(t *testing.T) {
	t.Parallel()
	l := life{T: t, ownCluster: unfounded(t, "peers")}
	l.equip(t, l.nodes[1], softHSM(t))
	l.protectCarol(t)
	l.form(t)
	l.files = []string{"alice.identity", l.custodian("alice"), "bob.identity", l.custodian("bob"), "carol.identity", l.custodian("carol"), "dave.identity", l.custodian("dave"), "new/bob.identity", l.custodian("bob-new")}
	message := l.secret(t, "message", "pay 5 euros")
	for _, algorithm := range []string{"aes-256-gcm", "hmac-sha256", "ecdsa-p256", "ecdsa-secp256k1", "rsa-2048"} {
		l.admin.ok(t, "key", "create", algorithm, "--algorithm", algorithm)
	}
	sealed := filepath.Join(l.dir, "message.enc")
	l.admin.ok(t, "encrypt", "aes-256-gcm", "--in", message, "--out", sealed)
	mac := l.admin.field(t, "mac", "mac", "hmac-sha256", "--in", message)
	works := func() {
		t.Helper()
		l.serving(t, 30*time.Second)
		for _, n := range l.nodes {
			at := l.admin.at(n.api).revealing()
			if at.field(t, "mac", "mac", "hmac-sha256", "--in", message) != mac || !strings.Contains(at.ok(t, "decrypt", "aes-256-gcm", "--in", sealed).out, "pay 5 euros") {
				t.Fatalf("%s has other keys", n.id)
			}
			for _, key := range []string{"ecdsa-p256", "ecdsa-secp256k1", "rsa-2048"} {
				at.ok(t, "sign", key, "--in", message)
			}
		}
	}
	l.restarts()
	works()
	l.rotates()
	works()
	l.changesCustodians()
	l.restart(t)
	l.admin.refuses(t, 4, "replaced this identity", append([]string{"unseal"}, l.as("carol")...)...)
	l.admin.ok(t, "unseal", "--identity", l.custodian("alice"), "--identity", l.custodian("bob-new"))
	works()
	l.equalDigests(t)
}

type life struct {
	*testing.T
	*ownCluster
	files []string // the pages', and where they are
}

func (l life) restarts() {
	b := manualtest.Open(l.T, "unseal.md#restart")
	status := b.Args("status")
	for i, n := range l.nodes {
		eventually(l, 10*time.Second, "the others have its restart key", func() error {
			if strings.Contains(l.admin.ok(l, status...).out, "restart_keepers: []") {
				return errors.New("a node has no keeper")
			}
			return nil
		})
		if i == 0 {
			l.stop(l.T, n)
		} else {
			killed := l.servers[n.id].Signal(syscall.SIGKILL)
			if _, err := l.servers[n.id].Wait(stopTime); killed != nil || err != nil {
				l.Fatal(killed, err)
			}
		}
		l.start(l.T, n)
		l.serving(l, 30*time.Second)
	}
	if o := l.admin.ok(l, "status"); o.has("m3 restarted at") != nil {
		l.Errorf("no word of the restart: %s", o)
	}
	l.admin.ok(l, append(b.Args("ceremony roster", l.files...), "--identity", l.custodian("bob"))...)
}

var ceremonyWords = regexp.MustCompile(`(?m)^  ((?:[a-z]+ ){7}[a-z]+)\r?\n  ((?:[a-z]+ ){7}[a-z]+)\r?$`)

// together has the first command begin a ceremony, and then runs all side by side, each with the words that the first has read out.
func (l life) together(commands ...[]string) {
	l.Helper()
	begun := l.admin.ok(l, append(slices.Clone(commands[0]), "--no-wait")...)
	shown := ceremonyWords.FindStringSubmatch(begun.errors)
	if shown == nil {
		l.Fatalf("no words: %s", begun)
	}
	outcomes := make([]outcome, len(commands))
	var all sync.WaitGroup
	for i, args := range commands {
		if slices.Contains(args, l.custodian("carol")) {
			args = append(args, l.as("carol")[2:]...)
		}
		all.Go(func() {
			outcomes[i] = l.admin.at(l.nodes[i%len(l.nodes)].api).run(l, append(args, "--roster", shown[1]+" "+shown[2])...)
		})
	}
	all.Wait()
	failed := slices.DeleteFunc(outcomes, func(o outcome) bool { return o.code == 0 && o.has("has a new share") == nil })
	for _, o := range failed { // all of them, because the others wait for the one who fails
		l.Errorf("%s\n%s%s", o, o.out, o.errors)
	}
	if len(failed) > 0 {
		l.FailNow()
	}
	minutes := filepath.Join(l.TempDir(), "minutes")
	l.admin.ok(l, "ceremony", "minutes", l.admin.field(l, "id", "ceremony", "status", "--purpose", commands[0][1]), "--out", minutes)
	l.admin.ok(l, "ceremony", "verify-minutes", minutes+".json", "--roster", shown[1]+" "+shown[2])
}

func (l life) rotates() {
	b := manualtest.Open(l.T, "ceremonies.md#rotate-master")
	before, after := filepath.Join(l.dir, "before.backup"), filepath.Join(l.dir, "after.backup")
	l.admin.ok(l, "backup", "save", before)
	l.together(b.Args("ceremony rotate-master", l.files...), b.Args("ceremony rotate-master", l.files...), b.Args("ceremony rotate-master", l.files...))
	l.admin.refuses(l, 9, "nothing was erased", "ceremony", "retire-master", "--backup", before)
	if o := l.admin.ok(l, b.Args("ceremony retire-master", "after-rotation.backup", after)...); o.has("generation 1 is destroyed") != nil {
		l.Fatal(o)
	}
	if o := l.admin.ok(l, b.Args("log list")...); strings.Count(o.out, "master.erased") != 3 {
		l.Errorf("receipts: %s", o)
	}
	l.admin.ok(l, "backup", "verify", before, "--identity", l.custodian("alice"))
	l.admin.ok(l, append(b.Args("ceremony forget", l.files...), "--backups-replaced")...)
	l.admin.refuses(l, 9, "no share for it", "backup", "verify", before, "--identity", l.custodian("alice"))
	l.admin.ok(l, "backup", "verify", after, "--identity", l.custodian("alice"))
}

func (l life) changesCustodians() {
	b := manualtest.Open(l.T, "ceremonies.md#custodians")
	next := func(begins string) []string { return b.Args(begins, l.files...) }
	const change = "ceremony change-custodians"
	l.admin.dir = l.TempDir()
	comes := func(name, file, as string) {
		l.admin.ok(l, next("ceremony invite")...)
		l.admin.ok(l, append(append(next("custodian accept"), "--no-passphrase"), declares(name)...)...)
		move(l.T, filepath.Join(l.admin.dir, file), l.custodian(as))
	}
	comes("dave", "dave.identity", "dave")
	l.together(next(change), next(change), next(change))
	l.admin.ok(l, append(next("ceremony forget"), "--backups-replaced")...)
	comes("bob", "new/bob.identity", "bob-new")
	newFile := next(change) // bob's old file and carol's would make a threshold
	l.admin.refuses(l, 1, "conclave ceremony rotate-master", newFile...)
	l.together(swap(newFile, "change-custodians", "rotate-master"),
		append([]string{"ceremony", "rotate-master"}, l.as("alice")...), append([]string{"ceremony", "rotate-master"}, l.as("dave")...))
	l.admin.ok(l, append(next("custodian passphrase"), "--new-passphrase-file", filepath.Join(l.secrets, "carol.pass"))...)
	if o := l.admin.ok(l, next("ceremony drill")...); o.has("dave") != nil {
		l.Error(o)
	}
}

// BenchmarkRotateMaster rotates the master of three real nodes with 10,000 keys, half of them P-256 and half AES, while a client of each node signs. The ratio is to the time
// that making these keys took.
func BenchmarkRotateMaster(b *testing.B) {
	for _, device := range []string{"soft", "soft,softhsm,softhsm", "softhsm"} {
		b.Run(device, func(b *testing.B) {
			c := dev(b, "--hsm", device)
			made := stockKeys(b, c.sdk(b, c.admin, c.nodes[0].api), 10_000)
			args := []string{"ceremony", "rotate-master"}
			for _, name := range custodians {
				args = append(args, "--identity", c.custodian(name))
			}
			ctx, cancel := context.WithCancel(b.Context())
			var users sync.WaitGroup
			var signed, failed atomic.Int64
			for _, n := range c.nodes {
				sdk := c.sdk(b, c.admin, n.api)
				users.Go(func() {
					for tick := time.Tick(5 * time.Millisecond); ctx.Err() == nil; <-tick {
						if _, err := sdk.Sign(b.Context(), &vaultpb.SignRequest{Name: "stock/0", Data: []byte("message")}); err != nil {
							failed.Add(1)
						}
						signed.Add(1)
					}
				})
			}
			for i := 0; b.Loop(); i++ {
				c.admin.ok(b, append(args, "--reason", fmt.Sprint("round ", i))...)
			}
			cancel()
			users.Wait()
			b.ReportMetric(float64(b.Elapsed())/float64(b.N)/float64(made), "x-creation")
			b.ReportMetric(float64(signed.Load()), "signatures")
			b.ReportMetric(float64(failed.Load()), "failed")
		})
	}
}

func stockKeys(b *testing.B, sdk *client.Client, n int) time.Duration {
	const writers = 32
	began := time.Now()
	var all sync.WaitGroup
	for first := range writers {
		all.Go(func() {
			for i := first; i < n && !b.Failed(); i += writers {
				if _, err := sdk.CreateKey(b.Context(), &vaultpb.CreateKeyRequest{Name: fmt.Sprint("stock/", i), Algorithm: []string{"ecdsa-p256", "aes-256-gcm"}[i%2]}); err != nil {
					b.Error(err)
				}
			}
		})
	}
	all.Wait()
	return time.Since(began)
}
