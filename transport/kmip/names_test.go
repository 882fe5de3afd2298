package kmip_test

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

func TestAFolderRefusesASecondName(t *testing.T) {
	c := start(t)
	db := c.onboard("db", "kmip/db")
	c.ok(c.admin.SetObjectFolder(t.Context(), &vaultpb.SetObjectFolderRequest{Folder: "kmip/db", UniqueNames: true}))
	id, other := db.create(name("principal")), db.create(name("other"))
	c.change("kmip/db/"+id, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	db.fails(ttlv.InvalidField, ttlv.OpCreate, ofType(ttlv.ObjectSymmetricKey), aes(256, name("principal")))
	db.fails(ttlv.InvalidField, ttlv.OpModifyAttribute, uid(other), name("principal"))
	equal(t, db.locate(name("principal")), []string{id})
}

func TestAnOfficerRemovesADuplicate(t *testing.T) {
	c := start(t)
	db := c.onboard("db", "kmip/db")
	certificate := c.Issue(fsm.RoleUser, "olga", time.Hour, 0)
	c.grant("olga", "kmip", string(fsm.RoleOfficer))
	officer := c.clientOf(certificate)
	id, renamed, hidden, destroyed := db.create(name("k")), db.create(name("k")), db.create(name("k")), db.create(name("k"))
	for _, stray := range []string{hidden, destroyed} {
		db.do(ttlv.OpActivate, uid(stray))
	}
	hide := &vaultpb.ChangeObjectRequest{Key: hidden, Hide: true}
	if _, err := c.clientOf(db.certificate).DestroyObject(t.Context(), hide); kind.Of(err) != kind.Denied {
		t.Errorf("a client hides an active object: %v", err)
	}
	c.ok(officer.RenameObject(t.Context(), &vaultpb.RenameObjectRequest{Key: renamed, NewName: "stray"}))
	c.ok(officer.DestroyObject(t.Context(), &vaultpb.ChangeObjectRequest{Key: hidden, Hide: true}))
	c.ScheduleDestruction(fsm.KeyName("kmip/db/"+destroyed), 0)
	equal(t, db.locate(name("k")), []string{id})
	equal(t, db.locate(name("stray")), []string{renamed})
	db.fails(ttlv.ItemNotFound, ttlv.OpGet, uid(hidden))

	c.ok(officer.RestoreObject(t.Context(), &vaultpb.ChangeObjectRequest{Key: hidden}))
	c.change("kmip/db/"+destroyed, vaultpb.KeyAction_KEY_ACTION_CANCEL_DESTROY)
	sameSet(t, db.locate(name("k"), enum("State", active)), hidden, destroyed)
}

func TestAStoppedObjectIsNotActive(t *testing.T) {
	c := start(t)
	db := c.onboard("db", "kmip/db")
	id := db.create()
	db.do(ttlv.OpActivate, uid(id))
	c.change("kmip/db/"+id, vaultpb.KeyAction_KEY_ACTION_SUSPEND)
	db.wantState(id, deactivated)
	equal(t, db.locate(enum("State", active)), nil)
	db.fails(ttlv.PermissionDenied, ttlv.OpDestroy, uid(id))
	if why := db.fails(ttlv.PermissionDenied, ttlv.OpGet, uid(id)); strings.Contains(why, "rotate") || !strings.Contains(why, "key resume") {
		t.Error(why)
	}
	c.change("kmip/db/"+id, vaultpb.KeyAction_KEY_ACTION_RESUME)
	db.wantState(id, active)
	c.ok(c.admin.StartLockdown(t.Context(), &vaultpb.LockdownRequest{Owner: "db", Reason: "a test"}))
	db.wantState(id, deactivated)
}

func (c cluster) clientOf(certificate tls.Certificate) *client.Client {
	return c.Client(func(cfg *client.Config) { cfg.Certificate = certificate })
}

func importing(key, state, secret string) *vaultpb.ImportObjectRequest {
	return &vaultpb.ImportObjectRequest{
		Key: key, State: state, Secret: []byte(secret), InitialAt: &timestamppb.Timestamp{Seconds: 1e9},
		Content: &vaultpb.ObjectContent{Type: ttlv.ObjectSymmetricKey, Format: ttlv.FormatRaw, Algorithm: ttlv.AlgorithmAES, Bits: 128},
	}
}

func TestImportedIdentifiersBelongToTheirFolder(t *testing.T) {
	c := start(t, "n1", "n2")
	a, b := c.dial("n2", c.onboard("a", "kmip/a").certificate), c.onboard("b", "kmip/b")
	c.ok(c.admin.CreateKey(t.Context(), &vaultpb.CreateKeyRequest{Name: "1", Algorithm: "aes-256-gcm"}))
	c.ok(c.admin.ImportObject(t.Context(), importing("kmip/a/1", "active", "of a")))
	c.ok(c.admin.ImportObject(t.Context(), importing("kmip/b/1", "pre-active", "of b")))
	c.ok(c.admin.ImportObject(t.Context(), importing("kmip/b/below/2", "deactivated", "below b")))
	equal(t, []string{string(a.get("1")), string(b.get("1")), string(b.get("2"))}, []string{"of a", "of b", "below b"})
	a.fails(ttlv.ItemNotFound, ttlv.OpGet, uid("2"))
	equal(t, a.locate(text("Unique Identifier", "1")), []string{"1"})
	equal(t, []string{idOf(a.do(ttlv.OpGet, uid("1"))), idOf(b.do(ttlv.OpActivate, uid("1")))}, []string{"1", "1"})
	equal(t, a.attribute("1", "Initial Date").Time().Unix(), 1e9)
	a.wantState("1", active)
	b.wantState("2", deactivated)
	next := idOf(a.do(ttlv.OpReKey, uid("1")))
	equal(t, a.attribute(next, "Link").Find(ttlv.TagLinkedObjectIdentifier).Text(), "1")

	c.grant("a", "kmip/b", "kmip-get")
	a.fails(ttlv.InvalidField, ttlv.OpGet, uid("1"))

	future := importing("kmip/a/3", "active", "s")
	future.ActivateAt = timestamppb.New(time.Now().Add(time.Hour))
	for _, r := range []*vaultpb.ImportObjectRequest{
		future, importing("3", "active", "s"), importing("kmip/a/3", "suspended", "s"), importing("kmip/a/3", "active", ""),
		importing("kmip/a/", "active", "s"),
	} {
		if _, err := c.admin.ImportObject(t.Context(), r); kind.Of(err) != kind.InvalidArgument {
			t.Errorf("%v: %v", r, err)
		}
	}
	if _, err := c.clientOf(b.certificate).ImportObject(t.Context(), importing("kmip/b/3", "active", "s")); kind.Of(err) != kind.Denied {
		t.Errorf("a client imports: %v", err)
	}
}
