package savedsettings

// class says what a backup and a restore do with a setting.
type class int

const (
	// secret: the value may contain a secret, so a backup records only that it was set. A setting without a row is treated this way.
	secret class = iota
	// perMachine: every machine has its own value, so it is neither saved nor compared.
	perMachine
	// shown: a difference is named, and left to the operator. The value depends on the site, or would let a drill reach production.
	shown
	// restored: a difference is named, and the value is added to the new node's file on request.
	restored
)

// classes has a row for every setting. docs/operations/backup.md summarises it.
var classes = map[string]class{
	"node":              perMachine,
	"data_dir":          perMachine,
	"api.bind":          perMachine,
	"cluster.bind":      perMachine,
	"cluster.advertise": perMachine,
	"gossip.advertise":  perMachine,
	"peers":             perMachine,
	"join.token_file":   perMachine,
	"hsm.pin_retry":     perMachine,

	"seal":                   restored,
	"api.names":              restored,
	"kmip.bind":              restored,
	"tang.bind":              restored,
	"allow_tls12":            restored,
	"client_memory_mib":      restored,
	"hsm.cache_keys":         restored,
	"log.level":              restored,
	"log.format":             restored,
	"snapshot.threshold":     restored,
	"snapshot.trailing_logs": restored,
	"snapshot.interval":      restored,
	"snapshot.erase_every":   restored,
	"usage_log.max_mib":      restored,

	"datacenter":     shown,
	"prefer_leader":  shown,
	"witness":        shown,
	"network":        shown,
	"capacity":       shown,
	"api.advertise":  shown, // it is in the node's certificate, so clients may rely on it
	"tang.advertise": shown,
	"gossip.bind":    shown,

	// The new node's token exists before the custodians open the backup.
	"hsm.type":                   shown,
	"hsm.fips":                   shown,
	"hsm.pin.file":               shown,
	"hsm.pin.fd":                 shown,
	"hsm.pin.prompt":             shown,
	"hsm.pkcs11.module":          shown,
	"hsm.pkcs11.token":           shown,
	"hsm.pkcs11.serial":          shown,
	"hsm.pkcs11.sessions":        shown,
	"hsm.pkcs11.environment":     secret,
	"hsm.soft.argon2.passes":     shown,
	"hsm.soft.argon2.memory_kib": shown,
	"hsm.soft.argon2.threads":    shown,

	"hsm.soft.sealed_by.tpm":                shown,
	"hsm.soft.sealed_by.pkcs11.module":      shown,
	"hsm.soft.sealed_by.pkcs11.token":       shown,
	"hsm.soft.sealed_by.pkcs11.serial":      shown,
	"hsm.soft.sealed_by.pkcs11.key":         shown,
	"hsm.soft.sealed_by.pkcs11.pin_file":    shown,
	"hsm.soft.sealed_by.pkcs11.environment": secret,
	"hsm.soft.sealed_by.pkcs11.parameters":  secret,
	"hsm.soft.previously_sealed_by":         perMachine,

	// Schedules stay with their destinations: keep_events must not shorten the log for an archive on the node's own disk.
	"backup.directory":    shown,
	"backup.command":      secret,
	"backup.every":        shown,
	"backup.keep":         shown,
	"archive.directory":   shown,
	"archive.write":       secret,
	"archive.read":        secret,
	"archive.every":       shown,
	"archive.keep":        shown,
	"archive.keep_events": shown,

	// Any part of a URL can be a credential. The name of a secret's file counts too, because people paste the secret there by mistake.
	"host_certificates.host": shown,
	"host_certificates.cert": shown,
	"host_certificates.key":  secret,
	"traces.endpoint":        secret,
	"traces.ca_file":         shown,
	"traces.sample":          shown,
	"syslog.name":            shown,
	"syslog.address":         shown,
	"syslog.ca":              shown,
	"syslog.server_name":     shown,
	"syslog.cert":            shown,
	"syslog.key":             secret,
	"syslog.uses":            shown,
	"syslog.min_severity":    shown,
	"syslog.settle":          shown,
	"webhooks.name":          shown,
	"webhooks.url":           secret,
	"webhooks.url_file":      secret,
	"webhooks.format":        shown,
	"webhooks.token_file":    secret,
	"webhooks.proxy":         shown, // it can have only a host and a port
	"webhooks.proxy_file":    secret,
	"webhooks.ca":            shown,
	"webhooks.cert":          shown,
	"webhooks.key":           secret,
	"webhooks.uses":          shown,
	"webhooks.min_severity":  shown,
	"files.name":             shown,
	"files.directory":        shown,
	"files.format":           shown,
	"files.max_mib":          shown,
	"files.keep":             shown,
	"files.uses":             shown,
	"files.min_severity":     shown,
}
