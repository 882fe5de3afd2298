package datadir

import (
	"encoding/pem"
	"fmt"
	"path/filepath"

	"github.com/conclave-vault/conclave/cluster"
	"github.com/conclave-vault/conclave/internal/textfile"
)

// The other names in a data directory. Those that every release must find are in datadir.go.
const (
	// TokenFile is the embedded token, if the node has one.
	TokenFile = "token.keystore"
	// ClusterDir has raft's files. NotesDir lies apart from them, because it says what they must have.
	ClusterDir = "cluster"
	// HealthFile is the node's local socket: a unix socket and no port, so that only the node's own user can ask.
	HealthFile = "health.sock"
	// RestartFile has the master of a node with seal: peers, under a key that no disk has.
	RestartFile = "restart"
	// InconsistentFile exists while the node knows that the custodians' shares do not fit together.
	InconsistentFile = "inconsistent-shares.json"

	// CertificateFile has what the node shows to clients, as PEM: its own certificate, and the links from former CAs to the present one.
	// The state has it too, but a node that cannot reach the others begins with an old state.
	CertificateFile = "certificate.pem"
	// AuthorityFile has the CA certificate that clients are to trust now. Every node has it.
	AuthorityFile = "ca.crt"

	// FoundingFile has the first log entry, until it is committed.
	FoundingFile = "founding.entry"
	// PassingFile has the first node's temporary CA, until the cluster has a master.
	PassingFile = "authority.json"
	// ReissuedFile has the certificate (DER) that init --again made, until the cluster has recorded or refused it.
	ReissuedFile = "administrator.crt"

	// RequestFile has what the custodians were asked, while a new epoch is about to begin.
	RequestFile = "epoch.request"
	// EventsFile has the events of a new epoch's beginning, until the lifecycle log has them.
	EventsFile = "epoch.events"
	// GivenUpFile says why the node can never start again.
	GivenUpFile = "given-up"
	// LivedFile, in NotesDir, says when the cluster was last in use with this node.
	LivedFile = "lived"

	// BackupFile says which backup this node saved last.
	BackupFile = "backup.json"
	// BackedUpFile identifies the last backup that this node has given a client. The replicated state has no record of backups.
	BackedUpFile = "backed-up"
	// SavedSettingsFile has the lost nodes' settings after a restore, without secrets, for the nodes that join.
	SavedSettingsFile = "saved-settings.json"
	// ArchiveFile says what the archive has.
	ArchiveFile = "archive.json"
	// AlertsFile has the alerts that the receivers were told of.
	AlertsFile = "alerts.json"
	// AnnouncedFile has the same for events of misuse: their kinds and ids, and no names.
	AnnouncedFile = "announced.json"
)

// FeedFile names the file that says how far a receiver of the logs has got.
func FeedFile(kind, receiver string) string { return kind + "-" + receiver + ".json" }

// PINAttemptsFile names the file that counts the failed logins to a PKCS #11 token.
func PINAttemptsFile(token string) string { return "pin-attempts-" + token + ".json" }

// TokenPath is where the embedded token of a data directory lies; its lock file has ".lock" behind it.
func TokenPath(dir string) string { return filepath.Join(dir, TokenFile) }

// RaftPath is where raft's log lies.
func RaftPath(dir string) string { return filepath.Join(dir, ClusterDir, "raft.db") }

// RaftStorage returns a configuration that only says where raft's files are.
func RaftStorage(dir string) cluster.Config {
	return cluster.Config{DataDir: filepath.Join(dir, ClusterDir), Notes: filepath.Join(dir, NotesDir)}
}

// Locks are the files of a data directory on which a running server has a lock: the embedded token's if it has one, and the log's.
func Locks(dir string) []string {
	return []string{TokenPath(dir) + ".lock", RaftPath(dir)}
}

// ReadCertificates reads a PEM file.
func ReadCertificates(path string) ([][]byte, error) {
	text, err := textfile.Read(path, textfile.MaxPEM)
	if err != nil {
		return nil, err
	}
	var all [][]byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, block.Bytes)
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s holds no certificate; the node recreates it when it starts", path)
	}
	return all, nil
}
