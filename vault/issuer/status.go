package issuer

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"slices"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"golang.org/x/crypto/ocsp"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/vault/guard"
)

const (
	// statusPeriod is how often a list or an answer is signed anew if nothing is revoked.
	statusPeriod = 6 * time.Hour
	// crlLife and ocspLife are how long verifiers may go by one. So long they bridge an outage, and so long one who does not ask again misses a revocation.
	crlLife  = 7 * 24 * time.Hour
	ocspLife = 24 * time.Hour

	// keptAnswers and keptLists bound the caches; signaturesEachSecond bounds what strangers make one node's HSM do.
	keptAnswers, keptLists = 20_000, 4096
	signaturesEachSecond   = 100
	// Anyone can ask about endless combinations of certificates. So answers about several have a cache and a rate of their own, and
	// cannot crowd out the others.
	keptBatches, batchesEachSecond = 512, 25
)

// signedAnswer is a list or an answer, with all that it says in short. So none is given that is out of date.
type signedAnswer struct {
	says string
	der  []byte
}

// answerCache keeps signed answers, and limits the rate at which new ones are signed.
type answerCache struct {
	*lru.Cache[string, signedAnswer]
	pace *rate.Limiter
}

func newAnswerCache(size int, eachSecond rate.Limit) answerCache {
	cache, _ := lru.New[string, signedAnswer](size) // it refuses only a size below 1
	return answerCache{cache, rate.NewLimiter(eachSecond, signaturesEachSecond)}
}

// signedAnswers remembers the latest list of each version, and the latest answer to each OCSP request.
type signedAnswers struct {
	answers, batches, lists answerCache
	signing                 singleflight.Group
}

func newSignedAnswers() *signedAnswers {
	return &signedAnswers{
		answers: newAnswerCache(keptAnswers, signaturesEachSecond), batches: newAnswerCache(keptBatches, batchesEachSecond),
		lists: newAnswerCache(keptLists, rate.Inf),
	}
}

// signStatus returns what is remembered, or has a version of the key sign it, in this node's name.
func (k *Keeper) signStatus(
	ctx context.Context, i Issuer, v fsm.Version, cache answerCache, about, says string, sign func(crypto.Signer) ([]byte, error),
) ([]byte, error) {
	version, _ := i.Record.Version(v)
	if !i.State.Permit(fsm.OpSignStatus, i.Record, version, "").Allowed { // strangers hear no reason, and make no record of a refusal
		return nil, fmt.Errorf("%w: version %d of %s currently signs nothing", guard.ErrNotFound, v, i.Key)
	}
	id := fmt.Sprint(i.Record.ID, " ", v, " ", about)
	if had, has := cache.Get(id); has && had.says == says {
		return had.der, nil
	}
	if err := k.plane.MayUse(i.State); err != nil {
		return nil, err
	}
	for {
		signed, err, _ := k.signed.signing.Do(id+" "+says, func() (any, error) {
			if !cache.pace.Allow() {
				return ocsp.TryLaterErrorResponse, nil
			}
			key, err := k.signer(ctx, i, guard.Request{Caller: k.plane.Self(i.State), Op: fsm.OpSignStatus, Name: i.Key, Version: v})
			if err != nil {
				return nil, err
			}
			signed, err := sign(key)
			if err != nil {
				return nil, key.failed(err)
			}
			cache.Add(id, signedAnswer{says, signed})
			return signed, nil
		})
		if err == nil {
			return signed.([]byte), nil
		}
		if !errors.Is(err, context.Canceled) || ctx.Err() != nil { // else another caller was signing, and has hung up
			return nil, err
		}
	}
}

// thisUpdate is the beginning of the present period, or the last change if that is later. So all nodes sign the same, and the log need not keep a list.
func thisUpdate(now time.Time, changed fsm.Time) time.Time {
	at := now.Add(-backdate).Truncate(statusPeriod)
	if changed.Time().After(at) {
		return changed.Time().Truncate(time.Second)
	}
	return at
}

// revocationList is the CRL of one version (RFC 5280 §5). Its number is its time, then the count of revocations: it rises on every node, and across a restore.
func (k *Keeper) revocationList(ctx context.Context, i Issuer, chain fsm.Chain) ([]byte, error) {
	at := thisUpdate(k.now(ctx), i.RevokedAt)
	number := new(big.Int).Lsh(big.NewInt(at.Unix()), 28)
	number.Add(number, new(big.Int).SetUint64(i.Revocations%(1<<28)))
	return k.signStatus(ctx, i, chain.Version, k.signed.lists, "list", number.String(), func(key crypto.Signer) ([]byte, error) {
		by, err := parseChain(chain)
		if err != nil {
			return nil, err
		}
		list := &x509.RevocationList{Number: number, ThisUpdate: at, NextUpdate: at.Add(crlLife)}
		// A verifier may take any CRL of a name for all certificates of that name.
		covered := append(i.healthAt(fsm.TimeOf(at)).EverWithSubject(by.chain[0].RawSubject), chain.Version)
		for c := range i.State.Issuers().IssuedBy(i.Key, "") {
			if !c.Revoked() || !slices.Contains(covered, c.Version) {
				continue
			}
			if serial, ok := new(big.Int).SetString(c.Serial, 16); ok && c.NotAfter.Time().Add(crlLife).After(at) {
				list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: serial, RevocationTime: c.RevokedAt.Time(), ReasonCode: c.Cause.Code()})
			}
		}
		return x509.CreateRevocationList(rand.Reader, list, asCRLIssuer(by.chain[0]), key)
	})
}

// asCRLIssuer supplies two extensions that crypto/x509 demands, and that an imported CA may lack.
func asCRLIssuer(ca *x509.Certificate) *x509.Certificate {
	complete := *ca
	complete.KeyUsage = cmp.Or(ca.KeyUsage, x509.KeyUsageCRLSign)
	complete.SubjectKeyId = keyIDOf(ca)
	return &complete
}
