package move_test

import (
	"cmp"
	"context"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/vault/sdk/helper/keysutil"
	"github.com/hashicorp/vault/sdk/logical"
)

// library serves the routes of the transit engine that these tests use. Vault's key library does all cryptography, and keeps the versions.
type library struct {
	mu     sync.Mutex
	id     string
	mounts map[string]*engine
}

type engine struct {
	storage logical.InmemStorage
	manager *keysutil.LockManager
}

var errAbsent = errors.New("absent")

func newLibrary() *library { return &library{id: rand.Text(), mounts: map[string]*engine{}} }

func (l *library) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var in fields
	_ = json.NewDecoder(r.Body).Decode(&in) // many requests have no body
	path := strings.TrimPrefix(r.URL.Path, "/v1/")
	mount, below, _ := strings.Cut(path, "/")
	status, reply := http.StatusOK, fields{}
	switch name, enables := strings.CutPrefix(path, "sys/mounts/"); {
	case path == "sys/health":
		reply = fields{"version": "1.21.0", "cluster_id": l.id, "initialized": true}
	case r.Header.Get("X-Vault-Token") != rootToken:
		status, reply = http.StatusForbidden, fields{"errors": []string{"permission denied"}}
	case enables:
		manager, _ := keysutil.NewLockManager(true, 0) // only a negative size fails
		l.mounts[name] = &engine{manager: manager}
	case l.mounts[mount] == nil:
		status, reply = http.StatusNotFound, fields{"errors": []string{"no handler for route " + path}}
	default:
		data, err := l.mounts[mount].serve(r.Context(), r.Method, strings.Split(below, "/"), in)
		if reply = (fields{"data": data}); errors.Is(err, errAbsent) {
			status, reply = http.StatusNotFound, fields{"errors": []string{}}
		} else if err != nil {
			status, reply = http.StatusBadRequest, fields{"errors": []string{err.Error()}}
		}
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(reply) // the client may have been killed
}

func (e *engine) request(name string, in fields) keysutil.PolicyRequest {
	req := keysutil.PolicyRequest{
		Storage: &e.storage, Name: name, KeySize: in.number("key_size"),
		Derived: in["derived"] == true, Convergent: in["convergent_encryption"] == true, Exportable: in["exportable"] == true,
	}
	for kind := range keysutil.KeyType(32) {
		if kind.String() == cmp.Or(in.text("type"), "aes256-gcm96") {
			req.KeyType = kind
		}
	}
	return req
}

func (e *engine) key(ctx context.Context, req keysutil.PolicyRequest) (*keysutil.Policy, error) {
	p, _, err := e.manager.GetPolicy(context.WithoutCancel(ctx), req, rand.Reader)
	if p == nil && err == nil {
		err = errAbsent
	}
	return p, err
}

func (e *engine) serve(ctx context.Context, method string, path []string, in fields) (fields, error) {
	switch route := path[0]; {
	case route == "keys" && len(path) == 1:
		names, err := e.storage.List(ctx, "policy/")
		if len(names) == 0 {
			return nil, errAbsent
		}
		return fields{"keys": names}, err
	case route == "restore":
		_, err := e.manager.RestorePolicy(ctx, &e.storage, "", in.text("backup"), false)
		return nil, err
	case route == "export" || route == "byok-export":
		return e.export(ctx, route, path[1], path[2], path[3])
	case route == "keys":
		return e.manage(ctx, method+" "+strings.Join(path[2:], "/"), e.request(path[1], in), in)
	}
	p, err := e.key(ctx, e.request(path[1], nil))
	if err != nil {
		return nil, err
	}
	if in["batch_input"] == nil {
		return use(p, path[0], in)
	}
	var results []fields
	for _, item := range in.list("batch_input") {
		maps.Copy(in, item)
		result, err := use(p, path[0], in)
		if err != nil {
			return nil, err
		}
		results = append(results, result)
	}
	return fields{"batch_results": results}, nil
}

func (e *engine) manage(ctx context.Context, operation string, req keysutil.PolicyRequest, in fields) (fields, error) {
	req.Upsert = operation == "POST "
	p, err := e.key(ctx, req)
	switch {
	case operation == "POST import" && p == nil:
		return nil, e.manager.ImportPolicy(ctx, req, []byte(in.text("public_key")), rand.Reader)
	case err != nil:
		return nil, err
	case operation == "DELETE ":
		return nil, e.manager.DeletePolicy(ctx, &e.storage, req.Name)
	case operation == "POST rotate":
		err = p.Rotate(ctx, &e.storage, rand.Reader)
	case operation == "POST trim":
		p.MinAvailableVersion = in.number("min_available_version")
		err = p.Persist(ctx, &e.storage)
	case operation == "POST config":
		p.Exportable = p.Exportable || req.Exportable
		p.DeletionAllowed = p.DeletionAllowed || in["deletion_allowed"] == true
		p.MinDecryptionVersion = cmp.Or(in.number("min_decryption_version"), p.MinDecryptionVersion)
		p.MinEncryptionVersion = cmp.Or(in.number("min_encryption_version"), p.MinEncryptionVersion)
		if in["auto_rotate_period"] != nil {
			p.AutoRotatePeriod = time.Duration(in.number("auto_rotate_period")) * time.Second
		}
		err = p.Persist(ctx, &e.storage)
	}
	return describe(p), err
}

func describe(p *keysutil.Policy) fields {
	versions := fields{}
	for number, v := range p.Keys {
		public := v.RSAPublicKey
		if v.RSAKey != nil {
			public = &v.RSAKey.PublicKey
		}
		if versions[number] = v.DeprecatedCreationTime; public != nil {
			der, _ := x509.MarshalPKIXPublicKey(public) // it cannot fail for this type
			versions[number] = fields{"public_key": string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))}
		} else if v.FormattedPublicKey != "" {
			versions[number] = fields{"public_key": v.FormattedPublicKey}
		}
	}
	return fields{
		"type": p.Type.String(), "key_size": p.KeySize, "keys": versions, "latest_version": p.LatestVersion,
		"min_available_version": p.MinAvailableVersion, "min_decryption_version": p.MinDecryptionVersion,
		"min_encryption_version": p.MinEncryptionVersion, "exportable": p.Exportable, "imported_key": p.Imported,
		"deletion_allowed": p.DeletionAllowed, "auto_rotate_period": int(p.AutoRotatePeriod.Seconds()),
		"derived": p.Derived, "kdf": []string{"hmac-sha256-counter", "hkdf_sha256"}[p.KDF],
		"convergent_encryption": p.ConvergentEncryption, "convergent_encryption_version": p.ConvergentVersion,
	}
}

func (e *engine) export(ctx context.Context, route, to, name, version string) (fields, error) {
	p, err := e.key(ctx, e.request(name, nil))
	if err != nil {
		return nil, err
	}
	entry, has := p.Keys[version]
	if !has || !p.Exportable {
		return nil, errors.New("key is not exportable, or lacks the version")
	}
	if route == "export" {
		number, _ := strconv.Atoi(version) // the key has this version
		secret, err := p.HMACKey(number)
		return fields{"keys": fields{version: secret}}, err
	}
	recipient, err := e.key(ctx, e.request(to, nil))
	if err != nil {
		return nil, err
	}
	var material any = entry.Key // WrapKey takes each type of key
	if block, _ := pem.Decode([]byte(entry.FormattedPublicKey)); entry.EC_D != nil {
		public, _ := x509.ParsePKIXPublicKey(block.Bytes) // the library wrote it
		curve := public.(*ecdsa.PublicKey).Curve
		if material, err = ecdsa.ParseRawPrivateKey(curve, entry.EC_D.FillBytes(make([]byte, (curve.Params().BitSize+7)/8))); err != nil {
			return nil, err
		}
	} else if entry.RSAKey != nil {
		material = entry.RSAKey
	} else if p.Type == keysutil.KeyType_ED25519 {
		material = ed25519.PrivateKey(entry.Key)
	}
	wrapped, err := recipient.WrapKey(0, material, p.Type, sha256.New())
	return fields{"keys": fields{version: wrapped}}, err
}

func use(p *keysutil.Policy, operation string, in fields) (fields, error) {
	version, context, input := cmp.Or(in.number("key_version"), p.LatestVersion), in.bytes("context"), in.bytes("input")
	parameter := cmp.Or(map[string]string{"hmac": "algorithm"}[operation], "hash_algorithm") // as in OpenBao
	hash := keysutil.HashTypeMap[cmp.Or(in.text(parameter), "sha2-256")]
	mac := func(version int) (string, error) {
		secret, err := p.HMACKey(version)
		h := hmac.New(keysutil.HashFuncMap[hash], secret)
		h.Write(in.bytes("input"))
		return fmt.Sprintf("vault:v%d:%s", version, base64.StdEncoding.EncodeToString(h.Sum(nil))), err
	}
	if p.Type.HashSignatureInput() {
		h := keysutil.HashFuncMap[hash]()
		h.Write(input)
		input = h.Sum(nil)
	}
	options := &keysutil.SigningOptions{
		HashAlgorithm: hash, SigAlgorithm: in.text("signature_algorithm"), Marshaling: keysutil.MarshalingTypeASN1,
	}
	switch {
	case slices.Contains([]string{"encrypt", "sign", "hmac"}, operation) && version < p.MinEncryptionVersion:
		return nil, errors.New("the version is below the minimum encryption key version")
	case operation == "encrypt":
		ciphertext, err := p.Encrypt(version, context, nil, in.text("plaintext"))
		return fields{"ciphertext": ciphertext}, err
	case operation == "decrypt":
		plaintext, err := p.Decrypt(context, nil, in.text("ciphertext"))
		return fields{"plaintext": plaintext}, err
	case operation == "hmac":
		made, err := mac(version)
		return fields{"hmac": made}, err
	case operation == "sign":
		signed, err := p.SignWithOptions(version, nil, input, options)
		if err != nil {
			return nil, err
		}
		return fields{"signature": signed.Signature}, nil
	case in["hmac"] != nil:
		_, errVersion := fmt.Sscanf(in.text("hmac"), "vault:v%d:", &version)
		made, err := mac(version)
		return fields{"valid": made == in.text("hmac")}, errors.Join(errVersion, err)
	}
	valid, err := p.VerifySignatureWithOptions(nil, input, in.text("signature"), options)
	return fields{"valid": valid}, err
}
