package kmip

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-vault/conclave/transport/kmip/ttlv"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// locate finds objects (§4.9). It honours Offset Items in every version, because Percona's library pages with it in 1.0.
func (b *batch) locate(ctx context.Context, payload ttlv.Item) ([]ttlv.Item, error) {
	limit, offset := payload.Find(ttlv.TagMaximumItems).Uint32(), payload.Find(ttlv.TagOffsetItems).Uint32()
	if int32(limit) < 0 || int32(offset) < 0 {
		return nil, fail(ttlv.InvalidField, "Maximum Items and Offset Items cannot be negative")
	}
	r := &vaultpb.LocateObjectsRequest{Limit: limit, Offset: offset}
	if !narrow(r, payload) {
		r = &vaultpb.LocateObjectsRequest{Id: "none"} // the vault is still asked, so that a sealed node or a stranger gets no empty list
	}
	reply, err := b.objects.LocateObjects(ctx, r)
	if err != nil {
		return nil, err
	}
	if b.placeholder = ""; len(reply.GetIds()) == 1 {
		b.placeholder = reply.GetIds()[0]
	}
	fields := make([]ttlv.Item, 0, 1+len(reply.GetIds()))
	if b.minor >= 3 {
		fields = append(fields, ttlv.Integer(ttlv.TagLocatedItems, reply.GetTotal()))
	}
	for _, id := range reply.GetIds() {
		fields = append(fields, identifier(id))
	}
	return fields, nil
}

// narrow adds the fields of a payload to a filter. It returns false if nothing can match, which includes all that it does not understand.
func narrow(r *vaultpb.LocateObjectsRequest, fields ttlv.Item) bool {
	const online = 1 // of Storage Status Mask; nothing is archived
	for _, field := range fields.Items {
		possible := false
		switch field.Tag {
		case ttlv.TagMaximumItems, ttlv.TagOffsetItems:
			possible = true
		case ttlv.TagStorageStatusMask:
			possible = field.Uint32() == 0 || field.Uint32()&online != 0
		case ttlv.TagTemplateAttribute: // where FortiGate puts its filter
			possible = narrow(r, field)
		case ttlv.TagAttribute:
			possible = narrowBy(r, attributeOf(field))
		}
		if !possible {
			return false
		}
	}
	return true
}

func narrowBy(r *vaultpb.LocateObjectsRequest, a attribute) bool {
	switch a.name {
	case attrIdentifier:
		return demand(&r.Id, a.value.Text())
	case attrObjectType:
		return demand(&r.Type, a.value.Uint32())
	case attrAlgorithm:
		return demand(&r.Algorithm, a.value.Uint32())
	case attrLength:
		return demand(&r.Bits, a.value.Uint32())
	case attrUsageMask:
		mask, err := a.number()
		r.UsageMask |= mask
		return err == nil
	case attrState:
		for state, number := range states {
			if number == a.value.Uint32() {
				return demand(&r.State, state.String())
			}
		}
		return false
	case attrInitialDate:
		return narrowByCreation(r, a)
	}
	pb, err := a.toPB()
	r.Attributes = append(r.Attributes, pb)
	return err == nil
}

// demand sets a field of a filter. It returns false for the zero value, which would match everything, and for a second, different value.
func demand[T comparable](field *T, value T) bool {
	var unset T
	was := *field
	*field = value
	return value != unset && (was == unset || was == value)
}

// narrowByCreation takes one Initial Date for a second, and two for a range.
func narrowByCreation(r *vaultpb.LocateObjectsRequest, a attribute) bool {
	const lastSecond = 253402300799 // of the year 9999; the largest value stands for "no end"
	if a.value.Type != ttlv.TypeDateTime {
		return false
	}
	from := min(max(a.value.Time().Unix(), 1), lastSecond)
	until := from
	if first := r.GetCreatedFrom(); first != nil {
		if first.GetSeconds() != r.GetCreatedUntil().GetSeconds() { // a third date
			return false
		}
		from, until = min(from, first.GetSeconds()), max(until, first.GetSeconds())
	}
	r.CreatedFrom = &timestamppb.Timestamp{Seconds: from}
	r.CreatedUntil = &timestamppb.Timestamp{Seconds: until, Nanos: int32(time.Second - 1)}
	return true
}
