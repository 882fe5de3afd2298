package fsm

import "strings"

// Tang marks a key as one of the two keys with which a machine unlocks its disks over the Tang protocol. Only the list of networks can be
// changed later. The protocol has no login, and any client in those networks can have the key multiply any curve point. A Tang key is
// therefore used for nothing else.
type Tang struct {
	// Networks lists, in CIDR notation, the networks from which requests are answered. Replicas do not parse these strings, because the
	// result could depend on their Go version: see CreateToken.check.
	Networks []string `cbor:"1,keyasint,omitempty"`
}

// These constants form the names of a machine's two Tang keys. The exchange key is named TangKeys + MACHINE. The key that signs the Tang
// advertisement is named TangKeys + MACHINE + TangSigner.
const (
	TangKeys   = "tang/"
	TangSigner = "/advertisement"
)

const (
	tangExchangeAlgorithm, tangSignerAlgorithm = "ecdh-p256", "ecdsa-p256"
	// maxTangNetworks limits the networks of one key, because every Tang request searches the list.
	maxTangNetworks = 16
)

// ServesTang reports whether the action is one of the two operations that Tang clients call.
func (a Action) ServesTang() bool { return a == OpTangRecover || a == OpTangAdvertise }

// checkTang validates a new Tang key. The key must have the name, algorithm and networks that let a client reach it. It must be neither
// imported nor exportable, so that no copy of it can exist.
func (c CreateKey) checkTang(from origin) error {
	if c.Tang == nil {
		return nil
	}
	machine, inFolder := strings.CutPrefix(string(c.Name), TangKeys)
	machine, signs := strings.CutSuffix(machine, TangSigner)
	algorithm := tangExchangeAlgorithm
	if signs {
		algorithm = tangSignerAlgorithm
	}
	switch {
	case !inFolder || strings.Contains(machine, "/") || c.Algorithm != algorithm || c.Issues != "":
		return invalid("a machine's Tang keys are %sMACHINE (%s) and %[1]sMACHINE%[3]s (%[4]s), and MACHINE has no slash: "+
			"create them with conclave tang create", TangKeys, tangExchangeAlgorithm, TangSigner, tangSignerAlgorithm)
	case from.elsewhere() || c.Material.Exportable:
		return invalid("a Tang key cannot be imported or exportable, because a copy would unlock the machine without a log record")
	}
	return c.Tang.check()
}

func (t *Tang) check() error {
	if n := len(t.Networks); n == 0 || n > maxTangNetworks {
		return invalid("a Tang key answers 1 to %d networks; this one names %d", maxTangNetworks, n)
	}
	for _, network := range t.Networks {
		if err := validText("a network", network, maxShort); err != nil {
			return err
		}
	}
	return nil
}

// detail returns the networks as the lifecycle log shows them, or "" if t is nil.
func (t *Tang) detail() string {
	if t == nil {
		return ""
	}
	return " tang=" + strings.Join(t.Networks, ",")
}
