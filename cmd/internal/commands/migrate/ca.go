package migrate

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/google/uuid"

	"github.com/conclave-vault/conclave/cmd/internal/node/config"
	"github.com/conclave-vault/conclave/cmd/internal/node/token"
	"github.com/conclave-vault/conclave/cmd/internal/recovery/legacy"
	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/keywrap"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/identity/pki"
)

// formerCA is the CA by which clients know the former nodes. It becomes the new cluster's, so clients keep their ca.crt. It cannot vouch
// for a new CA instead, because its certificate allows no intermediate.
type formerCA struct {
	hsm.Redacted
	cluster     string
	certificate []byte // DER
	key         []byte // PKCS #8, DER; nil with --new-ca
}

func (ca *formerCA) wipe() { clear(ca.key) }

// openCA gets the CA's key from the former node's token.
func (s *source) openCA(former *legacy.Node) (ca *formerCA, err error) {
	ca = &formerCA{cluster: former.Inheritance.ClusterID, certificate: former.Inheritance.NodeCA}
	if s.newCA {
		return ca, nil
	}
	err = withToken(s.cfg, func(t hsm.Token) (err error) {
		ca.key, err = former.NodeCAKey(t.Exchange())
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("the former node's token, which has the key of the cluster's CA: %w. "+
			"To migrate without it, add --new-ca; every client then needs a new ca.crt", err)
	}
	return ca, nil
}

// withToken opens the former node's token. It opens a copy of an embedded one, because opening writes to its directory.
func withToken(cfg config.Config, use func(hsm.Token) error) (err error) {
	if cfg.HSM.Type == config.SoftType {
		sealed, err := os.ReadFile(filepath.Join(cfg.DataDir, token.SoftFile))
		if err != nil {
			return err
		}
		if cfg.DataDir, err = os.MkdirTemp("", "conclave-migrate-"); err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(cfg.DataDir) }()
		if err := os.WriteFile(filepath.Join(cfg.DataDir, token.SoftFile), sealed, 0o600); err != nil {
			return err
		}
	}
	t, err := token.OpenForeign(cfg)
	if err != nil {
		return err
	}
	return errors.Join(use(t), t.Close())
}

// commands import the CA's key, put the CA in force, and give the new node its certificate. Without the key there are none, and the
// cluster makes a new CA when it is first unsealed.
func (ca *formerCA) commands(ctx context.Context, master *hsm.Master, self fsm.Node) ([]fsm.Command, error) {
	if ca.key == nil {
		return nil, nil
	}
	certificate, err := x509.ParseCertificate(ca.certificate)
	if err != nil {
		return nil, fmt.Errorf("the cluster's CA: %w", err)
	}
	key, err := x509.ParsePKCS8PrivateKey(ca.key)
	signer, signs := key.(crypto.Signer)
	if err != nil || !signs { // the cause may quote the key
		return nil, errors.New("the key of the cluster's CA cannot be read")
	}
	shown, err := members.Certify(&pki.Authority{Certificate: certificate, Key: signer}, ca.cluster, self, time.Now())
	if err != nil {
		return nil, err
	}
	id := uuid.NewString()
	var w hsm.WrappedKey
	err = token.WithTemporary(func(t token.Embedded) (err error) { // not every device can import
		w, err = wrap(ctx, t, master, hsm.Binding{ClusterID: ca.cluster, KeyID: id, Version: 1, Algorithm: hsm.ECDSAP256}, ca.key)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("wrapping the key of the cluster's CA: %w", err)
	}
	name := fsm.KeyName(fsm.AuthorityKeys + id)
	return []fsm.Command{
		fsm.ImportKey{ImportKey: string(self.ID) + "/" + uuid.NewString(), Key: fsm.CreateKey{
			ID: fsm.KeyID(id), Name: name, Algorithm: string(w.Binding.Algorithm),
			Material: fsm.Material{Generation: w.Binding.Generation, PublicKey: w.Binding.PublicKey, Blob: w.Blob, MAC: w.MAC},
		}},
		fsm.ReplaceAuthority{Key: name, Certificate: ca.certificate, Reason: "the CA of release f15aee9 is kept"},
		fsm.CertifyNode{Node: self.ID, Certificate: shown.Raw},
	}, nil
}

// wrap wraps a private key under the master.
func wrap(ctx context.Context, t token.Embedded, master *hsm.Master, b hsm.Binding, key []byte) (w hsm.WrappedKey, err error) {
	if err := t.ImportMaster(ctx, master, nil); err != nil {
		return w, err
	}
	importKey, err := t.NewImportKey(ctx, hsm.FormECDH)
	if err != nil {
		return w, err
	}
	defer importKey.Destroy()
	public, err := x509.ParsePKIXPublicKey(importKey.PublicKey())
	if err != nil {
		return w, err
	}
	to, err := public.(*ecdsa.PublicKey).ECDH() // as FormECDH promises
	if err != nil {
		return w, err
	}
	wrapped, err := keywrap.WrapECDH(to, key)
	if err != nil {
		return w, err
	}
	return importKey.Import(ctx, b, wrapped)
}
