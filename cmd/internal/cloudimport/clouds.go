package cloudimport

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/lazyregexp"
)

// cloud is what differs between the clouds. Its tables follow the vendors' documentation of key import.
type cloud struct {
	keyTypes map[hsm.Algorithm]keyType
	// methods are the cloud's names of the wrappings that it takes for a key, the default first. bits is the size of the wrapping key.
	methods func(a hsm.Algorithm, bits int) []method
	// destination matches the cloud's identifier; its groups are passed to command.
	destination *lazyregexp.Regexp
	identifier  string                        // what the destination is, for errors
	download    string                        // how to get a wrapping key that fits, for errors
	request     func(p Plan, m method) string // how to get a wrapping key for a method; nil if the cloud has only one
	command     func(p Plan, f Files) []string
}

// keyType has the options of the cloud's program for a key of one algorithm.
type keyType struct {
	create string // for creating the empty key; empty if the import creates it
	imp    string // for the import
}

type method struct {
	name string
	form hsm.Form
}

const (
	awsARNPrefix = `arn:aws[a-z-]*:kms:([a-z0-9-]+):\d{12}:key/`
	awsKeyID     = `(?:mrk-[0-9a-f]{32}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})`
)

var clouds = map[fsm.Cloud]cloud{
	fsm.CloudAWS: {
		keyTypes: map[hsm.Algorithm]keyType{
			hsm.AES256GCM:      awsKey("SYMMETRIC_DEFAULT", "ENCRYPT_DECRYPT"),
			hsm.HMACSHA256:     awsKey("HMAC_256", "GENERATE_VERIFY_MAC"),
			hsm.HMACSHA384:     awsKey("HMAC_384", "GENERATE_VERIFY_MAC"),
			hsm.HMACSHA512:     awsKey("HMAC_512", "GENERATE_VERIFY_MAC"),
			hsm.ECDSAP256:      awsKey("ECC_NIST_P256", "SIGN_VERIFY"),
			hsm.ECDSAP384:      awsKey("ECC_NIST_P384", "SIGN_VERIFY"),
			hsm.ECDSAP521:      awsKey("ECC_NIST_P521", "SIGN_VERIFY"),
			hsm.ECDSASecp256k1: awsKey("ECC_SECG_P256K1", "SIGN_VERIFY"),
			hsm.Ed25519:        awsKey("ECC_NIST_EDWARDS25519", "SIGN_VERIFY"),
			hsm.RSA2048:        awsKey("RSA_2048", "SIGN_VERIFY"),
			hsm.RSA3072:        awsKey("RSA_3072", "SIGN_VERIFY"),
			hsm.RSA4096:        awsKey("RSA_4096", "SIGN_VERIFY"),
			hsm.RSA2048OAEP:    awsKey("RSA_2048", "ENCRYPT_DECRYPT"),
			hsm.RSA3072OAEP:    awsKey("RSA_3072", "ENCRYPT_DECRYPT"),
			hsm.RSA4096OAEP:    awsKey("RSA_4096", "ENCRYPT_DECRYPT"),
			hsm.ECDHP256:       awsKey("ECC_NIST_P256", "KEY_AGREEMENT"),
		},
		methods: func(a hsm.Algorithm, _ int) []method {
			if a.Asymmetric() {
				return []method{{"RSA_AES_KEY_WRAP_SHA_256", hsm.FormRSA}, {"RSA_AES_KEY_WRAP_SHA_1", hsm.FormRSASHA1}}
			}
			return []method{{"RSAES_OAEP_SHA_256", hsm.FormOAEP}, {"RSAES_OAEP_SHA_1", hsm.FormOAEPSHA1}}
		},
		destination: lazyregexp.New(`^(?:` + awsARNPrefix + `)?` + awsKeyID + `$`),
		identifier:  "the ARN or ID of the KMS key",
		download:    "the console's zip file, or the JSON of aws kms get-parameters-for-import --wrapping-key-spec RSA_4096",
		request: func(_ Plan, m method) string {
			return "new import parameters with --wrapping-algorithm " + m.name + ", and then this command with --form " + m.form.Name()
		},
		command: func(p Plan, f Files) []string {
			words := []string{"aws", "kms", "import-key-material", "--key-id", p.Destination}
			if region := p.parts[1]; region != "" {
				words = append(words, "--region", region)
			}
			return append(words, "--encrypted-key-material", "fileb://"+f.Wrapped, "--import-token", "fileb://"+f.Token,
				"--expiration-model", "KEY_MATERIAL_DOES_NOT_EXPIRE")
		},
	},
	fsm.CloudAzure: {
		keyTypes: map[hsm.Algorithm]keyType{
			hsm.AES128GCM:      {imp: "--kty oct --ops encrypt decrypt wrapKey unwrapKey"},
			hsm.AES256GCM:      {imp: "--kty oct --ops encrypt decrypt wrapKey unwrapKey"},
			hsm.ECDSAP256:      {imp: "--kty EC --curve P-256 --ops sign verify"},
			hsm.ECDSAP384:      {imp: "--kty EC --curve P-384 --ops sign verify"},
			hsm.ECDSAP521:      {imp: "--kty EC --curve P-521 --ops sign verify"},
			hsm.ECDSASecp256k1: {imp: "--kty EC --curve P-256K --ops sign verify"},
			hsm.RSA2048:        {imp: "--kty RSA --ops sign verify"},
			hsm.RSA3072:        {imp: "--kty RSA --ops sign verify"},
			hsm.RSA4096:        {imp: "--kty RSA --ops sign verify"},
			hsm.RSA2048OAEP:    {imp: "--kty RSA --ops encrypt decrypt wrapKey unwrapKey"},
			hsm.RSA3072OAEP:    {imp: "--kty RSA --ops encrypt decrypt wrapKey unwrapKey"},
			hsm.RSA4096OAEP:    {imp: "--kty RSA --ops encrypt decrypt wrapKey unwrapKey"},
		},
		methods: func(hsm.Algorithm, int) []method { return []method{{azureMechanism, hsm.FormRSASHA1}} },
		destination: lazyregexp.New(
			`^https://([A-Za-z0-9][A-Za-z0-9-]*)\.(?:[a-z0-9]+\.)?(vault|managedhsm)\.[a-z.-]+(?::443)?/keys/[A-Za-z0-9-]+/[0-9A-Fa-f]{32}$`),
		identifier: "the kid of the key exchange key, https://VAULT.vault.azure.net/keys/NAME/VERSION",
		download:   "the JSON of az keyvault key create --kty RSA-HSM --size 4096 --ops import, or the file of az keyvault key download",
		command: func(p Plan, f Files) []string {
			where := "--vault-name"
			if p.inManagedHSM() {
				where = "--hsm-name"
			}
			return []string{"az", "keyvault", "key", "import", where, p.parts[1], "--name", nameThere(p.key, 127), "--byok-file", f.Wrapped}
		},
	},
	fsm.CloudGoogle: {
		keyTypes: map[hsm.Algorithm]keyType{
			hsm.AES128GCM:      googleKey("raw-encryption", "aes-128-gcm"),
			hsm.AES256GCM:      googleKey("encryption", "google-symmetric-encryption"),
			hsm.HMACSHA256:     googleKey("mac", "hmac-sha256"),
			hsm.HMACSHA384:     googleKey("mac", "hmac-sha384"),
			hsm.HMACSHA512:     googleKey("mac", "hmac-sha512"),
			hsm.ECDSAP256:      googleKey("asymmetric-signing", "ec-sign-p256-sha256"),
			hsm.ECDSAP384:      googleKey("asymmetric-signing", "ec-sign-p384-sha384"),
			hsm.ECDSASecp256k1: googleKey("asymmetric-signing", "ec-sign-secp256k1-sha256"),
			hsm.Ed25519:        googleKey("asymmetric-signing", "ec-sign-ed25519"),
			hsm.RSA2048:        googleKey("asymmetric-signing", "rsa-sign-pss-2048-sha256"),
			hsm.RSA3072:        googleKey("asymmetric-signing", "rsa-sign-pss-3072-sha256"),
			hsm.RSA4096:        googleKey("asymmetric-signing", "rsa-sign-pss-4096-sha256"),
			hsm.RSA2048OAEP:    googleKey("asymmetric-encryption", "rsa-decrypt-oaep-2048-sha256"),
			hsm.RSA3072OAEP:    googleKey("asymmetric-encryption", "rsa-decrypt-oaep-3072-sha256"),
			hsm.RSA4096OAEP:    googleKey("asymmetric-encryption", "rsa-decrypt-oaep-4096-sha256"),
		},
		methods: func(a hsm.Algorithm, bits int) []method {
			rsa := fmt.Sprintf("RSA_OAEP_%d_", bits)
			all := []method{{rsa + "SHA256_AES_256", hsm.FormRSA}, {rsa + "SHA1_AES_256", hsm.FormRSASHA1}}
			if a.Asymmetric() {
				return all
			}
			return append(all, method{rsa + "SHA256", hsm.FormOAEP})
		},
		destination: lazyregexp.New(`^projects/(\w[\w.:-]*)/locations/(\w[\w-]*)/keyRings/([\w-]+)/importJobs/([\w-]+)$`),
		identifier:  "the name of the import job, projects/PROJECT/locations/LOCATION/keyRings/RING/importJobs/JOB",
		download:    "the output of gcloud kms import-jobs describe, or the console's PEM file",
		request: func(p Plan, m method) string {
			return "a new import job with --import-method " + gcloudWord(m.name) + p.protectionFlag() + ", and its description in --to"
		},
		command: func(p Plan, f Files) []string {
			return []string{
				"gcloud", "kms", "keys", "versions", "import", "--project", p.parts[1], "--location", p.parts[2], "--keyring", p.parts[3],
				"--import-job", p.parts[4], "--key", nameThere(p.key, 63), "--wrapped-key-file", f.Wrapped,
			}
		},
	},
}

const azureMechanism = "CKM_RSA_AES_KEY_WRAP"

func (p Plan) inManagedHSM() bool { return p.parts[2] == "managedhsm" }

// gcloudWord spells a constant of Google's API as the value of a flag.
func gcloudWord(constant string) string {
	return strings.ToLower(strings.ReplaceAll(constant, "_", "-"))
}

// protectionFlag is for creating Google's key and import job, whose levels must match. The import itself takes none.
func (p Plan) protectionFlag() string {
	if p.Cloud != fsm.CloudGoogle {
		return ""
	}
	return " --protection-level " + cmp.Or(gcloudWord(p.protection), "hsm (or software: the same for the key and its import job)")
}

func awsKey(spec, usage string) keyType {
	return keyType{create: "--origin EXTERNAL --key-spec " + spec + " --key-usage " + usage}
}

func googleKey(purpose, algorithm string) keyType {
	return keyType{
		create: "--purpose " + purpose + " --default-algorithm " + algorithm + " --skip-initial-version-creation",
		imp:    "--algorithm " + algorithm,
	}
}

var notInNames = lazyregexp.New(`[^A-Za-z0-9]+`)

// nameThere proposes a name for the cloud's key. Azure and Google allow neither slashes nor dots.
func nameThere(name string, limit int) string {
	name = strings.Trim(notInNames.ReplaceAllString(name, "-"), "-")
	return name[:min(len(name), limit)]
}

// Names lists the clouds.
func Names() []string {
	return []string{string(fsm.CloudAWS), string(fsm.CloudAzure), string(fsm.CloudGoogle)}
}
