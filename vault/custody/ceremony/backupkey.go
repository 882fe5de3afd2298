package ceremony

import (
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/sha512"
	"fmt"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
)

// backupForm is how the file keys of backups are encrypted. They are kept for years, so the KEM is the strongest there is; no device
// takes part, since the key exists only where a threshold of shares came together.
type backupForm struct {
	kem    hpke.KEM
	stanza string // its type in an age file's header
	domain string // what the key and its use are bound to
}

const (
	backupStanza       = "conclave-backup"
	backupDomain       = "conclave/v1/ceremony/backup"
	hybridBackupStanza = "conclave-backup-pq"
	hybridBackupDomain = "conclave/v1/ceremony/backup-pq"
)

func backupFormOf(postQuantum bool) backupForm {
	if postQuantum {
		return backupForm{hpke.MLKEM1024P384(), hybridBackupStanza, hybridBackupDomain}
	}
	return backupForm{hpke.DHKEM(ecdh.P384()), backupStanza, backupDomain}
}

// BackupRecipient is the public half of a cluster's backup key (fsm.Master.Backup): with it every node writes backups that only a
// threshold of custodians can read. It implements age.Recipient.
type BackupRecipient []byte

// PostQuantum reports whether it is an MLKEM1024-P384 key, and not a point of P-384.
func (r BackupRecipient) PostQuantum() bool { return fsm.Master{Backup: r}.IsPostQuantum() }

// Wrap implements age.Recipient.
func (r BackupRecipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	form := backupFormOf(r.PostQuantum())
	key, err := form.kem.NewPublicKey(r)
	if err != nil {
		return nil, fmt.Errorf("%w: the backup key: %w", ErrSeal, err)
	}
	sealed, err := hpke.Seal(key, hpke.HKDFSHA384(), hpke.AES256GCM(), newFrame(form.domain), fileKey)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSeal, err)
	}
	return []*age.Stanza{{Type: form.stanza, Body: sealed}}, nil
}

// BackupIdentity opens backups of one cluster and generation of its master. It implements age.Identity.
type BackupIdentity struct {
	hsm.Redacted
	public []byte
	open   func(sealed []byte) ([]byte, error) // holds the key where fmt does not reach
}

// BackupKey derives the key pair for backups from the master secret: HKDF-SHA-384 (RFC 5869), then DeriveKeyPair (RFC 9180). Like the master's other keys it is
// of one cluster and generation.
func BackupKey(secret Secret, clusterID string, generation uint32, postQuantum bool) (*BackupIdentity, error) {
	if len(secret) != SecretSize || clusterID == "" || generation == 0 {
		return nil, fmt.Errorf("%w: a backup key needs the master secret, a cluster and a generation", ErrDeal)
	}
	form := backupFormOf(postQuantum)
	info := newFrame(form.domain).text(clusterID).number(int(generation))
	seed, err := hkdf.Key(sha512.New384, secret, nil, string(info), sha512.Size384)
	if err != nil {
		return nil, fmt.Errorf("deriving the backup key: %w", err)
	}
	defer clear(seed)
	key, err := form.kem.DeriveKeyPair(seed)
	if err != nil {
		return nil, fmt.Errorf("deriving the backup key: %w", err)
	}
	return &BackupIdentity{public: key.PublicKey().Bytes(), open: func(sealed []byte) ([]byte, error) {
		return hpke.Open(key, hpke.HKDFSHA384(), hpke.AES256GCM(), newFrame(form.domain), sealed)
	}}, nil
}

// Recipient is the public half.
func (i *BackupIdentity) Recipient() BackupRecipient { return i.public }

// Unwrap implements age.Identity.
func (i *BackupIdentity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type != backupFormOf(i.Recipient().PostQuantum()).stanza {
			continue
		}
		if key, err := i.open(s.Body); err == nil {
			return key, nil
		}
	}
	return nil, age.ErrIncorrectIdentity
}
