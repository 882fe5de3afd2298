// Package ethereum serves the JSON-RPC methods of Web3Signer, so that Ethereum libraries can use a wallet as a remote signer. Nodes
// serve it over HTTPS, and the agent on its socket, over HTTP and as the plain stream that Ethereum clients call IPC.
//
// It only translates. Transactions and typed messages pass to Wallets.SignTransaction as the bytes that the client sent, so they are
// decoded once, by the code that applies the rules. No method contacts a chain.
package ethereum
