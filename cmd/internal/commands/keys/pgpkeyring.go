package keys

import (
	"bytes"
	"crypto"
	"crypto/rsa"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/ProtonMail/go-crypto/openpgp/armor"
	"github.com/ProtonMail/go-crypto/openpgp/packet"
	"github.com/spf13/cobra"

	"github.com/conclave-vault/conclave/cmd/internal/cli"
	"github.com/conclave-vault/conclave/cmd/internal/commands/ca"
	"github.com/conclave-vault/conclave/internal/wholefile"
	"github.com/conclave-vault/conclave/transport/client"
	"github.com/conclave-vault/conclave/transport/kind"
)

// maxKeyring bounds the earlier keyring, in bytes. The certificate of one version has less than 3 KiB.
const maxKeyring = 16 << 20

// errCannotSelfSign reports a version that verifiers may trust, but that no longer signs.
var errCannotSelfSign = errors.New("the version is deactivated")

func pgpKeyring(e *cli.Env) *cobra.Command {
	var userID, out string
	const short = "Write the OpenPGP public keys of all trusted versions, including a published successor"
	c := keyArg(e, "keyring", short, func(cmd *cobra.Command, c *client.Client, name string) error {
		if err := checkUserID(userID); err != nil {
			return err
		}
		earlier, err := earlierSignatures(e, out)
		if err != nil {
			return err
		}
		versions, err := trustedVersions(cmd, c, name)
		if err != nil {
			return err
		}
		var keyring []byte
		fingerprints := []string{}
		for _, n := range versions {
			v, err := pgpVersionOf(cmd, c, name, n)
			if err != nil {
				return err
			}
			certificate, err := v.certificate(e, cmd, c, userID, earlier)
			if errors.Is(err, errCannotSelfSign) {
				e.Say("version %d is left out: it is deactivated, and --out has no self-signature of it for this user ID", n)
				continue
			}
			if v.state == client.KeyPreActive && kind.Of(err) == kind.KeyState { // the node's hint would have it activated early
				why := fmt.Sprintf("version %d cannot be published before it signs: its primary version cannot sign", n)
				return kind.New(kind.KeyState, why, map[string]string{kind.MetaTry: "conclave status"})
			}
			if err != nil {
				return cli.Interrupted(err)
			}
			keyring = append(keyring, certificate...)
			fingerprints = append(fingerprints, v.key.Fingerprint())
		}
		if len(keyring) == 0 { // not an error, because it must replace the published keyring
			e.Say("the keyring is empty: verifiers should trust no version of %s now", name)
		}
		o := cli.Object{}.With("key", name).With("fingerprints", fingerprints)
		if out == cli.StandardStream && e.Structured() {
			return e.Print(o.With("armor", string(keyring)))
		}
		if out == cli.StandardStream {
			return e.WriteOutput(out, keyring)
		}
		if err := keepDropped(out, earlier, signaturesIn(keyring)); err != nil {
			return err
		}
		if err := ca.WritePublic(e, out, keyring); err != nil {
			return err
		}
		return e.Print(o.With("out", out))
	})
	c.Long = short + ". The versions are those of key public --jwks. Run it daily, and publish the result. Each version signs once: " +
		"later runs reuse the self-signatures in the file that --out names. Those of versions that leave it, as during a suspension, " +
		"are kept in a file with the suffix " + droppedSuffix + "."
	c.Example = "  conclave pgp keyring release/app --user-id 'Example <release@example.com>' --out example.asc"
	outFlag(c, &out)
	userIDFlag(c, &userID)
	return c
}

// trustedVersions returns the versions in the key's JWKS, so that one rule decides what every kind of verifier trusts.
func trustedVersions(cmd *cobra.Command, c *client.Client, name string) ([]uint32, error) {
	if _, err := pgpCapableKey(cmd, c, name); err != nil {
		return nil, err
	}
	text, err := c.Keys().JWKS(cmd.Context(), name)
	if err != nil {
		return nil, err
	}
	var set struct{ Keys []struct{ Kid string } }
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, fmt.Errorf("reading the key set: %w", err)
	}
	var versions []uint32
	for _, key := range set.Keys {
		n, err := strconv.ParseUint(key.Kid[strings.LastIndex(key.Kid, ":")+1:], 10, 32)
		if err != nil {
			return nil, kind.New(kind.Internal, fmt.Sprintf("the key ID %q has no version", key.Kid), nil)
		}
		versions = append(versions, uint32(n))
	}
	return versions, nil
}

// certificate returns the version's OpenPGP key. It prefers an earlier signature, because a new one may need approval, and a
// deactivated version cannot make one. The earlier file needs no trust, since a signature is used only if it verifies.
func (v pgpVersion) certificate(e *cli.Env, cmd *cobra.Command, c *client.Client, userID string, earlier [][]byte) ([]byte, error) {
	k := v.key
	k.Sign = func(digest []byte) ([]byte, error) {
		for _, signature := range earlier {
			// OpenPGP drops leading zeros.
			padded := slices.Concat(make([]byte, max(k.Public.Size()-len(signature), 0)), signature)
			if rsa.VerifyPKCS1v15(k.Public, crypto.SHA256, digest, padded) == nil {
				return padded, nil
			}
		}
		if v.state == client.KeyDeactivated {
			return nil, errCannotSelfSign
		}
		return signApproved(e, cmd, c, v.request(digest, userID), digest)
	}
	return k.Export(userID)
}

// droppedSuffix names the file with the self-signatures that have left a keyring, one on each line in hexadecimal. A suspension
// empties the keyring, and a deactivated version could not sign again afterwards.
const droppedSuffix = ".signatures"

// earlierSignatures returns the self-signatures of the keyring that is about to be replaced, and those that have left it.
func earlierSignatures(e *cli.Env, path string) ([][]byte, error) {
	if path == cli.StandardStream {
		return nil, nil
	}
	keyring, err := readIfRegular(e, path)
	if err != nil {
		return nil, err
	}
	dropped, err := readIfRegular(e, path+droppedSuffix)
	signatures := signaturesIn(keyring)
	for line := range strings.FieldsSeq(string(dropped)) {
		if signature, err := hex.DecodeString(line); err == nil {
			signatures = append(signatures, signature)
		}
	}
	return signatures, err
}

// keepDropped saves the earlier signatures that the next keyring lacks, before that keyring is written.
func keepDropped(path string, earlier, next [][]byte) error {
	var lines []string
	for _, signature := range earlier {
		if !slices.ContainsFunc(next, func(kept []byte) bool { return bytes.Equal(kept, signature) }) {
			lines = append(lines, hex.EncodeToString(signature)+"\n")
		}
	}
	if len(lines) == 0 {
		return nil
	}
	slices.Sort(lines)
	return cli.NotWritten(path+droppedSuffix, wholefile.Replace(path+droppedSuffix, []byte(strings.Join(slices.Compact(lines), ""))))
}

// readIfRegular returns nothing for a missing file, and for a pipe or a device, which would block.
func readIfRegular(e *cli.Env, path string) ([]byte, error) {
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) || (err == nil && !info.Mode().IsRegular()) {
		return nil, nil
	}
	return e.ReadInput(path, maxKeyring, "another file for --out")
}

// signaturesIn returns the RSA signatures of a keyring.
func signaturesIn(text []byte) [][]byte {
	var signatures [][]byte
	for part := range bytes.SplitAfterSeq(text, []byte("-----END "+publicKeyBlock+"-----")) {
		block, err := armor.Decode(bytes.NewReader(part))
		if err != nil {
			continue // whatever cannot be read is signed again
		}
		packets := packet.NewReader(block.Body)
		for p, err := packets.Next(); err == nil; p, err = packets.Next() {
			if s, is := p.(*packet.Signature); is && s.RSASignature != nil {
				signatures = append(signatures, s.RSASignature.Bytes())
			}
		}
	}
	return signatures
}
