package kmip

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-vault/conclave/fsm/warrant"
	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// operation is a row of the table. do returns the fields of the Response Payload.
type operation struct {
	code  ttlv.Operation
	since uint32 // minor version
	do    func(b *batch, ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error)
}

var operations []operation

func init() { // not in the declaration: Query reads the table
	operations = []operation{
		{ttlv.OpCreate, 0, (*batch).create},
		{ttlv.OpRegister, 0, (*batch).register},
		{ttlv.OpReKey, 0, (*batch).rekey},
		{ttlv.OpLocate, 0, (*batch).locate},
		{ttlv.OpGet, 0, (*batch).get},
		{ttlv.OpGetAttributes, 0, (*batch).getAttributes},
		{ttlv.OpGetAttributeList, 0, (*batch).getAttributeList},
		{ttlv.OpAddAttribute, 0, (*batch).addAttribute},
		{ttlv.OpModifyAttribute, 0, (*batch).modifyAttribute},
		{ttlv.OpDeleteAttribute, 0, (*batch).deleteAttribute},
		{ttlv.OpActivate, 0, (*batch).activate},
		{ttlv.OpRevoke, 0, (*batch).revoke},
		{ttlv.OpDestroy, 0, (*batch).destroy},
		{ttlv.OpQuery, 0, (*batch).query},
		{ttlv.OpDiscoverVersions, 1, (*batch).discoverVersions},
		{ttlv.OpEncrypt, 2, (*batch).encrypt},
		{ttlv.OpDecrypt, 2, (*batch).decrypt},
	}
}

// authenticate is for operations that call nothing else. Appliances test their settings with them, and must hear of a wrong certificate.
func (b *batch) authenticate(ctx context.Context) error {
	_, err := b.logins.GetSelf(ctx, &vaultpb.GetSelfRequest{})
	return err
}

// discoverVersions answers, newest first, with the versions that both sides have; with all, if the client names none (§4.26).
func (b *batch) discoverVersions(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	offered := slices.Collect(payload.All(ttlv.TagProtocolVersion))
	var common []ttlv.Item
	for older := range uint32(newestMinor + 1) {
		minor := newestMinor - older
		if len(offered) == 0 || slices.ContainsFunc(offered, func(v ttlv.Item) bool {
			return v.Find(ttlv.TagProtocolVersionMajor).Uint32() == 1 && v.Find(ttlv.TagProtocolVersionMinor).Uint32() == minor
		}) {
			common = append(common, ttlv.Version(1, minor))
		}
	}
	return common, b.authenticate(ctx)
}

// query answers the functions that have something to report (§4.25).
func (b *batch) query(ctx context.Context, payload ttlv.Item) (fields []ttlv.Item, _ error) {
	const queryOperations, queryObjects, queryServerInformation = 1, 2, 3
	asked := map[uint32]bool{}
	for function := range payload.All(ttlv.TagQueryFunction) {
		asked[function.Uint32()] = true
	}
	for _, op := range operations {
		if asked[queryOperations] && op.since <= b.minor {
			fields = append(fields, ttlv.Enumeration(ttlv.TagOperation, op.code))
		}
	}
	if asked[queryObjects] {
		fields = append(fields, objectType(ttlv.ObjectSymmetricKey), objectType(ttlv.ObjectSecretData))
	}
	if asked[queryServerInformation] {
		fields = append(fields, ttlv.Text(ttlv.TagVendorIdentification, "Conclave"))
	}
	return fields, b.authenticate(ctx)
}

func objectType(t uint32) ttlv.Item { return ttlv.Enumeration(ttlv.TagObjectType, t) }

func identifier(id string) ttlv.Item { return ttlv.Text(ttlv.TagUniqueIdentifier, id) }

func newRequestID() string { return warrant.NewRequestID(time.Now()) }
