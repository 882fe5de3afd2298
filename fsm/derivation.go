package fsm

import "slices"

// Derivation says how a separate key is derived from an AES key for each context that a caller supplies. The construction is that of Vault
// and OpenBao. A key's Derivation is fixed when the key is created. The numbers are stored, so new values may only be appended.
type Derivation uint8

const (
	DerivationNone Derivation = 0 // nothing is derived: the stored key encrypts the data
	// DerivationHKDF derives each key with HKDF-SHA256, using the context as the info parameter. Nonces are random.
	DerivationHKDF Derivation = 1
	// DerivationConvergent derives keys as DerivationHKDF does. The nonce is a MAC of the plaintext, so equal plaintexts give equal
	// ciphertexts.
	DerivationConvergent Derivation = 2
)

// DerivesKeys is the name that a device lists in Capability.Operations if it can use keys that have a Derivation.
const DerivesKeys = "derive-key"

// checkDerivation refuses a derived key that some node could not use, because clients may call any node.
func (c CreateKey) checkDerivation(x *execution) error {
	if err := c.checkDerivationMode(); err != nil || c.Derivation == DerivationNone {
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

func (c CreateKey) checkDerivationMode() error {
	if c.Derivation > DerivationConvergent || c.Derivation != DerivationNone && !BoundsInvocations(c.Algorithm) {
		return invalid("only AES keys can be derived or convergent")
	}
	return nil
}

// checkNoRotation allows the setting NoRotation only for an imported key, because such a key can get its next versions from outside the
// cluster.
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
