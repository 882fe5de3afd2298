package fsm

import "slices"

// Derivation says how an AES key becomes one key for each context, in the construction of Vault and OpenBao. It is fixed when the
// key is made. The numbers are stored: append only.
type Derivation uint8

const (
	DerivationNone       Derivation = 0 // the key itself encrypts
	DerivationHKDF       Derivation = 1 // HKDF-SHA256 of the key, with the context as info; nonces are random
	DerivationConvergent Derivation = 2 // likewise, and the nonce is a MAC of the plaintext, so equal plaintexts give equal ciphertexts
)

// DerivesKeys is listed in Capability.Operations by a device that can use keys with a Derivation.
const DerivesKeys = "derive-key"

// checkDerivation refuses a derived key that some node could not use, because clients may call any node.
func (c CreateKey) checkDerivation(x *execution) error {
	if err := c.validDerivation(); err != nil || c.Derivation == DerivationNone {
		return err
	}
	for _, n := range x.state.nodes.Values() {
		derives := slices.ContainsFunc(n.Device.Capabilities, func(can Capability) bool {
			return can.Algorithm == c.Algorithm && slices.Contains(can.Operations, DerivesKeys)
		})
		if !derives && n.DrainedAt == 0 {
			return refuse(CodeUnsupported, "node %s (%s) cannot derive a key for each context: convergent keys and imported derived keys "+
				"need a soft token on every node, with the setting fips off", n.ID, n.Device.HSM)
		}
	}
	return nil
}

func (c CreateKey) validDerivation() error {
	if c.Derivation > DerivationConvergent || c.Derivation != DerivationNone && !BoundsInvocations(c.Algorithm) {
		return invalid("only AES keys can be derived or convergent")
	}
	return nil
}

// checkNoRotation allows NoRotation only for an imported key, whose next versions are made outside the cluster.
func (c CreateKey) checkNoRotation(from origin) error {
	if c.NoRotation && from.importKey == "" {
		return invalid("only a key that is imported with its private or secret key can forbid rotation")
	}
	return Key{Name: c.Name, Derivation: c.Derivation, NoRotation: c.NoRotation, RotateEvery: c.RotateEvery}.checkOwnPeriod()
}

// derivationDetail returns the part of an event's detail that describes Derivation and NoRotation.
func (k Key) derivationDetail() (text string) {
	if k.Derivation != DerivationNone {
		text = " derived=true"
	}
	if k.Derivation == DerivationConvergent {
		text += " convergent=true"
	}
	if k.NoRotation {
		text += " no_rotation=true"
	}
	return text
}
