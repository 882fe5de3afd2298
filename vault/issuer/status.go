package issuer

import (
	"context"
	"crypto"
	"errors"
	"fmt"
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
