package kmip_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

func TestEveryWayOfAskingHoldsTheDestructionOfAnObject(t *testing.T) {
	c := start(t)
	db, seal, stranger := c.onboard("db", "kmip/db"), c.delegating("seal"), c.onboard("stranger", "kmip/stranger")
	keyring := text("Object Group", "keyring")
	for _, test := range []struct {
		way string
		ask func(id string)
	}{
		{"get", func(id string) { db.fails(ttlv.PermissionDenied, ttlv.OpGet, uid(id)) }},
		{"name", func(string) { equal(t, db.locate(name("name")), nil) }},
		{"identifier", func(id string) { equal(t, db.locate(text("Unique Identifier", id)), nil) }},
		{"state", func(id string) { db.wantState(id, deactivated) }}, // some databases fetch only an active key
		{"group", func(string) { equal(t, db.locate(enum("Object Type", ttlv.ObjectSymmetricKey), keyring), nil) }},
		{"folder", func(string) { equal(t, db.locate(), nil) }},
	} {
		t.Log(test.way)
		id := db.activated(db.create(name(test.way), keyring))
		key := fsm.KeyName("kmip/db/" + id)
		c.ScheduleDestruction(key, 0)
		stranger.fails(ttlv.ItemNotFound, ttlv.OpGet, uid(id))
		stranger.fails(ttlv.ItemNotFound, ttlv.OpGetAttributes, uid(id))
		equal(t, stranger.locate(), nil)
		equal(t, db.locate(name("another")), nil)
		equal(t, db.locate(text("Object Group", "another")), nil)
		equal(t, db.locate(enum("State", active)), nil)
		c.WantDated(key, 0)
		test.ask(id)
		c.WantHeld(key, 0, "db")
	}

	id := seal.activated(seal.create())
	c.ScheduleDestruction(fsm.KeyName("kmip/seal/"+id), 0)
	seal.fails(ttlv.PermissionDenied, ttlv.OpDecrypt, uid(id), parameters(ttlv.ModeGCM), data(make([]byte, 32)), iv(make([]byte, 12)))
	c.WantHeld(fsm.KeyName("kmip/seal/"+id), 0, "seal")
}

func TestASearchHoldsEveryObjectOfThatName(t *testing.T) {
	c := start(t)
	db := c.onboard("db", "kmip/db")
	keys := []fsm.KeyName{fsm.KeyName("kmip/db/" + db.create(name("k"))), fsm.KeyName("kmip/db/" + db.create(name("k")))}
	for _, key := range keys {
		c.ScheduleDestruction(key, 0)
	}
	equal(t, db.locate(name("k")), nil)
	for _, key := range keys {
		c.WantHeld(key, 0, "db")
	}
}

// A keyring fetches all that it lists, so hiding an object is the only way to show that its database can do without it.
func TestAListDoesNotHoldAHiddenObject(t *testing.T) {
	c := start(t)
	db := c.onboard("db", "kmip/db")
	id := db.activated(db.create())
	key := fsm.KeyName("kmip/db/" + id)
	c.ok(c.admin.DestroyObject(t.Context(), &vaultpb.ChangeObjectRequest{Key: id, Hide: true}))
	c.ScheduleDestruction(key, 0)
	equal(t, db.locate(), nil)
	c.WantDated(key, 0)
	db.fails(ttlv.ItemNotFound, ttlv.OpGetAttributes, uid(id))
	c.WantHeld(key, 0, "db")
}

func TestADatabaseThatAsksDuringTheWaitStillHasItsKeyAfterTheDate(t *testing.T) {
	const day = 24 * time.Hour
	var skipped atomic.Int64
	began, now := time.Now(), func() time.Time { return time.Now().Add(time.Duration(skipped.Load())) }
	nodes := vaulttest.FoundWith(t, func(cfg *vault.Config) {
		cfg.Now, cfg.Elapsed = now, func() time.Duration { return now().Sub(began) }
	})
	nodes.Genesis()
	nodes.Unseal()
	served := transporttest.Serve(t, nodes)
	c := cluster{served, t, served.Client(nil)}
	db := c.dial("n1", c.Issue(fsm.RoleUser, "db", 30*day, 0))
	c.grant("db", "kmip/db", "kmip-get", "kmip-create", "kmip-update")
	needed, idle := db.activated(db.create(name("master"))), db.activated(db.create())
	secret := db.get(needed)
	for _, id := range []string{needed, idle} {
		c.ScheduleDestruction(fsm.KeyName("kmip/db/"+id), 0)
	}
	equal(t, db.locate(name("master")), nil)

	skipped.Store(int64(7*day + time.Hour))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c.ok(c.Node("n1").Replica.WaitFor(ctx, func(s *fsm.State) bool {
		k, _ := s.Key(fsm.KeyName("kmip/db/" + idle))
		return k.Destroyed()
	}))
	c.WantHeld(fsm.KeyName("kmip/db/"+needed), 0, "db")
	cancellation := fsm.ChangeKey{Name: fsm.KeyName("kmip/db/" + needed), Action: fsm.ActionCancelDestroy}
	_, _, err := c.Node("n1").Keys.Change(ctx, c.Admin, fsm.RequestID(warrant.NewRequestID(now())), cancellation)
	c.ok(nil, err)
	equal(t, db.locate(name("master")), []string{needed})
	equal(t, db.get(needed), secret)
}
