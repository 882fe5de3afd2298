// Package transit serves programs that speak to Vault or OpenBao: the transit engine, parts of the PKI and SSH
// engines, the KV reads of MariaDB, mounts, logins, and what clients ask of sys/, below /v1/.
//
// It turns each request into calls of Conclave's own API, and decides nothing: rights, states, classes, limits and logs are those of every other door. It keeps no state, but whose turn it is to get an RSA key.
// A node serves it over the connection to itself, and the agent over its client.
//
// It was written from the public description of that API. Tests in interop/vault run foreign clients against it, and compare it with a real OpenBao.
//
// What may not be touched: the forms of ciphertexts and signatures (vault:vN:…), and which key a path names. DESIGN.md has the reasons, the manual's pages vault-api and vault-pki what differs.
package transit
