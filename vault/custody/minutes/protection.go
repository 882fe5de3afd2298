package minutes

import "github.com/conclave-vault/conclave/hsm/protection"

// Protection returns how well the machine protects keys. The level is read from the HSM's model name, which is signed.
func (m Machine) Protection() protection.Level { return protection.Of(m.HSM) }
