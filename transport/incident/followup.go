package incident

import (
	"context"
	"crypto/sha256"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/suggest"
	"github.com/conclave-vault/conclave/transport/advice"
	"github.com/conclave-vault/conclave/transport/advice/plain"
	"github.com/conclave-vault/conclave/transport/vaultpb"
)

// Findings are the steps that follow the containment. All but the Revocations are left to a person.
type Findings struct {
	Steps []*vaultpb.IncidentStep
	// Revocations are those of Steps that revoke a CA at its parents. The list is complete only once the compromise is recorded.
	Revocations []Revocation
	// Warnings are the cluster's about the key's CA, sorted.
	Warnings []string
	// Gaps say why the steps may be incomplete.
	Gaps []Gap
}

// inquiry collects the findings about one key.
type inquiry struct {
	Analyst
	Findings
	key *vaultpb.Key
}

// FollowUp finds what a person must do beyond suspending, recording and rotating a key.
func (a Analyst) FollowUp(ctx context.Context, key *vaultpb.Key) Findings {
	in := &inquiry{Analyst: a, key: key}
	is := advice.KindOf(key)
	if key.GetSource() != "" {
		in.yours("source", "the vault that this key was moved from still has the stolen versions: stop their use there, and delete "+
			"the key. If the key was stolen there, also report the keys that came from it with the suffix -hmac, -decrypt or -sign")
	} else if key.GetNoRotation() && is.Rotation >= fsm.RotatesByHand {
		in.yours("import", "import a next version from the key's other holder: conclave help move-from-vault")
	}
	in.offerRefusal()
	in.noteDestructions()
	for _, remedy := range is.Remedies {
		switch remedy {
		case fsm.RemedyTrust:
			in.noteRelying(ctx)
		case fsm.RemedyAlgorithm:
			in.noteProducts()
		case fsm.RemedyCA:
			in.replaceAuthority(ctx)
		default:
			in.yours(remedy.Step, suggest.Fill(remedy.Command, "KEY", key.GetName()))
		}
	}
	if len(is.Remedies) == 0 {
		in.missing("the steps for this kind of key", fmt.Errorf("the key is %s", is.Noun))
	}
	return in.Findings
}

// offerRefusal is for a key whose compromised versions would still verify here. A partner's public key refuses by itself.
func (in *inquiry) offerRefusal() {
	ops, name := advice.KeyOperations(in.key), in.key.GetName()
	if in.key.GetPublicOnly() || !ops.Has(fsm.OpVerify) && !ops.Has(fsm.OpVerifyMAC) {
		return
	}
	revoke := func(version string) string {
		return suggest.Command("conclave key revoke %s --version %s --reason key-compromise --refuse-signatures", name, version)
	}
	switch versions := stillVerifying(in.key); {
	case len(versions) == 1:
		in.yours("refuse", revoke(versions[0]))
	case len(versions) > 1:
		in.yours("refuse", revoke("N")+"   # for N = "+strings.Join(versions, ", "))
	case !slices.ContainsFunc(in.key.GetVersions(), (*vaultpb.KeyVersion).GetSignaturesRefused):
		in.yours("refuse", "add --refuse-signatures to the report only if no old signature may verify again, even with a reason")
	}
}

// noteDestructions names each version that waits for destruction. Once such a version is reported as compromised, no call holds a
// destruction that a person has ordered, so a refused rewrap would not save it.
func (in *inquiry) noteDestructions() {
	for _, v := range in.key.GetVersions() {
		if fsm.StateNamed(v.GetState()) != fsm.StateDestroyScheduled {
			continue
		}
		waits := "it waits for destruction"
		if at := v.GetDestroyAt(); at != nil {
			waits = "it is destroyed on " + plain.Date(at.AsTime())
		}
		in.yours("keep", suggest.Command("conclave key cancel-destroy %s --version %d", in.key.GetName(), v.GetVersion())+
			"   # if data still needs it: "+waits+", and nothing can be rewrapped from it meanwhile")
	}
}

// noteRelying notes what relies on the signatures of a key. It notes nothing for a key that does not sign.
func (in *inquiry) noteRelying(ctx context.Context) {
	if hsm.Algorithm(in.key.GetAlgorithm()).Family() != hsm.FamilySign {
		return
	}
	in.yours("revoke", "every certificate for this key, elsewhere and here: conclave ca certificates AUTHORITY")
	in.noteTrust(ctx)
	if keys := in.fingerprints(ctx); len(keys) > 0 {
		in.noteHolders(ctx, keys)
		in.noteSessions(ctx, keys)
	}
}

// noteProducts notes how to replace what an ordinary key has produced.
func (in *inquiry) noteProducts() {
	switch name, algorithm := in.key.GetName(), hsm.Algorithm(in.key.GetAlgorithm()); {
	case algorithm.Family() == hsm.FamilyCipher:
		in.yours("rewrap", suggest.Command("conclave rewrap %s --reason TEXT --in FILE --out FILE", name))
	case algorithm.Asymmetric():
		in.yours("publish", suggest.Command("conclave key public %s", name))
	default:
		in.yours("replace", "recompute every MAC that is still relied on: "+suggest.Command("conclave mac %s", name))
	}
}

// missing reports whether a read failed, and notes that.
func (in *inquiry) missing(what string, err error) bool {
	if err != nil {
		in.Gaps = append(in.Gaps, Gap{what, err})
	}
	return err != nil
}

func (in *inquiry) yours(step, command string) {
	in.Steps = append(in.Steps, &vaultpb.IncidentStep{Step: step, State: Yours, Command: command})
}

// noteTrust notes the rules and providers that trust the key. The key of an external CA may be stored here as an ordinary one.
func (in *inquiry) noteTrust(ctx context.Context) {
	trusted, err := in.cluster.ListTrusted(ctx, &vaultpb.ListTrustedRequest{Key: in.key.GetName()})
	in.missing("the trusted authorities and providers", err)
	for _, a := range trusted.GetItems() {
		if a.GetProvider() != nil {
			in.noteProvider(a.GetName())
		} else {
			in.noteRule(a.GetName())
		}
	}
}

// fingerprints returns those of the imported and the exported versions, in hex.
func (in *inquiry) fingerprints(ctx context.Context) map[string]bool {
	keys := map[string]bool{}
	for _, v := range in.key.GetVersions() {
		if v.GetOrigin() != "imported" && v.GetExportedAt() == nil {
			continue
		}
		reply, err := in.keys.GetPublicKey(ctx, &vaultpb.GetPublicKeyRequest{Name: in.key.GetName(), Version: v.GetVersion()})
		block, _ := pem.Decode([]byte(reply.GetPem()))
		if err == nil && block == nil {
			err = errors.New("the answer is not in PEM")
		}
		if !in.missing(fmt.Sprintf("the public key of version %d", v.GetVersion()), err) {
			keys[fmt.Sprintf("%x", sha256.Sum256(block.Bytes))] = true
		}
	}
	return keys
}

// noteHolders notes the clients of this cluster whose certificates are for one of the keys.
func (in *inquiry) noteHolders(ctx context.Context, keys map[string]bool) {
	all, err := in.Certificates(ctx)
	in.missing("the list of certificates", err)
	noted := map[string]bool{}
	for _, c := range all {
		revoke := suggest.Command("conclave client-cert revoke --role %s --name %s --reason TEXT", c.GetRole(), c.GetName())
		if keys[c.GetKeySha256()] && !noted[revoke] {
			noted[revoke] = true
			in.yours("shut out", revoke+"   # the attacker may have renewed its certificate, or made tokens")
		}
	}
}

// maxImpersonated people are named for one provider; the others are counted.
const maxImpersonated = 10

// noteSessions notes the people whose logins a provider signed with one of the keys. It sees only the sessions that the cluster still has.
func (in *inquiry) noteSessions(ctx context.Context, keys map[string]bool) {
	all, err := in.Tokens(ctx)
	in.missing("the list of tokens", err)
	people := map[string][]string{} // by provider
	for _, t := range all {
		if provider, _, _ := strings.Cut(t.GetName(), "/"); keys[t.GetProviderKeySha256()] {
			people[provider] = append(people[provider], t.GetName())
		}
	}
	for _, provider := range slices.Sorted(maps.Keys(people)) {
		names := slices.Compact(slices.Sorted(slices.Values(people[provider])))
		if more := len(names) - maxImpersonated; more > 0 {
			names = append(names[:maxImpersonated], fmt.Sprintf("and %d more", more))
		}
		if in.key.GetPublicOnly() {
			in.yours("shut out", suggest.Command("conclave provider remove %s", provider)+"   # until it has withdrawn this key")
		} else {
			in.yours("admit", "have the provider "+provider+" sign with a new key: once the theft is recorded, this one logs nobody in")
		}
		in.yours("review", "conclave log list --actor NAME   # grants and second factors remain if an attacker "+
			"created them as "+strings.Join(names, ", "))
	}
}

func (in *inquiry) noteRule(name string) {
	if in.key.GetPublicOnly() { // anybody can report a public key, so that shuts nobody out
		in.yours("shut out", suggest.Command("conclave client-cert distrust %s", name)+
			"   # stops honest clients too; or give the rule a --ca that is not above the stolen key")
	} else {
		in.yours("admit", "give the clients of the rule "+name+" other certificates: once the theft is recorded, it refuses all below this key")
	}
}

func (in *inquiry) noteProvider(name string) {
	in.yours("shut out", suggest.Command("conclave provider remove %s", name)+"   # or give it another --ca")
}
