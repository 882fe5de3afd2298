package vaultpb

// These are aliases, so that code which names them also matches the signatures of the methods. The wire format is the same.

// DeleteClassReply is the reply of DeleteClass.
//
// Deprecated: Use [OrderReply].
type DeleteClassReply = OrderReply

// RevokeCertificateReply is the reply of RevokeCertificate.
//
// Deprecated: Use [OrderReply].
type RevokeCertificateReply = OrderReply

// SealReply is the reply of Seal.
//
// Deprecated: Use [OrderReply].
type SealReply = OrderReply
