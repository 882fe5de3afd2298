// Package webhook is a feed.Sink that posts over HTTPS: OCSF events to a SIEM, or alerts as text to a chat. Formats lists the protocols.
//
// A receipt is a 2xx status, and for Splunk and Elasticsearch also a body that confirms it. Redirects are not followed, and a proxy is
// used only if the Sink names one. A URL may be a secret and an answer may repeat the token, so an error has only the host, the status
// and a redacted excerpt of the answer. See ../DESIGN.md.
package webhook
