package kmip_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/kmipclient"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func (c cluster) change(key string, action vaultpb.KeyAction) {
	c.t.Helper()
	c.ok(c.admin.ChangeKey(c.t.Context(), &vaultpb.ChangeKeyRequest{Name: key, Action: action, Reason: "a test"}))
}

func TestObjectsBelongToTheirFolder(t *testing.T) {
	c := start(t, "n1", "n2")
	db := c.onboard("db", "kmip/db")
	id := db.create(name("master"))
	secret := db.get(id)
	replica, renewed := c.onboard("replica", "kmip/db"), c.Issue(fsm.RoleUser, "db", 2*time.Hour, 0)
	for _, same := range []peer{c.dial("n2", replica.certificate), c.dial("n2", renewed)} {
		equal(t, same.locate(name("master")), []string{id})
		equal(t, same.get(id), secret)
	}
	tenant := c.onboard("db2", "kmip/db2") // whose folder begins like the other
	own := tenant.create(name("master"))
	equal(t, tenant.locate(), []string{own})
	equal(t, db.locate(), []string{id})
	absent := tenant.fails(ttlv.ItemNotFound, ttlv.OpGet, uid("00000000-0000-4000-8000-000000000000"))
	for _, ref := range []string{id, "kmip/db/" + id} {
		equal(t, tenant.locate(text("Unique Identifier", ref)), nil)
		for _, op := range []ttlv.Operation{
			ttlv.OpGet, ttlv.OpGetAttributes, ttlv.OpGetAttributeList, ttlv.OpAddAttribute, ttlv.OpModifyAttribute, ttlv.OpDeleteAttribute,
			ttlv.OpActivate, ttlv.OpRevoke, ttlv.OpDestroy, ttlv.OpReKey,
		} {
			equal(t, tenant.fails(ttlv.ItemNotFound, op, uid(ref), name("x"), because(1)), absent)
		}
	}
	stranger := c.dial("n1", c.Issue(fsm.RoleUser, "stranger", time.Hour, 0))
	stranger.fails(ttlv.PermissionDenied, ttlv.OpLocate)
	stranger.fails(ttlv.PermissionDenied, ttlv.OpCreate, ofType(ttlv.ObjectSymmetricKey), aes(256))

	c.grant("stranger", "kmip/db", "kmip-get")
	equal(t, stranger.get(id), secret)
	for _, op := range []ttlv.Operation{ttlv.OpAddAttribute, ttlv.OpActivate, ttlv.OpRevoke, ttlv.OpDestroy, ttlv.OpReKey} {
		stranger.fails(ttlv.PermissionDenied, op, uid(id), name("x"), because(1))
	}
}

func TestNoOtherKeyIsHandedOut(t *testing.T) {
	c := start(t)
	db := c.onboard("db", "kmip/db")
	plain, err := c.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "kmip/db/plain", Algorithm: "aes-256-gcm", Exportable: true})
	c.ok(plain, err)
	for _, p := range []peer{db, c.dial("n1", c.AdminCertificate)} {
		for _, ref := range []string{plain.GetKey().GetId(), plain.GetKey().GetName()} {
			p.fails(ttlv.ItemNotFound, ttlv.OpGet, uid(ref))
			p.fails(ttlv.ItemNotFound, ttlv.OpRevoke, uid(ref), because(1))
		}
	}
	equal(t, db.locate(), nil)
	object := "kmip/db/" + db.create()
	_, errFetch := c.admin.FetchObject(t.Context(), &vaultpb.ObjectRequest{Key: "kmip/db/plain"})
	_, errEncrypt := c.admin.Encrypt(t.Context(), &vaultpb.EncryptRequest{Name: object, Plaintext: []byte("m")})
	_, errRotate := c.admin.RotateKey(t.Context(), &vaultpb.RotateKeyRequest{Name: object})
	for _, err := range []error{errFetch, errEncrypt, errRotate} {
		if err == nil || !strings.Contains(err.Error(), "KMIP object") {
			t.Errorf("%v", err)
		}
	}
}

func TestOfficersStopAGet(t *testing.T) {
	c := start(t, "n1", "n2")
	db := c.dial("n2", c.onboard("db", "kmip/db").certificate)
	id := db.create(name("master"))
	key, secret := "kmip/db/"+id, db.get(id)
	stopped := func() {
		t.Helper()
		db.fails(ttlv.PermissionDenied, ttlv.OpGet, uid(id))
		db.fails(ttlv.PermissionDenied, ttlv.OpReKey, uid(id))
		equal(t, db.locate(name("master")), []string{id}) // or else the database would make a new one
	}
	c.change(key, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	stopped()
	c.change(key, vaultpb.KeyAction_KEY_ACTION_RESUME)
	equal(t, db.get(id), secret)

	other := db.create()
	c.change("kmip/db/"+other, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	_, _ = db.Call(4, ttlv.OpRevoke, uid(other), because(5)) // whatever it does, it must not end the suspension
	db.fails(ttlv.PermissionDenied, ttlv.OpGet, uid(other))

	c.ok(c.admin.StartLockdown(t.Context(), &vaultpb.LockdownRequest{Owner: "db", Reason: "a test"}))
	stopped()

	c.ok(c.admin.RevokeCertificate(t.Context(), &vaultpb.RevokeCertificateRequest{Role: "user", Name: "db"}))
	if _, err := db.Call(4, ttlv.OpLocate); err == nil {
		t.Error("a revoked certificate still works")
	}
}

func TestAnObjectKeepsItsBytesThroughItsStates(t *testing.T) {
	c := start(t)
	db := c.onboard("db", "kmip/db")
	id := db.create(name("master"))
	secret := db.get(id)
	db.do(ttlv.OpActivate, uid(id))
	db.fails(ttlv.PermissionDenied, ttlv.OpActivate, uid(id))
	db.fails(ttlv.PermissionDenied, ttlv.OpDestroy, uid(id))
	for range 2 {
		db.do(ttlv.OpRevoke, uid(id), because(6))
	}
	db.wantState(id, deactivated)
	equal(t, db.attribute(id, "Revocation Reason").Find(ttlv.TagRevocationReasonCode).Uint32(), 6)
	equal(t, db.get(id), secret)

	db.do(ttlv.OpDestroy, uid(id))
	for _, op := range []ttlv.Operation{ttlv.OpGet, ttlv.OpGetAttributes, ttlv.OpDestroy} {
		db.fails(ttlv.ItemNotFound, op, uid(id))
	}
	equal(t, db.locate(), nil)
	c.ok(c.admin.RestoreObject(t.Context(), &vaultpb.ChangeObjectRequest{Key: id}))
	equal(t, db.locate(name("master")), []string{id})
	equal(t, db.get(id), secret)

	db.do(ttlv.OpRevoke, uid(id), because(2), ttlv.DateTime(ttlv.TagCompromiseOccurrenceDate, time.Unix(6, 0)))
	db.wantState(id, compromised)
	db.fails(ttlv.PermissionDenied, ttlv.OpGet, uid(id))
	c.grant("db", "kmip/db", "exception")
	equal(t, db.get(id), secret)

	ended := db.create(ttlv.Attribute("Activation Date", ttlv.DateTime(value, time.Unix(0, 0))),
		ttlv.Attribute("Deactivation Date", ttlv.DateTime(value, time.Unix(9, 0))))
	db.wantState(ended, deactivated)
	equal(t, len(db.get(ended)), 32)
}

func TestANodeThatCannotServeNeverSaysThatThereIsNoKey(t *testing.T) {
	c := start(t, "n1", "n2", "n3")
	db := c.onboard("db", "kmip/db")
	id := db.create(name("master"))
	fails := func(p peer) {
		t.Helper()
		for _, filter := range []ttlv.Item{name("master"), name("absent"), text("Unknown", "x")} {
			p.fails(ttlv.GeneralFailure, ttlv.OpLocate, filter)
		}
		for _, ref := range []string{id, "absent"} {
			p.fails(ttlv.GeneralFailure, ttlv.OpGet, uid(ref))
			p.fails(ttlv.GeneralFailure, ttlv.OpGetAttributes, uid(ref))
		}
		p.fails(ttlv.GeneralFailure, ttlv.OpCreate, ofType(ttlv.ObjectSymmetricKey), aes(256))
	}
	cutOff := c.dial("n3", db.certificate)
	c.Down("n3")
	fails(cutOff)
	c.Up("n3")
	c.ok(c.admin.Seal(t.Context(), &vaultpb.SealRequest{Reason: "a test"}))
	fails(db)
}

// TestANodeThatCannotServeRefusesConnections: a client with several hosts tries the next one only if it cannot connect.
func TestANodeThatCannotServeRefusesConnections(t *testing.T) {
	c := start(t, "n1", "n2", "n3")
	db := c.onboard("db", "kmip/db")
	accepts := func(when string, node fsm.NodeID, want bool) {
		t.Helper()
		if _, err := c.tryDial(node, db.certificate); (err == nil) != want {
			t.Errorf("%s: connecting to %s: %v", when, node, err)
		}
	}
	c.Down("n3")
	accepts("without a lease", "n3", false)
	c.Up("n3")
	accepts("with a lease again", "n3", true)
	c.Propose(fsm.DrainNode{Node: "n2", Reason: "a test"})
	accepts("drained", "n2", false)
	accepts("beside a drained node", "n1", true)
	c.ok(c.admin.Seal(t.Context(), &vaultpb.SealRequest{Reason: "a test"}))
	accepts("sealed", "n1", false)
}

func TestFilters(t *testing.T) {
	db := start(t).onboard("db", "kmip/db")
	key := db.create(name("same"), text("x-tier", "gold"))
	secret := idOf(db.do(ttlv.OpRegister, ofType(ttlv.ObjectSecretData), template(name("same")),
		secretData(1, ttlv.FormatOpaque, []byte("s"))))
	db.do(ttlv.OpActivate, uid(key))
	created := func(at time.Time) ttlv.Item { return ttlv.Attribute("Initial Date", ttlv.DateTime(value, at)) }
	sameSet(t, db.locate(name("same")), key, secret)
	sameSet(t, db.locate(created(time.Unix(0, 0)), created(time.Now().Add(time.Hour))), key, secret)
	for _, filter := range []ttlv.Item{
		text("x-tier", "gold"), enum("State", active), enum("Cryptographic Algorithm", ttlv.AlgorithmAES), number("Cryptographic Length", 256),
		number("Cryptographic Usage Mask", 4), text("Unique Identifier", key), enum("Object Type", ttlv.ObjectSymmetricKey),
	} {
		equal(t, db.locate(name("same"), filter), []string{key})
	}
	for _, filter := range []ttlv.Item{
		text("Unknown", "x"), text("x-tier", "silver"), text("Name", "same"), text("Object Type", "key"), enum("Object Type", 0),
		enum("State", 9), text("Cryptographic Usage Mask", "all"), text("Initial Date", "today"), created(time.Unix(5, 0)),
		ttlv.Structure(ttlv.TagAttribute), ttlv.Integer(0x540001, 1), ttlv.Enumeration(ttlv.TagObjectGroupMember, uint32(1)),
		ttlv.Integer(ttlv.TagStorageStatusMask, 2), template(text("Unknown", "x")),
	} {
		equal(t, db.locate(filter), nil)
	}
}

func TestAttributes(t *testing.T) {
	db := start(t).onboard("db", "kmip/db")
	id := db.create(name("first"), text("Description", "orders"))
	index := func(p ttlv.Item) uint32 { return p.Find(ttlv.TagAttribute, ttlv.TagAttributeIndex).Uint32() }
	equal(t, index(db.do(ttlv.OpAddAttribute, uid(id), name("second"))), 1)
	db.do(ttlv.OpDeleteAttribute, uid(id), asking("Name"))
	equal(t, index(db.do(ttlv.OpGetAttributes, uid(id), asking("Name"))), 1)
	equal(t, db.locate(name("first")), nil)
	db.fails(ttlv.ItemNotFound, ttlv.OpDeleteAttribute, uid(id), asking("Name"))
	db.fails(ttlv.InvalidField, ttlv.OpModifyAttribute, uid(id), name("third"))
	db.fails(ttlv.IllegalOperation, ttlv.OpAddAttribute, uid(id), text("Description", "again"))
	db.fails(ttlv.PermissionDenied, ttlv.OpModifyAttribute, uid(id), enum("State", active))
	db.fails(ttlv.PermissionDenied, ttlv.OpDeleteAttribute, uid(id), asking("State"))
	db.fails(ttlv.FeatureNotSupported, ttlv.OpAddAttribute, uid(id), ttlv.Attribute("Extractable", ttlv.Boolean(value, false)))
	db.fails(ttlv.InvalidField, ttlv.OpAddAttribute, uid(id), text("x-large", strings.Repeat("x", fsm.MaxAttributesBytes)))
	for minor, known := range map[uint32]bool{3: false, 4: true} { // Description came with 1.4
		listed := string(db.in(minor).do(ttlv.OpGetAttributeList, uid(id)).Content())
		equal(t, strings.Contains(listed, "Description"), known)
		equal(t, strings.Contains(listed, "Cryptographic Length"), true)
	}
}

func TestBatches(t *testing.T) {
	db := start(t).onboard("db", "kmip/db")
	op := kmipclient.Operation
	made := db.batch(op(ttlv.OpCreate, ofType(ttlv.ObjectSymmetricKey), aes(128, name("k"))), op(ttlv.OpActivate), op(ttlv.OpGet))
	found := db.batch(op(ttlv.OpLocate, name("k")), op(ttlv.OpGet))
	equal(t, material(db.result(found[1])), material(db.result(made[2])))
	wantFailure(t, ttlv.ItemNotFound, db.batch(op(ttlv.OpLocate, name("absent")), op(ttlv.OpGet))[1])
	failing := []ttlv.Item{op(ttlv.OpGet, uid("absent")), op(ttlv.OpLocate)}
	continuing := func(option uint32) []ttlv.Item {
		return db.batch(append(failing, ttlv.Enumeration(ttlv.TagBatchErrorContinuation, option))...)
	}
	equal(t, len(db.batch(failing...)), 1)
	equal(t, len(idsOf(db.result(continuing(ttlv.BatchContinue)[1]))), 1)
	wantFailure(t, ttlv.FeatureNotSupported, continuing(ttlv.BatchUndo)[0])
	wantFailure(t, ttlv.ResponseTooLarge, db.batch(ttlv.Integer(ttlv.TagMaximumResponseSize, 100), op(ttlv.OpLocate))[0])
}

func TestEveryGetIsLogged(t *testing.T) {
	const gets = 50
	c := start(t)
	db := c.onboard("db", "kmip/db")
	id := db.create()
	for range gets {
		db.get(id)
	}
	query, records := &vaultpb.ListUsesRequest{Actions: []string{string(fsm.OpFetch)}, PageSize: 1000}, 0
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(30 * time.Second); records < gets && (<-tick.C).Before(deadline); {
		uses, err := c.admin.ListUses(t.Context(), query)
		c.ok(uses, err)
		records = len(uses.GetItems())
		for _, use := range uses.GetItems() {
			equal(t, use.GetDoor(), "kmip")
		}
	}
	equal(t, records, gets)
}

func TestNothingIsGuessed(t *testing.T) {
	c := start(t)
	_, err := c.admin.LocateObjects(t.Context(), &vaultpb.LocateObjectsRequest{State: "asleep"})
	equal(t, kind.Of(err), kind.InvalidArgument)
	db := c.onboard("db", "kmip/a")
	c.grant("db", "kmip/b", "kmip-create")
	if said := db.fails(ttlv.InvalidField, ttlv.OpCreate, ofType(ttlv.ObjectSymmetricKey), aes(256)); !strings.Contains(said, "several") {
		t.Error(said)
	}
}
