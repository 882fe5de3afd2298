package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestHostCertificatesAreChecked(t *testing.T) {
	good := HostCertificate{Host: "xks.example.com", Cert: "c", Key: "k"}
	for says, second := range map[string]HostCertificate{
		"<nil>":                               {Host: "kms.example.com", Cert: "c", Key: "k"},
		"listed twice":                        {Host: "XKS.example.com", Cert: "c", Key: "k"},
		`"*.example.com"; give a DNS name`:    {Host: "*.example.com", Cert: "c", Key: "k"},
		`"192.0.2.1"; give a DNS name`:        {Host: "192.0.2.1", Cert: "c", Key: "k"},
		"host_certificates[1].key is missing": {Host: "kms.example.com", Cert: "c"},
	} {
		if got := fmt.Sprint(hostCertificates([]HostCertificate{good, second})); !strings.Contains(got, says) {
			t.Errorf("%+v: %s", second, got)
		}
	}
}
