package ceremony

import (
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/sha512"
	"fmt"

	"filippo.io/age"

	"github.com/conclave-vault/conclave/hsm"
)

// backupSuite encrypts the file keys of backups. They are kept for years, so the curve is as strong as the one on which the master is shared; no
// device takes part, since the key exists only where a threshold of shares came together.
func backupSuite() (hpke.KEM, hpke.KDF, hpke.AEAD) {
	return hpke.DHKEM(ecdh.P384()), hpke.HKDFSHA384(), hpke.AES256GCM()
}

// backupStanza is the type of the stanza in an age file's header, and backupDomain what the key and its use are bound to.
const (
	backupStanza = "conclave-backup"
	backupDomain = "conclave/v1/ceremony/backup"
)

// BackupRecipient is the public half of a cluster's backup key, an uncompressed point of P-384 (fsm.Master.Backup): with it every node writes backups that
// only a threshold of custodians can read. It implements age.Recipient.
type BackupRecipient []byte

// Wrap implements age.Recipient.
func (r BackupRecipient) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	kem, kdf, aead := backupSuite()
	key, err := kem.NewPublicKey(r)
	if err != nil {
		return nil, fmt.Errorf("%w: the backup key: %w", ErrSeal, err)
	}
	sealed, err := hpke.Seal(key, kdf, aead, newFrame(backupDomain), fileKey)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSeal, err)
	}
	return []*age.Stanza{{Type: backupStanza, Body: sealed}}, nil
}

// BackupIdentity opens backups of one cluster and generation of its master. It implements age.Identity.
type BackupIdentity struct {
	hsm.Redacted
	public []byte
	open   func(sealed []byte) ([]byte, error) // holds the key where fmt does not reach
}

// BackupKey derives the key pair for backups from the master secret: HKDF-SHA-384 (RFC 5869), then DeriveKeyPair (RFC 9180). Like the master's other keys it is
// of one cluster and generation.
func BackupKey(secret Secret, clusterID string, generation uint32) (*BackupIdentity, error) {
	if len(secret) != SecretSize || clusterID == "" || generation == 0 {
		return nil, fmt.Errorf("%w: a backup key needs the master secret, a cluster and a generation", ErrDeal)
	}
	info := newFrame(backupDomain).text(clusterID).number(int(generation))
	seed, err := hkdf.Key(sha512.New384, secret, nil, string(info), sha512.Size384)
	if err != nil {
		return nil, fmt.Errorf("deriving the backup key: %w", err)
	}
	defer clear(seed)
	kem, kdf, aead := backupSuite()
	key, err := kem.DeriveKeyPair(seed)
	if err != nil {
		return nil, fmt.Errorf("deriving the backup key: %w", err)
	}
	return &BackupIdentity{public: key.PublicKey().Bytes(), open: func(sealed []byte) ([]byte, error) {
		return hpke.Open(key, kdf, aead, newFrame(backupDomain), sealed)
	}}, nil
}

// Recipient is the public half.
func (i *BackupIdentity) Recipient() BackupRecipient { return i.public }

// Unwrap implements age.Identity.
func (i *BackupIdentity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	for _, s := range stanzas {
		if s.Type != backupStanza {
			continue
		}
		if key, err := i.open(s.Body); err == nil {
			return key, nil
		}
	}
	return nil, age.ErrIncorrectIdentity
}
