package kmip_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/kmip/kmipclient"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
)

// TestClients replays the shapes of the requests of clients that cannot be run here.
func TestClients(t *testing.T) {
	c := start(t)
	for product, replay := range map[string]func(*testing.T, peer){
		"mysql": perconaKeyring, "pg-tde": pgTDE, "mongodb": mongod, "mongodb-driver": mongoDriver, "rgw": radosGateway, "ceph-csi": cephCSI,
		"vsphere": vSphere, "synology": synology, "vast": vast, "veeam": veeam, "fortigate": fortiGate, "pykmip": pyKMIP2,
	} {
		p := c.onboard(product, "kmip/"+product)
		t.Run(product, func(t *testing.T) {
			p.t = t
			replay(t, p)
		})
	}
}

// libkmip sends one operation as Percona's library does, and returns its payload.
func (p peer) libkmip(op ttlv.Operation, payload ...ttlv.Item) ttlv.Item {
	p.t.Helper()
	item := p.batch(ttlv.Integer(ttlv.TagMaximumResponseSize, 8192), ttlv.DateTime(ttlv.TagTimeStamp, time.Now()),
		kmipclient.Operation(op, payload...))[0]
	result := p.result(item)
	wantTags(p.t, item, ttlv.TagOperation, ttlv.TagResultStatus, ttlv.TagResponsePayload)
	return result
}

// libkmipKey has a Key Compression Type, which means nothing for a symmetric key.
func libkmipKey(secret []byte) ttlv.Item {
	return ttlv.Structure(ttlv.TagSymmetricKey, block(ttlv.FormatRaw, ttlv.Enumeration(ttlv.TagKeyCompressionType, uint32(1)), secret,
		ttlv.Enumeration(ttlv.TagCryptographicAlgorithm, ttlv.AlgorithmAES), ttlv.Integer(ttlv.TagCryptographicLength, uint32(8*len(secret)))))
}

func perconaKeyring(t *testing.T, p peer) {
	group, secrets := text("Object Group", "keyring"), map[string]string{}
	for i := range 35 {
		label, secret := fmt.Sprint("INNODBKey-", i), bytes.Repeat([]byte{byte(i)}, 32)
		id := idOf(p.libkmip(ttlv.OpRegister, ofType(ttlv.ObjectSymmetricKey), aes(256, name(label), group), libkmipKey(secret)))
		p.in(0).libkmip(ttlv.OpActivate, uid(id))
		secrets[label] = string(secret)
	}
	password := idOf(p.libkmip(ttlv.OpRegister, ofType(ttlv.ObjectSecretData),
		template(number("Cryptographic Usage Mask", 12), name("password"), group), secretData(1, ttlv.FormatOpaque, []byte("hunter2"))))
	p.create(name("of another keyring"))
	for _, minor := range []uint32{0, 4} {
		loaded := map[string]string{}
		for offset := uint32(0); offset < 100; offset += 16 {
			page := p.in(minor).libkmip(ttlv.OpLocate, ttlv.Integer(ttlv.TagMaximumItems, 16), ttlv.Integer(ttlv.TagOffsetItems, offset),
				enum("Object Type", ttlv.ObjectSymmetricKey), group)
			equal(t, page.Find(ttlv.TagLocatedItems).Uint32(), map[uint32]uint32{4: 35}[minor])
			equal(t, len(idsOf(page)), min(16, max(0, 35-int(offset))))
			for _, id := range idsOf(page) {
				key, named := p.in(0).libkmip(ttlv.OpGet, uid(id)), p.in(0).libkmip(ttlv.OpGetAttributes, uid(id), asking("Name"))
				wantTags(t, key, ttlv.TagObjectType, ttlv.TagUniqueIdentifier, ttlv.TagSymmetricKey)
				wantTags(t, key.Find(ttlv.TagSymmetricKey, ttlv.TagKeyBlock),
					ttlv.TagKeyFormatType, ttlv.TagKeyValue, ttlv.TagCryptographicAlgorithm, ttlv.TagCryptographicLength)
				wantTags(t, named, ttlv.TagUniqueIdentifier, ttlv.TagAttribute)
				loaded[named.Find(ttlv.TagAttribute, value, ttlv.TagNameValue).Text()] = string(material(key))
			}
		}
		equal(t, loaded, secrets)
	}
	equal(t, p.locate(enum("Object Type", ttlv.ObjectSecretData), group), []string{password})
	equal(t, string(p.in(0).get(password)), "hunter2")
	p.in(0).libkmip(ttlv.OpRevoke, uid(password), ttlv.Structure(ttlv.TagRevocationReason,
		ttlv.Enumeration(ttlv.TagRevocationReasonCode, uint32(1)), ttlv.Text(ttlv.TagRevocationMessage, "Deleting the key\x00")))
	p.in(0).libkmip(ttlv.OpDestroy, uid(password))
	equal(t, p.locate(name("password")), nil)
}

// TestAnAnswerIsOneRecord: libkmip reads the body of an answer with one call, which returns no more than one TLS record.
func TestAnAnswerIsOneRecord(t *testing.T) {
	p := start(t).onboard("db", "kmip/db")
	id := idOf(p.do(ttlv.OpRegister, ofType(ttlv.ObjectSecretData), template(), secretData(1, ttlv.FormatOpaque, make([]byte, 7000))))
	if _, err := p.Write(kmipclient.Request(0, kmipclient.Operation(ttlv.OpGet, uid(id))).Encode()); err != nil {
		t.Fatal(err)
	}
	record := make([]byte, 8192)
	n, err := p.Read(record)
	if _, malformed := ttlv.Decode(record[:n]); err != nil || malformed != nil {
		t.Errorf("the first record has %d bytes: %v, %v", n, err, malformed)
	}
}

func pgTDE(t *testing.T, p peer) {
	secret := []byte("0123456789abcdef")
	filter := []ttlv.Item{enum("Object Type", ttlv.ObjectSymmetricKey), name("principal")}
	equal(t, idsOf(p.in(0).libkmip(ttlv.OpLocate, filter...)), nil)
	id := idOf(p.libkmip(ttlv.OpRegister, ofType(ttlv.ObjectSymmetricKey), aes(128, name("principal")), libkmipKey(secret)))
	equal(t, idsOf(p.in(0).libkmip(ttlv.OpLocate, filter...)), []string{id})
	equal(t, material(p.in(0).libkmip(ttlv.OpGet, uid(id))), secret)
	p.wantState(id, preActive)
}

// mongod's own requests have not been seen. These are the operations that its manual names for the legacy protocol.
func mongod(t *testing.T, p peer) {
	for _, p := range []peer{p.in(0), p.in(2)} {
		p.do(ttlv.OpDiscoverVersions, ttlv.Version(1, p.minor))
		id := p.create()
		p.do(ttlv.OpActivate, uid(id))
		equal(t, len(p.get(id)), 32)
		p.wantState(id, active)
	}
}

func mongoDriver(t *testing.T, p peer) {
	p, seed := p.in(0), bytes.Repeat([]byte{9}, 96)
	id := idOf(p.do(ttlv.OpRegister, ofType(ttlv.ObjectSecretData), template(), secretData(2, ttlv.FormatRaw, seed)))
	p.do(ttlv.OpActivate, uid(id))
	equal(t, p.get(id), seed)
}

func radosGateway(t *testing.T, p peer) {
	id := p.create(name("bucket"))
	password := ttlv.Structure(ttlv.TagAuthentication, ttlv.Structure(ttlv.TagCredential, ttlv.Enumeration(ttlv.TagCredentialType, uint32(1)),
		ttlv.Structure(ttlv.TagCredentialValue, ttlv.Text(ttlv.TagUsername, "ada"), ttlv.Text(ttlv.TagPassword, "ignored"))))
	equal(t, idsOf(p.result(p.in(0).batch(password, kmipclient.Operation(ttlv.OpLocate, name("bucket")))[0])), []string{id})
}

func cephCSI(t *testing.T, p peer) {
	const sign = 0x21
	equal(t, p.do(ttlv.OpDiscoverVersions, ttlv.Version(1, 4)).Content(), ttlv.Version(1, 4).Encode())
	p.fails(ttlv.OperationNotSupported, sign, uid(p.create())) // its Encrypt and Decrypt are in TestCephCSI
}

func vSphere(t *testing.T, p peer) {
	p = p.in(1)
	equal(t, len(p.do(ttlv.OpDiscoverVersions).Items), 5)
	var functions, adds []ttlv.Item
	for function := range uint32(4) {
		functions = append(functions, ttlv.Enumeration(ttlv.TagQueryFunction, function+1))
	}
	about := p.do(ttlv.OpQuery, functions...)
	equal(t, len(about.Items), 15+2+1)
	equal(t, about.Find(ttlv.TagVendorIdentification).Text(), "Conclave")
	id := p.create()
	wantTags(t, p.do(ttlv.OpGetAttributes, uid(id), asking("x-Vendor")), ttlv.TagUniqueIdentifier)
	for i, a := range []string{"x-Product_Version", "x-Vendor", "x-Product"} {
		add := kmipclient.Operation(ttlv.OpAddAttribute, uid(id), text(a, "VMware"))
		add.Items = []ttlv.Item{add.Items[0], ttlv.Bytes(ttlv.TagUniqueBatchItemID, []byte{byte(i)}), add.Items[1]}
		adds = append(adds, add)
	}
	answers := p.batch(adds...)
	equal(t, len(answers), 3)
	for i, item := range answers {
		equal(t, item.Find(ttlv.TagUniqueBatchItemID).Value, []byte{byte(i)})
		wantTags(t, p.result(item), ttlv.TagUniqueIdentifier, ttlv.TagAttribute)
	}
	equal(t, p.attribute(id, "x-Vendor").Text(), "VMware")
	equal(t, len(p.get(id)), 32)
}

func synology(t *testing.T, p peer) {
	p = p.in(2)
	p.do(ttlv.OpQuery, ttlv.Enumeration(ttlv.TagQueryFunction, uint32(1)))
	equal(t, p.locate(name("volume")), nil)
	id := idOf(p.do(ttlv.OpRegister, ofType(ttlv.ObjectSecretData),
		template(number("Cryptographic Usage Mask", 2), text("Operation Policy Name", "default"), name("Secret Data")),
		secretData(1, ttlv.FormatOpaque, []byte("passphrase"))))
	equal(t, p.do(ttlv.OpModifyAttribute, uid(id), name("volume")).Find(ttlv.TagAttribute).Encode(), name("volume").Encode())
	p.do(ttlv.OpActivate, uid(id))
	equal(t, p.locate(name("volume")), []string{id})
	equal(t, p.locate(name("Secret Data")), nil)
	equal(t, string(p.get(id)), "passphrase")
}

func vast(t *testing.T, p peer) {
	old := p.create()
	p.do(ttlv.OpAddAttribute, uid(old), name("group-1"))
	p.do(ttlv.OpAddAttribute, uid(old), text("Object Group", "cluster"))
	p.do(ttlv.OpActivate, uid(old))
	equal(t, p.locate(name("group-1")), []string{old})
	secret := p.get(old)
	equal(t, len(p.do(ttlv.OpGetAttributes, uid(old), asking("State"), asking("Activation Date")).Items), 3)
	next := idOf(p.do(ttlv.OpReKey, uid(old)))
	equal(t, p.locate(name("group-1")), []string{next})
	sameSet(t, p.locate(text("Object Group", "cluster")), old, next)
	if next == old || bytes.Equal(p.get(next), secret) || !bytes.Equal(p.get(old), secret) {
		t.Error("ReKey must make other bytes under another identifier, and keep the old ones")
	}
	equal(t, p.attribute(old, "Link").Find(ttlv.TagLinkedObjectIdentifier).Text(), next)
	equal(t, p.attribute(next, "Link").Find(ttlv.TagLinkedObjectIdentifier).Text(), old)
	p.wantState(next, active)
	p.do(ttlv.OpRevoke, uid(old), because(5))
	p.do(ttlv.OpDestroy, uid(old))
}

func veeam(_ *testing.T, p peer) {
	const createKeyPair = 2
	p.fails(ttlv.OperationNotSupported, createKeyPair)
}

func fortiGate(t *testing.T, p peer) {
	id := p.create(name("tunnel"))
	p.create(name("another"))
	for minor := range uint32(5) {
		equal(t, p.in(minor).locate(ttlv.Integer(ttlv.TagMaximumItems, 1), template(name("tunnel"))), []string{id})
		equal(t, p.in(minor).locate(template(name("unknown"))), nil)
	}
	p.in(0).do(ttlv.OpActivate, uid(id))
}

// pyKMIP2 asks in KMIP 2.0, and learns which versions there are.
func pyKMIP2(t *testing.T, p peer) {
	ask := func(op ttlv.Operation) ttlv.Item {
		request := kmipclient.Request(0, kmipclient.Operation(op))
		request.Items[0].Items[0] = ttlv.Version(2, 0)
		response, err := p.Exchange(request.Encode())
		if err != nil {
			t.Fatal(err)
		}
		return response.Find(ttlv.TagBatchItem)
	}
	wantFailure(t, ttlv.FeatureNotSupported, ask(ttlv.OpLocate))
	equal(t, p.result(ask(ttlv.OpDiscoverVersions)).Items[0].Encode(), ttlv.Version(1, 4).Encode())
}

func TestTheLargestSecret(t *testing.T) {
	p, secret := start(t).onboard("db", "kmip/db"), bytes.Repeat([]byte{1}, fsm.MaxObjectBytes)
	equal(t, p.get(idOf(p.do(ttlv.OpRegister, ofType(ttlv.ObjectSecretData), secretData(1, ttlv.FormatOpaque, secret)))), secret)
	p.fails(ttlv.InvalidField, ttlv.OpRegister, ofType(ttlv.ObjectSecretData), secretData(1, ttlv.FormatOpaque, append(secret, 1)))
}
