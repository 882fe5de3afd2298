// Package solana decodes what a Solana wallet is asked to sign, and encodes the signed result. Chain is its adapter for vault/wallet. It
// is pure, and contacts no chain.
//
// A signature covers the whole message and authorises every instruction in it. So the decoder accounts for every byte, and one
// instruction that it does not know refuses the message. It knows transfers of SOL, TransferChecked of the Token program with the
// creation of the recipient's token account, the compute budget, references and a memo. In a rescue, it also knows Token-2022.
//
// The tests in interop/wallets/solana compare it with solana-go.
package solana
