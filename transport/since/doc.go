// Package since records which release added each part of the API, and explains the answers of older nodes.
//
// An older node rejects an RPC or an enum value that it does not know, and ignores an unknown field. Choose the function by what
// that does to your request:
//
//	the node lacks the RPC                       nothing: the SDK passes its errors through ExplainMethod
//	the request fails                            Feature.Explain, afterwards
//	the reply shows that a field was ignored     Feature.Missing for an error, or Feature.Lacking for a warning
//	an older node is one of several causes       Feature.OrOlder
//	ignoring the field would do harm             Feature.InForce, before you send the request
//	the caller can do without it                 Feature.Everywhere or Feature.KnownTo, to choose a fallback
//
// Release 1.0 has the level of 0.7, so no level puts its features in force, and Explain does not apply to them.
//
// A row of the table never stops a request. A suspension or a revocation must reach an older node even if that node ignores a part
// of it, and asking for the node's release first would add a round trip to key operations.
package since
