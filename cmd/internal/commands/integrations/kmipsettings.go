package integrations

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-vault/conclave/cmd/internal/commands/credentials"
)

// kmipSite is what a client's settings are made of. No text in it needs escaping between quotes.
type kmipSite struct {
	name, folder, dir string
	api, kmip         []string
	files             credentials.Files
	life              time.Duration // of the certificate
}

// first is the address for a product that takes only one.
func (s kmipSite) first() (host, port string) {
	host, port, _ = net.SplitHostPort(s.kmip[0]) // it was checked
	return host, port
}

// hosts is for a product that takes several hosts, but only one port.
func (s kmipSite) hosts() (hosts, port string) {
	_, port = s.first()
	var all []string
	for _, addr := range s.kmip {
		if host, its, _ := net.SplitHostPort(addr); its == port {
			all = append(all, host)
		}
	}
	return strings.Join(all, ","), port
}

func (s kmipSite) bundle() string { return filepath.Join(s.dir, s.name+".pem") }

type kmipProduct struct {
	where    string // the settings go
	settings func(kmipSite) string
	renewed  func(kmipSite) string // a shell command that follows each renewal; nil: none
}

var kmipProducts = map[string]kmipProduct{
	appliance: {}, // its settings are typed into a form, and it has no timer
	"mysql": {where: "component_keyring_kmip.cnf of Percona Server for MySQL", settings: func(s kmipSite) string {
		host, port := s.first()
		return fmt.Sprintf(`{
  "server_addr": "%s",
  "server_port": "%s",
  "client_ca": "%s",
  "client_key": "%s",
  "server_ca": "%s"
}
`, host, port, s.files.Certificate, s.files.Key, s.files.CA)
	}},
	"mongodb": {where: "mongod.conf", settings: func(s kmipSite) string {
		hosts, port := s.hosts()
		return fmt.Sprintf(`security:
  enableEncryption: true
  kmip:
    serverName: "%s"
    port: %s
    clientCertificateFile: "%s"
    serverCAFile: "%s"
    useLegacyProtocol: true
`, hosts, port, s.bundle(), s.files.CA)
	}, renewed: func(s kmipSite) string {
		return fmt.Sprintf(`cat "%s" "%s" >"%s"`, s.files.Certificate, s.files.Key, s.bundle()) // in place, so that it keeps its owner
	}},
	"pg-tde": {where: "In PostgreSQL", settings: func(s kmipSite) string {
		host, port := s.first()
		return fmt.Sprintf(`SELECT pg_tde_add_global_key_provider_kmip(
  provider_name  => 'conclave',
  kmip_host      => '%s',
  kmip_port      => %s,
  kmip_cert_path => '%s',
  kmip_key_path  => '%s',
  kmip_ca_path   => '%s'
);
`, host, port, s.files.Certificate, s.files.Key, s.files.CA)
	}},
	"ceph": {where: "The gateway's section of ceph.conf", settings: func(s kmipSite) string {
		return fmt.Sprintf(`rgw_crypt_s3_kms_backend = kmip
rgw_crypt_kmip_addr = %s
rgw_crypt_kmip_client_cert = %s
rgw_crypt_kmip_client_key = %s
rgw_crypt_kmip_ca_path = %s
`, s.kmip[0], s.files.Certificate, s.files.Key, s.files.CA)
	}},
	"pykmip": {where: "pykmip.conf", settings: func(s kmipSite) string {
		hosts, port := s.hosts()
		return fmt.Sprintf(`[client]
host=%s
port=%s
certfile=%s
keyfile=%s
ca_certs=%s
cert_reqs=CERT_REQUIRED
ssl_version=PROTOCOL_TLS
`, hosts, port, s.files.Certificate, s.files.Key, s.files.CA)
	}},
}

func (s kmipSite) unit() string {
	return "conclave-kmip-" + strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, s.name)
}

// service renews the certificate halfway through its life, which is long before the alert.
func (s kmipSite) service(p kmipProduct) string {
	within := fmt.Sprintf("%dd", int(s.life.Hours()/48))
	if s.life < 48*time.Hour {
		within = (s.life / 2).Round(time.Second).String()
	}
	text := fmt.Sprintf(`[Service]
Type=oneshot
Environment="CONCLAVE_ADDR=%s"
Environment="CONCLAVE_CACERT=%s"
Environment="CONCLAVE_CERT=%s"
Environment="CONCLAVE_KEY=%s"
ExecStart=conclave client-cert renew --if-within %s
`, strings.Join(s.api, ","), s.files.CA, s.files.Certificate, s.files.Key, within)
	if p.renewed != nil {
		text += "ExecStartPost=/bin/sh -c '" + p.renewed(s) + "'\n"
	}
	return text
}

func (kmipSite) timer() string {
	return `[Timer]
OnCalendar=daily
RandomizedDelaySec=1h
Persistent=true

[Install]
WantedBy=timers.target
`
}
