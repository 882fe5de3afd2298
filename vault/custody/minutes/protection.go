package minutes

import "github.com/conclave-vault/conclave/hsm/protection"

// Protection returns the machine's protection level, which is part of the signed model name.
func (m Machine) Protection() protection.Level { return protection.Of(m.HSM) }
