package kmip_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kmip/kmipclient"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/transporttest"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

type cluster struct {
	*transporttest.Cluster
	t     testing.TB
	admin *client.Client
}

func start(t testing.TB, nodes ...fsm.NodeID) cluster {
	t.Helper()
	c := transporttest.Start(t, nodes...)
	return cluster{c, t, c.Client(func(cfg *client.Config) { cfg.Addresses = cfg.Addresses[:1] })}
}

func (c cluster) ok(_ any, err error) { // any: a reply that does not matter
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c cluster) grant(who, folder string, actions ...string) {
	c.t.Helper()
	c.ok(c.admin.ChangeGrants(c.t.Context(), &vaultpb.ChangeGrantsRequest{Add: []*vaultpb.Grant{{Who: who, Actions: actions, Path: folder}}}))
}

// onboard does what conclave kmip client does, and connects to the first node.
func (c cluster) onboard(name, folder string) peer {
	c.t.Helper()
	certificate := c.Issue(fsm.RoleUser, name, time.Hour, 0)
	c.grant(name, folder, "kmip-get", "kmip-create", "kmip-update", "kmip-destroy", "revoke")
	return c.dial("n1", certificate)
}

func (c cluster) dial(node fsm.NodeID, certificate tls.Certificate) peer {
	c.t.Helper()
	p, err := c.tryDial(node, certificate)
	if err != nil {
		c.t.Fatal(err)
	}
	return p
}

func (c cluster) tryDial(node fsm.NodeID, certificate tls.Certificate) (peer, error) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(c.CA())
	conn, err := kmipclient.Dial(c.t.Context(), c.Server(node).KMIP, &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}})
	if err != nil {
		return peer{}, err
	}
	c.t.Cleanup(func() { _ = conn.Close() })
	return peer{conn, c.t, 4, certificate}, nil
}

// peer is a client that speaks KMIP 1.minor.
type peer struct {
	*kmipclient.Conn
	t           testing.TB
	minor       uint32
	certificate tls.Certificate
}

func (p peer) in(minor uint32) peer {
	p.minor = minor
	return p
}

// batch sends header fields and operations, and returns the batch items of the answer, which must be in the request's version.
func (p peer) batch(fields ...ttlv.Item) (items []ttlv.Item) {
	p.t.Helper()
	response, err := p.Exchange(kmipclient.Request(p.minor, fields...).Encode())
	if err != nil {
		p.t.Fatal(err)
	}
	for item := range response.All(ttlv.TagBatchItem) {
		items = append(items, item)
	}
	header := response.Find(ttlv.TagResponseHeader)
	wantTags(p.t, header, ttlv.TagProtocolVersion, ttlv.TagTimeStamp, ttlv.TagBatchCount)
	minor := header.Find(ttlv.TagProtocolVersion, ttlv.TagProtocolVersionMinor).Uint32()
	if count := header.Find(ttlv.TagBatchCount).Uint32(); minor != p.minor || int(count) != len(items) {
		p.t.Fatalf("the answer to 1.%d is in 1.%d, and counts %d of %d items", p.minor, minor, count, len(items))
	}
	return items
}

func (p peer) result(item ttlv.Item) ttlv.Item {
	p.t.Helper()
	payload, err := kmipclient.Result(item)
	if err != nil {
		p.t.Fatal(err)
	}
	return payload
}

func (p peer) do(op ttlv.Operation, payload ...ttlv.Item) ttlv.Item {
	p.t.Helper()
	return p.result(p.batch(kmipclient.Operation(op, payload...))[0])
}

func (p peer) fails(want ttlv.Reason, op ttlv.Operation, payload ...ttlv.Item) string {
	p.t.Helper()
	return wantFailure(p.t, want, p.batch(kmipclient.Operation(op, payload...))[0])
}

func wantFailure(t testing.TB, want ttlv.Reason, item ttlv.Item) string {
	t.Helper()
	_, err := kmipclient.Result(item)
	f, failed := errors.AsType[*kmipclient.Failure](err)
	if !failed || f.Reason != want {
		t.Errorf("operation %d: %v, want reason %d", item.Find(ttlv.TagOperation).Uint32(), err, want)
		return ""
	}
	return f.Message
}

// wantTags demands exactly these fields in this order, as the strict decoders do.
func wantTags(t testing.TB, item ttlv.Item, want ...ttlv.Tag) {
	t.Helper()
	var got []ttlv.Tag
	for _, child := range item.Items {
		got = append(got, child.Tag)
	}
	equal(t, got, want)
}

const value = ttlv.TagAttributeValue

func uid(id string) ttlv.Item             { return ttlv.Text(ttlv.TagUniqueIdentifier, id) }
func idOf(p ttlv.Item) string             { return p.Find(ttlv.TagUniqueIdentifier).Text() }
func name(s string) ttlv.Item             { return ttlv.Attribute("Name", ttlv.Name(s, ttlv.NameText)) }
func text(a, s string) ttlv.Item          { return ttlv.Attribute(a, ttlv.Text(value, s)) }
func asking(a string) ttlv.Item           { return ttlv.Text(ttlv.TagAttributeName, a) }
func ofType(t uint32) ttlv.Item           { return ttlv.Enumeration(ttlv.TagObjectType, t) }
func enum(a string, v uint32) ttlv.Item   { return ttlv.Attribute(a, ttlv.Enumeration(value, v)) }
func number(a string, v uint32) ttlv.Item { return ttlv.Attribute(a, ttlv.Integer(value, v)) }

func template(attributes ...ttlv.Item) ttlv.Item {
	return ttlv.Structure(ttlv.TagTemplateAttribute, attributes...)
}

func aes(bits uint32, more ...ttlv.Item) ttlv.Item {
	return template(append([]ttlv.Item{
		enum("Cryptographic Algorithm", ttlv.AlgorithmAES), number("Cryptographic Length", bits), number("Cryptographic Usage Mask", 12),
	}, more...)...)
}

func because(code uint32) ttlv.Item {
	return ttlv.Structure(ttlv.TagRevocationReason, ttlv.Enumeration(ttlv.TagRevocationReasonCode, code))
}

// block makes a Key Block. Before and after are the fields around its Key Value.
func block(format uint32, before ttlv.Item, secret []byte, after ...ttlv.Item) ttlv.Item {
	return ttlv.Structure(ttlv.TagKeyBlock, append([]ttlv.Item{
		ttlv.Enumeration(ttlv.TagKeyFormatType, format), before, ttlv.Structure(ttlv.TagKeyValue, ttlv.Bytes(ttlv.TagKeyMaterial, secret)),
	}, after...)...)
}

func secretData(secretType, format uint32, secret []byte) ttlv.Item {
	return ttlv.Structure(ttlv.TagSecretData, ttlv.Enumeration(ttlv.TagSecretDataType, secretType), block(format, ttlv.Item{}, secret))
}

func (p peer) create(attributes ...ttlv.Item) string {
	p.t.Helper()
	return idOf(p.do(ttlv.OpCreate, ofType(ttlv.ObjectSymmetricKey), aes(256, attributes...)))
}

func material(got ttlv.Item) []byte {
	return got.Items[2].Find(ttlv.TagKeyBlock, ttlv.TagKeyValue, ttlv.TagKeyMaterial).Value
}

func (p peer) get(id string) []byte {
	p.t.Helper()
	return material(p.do(ttlv.OpGet, uid(id)))
}

func idsOf(located ttlv.Item) (ids []string) {
	for id := range located.All(ttlv.TagUniqueIdentifier) {
		ids = append(ids, id.Text())
	}
	return ids
}

func (p peer) locate(filter ...ttlv.Item) []string {
	p.t.Helper()
	return idsOf(p.do(ttlv.OpLocate, filter...))
}

func (p peer) attribute(id, name string) ttlv.Item {
	p.t.Helper()
	return p.do(ttlv.OpGetAttributes, uid(id), asking(name)).Find(ttlv.TagAttribute, value)
}

// KMIP's states.
const preActive, active, deactivated, compromised uint32 = 1, 2, 3, 4

func (p peer) wantState(id string, want uint32) {
	p.t.Helper()
	equal(p.t, p.attribute(id, "State").Uint32(), want)
}

func equal[T any](t testing.TB, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

// sameSet is for objects that were created in one second, whose order the tests' clock leaves to their identifiers.
func sameSet(t testing.TB, got []string, want ...string) {
	t.Helper()
	equal(t, slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want)))
}
