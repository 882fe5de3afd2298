package vaultpb

import (
	"google.golang.org/protobuf/proto"

	"github.com/conclave-vault/conclave/transport/kind"
)

// MaxItems is the most items that a BatchRequest may have.
const MaxItems = 1000

// NewItem returns the item for the request of a unary Crypto method, or nil for any other message. The item shares the request.
func NewItem(request proto.Message) *Item {
	switch r := request.(type) {
	case *SignRequest:
		return newItem(Item_Sign{r})
	case *VerifyRequest:
		return newItem(Item_Verify{r})
	case *MacRequest:
		return newItem(Item_Mac{r})
	case *VerifyMacRequest:
		return newItem(Item_VerifyMac{r})
	case *EncryptRequest:
		return newItem(Item_Encrypt{r})
	case *DecryptRequest:
		return newItem(Item_Decrypt{r})
	case *GenerateDataKeyRequest:
		return newItem(Item_GenerateDataKey{r})
	case *RewrapRequest:
		return newItem(Item_Rewrap{r})
	case *AgreeRequest:
		return newItem(Item_Agree{r})
	case *EncapsulateRequest:
		return newItem(Item_Encapsulate{r})
	case *DecapsulateRequest:
		return newItem(Item_Decapsulate{r})
	}
	return nil
}

// newItem allocates an item together with its operation. P constrains O.
func newItem[O any, P interface {
	*O
	isItem_Operation
}](operation O) *Item {
	both := &struct {
		item      Item
		operation O
	}{operation: operation}
	both.item.Operation = P(&both.operation)
	return &both.item
}

// Call returns the full name of the unary method that the item stands for, and its request. Both are zero if no operation is set.
func (x *Item) Call() (method string, request proto.Message) {
	switch o := x.GetOperation().(type) {
	case *Item_Sign:
		return Crypto_Sign_FullMethodName, o.Sign
	case *Item_Verify:
		return Crypto_Verify_FullMethodName, o.Verify
	case *Item_Mac:
		return Crypto_Mac_FullMethodName, o.Mac
	case *Item_VerifyMac:
		return Crypto_VerifyMac_FullMethodName, o.VerifyMac
	case *Item_Encrypt:
		return Crypto_Encrypt_FullMethodName, o.Encrypt
	case *Item_Decrypt:
		return Crypto_Decrypt_FullMethodName, o.Decrypt
	case *Item_GenerateDataKey:
		return Crypto_GenerateDataKey_FullMethodName, o.GenerateDataKey
	case *Item_Rewrap:
		return Crypto_Rewrap_FullMethodName, o.Rewrap
	case *Item_Agree:
		return Crypto_Agree_FullMethodName, o.Agree
	case *Item_Encapsulate:
		return Crypto_Encapsulate_FullMethodName, o.Encapsulate
	case *Item_Decapsulate:
		return Crypto_Decapsulate_FullMethodName, o.Decapsulate
	}
	return "", nil
}

// Answer returns the item's reply, given that of its unary method. It returns nil for a message that is no such reply.
func (x *Item) Answer(reply proto.Message) *ItemReply {
	switch r := reply.(type) {
	case *SignReply:
		return newReply(x, ItemReply_Sign{r})
	case *VerifyReply:
		if x.GetVerifyMac() != nil {
			return newReply(x, ItemReply_VerifyMac{r})
		}
		return newReply(x, ItemReply_Verify{r})
	case *MacReply:
		return newReply(x, ItemReply_Mac{r})
	case *EncryptReply:
		return newReply(x, ItemReply_Encrypt{r})
	case *DecryptReply:
		return newReply(x, ItemReply_Decrypt{r})
	case *GenerateDataKeyReply:
		return newReply(x, ItemReply_GenerateDataKey{r})
	case *RewrapReply:
		return newReply(x, ItemReply_Rewrap{r})
	case *AgreeReply:
		return newReply(x, ItemReply_Agree{r})
	case *EncapsulateReply:
		return newReply(x, ItemReply_Encapsulate{r})
	case *DecapsulateReply:
		return newReply(x, ItemReply_Decapsulate{r})
	}
	return nil
}

// newReply allocates the reply to an item together with its result. P constrains R.
func newReply[R any, P interface {
	*R
	isItemReply_Result
}](to *Item, result R) *ItemReply {
	both := &struct {
		reply  ItemReply
		result R
	}{result: result}
	both.reply.Id, both.reply.Result = to.GetId(), P(&both.result)
	return &both.reply
}

// Reply returns what the item's unary method would have returned, or nil if the item failed.
func (x *ItemReply) Reply() proto.Message {
	switch r := x.GetResult().(type) {
	case *ItemReply_Sign:
		return r.Sign
	case *ItemReply_Verify:
		return r.Verify
	case *ItemReply_Mac:
		return r.Mac
	case *ItemReply_VerifyMac:
		return r.VerifyMac
	case *ItemReply_Encrypt:
		return r.Encrypt
	case *ItemReply_Decrypt:
		return r.Decrypt
	case *ItemReply_GenerateDataKey:
		return r.GenerateDataKey
	case *ItemReply_Rewrap:
		return r.Rewrap
	case *ItemReply_Agree:
		return r.Agree
	case *ItemReply_Encapsulate:
		return r.Encapsulate
	case *ItemReply_Decapsulate:
		return r.Decapsulate
	}
	return nil
}

// Err returns the error that the item would have had as a call of its own, or nil. Package kind tells which it is.
func (x *ItemReply) Err() error {
	if e := x.GetError(); e != nil {
		return kind.New(kind.Kind(e.GetKind()), e.GetMessage(), e.GetMetadata())
	}
	if x.GetResult() == nil {
		return kind.New(kind.Internal, "the node's reply to the item is empty", nil)
	}
	return nil
}

// FailedItem returns the reply to the item with this id, for an error of package kind.
func FailedItem(id uint64, err error) *ItemReply {
	why := &ItemError{Kind: string(kind.Of(err)), Message: kind.Received(err).Error(), Metadata: kind.Metadata(err)}
	return &ItemReply{Id: id, Result: &ItemReply_Error{why}}
}
