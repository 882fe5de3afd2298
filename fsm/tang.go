package fsm

import "strings"

// Tang marks one of the two keys with which a machine unlocks its disks. Only its networks can change. The protocol has no
// login, and anyone in the networks can have the key multiply any point, so such a key is used for nothing else.
type Tang struct {
	// Networks lists the networks whose requests are answered, in CIDR notation. Replicas do not parse them: see CreateToken.check.
	Networks []string `cbor:"1,keyasint,omitempty"`
}

// The exchange key of a machine is named TangKeys + MACHINE. The key that signs its advertisement has the same name followed by TangSigner.
const (
	TangKeys   = "tang/"
	TangSigner = "/advertisement"
)

const (
	tangExchangeAlgorithm, tangSignerAlgorithm = "ecdh-p256", "ecdsa-p256"
	maxTangNetworks                            = 16 // every request looks through them
)

// ServesTang reports whether a node performs the action for a client of Tang.
func (a Action) ServesTang() bool { return a == OpTangRecover || a == OpTangAdvertise }

// checkTang refuses a Tang key that no client could reach, or of which somebody could have a copy.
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
