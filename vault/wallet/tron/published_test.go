package tron_test

import (
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/decred/dcrd/dcrec/secp256k1/v4"
	"github.com/decred/dcrd/dcrec/secp256k1/v4/ecdsa"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/wallet/chain"
	"github.com/conclave-vault/conclave/vault/wallet/hd"
	"github.com/conclave-vault/conclave/vault/wallet/tron"
)

const (
	usdt = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t"

	// A transfer of 40 USDT on the main network, as a node has returned it. Its recipient has the prefix 0x41.
	minedID  = "72be8976354fa98c3e753aad8ee2753d0e7c9a5bc99c45a08a79c19160b5d0cd"
	minedRaw = "0a0212ff2208b9534eaebfeb259e40e0ddd9bbfb335aae01081f12a9010a31747970652e676f6f676c65617069732e636f6d2f70726f746f636f6c" +
		"2e54726967676572536d617274436f6e747261637412740a15418d01cf0c9bfd935042c62cdf3a5392cc0611e79f121541a614f803b6fd780986a42c78ec9c" +
		"7f77e6ded13c2244a9059cbb0000000000000000000000413f46c7ade0f6b73b8fc1b4a143855394c405762e00000000000000000000000000000000000000" +
		"00000000000000000002625a0070dd9fd6bbfb3390018087a70e"
	minedSignature = "ed2c219265757131bd18a8349a9a2d151c8b00bf897479197b0bcebd688fe1fb1657600e312b8a3383168d4f4b8abe20ecf55ab632f3636c" +
		"dbd03204eb2f986c00"

	// A published transfer of a millionth of a TRX.
	trxID  = "c3d1f7cb446dc2b4789996f17af93ffa356ac394ca0baad522c9e9db885e9f42"
	trxRaw = "0a0210082208a7a95ebd17ea3b6f40c08e898498345a65080112610a2d747970652e676f6f676c65617069732e636f6d2f70726f746f636f6c2e54" +
		"72616e73666572436f6e747261637412300a1541f6ed094625cafe392ef7aa49cfa5691ede69b6561215419705bf55c3dcc6d277ebb8fe2a68762268822ba2" +
		"180170d6c585849834"

	// Delegate_Energy in common/tests/fixtures/tron/sign_tx.json of trezor-firmware, for the phrase of twelve times "all".
	trezorOwner = "TY72iA3SBtrds3QLYsS7LwYfkzXwAXCRWT"
	trezorRaw   = "0a025c2222087fbe4c8e28c4be6740b098ded7eb335a710839126d0a35747970652e676f6f676c65617069732e636f6d2f70726f746f636f6c2e44" +
		"656c65676174655265736f75726365436f6e747261637412340a1541f2cd810c48c401d392ead3c6e1e1cb9f57750a58100118c0843d221541f59b1e8c74ed" +
		"1a925eef999c9f6f2dac11c11a9f70f2f9fed5eb33"
	trezorSignature = "f97c4162cbc8d3761ff85761ffaf23ace493037ce55b0a5276585ccb3fdcf813251bc6480eda6843ea13d9fbe35c4aa084e66c2e1371160d" +
		"fb8dae06a2c7c2631b"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func fromHex(text string) []byte { return must(hex.DecodeString(text)) }

// open returns the account of a public key.
func open(key *secp256k1.PublicKey, extended string) chain.Account {
	spki := append(fromHex("3056301006072a8648ce3d020106052b8104000a034200"), key.SerializeUncompressed()...)
	return must(tron.Chain{}.Open(fsm.Account{Extended: extended}, spki, 100))
}

// ofPhrase returns the first account of a phrase, and its private key.
func ofPhrase(phrase string) (chain.Account, []byte) {
	key, extended, err := tron.Chain{}.FromPhrase([]byte(phrase), nil, must(tron.Chain{}.Plan(chain.Options{HD: true})).AccountPath)
	private := must(key, err)[len(key)-32:]
	return open(secp256k1.PrivKeyFromBytes(private).PubKey(), extended), private
}

func TestAMinedTransferIsDecodedAndAssembledAsOnTheChain(t *testing.T) {
	signature := fromHex(minedSignature)
	signer, _, err := ecdsa.RecoverCompact(append([]byte{27 + signature[64]}, signature[:64]...), fromHex(minedID))
	d := must(open(must(signer, err), "").Decode(chain.Request{Transaction: []byte(minedRaw)})) // so the owner is the signer's address
	to := must(tron.Chain{}.ParseAddress("", "413f46c7ade0f6b73b8fc1b4a143855394c405762e"))
	if got := d.Command.Transfer.Payments; len(got) != 1 || got[0] != (fsm.Payment{Token: usdt, To: to, Amount: "40000000"}) {
		t.Errorf("it pays %+v", got)
	}
	if d.Command.Size != 345 || d.Command.Fee != "30345000" {
		t.Errorf("%d bytes, and a fee of %s", d.Command.Size, d.Command.Fee)
	}
	if len(d.Inputs) != 1 || hex.EncodeToString(d.Inputs[0].Plain.Digest) != minedID {
		t.Errorf("the token would sign %+v", d.Inputs)
	}
	signed := must(d.Assemble([][]byte{signature}))
	want := "0ad301" + minedRaw + "1241" + minedSignature
	if signed.ID != minedID || signed.Text != want || hex.EncodeToString(signed.Transaction) != signed.Text {
		t.Errorf("%s is %s", signed.ID, signed.Text)
	}
	if _, err := d.Assemble([][]byte{signature[:64]}); err == nil {
		t.Error("a signature without its parity is accepted")
	}
}

func TestTheRecoveredKeySignsLikeATrezor(t *testing.T) {
	a, private := ofPhrase(strings.TrimSpace(strings.Repeat("all ", 12)))
	key := must(a.Recover(private, []hd.Path{{0, 0}})).Keys[0]
	if key.Address != trezorOwner {
		t.Errorf("the first address is %s", key.Address)
	}
	id := tron.Describe(fromHex(trezorRaw)).ID
	compact := ecdsa.SignCompact(secp256k1.PrivKeyFromBytes(fromHex(key.PrivateKey)), fromHex(id), false)
	if got := fmt.Sprintf("%x%x", compact[1:], compact[:1]); got != trezorSignature {
		t.Errorf("the signature is %s", got)
	}
}

func TestPublishedTransactionsAreRead(t *testing.T) {
	got := tron.Describe(fromHex(trxRaw))
	if want := "1 TYUqBpE3Xxo3UWQAKVvwTfzYMdTm57x1C2 TPjjvMwjPoDC32V2dGDYTkLH4E5LAtBZ6C 1"; got.ID != trxID || got.Words != want {
		t.Errorf("%+v", got)
	}
	if got := tron.Describe(fromHex(trezorRaw)).Words; !strings.HasPrefix(got, "57 "+trezorOwner) || !strings.HasSuffix(got, " 1000000") {
		t.Error(got)
	}
}
