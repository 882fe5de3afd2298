package aws

import (
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Clients store ARNs beside their data and compare them later, so these can never change. No host of Amazon's has this region.
const (
	region    = "conclave"
	account   = "000000000000"
	arnPrefix = "arn:aws:kms:" + region + ":" + account + ":"

	aliasPrefix, keyPrefix = "alias/", "key/"
)

func keyARN(id string) string { return arnPrefix + keyPrefix + id }

// parseKeyID reads a key's id, alias/NAME, or the ARN of either. The region and account of an ARN do not matter.
func parseKeyID(text string) reference {
	if strings.HasPrefix(text, "arn:") {
		parts := strings.SplitN(text, ":", 6)
		if len(parts) != 6 || parts[2] != ServiceKMS {
			return reference{}
		}
		if id, isKey := strings.CutPrefix(parts[5], keyPrefix); isKey {
			return byID(id)
		}
		if text = parts[5]; !strings.HasPrefix(text, aliasPrefix) {
			return reference{}
		}
	}
	if name, isAlias := strings.CutPrefix(text, aliasPrefix); isAlias {
		return byName(name)
	}
	return byID(text)
}

// Amazon's states of a key.
const (
	stateEnabled         = "Enabled"
	stateDisabled        = "Disabled"
	statePendingDeletion = "PendingDeletion"
)

func keyState(k *vaultpb.ResolveKeyReply) string {
	switch {
	case k.GetEnabled():
		return stateEnabled
	case fsm.StateNamed(k.GetState()).Doomed():
		return statePendingDeletion
	}
	return stateDisabled
}

// spec is one of Conclave's algorithms in Amazon's terms. Its lists are members of several replies.
type spec struct {
	KeySpec               string
	CustomerMasterKeySpec string // the former name of KeySpec, which cosign still reads
	KeyUsage              string
	EncryptionAlgorithms  []string `json:",omitempty"`
	SigningAlgorithms     []string `json:",omitempty"`
	MacAlgorithms         []string `json:",omitempty"`
}

const symmetricDefault = "SYMMETRIC_DEFAULT"

func encrypts(name, algorithm string) spec {
	return spec{KeySpec: name, CustomerMasterKeySpec: name, KeyUsage: "ENCRYPT_DECRYPT", EncryptionAlgorithms: []string{algorithm}}
}

func signs(name string, algorithms ...string) spec {
	return spec{KeySpec: name, CustomerMasterKeySpec: name, KeyUsage: "SIGN_VERIFY", SigningAlgorithms: algorithms}
}

func macs(name, algorithm string) spec {
	return spec{KeySpec: name, CustomerMasterKeySpec: name, KeyUsage: "GENERATE_VERIFY_MAC", MacAlgorithms: []string{algorithm}}
}

// rsaSigning is in Amazon's order, because cosign takes the first.
var rsaSigning = []string{
	"RSASSA_PKCS1_V1_5_SHA_256", "RSASSA_PKCS1_V1_5_SHA_384", "RSASSA_PKCS1_V1_5_SHA_512",
	"RSASSA_PSS_SHA_256", "RSASSA_PSS_SHA_384", "RSASSA_PSS_SHA_512",
}

// specs lacks the algorithms that none of the supported operations has a name for.
var specs = map[hsm.Algorithm]spec{
	hsm.AES256GCM:      encrypts(symmetricDefault, symmetricDefault),
	hsm.RSA2048OAEP:    encrypts("RSA_2048", "RSAES_OAEP_SHA_256"),
	hsm.RSA3072OAEP:    encrypts("RSA_3072", "RSAES_OAEP_SHA_256"),
	hsm.RSA4096OAEP:    encrypts("RSA_4096", "RSAES_OAEP_SHA_256"),
	hsm.HMACSHA256:     macs("HMAC_256", "HMAC_SHA_256"),
	hsm.HMACSHA384:     macs("HMAC_384", "HMAC_SHA_384"),
	hsm.HMACSHA512:     macs("HMAC_512", "HMAC_SHA_512"),
	hsm.ECDSAP256:      signs("ECC_NIST_P256", "ECDSA_SHA_256"),
	hsm.ECDSAP384:      signs("ECC_NIST_P384", "ECDSA_SHA_384"),
	hsm.ECDSAP521:      signs("ECC_NIST_P521", "ECDSA_SHA_512"),
	hsm.ECDSASecp256k1: signs("ECC_SECG_P256K1", "ECDSA_SHA_256"),
	hsm.Ed25519:        signs("ECC_NIST_EDWARDS25519", "ED25519_SHA_512"),
	hsm.RSA2048:        signs("RSA_2048", rsaSigning...),
	hsm.RSA3072:        signs("RSA_3072", rsaSigning...),
	hsm.RSA4096:        signs("RSA_4096", rsaSigning...),
	hsm.MLDSA44:        signs("ML_DSA_44", "ML_DSA_SHAKE_256"),
	hsm.MLDSA65:        signs("ML_DSA_65", "ML_DSA_SHAKE_256"),
	hsm.MLDSA87:        signs("ML_DSA_87", "ML_DSA_SHAKE_256"),
}

var schemes = map[string]hsm.Scheme{
	"ECDSA_SHA_256": hsm.SchemeECDSASHA256, "ECDSA_SHA_384": hsm.SchemeECDSASHA384, "ECDSA_SHA_512": hsm.SchemeECDSASHA512,
	"ED25519_SHA_512": hsm.SchemeEd25519, "ML_DSA_SHAKE_256": hsm.SchemeMLDSA,
	"RSASSA_PKCS1_V1_5_SHA_256": hsm.SchemeRSAPKCS1SHA256, "RSASSA_PSS_SHA_256": hsm.SchemeRSAPSSSHA256,
	"RSASSA_PKCS1_V1_5_SHA_384": hsm.SchemeRSAPKCS1SHA384, "RSASSA_PSS_SHA_384": hsm.SchemeRSAPSSSHA384,
	"RSASSA_PKCS1_V1_5_SHA_512": hsm.SchemeRSAPKCS1SHA512, "RSASSA_PSS_SHA_512": hsm.SchemeRSAPSSSHA512,
}

// specOf refuses a key that Amazon has no name for.
func specOf(name string, algorithm hsm.Algorithm, is *fsm.KeyKind) (spec, error) {
	s, known := specs[algorithm]
	switch {
	case !is.IsVisibleTo(fsm.ProtocolAWS):
		return spec{}, raise(invalidKeyUsage, "key %s is %s, and the AWS KMS API cannot use such a key", name, is.Noun)
	case !known:
		return spec{}, raise(invalidKeyUsage, "key %s has an algorithm (%s) that the AWS KMS API cannot use", name, algorithm)
	}
	return s, nil
}

// offers checks that a key has the algorithm that a parameter names.
func (k *key) offers(parameter, algorithm string, of func(spec) []string) error {
	s, err := specOf(k.name, k.algorithm, k.kind)
	switch {
	case err != nil:
		return err
	case algorithm == "":
		return raise(validationError, "%s is missing", parameter)
	case !slices.Contains(of(s), algorithm):
		return raise(invalidKeyUsage, "%s %s is not supported by key %s, which has %s",
			parameter, printable(algorithm, 64), k.name, strings.Join(of(s), ", "))
	}
	return nil
}

func (s spec) encryption() []string { return s.EncryptionAlgorithms }
func (s spec) signing() []string    { return s.SigningAlgorithms }
func (s spec) mac() []string        { return s.MacAlgorithms }
