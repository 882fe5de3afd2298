package alert

import (
	"fmt"
	"strings"
)

// kmipClientsEnding names the clients, and then as many of their machines as receivers would get.
func kmipClientsEnding(f Facts) string {
	const more = "; conclave report calendar has the rest"
	ending := f.State.ExpiringObjectClients(f.Now, f.Now.Add(kmipClientWithin))
	if len(ending) == 0 {
		return ""
	}
	var parts []string
	separator := ": "
	for _, who := range ending {
		parts = append(parts, separator+string(who))
		separator = ", "
	}
	for _, c := range f.State.CertificatesInUse(f.Now.Add(kmipClientWithin)) {
		parts = append(parts, fmt.Sprintf("; %s of %s is still used from %s", c.Serial, c.Name, strings.Join(c.Addresses, ", ")))
	}
	text := count(len(ending), "KMIP client has", "KMIP clients have", "a certificate that expires within 30 days, or has expired")
	for _, part := range parts {
		if len(text)+len(part)+len(more) > maxWhatBytes {
			return text + more
		}
		text += part
	}
	return text
}
