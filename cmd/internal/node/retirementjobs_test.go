package node

import (
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/kind"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/objects"
	"github.com/conclave-vault/conclave/vault/tang/tangkey"
)

// job is one thing that an application does with one key whenever it runs.
type job struct {
	app     *application
	key     *ownedKey
	use     *keyUse
	version uint32 // that it names, or that made its data; 0: whichever is current
	data    []byte // the ciphertext, signature, MAC or thumbprint that it keeps

	nextRun, runsLeft int
	lastRun           time.Time
	lastVersion       uint32
}

func (j *job) stoppedBy(e lossEvent) bool { return slices.Contains(j.use.stoppedBy, e) }

// caller is the name by which an answer must know the job.
func (j *job) caller() string {
	if strings.HasPrefix(j.key.kind, "tang") {
		return "the machine at " + j.app.address
	}
	return j.app.name
}

// versionFor returns the version that the job's next call needs.
func (c *company) versionFor(j *job) uint32 {
	return cmp.Or(j.version, uint32(c.record(j.key).Primary))
}

func (c *company) startJobs() {
	active := c.activeKeys()
	for range 6 {
		k := oneOf(c.random, active)
		c.startJob(k, oneOf(c.random, k.uses))
	}
}

// startJob makes a job's first call. Until then nobody can know of it: stored ciphertexts cannot be seen.
func (c *company) startJob(k *ownedKey, use *keyUse) {
	j := &job{app: oneOf(c.random, c.applications), key: k, use: use, runsLeft: 3 + c.random.IntN(8)}
	if j.stoppedBy(exportEnd) && c.record(k).NeverExportable {
		return
	}
	if use.reads != nil {
		writer := &job{app: oneOf(c.random, c.applications), key: k, use: use.reads}
		c.must(c.call(writer))
		j.version, j.data = writer.lastVersion, writer.data
	} else if use.mayPin && c.random.IntN(2) == 0 {
		j.version = c.versionFor(j)
	}
	c.must(c.call(j))
	c.jobs = append(c.jobs, j)
}

// runJobs runs those that are due. A job ends when it is refused.
func (c *company) runJobs() {
	c.jobs = slices.DeleteFunc(c.jobs, func(j *job) bool {
		if j.nextRun > c.today {
			return false
		}
		err := c.call(j)
		if err != nil {
			c.model.refused(j, keyVersion{j.key.name, c.versionFor(j)}, err)
		}
		return err != nil || j.runsLeft == 0
	})
}

func (c *company) call(j *job) error {
	version, err := j.use.call(c, j)
	if err != nil {
		return fmt.Errorf("%s with %s: %w", j.use.name, j.key.name, err)
	}
	if !j.use.offline {
		c.model.used(keyVersion{j.key.name, version}, j.caller())
	}
	j.lastRun, j.lastVersion, j.nextRun, j.runsLeft = time.Now(), version, c.today+j.app.every, j.runsLeft-1
	return nil
}

// keyUse is an operation, with the model's own idea of what stops it.
type keyUse struct {
	name      string
	stoppedBy []lossEvent
	reads     *keyUse // makes the data that it needs
	mayPin    bool    // a caller can name a version, and so lag behind rotations
	offline   bool    // it calls no node
	call      func(*company, *job) (version uint32, err error)
}

var (
	stopWriters   = []lossEvent{deactivation}
	stopReaders   = []lossEvent{recipientEnd, destructionOrder}
	stopVerifiers = []lossEvent{destruction}

	jobMessage = []byte("a message of exactly 32 letters.")
	jobContext = map[string]string{"context": "dGVuYW50"}
)

// bareVersion is the version that a decryption must name. Only an ordinary key's ciphertext has it in a header.
func (j *job) bareVersion() uint32 {
	if j.key.kind == "ordinary" {
		return 0
	}
	return j.version
}

func verifiedBy(r *vaultpb.VerifyReply, err error) (uint32, error) {
	if err == nil && !r.GetValid() {
		err = errors.New("it does not verify")
	}
	return r.GetVersion(), err
}

var (
	useEncrypt = &keyUse{name: "encrypt", stoppedBy: stopWriters, mayPin: true, call: func(c *company, j *job) (uint32, error) {
		q := &vaultpb.EncryptRequest{Name: j.key.name, Version: j.version, Plaintext: jobMessage, Context: jobContext}
		r, err := c.connect(j.app).Encrypt(c.ctx(), q)
		j.data = r.GetCiphertext()
		return r.GetVersion(), err
	}}
	useDecrypt = &keyUse{name: "decrypt", stoppedBy: stopReaders, reads: useEncrypt, call: func(c *company, j *job) (uint32, error) {
		q := &vaultpb.DecryptRequest{Name: j.key.name, Version: j.bareVersion(), Ciphertext: j.data, Context: jobContext}
		r, err := c.connect(j.app).Decrypt(c.ctx(), q)
		return r.GetVersion(), err
	}}
	// This caller moves its data to the current version if that is active, and otherwise only reads it.
	useRewrap = &keyUse{name: "rewrap", stoppedBy: stopReaders, reads: useEncrypt, call: func(c *company, j *job) (uint32, error) {
		q := &vaultpb.RewrapRequest{Name: j.key.name, Version: j.bareVersion(), Ciphertext: j.data, Context: jobContext}
		r, err := c.connect(j.app).Rewrap(c.ctx(), q)
		if kind.Of(err) == kind.KeyState {
			return useDecrypt.call(c, j)
		} else if err == nil {
			c.model.used(keyVersion{j.key.name, r.GetFromVersion()}, j.caller())
			j.version, j.data = r.GetVersion(), r.GetCiphertext()
		}
		return r.GetVersion(), err
	}}
	useExport = &keyUse{name: "export", stoppedBy: []lossEvent{exportEnd, recipientEnd, destructionOrder}, mayPin: true,
		call: func(c *company, j *job) (uint32, error) {
			q := &vaultpb.ExportKeyRequest{Name: j.key.name, Version: j.version, Recipient: c.newPublicKey()}
			r, err := c.connect(j.app).ExportKey(c.ctx(), q)
			return r.GetVersion(), err
		}}
	useSign = &keyUse{name: "sign", stoppedBy: stopWriters, mayPin: true, call: func(c *company, j *job) (uint32, error) {
		r, err := c.connect(j.app).Sign(c.ctx(), &vaultpb.SignRequest{Name: j.key.name, Version: j.version, Data: jobMessage, Prehashed: true})
		j.data = r.GetSignature()
		return r.GetVersion(), err
	}}
	useVerify = &keyUse{name: "verify", stoppedBy: stopVerifiers, reads: useSign, call: func(c *company, j *job) (uint32, error) {
		q := &vaultpb.VerifyRequest{Name: j.key.name, Data: jobMessage, Prehashed: true, Signature: j.data}
		return verifiedBy(c.connect(j.app).Verify(c.ctx(), q))
	}}
	partnerSigns = &keyUse{name: "sign elsewhere", offline: true, call: func(c *company, j *job) (_ uint32, err error) {
		key, _ := c.keys.Load(fsm.Fingerprint(sha256.Sum256(c.record(j.key).PrimaryVersion().PublicKey)))
		j.data, err = key.(crypto.Signer).Sign(rand.Reader, jobMessage, crypto.SHA256)
		return c.versionFor(j), err
	}}
	useVerifyPartner = &keyUse{name: "verify", stoppedBy: []lossEvent{destructionOrder}, reads: partnerSigns, call: useVerify.call}

	useMAC = &keyUse{name: "compute a MAC", stoppedBy: stopWriters, mayPin: true, call: func(c *company, j *job) (uint32, error) {
		r, err := c.connect(j.app).Mac(c.ctx(), &vaultpb.MacRequest{Name: j.key.name, Version: j.version, Data: jobMessage})
		j.data = r.GetMac()
		return r.GetVersion(), err
	}}
	// It names no version, so the node tries the newer ones first.
	useVerifyMAC = &keyUse{name: "verify a MAC", stoppedBy: stopReaders, reads: useMAC, call: func(c *company, j *job) (uint32, error) {
		return verifiedBy(c.connect(j.app).VerifyMac(c.ctx(), &vaultpb.VerifyMacRequest{Name: j.key.name, Data: jobMessage, Mac: j.data}))
	}}
	useEncapsulate = &keyUse{name: "encapsulate", stoppedBy: stopWriters, mayPin: true, call: func(c *company, j *job) (uint32, error) {
		r, err := c.connect(j.app).Encapsulate(c.ctx(), &vaultpb.EncapsulateRequest{Name: j.key.name, Version: j.version})
		j.data = r.GetCiphertext()
		return r.GetVersion(), err
	}}
	useDecapsulate = &keyUse{name: "decapsulate", stoppedBy: stopReaders, reads: useEncapsulate,
		call: func(c *company, j *job) (uint32, error) {
			r, err := c.connect(j.app).Decapsulate(c.ctx(), &vaultpb.DecapsulateRequest{Name: j.key.name, Version: j.version, Ciphertext: j.data})
			return r.GetVersion(), err
		}}
	useX509 = &keyUse{name: "issue", stoppedBy: stopWriters, call: func(c *company, j *job) (uint32, error) {
		csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: c.certificateRequest()})
		q := &vaultpb.IssueX509Request{Name: j.key.name, Template: "t", Csr: string(csr), Names: []string{"dns:www.example.com"}}
		r, err := c.connect(j.app).IssueX509(c.ctx(), q)
		return r.GetIssued().GetVersion(), err
	}}
	useSSH = &keyUse{name: "issue", stoppedBy: stopWriters, call: func(c *company, j *job) (uint32, error) {
		public, err := ssh.NewPublicKey(c.newKey().Public())
		c.must(err)
		q := &vaultpb.IssueSSHRequest{Name: j.key.name, Template: "t", PublicKey: string(ssh.MarshalAuthorizedKey(public))}
		r, err := c.connect(j.app).IssueSSH(c.ctx(), q)
		return r.GetIssued().GetVersion(), err
	}}
	useJWT = &keyUse{name: "issue", stoppedBy: stopWriters, call: func(c *company, j *job) (uint32, error) {
		r, err := c.connect(j.app).IssueJWT(c.ctx(), &vaultpb.IssueJWTRequest{Name: j.key.name, Template: "t"})
		return r.GetVersion(), err
	}}
	usePay = &keyUse{name: "pay", stoppedBy: stopWriters, call: func(c *company, j *job) (uint32, error) {
		c.transfers++
		tx := fmt.Sprintf(`{"chainId":1,"nonce":%d,"gas":21000,"gasPrice":1,"to":"0x%s","value":"1"}`, c.transfers, strings.Repeat("1", 40))
		_, err := c.connect(j.app).SignTransaction(c.ctx(), &vaultpb.SignTransactionRequest{Name: j.key.name, Transaction: tx})
		return 1, err
	}}
	useFetch = &keyUse{name: "fetch", stoppedBy: stopReaders, call: func(c *company, j *job) (uint32, error) {
		_, err := c.connect(j.app).FetchObject(c.ctx(), &vaultpb.ObjectRequest{Key: j.key.name})
		return 1, err
	}}
	bindDisk = &keyUse{name: "bind", offline: true, call: func(c *company, j *job) (uint32, error) {
		public, err := tangkey.ParsePublicKey(c.record(j.key).PrimaryVersion().PublicKey)
		c.must(err)
		j.data = []byte(public.Thumbprint())
		return c.versionFor(j), nil
	}}
	useUnlock = &keyUse{name: "unlock", stoppedBy: stopReaders, reads: bindDisk, call: func(c *company, j *job) (uint32, error) {
		point, err := tangkey.ParsePublicKey(c.newPublicKey())
		c.must(err)
		jwk, err := point.JWK()
		c.must(err)
		_, err = c.connect(j.app).RecoverTang(c.ctx(), &vaultpb.RecoverTangRequest{Name: j.key.name, Thumbprint: string(j.data), Jwk: jwk})
		return j.version, err
	}}
	useAdvertise = &keyUse{name: "get an advertisement", stoppedBy: stopWriters, call: func(c *company, j *job) (uint32, error) {
		_, err := c.connect(j.app).GetTangAdvertisement(c.ctx(), &vaultpb.GetTangAdvertisementRequest{Name: j.key.folder})
		return c.versionFor(j), err
	}}
)

// workload says how the company creates and uses one sort of key.
type workload struct {
	kind   string
	create keyMaker
	uses   []*keyUse
}

type keyMaker func(c *company, folder, class string) (name string)

var (
	cipherUses = []*keyUse{useEncrypt, useDecrypt, useRewrap}

	workloads = []workload{
		{"ordinary", generated(vault.NewKey{Algorithm: "aes-256-gcm"}), cipherUses},
		{"ordinary", generated(vault.NewKey{Algorithm: hsm.ECDSAP256, Exportable: true}), []*keyUse{useSign, useExport}},
		{"ordinary", generated(vault.NewKey{Algorithm: hsm.ECDSAP256}), []*keyUse{useSign, useVerify}},
		{"ordinary", generated(vault.NewKey{Algorithm: "hmac-sha256"}), []*keyUse{useMAC, useVerifyMAC}},
		{"ordinary", generated(vault.NewKey{Algorithm: "ml-kem-768"}), []*keyUse{useEncapsulate, useDecapsulate}},
		{"public", (*company).importPartner, []*keyUse{useVerifyPartner}},
		{"derived", generated(vault.NewKey{Algorithm: "aes-256-gcm", Derivation: fsm.DerivationHKDF}), cipherUses},
		{"convergent", generated(vault.NewKey{Algorithm: "aes-256-gcm", Derivation: fsm.DerivationConvergent}), cipherUses},
		{"x509-ca", issuerWith("--subject CN=Root", "--allow dns:*.example.com --usage server --life 1h"), []*keyUse{useX509}},
		{"ssh-ca", issuerWith("--issues ssh", "--allow user:{user}"), []*keyUse{useSSH}},
		{"jwt-issuer", issuerWith("--issues jwt --publish https://n1", "--allow sub:{user} --allow aud:api"), []*keyUse{useJWT}},
		{"wallet", (*company).openWallet, []*keyUse{usePay}},
		{"kmip-object", (*company).createObject, []*keyUse{useFetch}},
		{"tang", tangMachine(""), []*keyUse{useUnlock}},
		{"tang-signer", tangMachine(string(fsm.TangSigner)), []*keyUse{useAdvertise}},
	}
)

func generated(like vault.NewKey) keyMaker {
	return func(c *company, folder, class string) string {
		k := like
		k.Name, k.Class = fsm.KeyName(folder), class
		_, _, err := c.leader().vault.Keys.Create(c.ctx(), c.admin, request(), k)
		c.must(err)
		return folder
	}
}

func issuerWith(flags, template string) keyMaker {
	return func(c *company, folder, class string) string {
		c.do("ca create " + folder + " --class " + class + " " + flags)
		c.do("ca template set " + folder + " t " + template)
		if strings.Contains(flags, "--subject") { // a root signs its own certificate
			c.model.used(keyVersion{folder, 1}, officerName)
		}
		return folder
	}
}

const officerName = "administrator/root"

// tangMachine creates both keys of a machine. Only the one with this suffix gets the class.
func tangMachine(suffix string) keyMaker {
	return func(c *company, folder, class string) string {
		c.do("tang create " + strings.TrimPrefix(folder, "tang/") + " --from 10.0.0.0/24 --class lasting")
		if class != "lasting" {
			c.do("key set-class " + folder + suffix + " " + class)
		}
		return folder + suffix
	}
}

func (c *company) importPartner(folder, class string) string {
	k := vault.NewKey{Name: fsm.KeyName(folder), Class: class, Algorithm: hsm.ECDSAP256}
	_, _, err := c.leader().vault.Keys.ImportPublic(c.ctx(), c.admin, request(), k, c.newPublicKey())
	c.must(err)
	return folder
}

func (c *company) openWallet(folder, _ string) string {
	c.createWallet(c.leader(), fsm.KeyName(folder), 1)
	return folder
}

func (c *company) createObject(folder, _ string) string {
	object := objects.NewObject{Folder: folder, Content: fsm.Content{Type: fsm.SymmetricKey, Bits: 256}, ActivateAt: fsm.TimeOf(time.Now())}
	k, _, err := c.leader().vault.Objects.Create(c.ctx(), c.admin, request(), object)
	c.must(err)
	return string(k.Name)
}

func (c *company) newPublicKey() []byte {
	der, err := x509.MarshalPKIXPublicKey(c.newKey().Public())
	c.must(err)
	return der
}

func (c *company) rotate(k *ownedKey) {
	var err error
	switch keys, name := c.leader().vault.Keys, fsm.KeyName(k.name); fsm.KindNamed(k.kind).Rotation {
	case fsm.RotatesNever:
	case fsm.RotatesByHolder:
		_, _, err = keys.RotatePublic(c.ctx(), c.admin, request(), name, c.newPublicKey(), time.Time{}, false)
	default:
		_, _, err = keys.Rotate(c.ctx(), c.admin, request(), name, time.Time{}, false)
	}
	c.must(err)
	if k.kind == "x509-ca" { // the new version issues once it has a certificate
		c.do(fmt.Sprintf("ca create %s --subject CN=Root%d --publish-before 0", k.name, c.record(k).Primary))
		c.model.used(keyVersion{k.name, uint32(c.record(k).Primary)}, officerName)
	}
}
