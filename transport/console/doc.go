// Package console is the door for browsers: pages that show the cluster, its keys, ceremonies, approvals and log, rendered here from calls of the API.
//
// It has no rights of its own and decides nothing. A page calls the API with the visitor's credential. It first asks what the visitor may do (visit.may), so that looking
// leaves no refusals in the logs. What it says of a status or a change comes from package advice, as on the command line.
//
// A node serves it on its port (New). A person's own machine serves it on loopback, with the credential of the command line (Local);
// only there is an approval signed with that credential. On a node, an approval needs a passkey (passkeys.go).
//
//	console.go    the routes, the headers, and what all pages share
//	session.go    the sealed cookies            login.go      token, certificate, second factor     provider.go  OpenID Connect
//	cluster.go    the first page                attention.go  its keys and requests                 keylist.go   search and sorting
//	keys.go       one key                       publickey.go  its public key                        updates.go   what its updates changed
//	people.go     identities                    grants.go     grants and denies                     logfilter.go the log's search
//	versions.go   a key's versions              timeline.go   their states over time                access.go    who may use a key
//	folders.go    the list's folders            oldversions.go its view of replaced versions        download.go  lists as CSV
//	change.go     a change of state             settings.go   class, owner and rotation             create.go    a new key
//	permission.go what a form needs             outcome.go    what a form did
//	signoff.go    sign-offs and withdrawals     finish.go     which versions they apply to
//	verdict.go    whether all is well           events.go     misuse and its remedies
//	ceremony.go   the ceremony room             requests.go   approvals                             log.go       events and their proofs
//	findings.go   alerts and warnings, each once                                                    limits.go    a wallet's limits as bars
//	usage.go      the usage log                 chart.go      uses and refusals over time
//	sections.go   the tabs that a viewer can open
//	review.go     several requests in one sitting
//	calendar.go   what expires                  keyends.go    the dates that stop a key
//	incident.go   what to do about a compromised key
//	local.go      on a person's own machine     words.go      what templates may call
//	pages/        the templates                 assets/       style and scripts, served as they are
//
// What may not change: no share, and no private key, passes through a page. No token reaches a script or an address. A GET changes nothing but the session.
// Every page works without script, but for live updates, security keys and passkeys.
// The policy in console.go allows no inline script or style.
//
// DESIGN.md has the reasons. The tests in a real browser are in interop/console.
package console
