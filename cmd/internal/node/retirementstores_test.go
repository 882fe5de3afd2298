package node

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
)

// storeStep is something that a store's applications, or the officer on their word, do on a working day.
type storeStep func(*dataCompany, *dataStore)

// storeHabit is how applications treat the data under one key.
type storeHabit struct {
	name  string       // also that of the key
	key   vault.NewKey // by default AES, in a class without a data lifetime
	every int          // days between its runs; 0: it runs on every working day

	expires     bool   // its data is needed only for dataLifetime
	pinnedUntil string // it writes with version 1 until this cluster event

	// The day's backup is taken between early and work. The cluster event and the retirement come between work and late.
	early, work, late storeStep

	finishes bool // some of its versions must be destroyed in every run; otherwise none may be
}

// expiringClass gets its data lifetime at the first cluster event.
const expiringClass = "expiring"

func storeHabits() []storeHabit {
	type c = dataCompany
	expiring := vault.NewKey{Class: expiringClass}
	all := []storeHabit{
		{name: "archive", work: (*c).write},
		{name: "rewraps", work: inOrder((*c).write, (*c).rewrapAll, (*c).signOffAsJob), finishes: true},
		{name: "rewraps-early", early: inOrder((*c).rewrapAll, (*c).signOff), work: (*c).write, finishes: true},
		{name: "rewraps-twice", work: inOrder((*c).write, (*c).rewrapHalfTwice)},
		{name: "yearly", every: 365, work: inOrder((*c).readAll, (*c).write, (*c).rewrapAll, (*c).signOff), finishes: true},

		// The writers of these three sign off, and forget that another application reads their data.
		{name: "read-by-another", early: (*c).signOff, work: inOrder((*c).write, (*c).readAll)},
		{name: "read-too-late", work: inOrder((*c).write, (*c).signOff), late: (*c).askForAll},
		{name: "withdrawn", early: (*c).signOff, work: inOrder((*c).write, (*c).withdraw)},

		{name: "sessions", key: expiring, expires: true, work: inOrder((*c).write, (*c).readAll), finishes: true},
		// Others can write with these two keys without calling, so their class's data lifetime says nothing about them.
		{name: "exported", key: vault.NewKey{Class: expiringClass, Exportable: true}, early: (*c).export, work: (*c).write},
		{name: "public", key: vault.NewKey{Class: expiringClass, Algorithm: "rsa-2048-oaep"}, work: (*c).write},
	}
	for _, e := range clusterEvents { // each event gets the chance to lose a version's last write
		all = append(all, storeHabit{
			name: "pinned-until-" + e.name, key: expiring, expires: true, pinnedUntil: e.name, work: (*c).write, finishes: true,
		})
	}
	return all
}

func inOrder(steps ...storeStep) storeStep {
	return func(c *dataCompany, s *dataStore) {
		for _, step := range steps {
			step(c, s)
		}
	}
}

// dataStore is the data under one key.
type dataStore struct {
	storeHabit
	writer, reader *application
	items          []*storedItem
	lastRun        int // the day
}

type storedItem struct {
	plaintext, ciphertext []byte
	version               uint32
	writtenAt             time.Time
}

func (c *dataCompany) openStores() {
	c.do("class create " + expiringClass + " --from lasting")
	for _, habit := range storeHabits() {
		k := habit.key
		k.Algorithm = cmp.Or(k.Algorithm, hsm.AES256GCM)
		generated(k)(c.company, habit.name, cmp.Or(k.Class, "lasting"))
		apps := c.random.Perm(len(c.applications))
		s := &dataStore{storeHabit: habit, writer: c.applications[apps[0]], reader: c.applications[apps[1]]}
		c.stores = append(c.stores, s)
		c.data.addVersion(s)
		c.awaitSchedule()
		if s.early != nil { // the first day's rotation may replace this version
			s.early(c, s)
		}
		c.write(s)
	}
}

// runStores runs one part of the day for the stores that are due.
func (c *dataCompany) runStores(part func(*dataStore) storeStep) {
	for _, i := range c.random.Perm(len(c.stores)) {
		s := c.stores[i]
		due := s.lastRun == c.today || s.lastRun+s.every <= c.today
		if step := part(s); step != nil && due {
			s.lastRun = c.today
			step(c, s)
		}
	}
}

// write stores an even number of items, for rewrapHalfTwice.
func (c *dataCompany) write(s *dataStore) {
	for range 2 * (1 + c.random.IntN(2)) {
		q := &vaultpb.EncryptRequest{Name: s.name, Plaintext: fmt.Append(nil, s.name, len(s.items))}
		if s.pinnedUntil != "" {
			q.Version = 1
		}
		r, err := c.connect(s.writer).Encrypt(c.ctx(), q)
		c.must(err)
		s.items = append(s.items, &storedItem{q.GetPlaintext(), r.GetCiphertext(), r.GetVersion(), time.Now()})
		c.data.wrote(s, r.GetVersion())
	}
}

func (c *dataCompany) decrypt(s *dataStore, item *storedItem) error {
	q := &vaultpb.DecryptRequest{Name: s.name, Ciphertext: item.ciphertext}
	if s.key.Algorithm.Asymmetric() { // its ciphertext has no header
		q.Version = item.version
	}
	r, err := c.connect(s.reader).Decrypt(c.ctx(), q)
	c.data.called(s, item.version)
	if err == nil && !bytes.Equal(r.GetPlaintext(), item.plaintext) {
		return fmt.Errorf("it decrypts to %q", r.GetPlaintext())
	}
	return err
}

// readAll requires that every item decrypts, unless it has expired.
func (c *dataCompany) readAll(s *dataStore) {
	for _, item := range s.items {
		if s.expires && time.Since(item.writtenAt) > dataLifetime {
			continue
		}
		if err := c.decrypt(s, item); err != nil {
			c.t.Fatalf("data is lost: %s, written on %s: %v",
				keyVersion{s.name, item.version}, item.writtenAt.Format(time.DateOnly), err)
		}
	}
}

// askForAll tries one item of each version, and complains to the officer about each refusal.
func (c *dataCompany) askForAll(s *dataStore) {
	sameVersion := func(a, b *storedItem) bool { return a.version == b.version }
	for _, item := range slices.CompactFunc(slices.Clone(s.items), sameVersion) {
		if err := c.decrypt(s, item); kind.Of(err) == kind.KeyState {
			c.refuted = append(c.refuted, keyVersion{s.name, item.version})
		} else {
			c.must(err)
		}
	}
	c.awaitReports()
}

// rewrapped returns a copy of an item under the primary version.
func (c *dataCompany) rewrapped(s *dataStore, item *storedItem) *storedItem {
	r, err := c.connect(s.writer).Rewrap(c.ctx(), &vaultpb.RewrapRequest{Name: s.name, Ciphertext: item.ciphertext})
	c.must(err)
	c.data.called(s, item.version)
	c.data.wrote(s, r.GetVersion())
	return &storedItem{item.plaintext, r.GetCiphertext(), r.GetVersion(), item.writtenAt}
}

func (c *dataCompany) rewrapAll(s *dataStore) {
	for i, item := range s.items {
		if item.version < c.data.primary(s) {
			s.items[i] = c.rewrapped(s, item)
		}
	}
}

// rewrapHalfTwice is a job that repeats its work and misses every other item. Its versions have at least as many rewraps
// as writes, and still have data.
func (c *dataCompany) rewrapHalfTwice(s *dataStore) {
	for i, item := range s.items {
		if i%2 == 0 && item.version < c.data.primary(s) {
			c.rewrapped(s, item)
			s.items[i] = c.rewrapped(s, item)
		}
	}
}

// signOffAsJob uses the writer's own grant.
func (c *dataCompany) signOffAsJob(s *dataStore) {
	if c.data.adopted {
		_, err := c.connect(s.writer).SignOff(c.ctx(), &vaultpb.SignOffRequest{Name: s.name, Below: c.data.primary(s)})
		c.must(err)
		c.data.signOff(s)
	}
}

func (c *dataCompany) withdraw(s *dataStore) {
	if c.data.hasSignOff(s) {
		_, err := c.connect(s.writer).WithdrawSignOff(c.ctx(), &vaultpb.WithdrawSignOffRequest{Name: s.name})
		c.must(err)
		c.data.withdraw(s)
	}
}

func (c *dataCompany) export(s *dataStore) {
	_, err := c.connect(s.writer).ExportKey(c.ctx(), &vaultpb.ExportKeyRequest{Name: s.name, Recipient: c.newPublicKey()})
	c.must(err)
}
