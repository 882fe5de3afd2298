package chain

import (
	"errors"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
)

// ErrRefused reports a well-formed request that no wallet signs, whatever its rules say. Any other error of a chain means bad input.
var ErrRefused = errors.New("a wallet never signs this")

// Chain is one family of blockchains. It has no state.
type Chain interface {
	Keys
	Family() fsm.Family
	// Plan checks the options of a new wallet.
	Plan(Options) (Plan, error)
	// Open joins a stored account with its key's SubjectPublicKeyInfo. An HD wallet uses the indexes below addresses.
	Open(a fsm.Account, publicKey []byte, addresses uint32) (Account, error)
	// ParseAddress returns an address in the one spelling that Decode uses, because replicas compare addresses as text.
	ParseAddress(network, text string) (string, error)
	// IsZeroAddress reports whether the key or hash of an address in that spelling is all zeros. Nobody can spend from such an address.
	IsZeroAddress(network, address string) bool
	// SampleAddress returns the rescue address that the manual shows for the chain, in that spelling.
	SampleAddress() string
}

// Keys is how the keys of a curve are imported and extended. A chain on secp256k1 embeds hd.BIP32. Errors for a bad secret or path wrap
// hd.ErrInvalid and never quote the secret. The caller wipes a returned key.
type Keys interface {
	// PKCS8 encodes a raw private key of 32 bytes for import.
	PKCS8(private []byte) ([]byte, error)
	// FromPhrase derives an account from a BIP-39 phrase. Extended is fsm.Account.Extended: empty if the account has one address.
	FromPhrase(phrase, passphrase []byte, account hd.Path) (pkcs8 []byte, extended string, err error)
	// Extend returns fsm.Account.Extended for a newly generated key, or an error if the curve has no public derivation.
	Extend(publicKey []byte, account hd.Path) (string, error)
}

// Account is the public side of one wallet. It is immutable, so concurrent requests share it.
type Account interface {
	// Address derives the address at a path. The empty path is the first address.
	Address(path string) (Address, error)
	// Decode reads a request that has passed Request.Check. It computes what is signed from what it has decoded, and believes no claim.
	Decode(Request) (Decoded, error)
	// Intent returns a request's content without its block, nonce, inputs and fee, even if Decode refuses the request; nil if it cannot
	// tell them apart. It only keeps a rebuilt transaction from counting as another refusal, and nothing is signed by it.
	Intent(Request) []byte
	// Recover writes out the raw private key during an offline recovery, and refuses a key of another account. A chain whose software
	// imports single keys adds those at the paths. The caller wipes private.
	Recover(private []byte, paths []hd.Path) (Secrets, error)
}

// SenderFinder is a Chain whose requests can select a wallet by its first address instead of its name.
type SenderFinder interface {
	// Sender returns the sender as in Address.Address; empty if the request names none.
	Sender(Request) (string, error)
}

// ExtendedImporter is a Chain whose HD wallets can be imported from an extended private key.
type ExtendedImporter interface {
	// FromExtended is Keys.FromPhrase for such a key, in any form that Account.Recover writes. It refuses a key that is marked for other
	// addresses than the plan's. The account's path is empty unless the caller has chosen one.
	FromExtended(text []byte, p Plan, accountPath string) (pkcs8 []byte, extended string, err error)
}

// KeyImporter is a Chain whose tools write a private key in other forms than 64 hexadecimal digits.
type KeyImporter interface {
	// FromKeyFile is Keys.PKCS8 for a key in those digits, or in any form that Account.Recover writes.
	FromKeyFile(text []byte) ([]byte, error)
}

// MethodParser is a Chain whose rules have calls.
type MethodParser interface {
	// ParseMethod returns a contract's method in the one spelling that Decode uses.
	ParseMethod(text string) (string, error)
}

// DescriptorParser is a Chain that has multisig wallets.
type DescriptorParser interface {
	// ParseDescriptor returns fsm.WalletRules.Descriptor in its one spelling.
	ParseDescriptor(network, text string) (string, error)
}

// RecipientChecker is a Chain on which an address itself can show that it is probably the wrong one to pay.
type RecipientChecker interface {
	// Doubt returns the reason as the rest of a sentence that begins with "a recipient"; empty if there is none.
	Doubt(address string) string
}

// PartialRescuer is a Chain with assets that not even a rescue can move.
type PartialRescuer interface {
	// LeftBehind lists them for the approvers, as the object of a sentence.
	LeftBehind() string
}

// Cosigner is an Account that can be one signer of several. Until it has joined them, its Address has only the extended keys.
type Cosigner interface {
	// Join returns the account whose addresses are those of the descriptor, which must have this account's key.
	Join(descriptor string) (Account, error)
}

// Joined returns an account with the descriptor of its wallet's rules, if they have one.
func Joined(a Account, descriptor string) (Account, error) {
	if cosigner, can := a.(Cosigner); can && descriptor != "" {
		return cosigner.Join(descriptor)
	}
	return a, nil
}

// Options are what a caller chooses for a new wallet. A chain refuses a network or a script that it does not have.
type Options struct {
	Network, Script string // as in fsm.Account; empty: the chain's default
	HD              bool   // the key comes from a phrase or an extended key, or is to be extended
}

// Plan is a new wallet before it has a key.
type Plan struct {
	Network, Script string        // with the defaults
	Algorithm       hsm.Algorithm // one of those in the family's row
	AccountPath     hd.Path       // of the wallet's key below the master key of a phrase
	Multisig        bool          // as in fsm.Account; such a wallet is HD
}

// Address is one of a wallet's addresses, with what watch-only software needs to derive the others.
type Address struct {
	Address     string
	Path        string   // below the account; empty for a single key
	XPub        string   // of an HD wallet
	Descriptors []string // BIP-380
	ElectrumKey string
}

// Secrets is a wallet's private key in the forms that its chain's software imports. A chain fills in those that it has.
type Secrets struct {
	Keys        []AddressKey
	XPrv        string // of the account
	Descriptors []string
	Electrum    string
	Cosigners   []string // the public keys that Electrum needs beside it
	KeyFile     string   // the content of the file that the chain's command line reads
}

// AddressKey is the private key of one address.
type AddressKey struct {
	Path       string
	Address    string
	PrivateKey string
}
