package e2e_test

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// addApplications creates keys of every kind, and the applications that use them. None of those has an officer's rights.
func (d *decade) addApplications() {
	d.users["app"] = d.withFiles("app", "app")
	d.timers["app"] = renewalTimer{d.app, d.timerUnit}
	for _, name := range []string{"archiver", "yearly", "ledger", "shop", "web", "payouts"} {
		d.addUser(name)
	}
	d.archive(d.follow("payments/cards", quarter), "app", "app", d.encrypt)
	d.signs(d.follow("payments/eu", quarter), "app", x509.ECDSAWithSHA256, false)
	d.addStorageAndWallets()
	for i := range percentOfKeys(1) {
		d.addPartner(fmt.Sprint("shop/partner", i))
	}
	d.addForgottenCopy(readAfterSignOff)
	d.addForgottenCopy(readWhileScheduled)
	d.addPinned(pinnedKey)
	d.addPinned(misplacedKey)

	archive := func(write protector) func(*decadeKey) {
		return func(k *decadeKey) { d.archive(k, "archiver", "yearly", write) }
	}
	signs := func(algorithm x509.SignatureAlgorithm) func(*decadeKey) {
		return func(k *decadeKey) { d.signs(k, "shop", algorithm, true) }
	}
	policy := read(d.t, "testdata/decade.yaml")
	left := *decadeKeys - d.countKeys() - decadeIssuerKeys - bytes.Count(policy, []byte("algorithm:"))
	for _, group := range []struct {
		percent      int
		name, fields string
		rotatesEvery time.Duration
		use          func(*decadeKey)
	}{
		{20, "ledger/rows", "aes-256-gcm, class: rewrapped", quarter, d.rewraps},
		{10, "shop/sessions", "aes-128-gcm, class: expiring", 30 * oneDay, d.keepsSessions},
		{10, "shop/receipts", "ecdsa-p256, class: tokens", quarter, signs(x509.ECDSAWithSHA256)},
		{10, "shop/tickets", "ed25519, class: tokens", quarter, signs(x509.PureEd25519)},
		{5, "archive/macs", "hmac-sha256, class: stored", quarter, archive(d.mac)},
		{2, "archive/tenants", "aes-256-gcm, class: stored, kind: derived", quarter, archive(d.derive)},
		{1, "archive/searches", "aes-256-gcm, class: searchable, kind: convergent", 0, archive(d.derive)},
		{1, "archive/inbox", "rsa-2048-oaep, class: stored, rotate_every: 270d", 3 * quarter, archive(d.encrypt)},
		{1, "archive/capsules", "ml-kem-768, class: stored, rotate_every: 270d", 3 * quarter, archive(d.encapsulate)},
		{1, "archive/letters", "ecdh-p256, class: stored, rotate_every: 270d", 3 * quarter, archive(d.agree)},
		{100, "archive/files", "aes-256-gcm, class: stored", quarter, archive(d.encrypt)}, // all that are left
	} {
		for i := range min(left, percentOfKeys(group.percent)) {
			k := d.follow(fmt.Sprint(group.name, i), group.rotatesEvery)
			policy = fmt.Appendf(policy, "  - {name: %s, algorithm: %s}\n", k.name, group.fields)
			group.use(k)
			left--
		}
	}
	d.types(settingUp, "apply --yes --change-rights -f "+file(d.t, policy))
	// The packaged policy is applied again, and must then have every grant and group.
	d.extendPolicy(string(regexp.MustCompile(`(?m)^grants:(\n .*)+`).Find(policy)))
	d.extendPolicy("groups:\n  - {name: treasury, members: [" + strings.Join(treasurers, ", ") + "]}")
	d.addIssuers()
	d.tally.count("keys", d.countKeys())
}

func percentOfKeys(percent int) int { return *decadeKeys * percent / 100 }

func (d *decade) countKeys() int {
	var list struct{ Items []listedItem }
	d.admin.document(d.t, &list, "key", "list")
	return len(list.Items)
}

// inTurn adds a job that runs in the first round, in the last, and in every fourth between them.
func (d *decade) inTurn(name, user string, run func(*client.Client) error) {
	const rota = 4
	turn := d.random.IntN(rota)
	d.jobs = append(d.jobs, decadeJob{name, user, func(c *client.Client) error {
		if d.round == 0 || d.over || d.round%rota == turn {
			return run(c)
		}
		return nil
	}})
}

// storedValue is something that only one version of a key can read.
type storedValue struct {
	version    uint32
	written    time.Time
	ciphertext []byte
	intact     func(*client.Client) (bool, error)
}

type protector func(c *client.Client, key string) (*storedValue, error)

func (d *decade) encrypt(c *client.Client, key string) (*storedValue, error) {
	return d.encryptIn(nil, c, key)
}

func (d *decade) derive(c *client.Client, key string) (*storedValue, error) {
	return d.encryptIn(map[string]string{"context": "Nw=="}, c, key)
}

func (d *decade) encryptIn(context map[string]string, c *client.Client, key string) (*storedValue, error) {
	plaintext := fmt.Append(nil, key, " ", d.round)
	sealed, err := c.Encrypt(d.t.Context(), &vaultpb.EncryptRequest{Name: key, Plaintext: plaintext, Context: context})
	v := &storedValue{version: sealed.GetVersion(), written: d.clock.Now(), ciphertext: sealed.GetCiphertext()}
	v.intact = func(c *client.Client) (bool, error) {
		request := &vaultpb.DecryptRequest{Name: key, Ciphertext: v.ciphertext, Context: context}
		if context != nil { // a derived key's ciphertext does not name its version
			request.Version = v.version
		}
		opened, err := c.Decrypt(d.t.Context(), request)
		return bytes.Equal(opened.GetPlaintext(), plaintext), err
	}
	return v, err
}

func (d *decade) mac(c *client.Client, key string) (*storedValue, error) {
	data := fmt.Append(nil, key, " ", d.round)
	made, err := c.Mac(d.t.Context(), &vaultpb.MacRequest{Name: key, Data: data})
	return &storedValue{version: made.GetVersion(), intact: func(c *client.Client) (bool, error) {
		checked, err := c.VerifyMac(d.t.Context(), &vaultpb.VerifyMacRequest{Name: key, Data: data, Mac: made.GetMac()})
		return checked.GetValid(), err
	}}, err
}

func (d *decade) encapsulate(c *client.Client, key string) (*storedValue, error) {
	made, err := c.Encapsulate(d.t.Context(), &vaultpb.EncapsulateRequest{Name: key})
	return &storedValue{version: made.GetVersion(), intact: func(c *client.Client) (bool, error) {
		request := &vaultpb.DecapsulateRequest{Name: key, Ciphertext: made.GetCiphertext(), Version: made.GetVersion()}
		opened, err := c.Decapsulate(d.t.Context(), request)
		return bytes.Equal(opened.GetSharedKey(), made.GetSharedKey()), err
	}}, err
}

func (d *decade) readAll(c *client.Client, values []*storedValue) error {
	for _, v := range values {
		intact, err := v.intact(c)
		if err != nil {
			return fmt.Errorf("%w: version %d: %w", dataLost, v.version, err)
		}
		if !intact {
			return fmt.Errorf("%w: version %d gives another value", dataLost, v.version)
		}
	}
	d.tally.count("stored values read", len(values))
	return nil
}

// archive keeps a value for each version permanently. A quarter of the archives are read yearly, and the others only at the end.
func (d *decade) archive(k *decadeKey, writer, reader string, write protector) {
	var (
		mu       sync.Mutex
		values   []*storedValue
		lastYear int
	)
	if k.rotatesEvery != 0 {
		k.firstEndsAs = "deactivated"
	}
	d.inTurn(k.name, writer, func(c *client.Client) error {
		mu.Lock()
		defer mu.Unlock()
		v, err := write(c, k.name)
		if err != nil {
			return err
		}
		if v.version != k.primary {
			values = append(values, v)
		}
		return k.answered(v.version, d.clock.Now())
	})
	yearly := d.random.IntN(4) == 0
	d.jobs = append(d.jobs, decadeJob{k.name, reader, func(c *client.Client) error {
		mu.Lock()
		defer mu.Unlock()
		if year := int(d.clock.Ahead() / oneYear); d.over || (yearly && year > lastYear) {
			lastYear = year
			return d.readAll(c, values)
		}
		return nil
	}})
}

func (d *decade) rewraps(k *decadeKey) {
	d.inTurn(k.name, "ledger", d.rewrapper(k, func(reply *vaultpb.SignOffReply) error {
		if skipped := reply.GetSkipped(); len(skipped) > 0 {
			return fmt.Errorf("%w: a range skipped %v", notDestroyed, skipped)
		}
		return nil
	}))
}

// rewrapper carries one value from the first day through every version, and signs off the versions behind it.
func (d *decade) rewrapper(k *decadeKey, check func(*vaultpb.SignOffReply) error) func(*client.Client) error {
	var row *storedValue
	return func(c *client.Client) (err error) {
		if row == nil {
			row, err = d.encrypt(c, k.name)
			return err
		}
		if err := d.readAll(c, []*storedValue{row}); err != nil {
			return err
		}
		next, err := c.Rewrap(d.t.Context(), &vaultpb.RewrapRequest{Name: k.name, Ciphertext: row.ciphertext})
		if err != nil {
			return err
		}
		row.ciphertext = next.GetCiphertext()
		row.version = next.GetVersion()
		if err := k.answered(row.version, d.clock.Now()); err != nil {
			return err
		}
		k.finishReplaced(d.clock.Now())
		reply, err := c.SignOff(d.t.Context(), &vaultpb.SignOffRequest{RequestId: d.requestID(), Name: k.name, Below: row.version})
		if err != nil {
			return err
		}
		return check(reply)
	}
}

// keepsSessions reads each value until its data lifetime is over.
func (d *decade) keepsSessions(k *decadeKey) {
	var values []*storedValue
	d.inTurn(k.name, "shop", func(c *client.Client) error {
		v, err := d.encrypt(c, k.name)
		if err != nil {
			return err
		}
		if err := k.answered(v.version, v.written); err != nil {
			return err
		}
		k.finishReplaced(v.written.Add(dataLifetime))
		values = slices.DeleteFunc(append(values, v), func(old *storedValue) bool { return v.written.Sub(old.written) > dataLifetime })
		return d.readAll(c, values)
	})
}

// signs has a verifier fetch the key set in one round, and check a signature of the next round with it. That signature must
// also verify with the next set that the verifier fetches.
func (d *decade) signs(k *decadeKey, user string, algorithm x509.SignatureAlgorithm, expires bool) {
	var (
		set       jose.JSONWebKeySet
		signature []byte
	)
	data := []byte(k.name)
	verify := func() error {
		d.tally.count("signatures verified", 1)
		for _, key := range set.Keys {
			if (&x509.Certificate{PublicKey: key.Key}).CheckSignature(algorithm, data, signature) == nil {
				return nil
			}
		}
		return fmt.Errorf("%w: version %d", validRejected, k.primary)
	}
	fetch := func(c *client.Client) error {
		if err := d.awaitSteps(c, k.name); err != nil {
			return err
		}
		fetched, err := c.Keys().JWKS(d.t.Context(), k.name)
		if err != nil {
			return err
		}
		set.Keys = nil
		if err := json.Unmarshal(fetched, &set); err != nil || signature == nil {
			return err
		}
		return verify()
	}
	sign := func(c *client.Client) error {
		signed, err := c.Sign(d.t.Context(), &vaultpb.SignRequest{Name: k.name, Data: data})
		if err != nil {
			return err
		}
		signature = signed.GetSignature()
		if err := k.answered(signed.GetVersion(), d.clock.Now()); err != nil {
			return err
		}
		if expires {
			k.finishReplaced(d.clock.Now().Add(dataLifetime))
		}
		return verify()
	}
	const rota = 5
	turn := -d.random.IntN(rota)
	d.jobs = append(d.jobs, decadeJob{k.name, user, func(c *client.Client) error {
		turn++
		switch turn % rota {
		case 1:
			return fetch(c)
		case 2:
			return sign(c)
		}
		return nil
	}})
}

// addPartner imports someone else's public key.
func (d *decade) addPartner(name string) {
	public, private, err := ed25519.GenerateKey(nil)
	d.desk.must(err)
	der, err := x509.MarshalPKIXPublicKey(public)
	d.desk.must(err)
	path := file(d.t, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
	d.types(settingUp, "key import "+name+" --algorithm ed25519 --public-file "+path)
	d.inTurn(name, "shop", func(c *client.Client) error {
		request := &vaultpb.VerifyRequest{Name: name, Data: der, Signature: ed25519.Sign(private, der), Strict: true}
		checked, err := c.Verify(d.t.Context(), request)
		if err == nil && !checked.GetValid() {
			return validRejected
		}
		return err
	})
}
