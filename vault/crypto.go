package vault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/pgpcert"
	"github.com/conclave-vault/conclave/internal/vaulttext"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/policy"
)

// MaxData bounds what one operation signs, MACs or encrypts. Larger data is for data keys and digests.
const MaxData = hsm.MaxMessage

// Crypto uses keys: whatever it computes leaves the node through the guard, or was computed with a public half.
type Crypto struct {
	node  fsm.NodeID
	plane *control.Plane
	token hsm.Token // for randomness, and for what it permits
	gcm   hsm.GCM   // of the token
	guard *guard.Guard

	exceptions exceptions // that the log has, for a while
	floor      uint64     // last restriction that the guard's working copies were checked against; only react touches it
}

// Output is the result of a use, with what a caller needs to know about it.
type Output struct {
	Bytes   []byte // signature, MAC, ciphertext or plaintext
	Key     fsm.KeyName
	Version fsm.Version
	Algo    hsm.Algorithm
	Scheme  hsm.Scheme
	Warning string
	Index   uint64
}

func (o *Output) describe(s guard.Selected) {
	o.Key, o.Version, o.Algo = s.Key.Name, s.Version.Version, hsm.Algorithm(s.Key.Algorithm)
	o.Warning, o.Index = s.Warning, s.Index
}

func limited(data []byte, what string) error {
	if len(data) > MaxData {
		return fmt.Errorf("%w: the %s has %d bytes; the limit is %d. Sign a digest, or encrypt with a data key", control.ErrInvalid, what, len(data), MaxData)
	}
	return nil
}

// Sign signs with an active version; 0 is the primary one, here and below.
func (cr *Crypto) Sign(ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version, in hsm.SignInput) (Output, error) {
	if err := limited(in.Message, "message"); err != nil {
		return Output{}, err
	}
	if in.Scheme == pgpcert.Scheme {
		return cr.selfSign(ctx, c, name, n, in)
	}
	given := &guard.Input{Data: in.Message, Scheme: in.Scheme}
	if in.Prehashed {
		given.Data, given.Prehashed = in.Digest, true
	}
	var out Output
	s, err := cr.guard.Use(ctx, guard.Request{Caller: c, Op: fsm.OpSign, Name: name, Version: n, Bytes: uint64(len(in.Message) + len(in.Digest)), Input: given},
		func(ctx context.Context, k guard.Key, s guard.Selected) (err error) {
			alg := hsm.Algorithm(s.Key.Algorithm)
			if err := in.Validate(alg); err != nil {
				return fmt.Errorf("%w: %w", control.ErrInvalid, err)
			}
			out.Scheme = in.For(alg)
			out.Bytes, err = k.Sign(ctx, in)
			return err
		})
	return finish(out, s, err)
}

// finish lets nothing out unless both checks passed.
func finish(out Output, s guard.Selected, err error) (Output, error) {
	if err != nil {
		clear(out.Bytes)
		return Output{}, err
	}
	out.describe(s)
	return out, nil
}

// MAC computes a tag.
func (cr *Crypto) MAC(ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version, data []byte) (Output, error) {
	if err := limited(data, "message"); err != nil {
		return Output{}, err
	}
	var out Output
	s, err := cr.guard.Use(ctx, guard.Request{Caller: c, Op: fsm.OpMAC, Name: name, Version: n, Bytes: uint64(len(data)), Input: &guard.Input{Data: data}},
		func(ctx context.Context, k guard.Key, _ guard.Selected) (err error) {
			out.Bytes, err = k.MAC(ctx, data)
			return err
		})
	return finish(out, s, err)
}

// Context is what a caller ties a ciphertext to: authenticated, not stored.
type Context map[string]string

// Encrypt encrypts. The ciphertext names key and version, unless it is bare or of a decryption key: see encryptPublic.
func (cr *Crypto) Encrypt(ctx context.Context, c policy.Principal, name fsm.KeyName, in Plaintext) (Output, error) {
	if err := in.validate(); err != nil { // before it is asked whether there is such a key: the answer must tell strangers nothing
		return Output{}, err
	}
	req := guard.Request{Caller: c, Op: fsm.OpEncrypt, Name: name, Input: &guard.Input{Context: in.Context, Bare: in.Bare.data()}}
	if public, err := cr.decrypts(ctx, req); err != nil {
		return Output{}, err
	} else if public {
		return cr.encryptPublic(ctx, c, name, in)
	}
	return cr.encrypt(ctx, req, in)
}

func (cr *Crypto) encrypt(ctx context.Context, req guard.Request, in Plaintext) (Output, error) {
	if err := in.validate(); err != nil {
		return Output{}, err
	}
	if req.Version, req.Bytes = in.Version, uint64(len(in.Bytes)); req.Input == nil {
		req.Input = &guard.Input{Context: in.Context, Bare: in.Bare.data()}
	}
	var out Output
	s, err := cr.guard.Use(ctx, req, func(ctx context.Context, k guard.Key, s guard.Selected) (err error) {
		if s.Key.Derivation != fsm.DerivationNone {
			out.Bytes, err = cr.encryptDerived(ctx, k, s, in)
			return err
		}
		longNonce, err := cr.usesLongNonce(in)
		if err != nil {
			return err
		}
		if in.Bare != nil {
			out.Bytes, err = k.Encrypt(ctx, in.Bytes, in.Bare.AssociatedData)
			return err
		}
		head, err := newHeader(s.Key.ID, s.Version.Version)
		if err != nil {
			return err
		}
		head.longNonce = longNonce
		body, err := k.Encrypt(ctx, in.Bytes, head.aad(in.Context))
		out.Bytes = slices.Concat(head.encode(), body)
		return err
	})
	return finish(out, s, err)
}

// Decrypt opens a ciphertext of this key with the version that it names; of a decryption key see decryptPrivate.
func (cr *Crypto) Decrypt(ctx context.Context, c policy.Principal, name fsm.KeyName, in Ciphertext) (Output, error) {
	req := guard.Request{Caller: c, Op: fsm.OpDecrypt, Name: name}
	in, record, err := cr.parseCiphertext(ctx, req, in)
	if err != nil {
		return Output{}, err
	}
	if hsm.Algorithm(record.Algorithm).Family() == hsm.FamilyDecrypt {
		return cr.decryptPrivate(ctx, c, name, in)
	}
	req.Input = in.input()
	out, err := cr.decrypt(ctx, req, in)
	return out, in.addDecryptHint(err, record)
}

// decrypt opens for an operation: fsm.OpDecrypt, or fsm.OpRewrap, whose plaintext stays in the node.
func (cr *Crypto) decrypt(ctx context.Context, req guard.Request, in Ciphertext) (Output, error) {
	record, err := cr.record(ctx, req)
	if err != nil {
		return Output{}, err
	}
	derived := record.Derivation != fsm.DerivationNone
	head, body, headErr := parseHeader(in.Bytes)
	if in.Bare != nil || derived {
		head, body, headErr = header{version: in.Version}, in.Bytes, nil
	}
	req.Version, req.Reason, req.Bytes = head.version, in.Reason, uint64(len(body))
	if headErr != nil { // who may not use the key learns nothing about the ciphertext either
		s, err := cr.guard.Inspect(ctx, req)
		if err == nil {
			err = checkFormat(in.Bytes, s.Key.ID)
		}
		if err != nil {
			return Output{}, err
		}
		return Output{}, fmt.Errorf("%w: %w", control.ErrNotVerified, headErr)
	}
	var out Output
	s, err := cr.guard.Use(ctx, req, func(ctx context.Context, k guard.Key, s guard.Selected) (err error) {
		if derived {
			out.Bytes, err = cr.decryptDerived(ctx, k, s, in)
			return err
		}
		if in.Bare != nil {
			out.Bytes, err = k.Decrypt(ctx, body, in.Bare.AssociatedData)
			return err
		}
		if !head.names(s.Key.ID) {
			return fmt.Errorf("%w: the ciphertext belongs to another key", control.ErrNotVerified)
		}
		if in.Version != 0 && in.Version != head.version {
			return errOtherVersion(in.Version, head.version)
		}
		out.Bytes, err = head.decrypt(ctx, k, body, in.Context)
		return err
	})
	if errors.Is(err, guard.ErrNotFound) && head.version != 0 && cr.keyExists(req.Name) {
		err = fmt.Errorf("%w: the key has no version %d", control.ErrNotVerified, head.version)
	}
	return finish(out, s, cr.orLost(notVerified(err)))
}

// orLost adds a reason that only a cluster has which was restored: versions made after the backup are gone, and later ones got their numbers.
func (cr *Crypto) orLost(err error) error {
	if begun := cr.plane.State().Cluster().Begun; begun != nil && errors.Is(err, control.ErrNotVerified) {
		return fmt.Errorf("%w; or the version that made it was lost when epoch %d began, and another one got its number", err, begun.Epoch)
	}
	return err
}

// Rewrap moves a ciphertext from the version that it names to another, or with 0 to the primary one: both are used in this node, and the plaintext does not leave it. From is the
// version that it was under. The format stays. So does the context, which must be given.
func (cr *Crypto) Rewrap(ctx context.Context, c policy.Principal, name fsm.KeyName, in Ciphertext, to fsm.Version) (out Output, from fsm.Version, err error) {
	in, record, err := cr.parseCiphertext(ctx, guard.Request{Caller: c, Op: fsm.OpRewrap, Name: name}, in)
	if err != nil {
		return Output{}, 0, err
	}
	given := in.input()
	given.To = to
	opened, err := cr.decrypt(ctx, guard.Request{Caller: c, Op: fsm.OpRewrap, Name: name, Input: given}, in)
	if err != nil {
		return Output{}, 0, in.addDecryptHint(err, record)
	}
	defer clear(opened.Bytes)
	out, err = cr.encrypt(ctx, guard.Request{Caller: c, Op: fsm.OpEncrypt, PartOf: fsm.OpRewrap, Name: name, Input: given}, Plaintext{opened.Bytes, in.Context, in.Bare, to})
	if err == nil && out.Version != opened.Version {
		err = cr.mayReveal(c, name, out.Version, in.Context)
	}
	if err != nil {
		return Output{}, 0, err
	}
	if in.text {
		out.Bytes = vaulttext.Format(uint32(out.Version), out.Bytes)
	}
	return out, opened.Version, nil
}

// mayReveal: an imported version is known elsewhere, perhaps to the caller, and so is an old one that may have been exported. To rewrap to those is to decrypt.
func (cr *Crypto) mayReveal(c policy.Principal, name fsm.KeyName, to fsm.Version, bound Context) error {
	s := cr.plane.State()
	on := s.OfKey(name)
	on.Context = bound
	if v, _ := on.Key.Version(to); (v.Imported || v.Exportable && to != on.Key.Primary) && policy.Authorize(s, c, fsm.OpDecrypt, on) != nil {
		return fmt.Errorf("%w: version %d may be known elsewhere, so rewrapping to it takes the right to decrypt; or rotate the key first", policy.ErrRole, to)
	}
	return nil
}

func (cr *Crypto) keyExists(name fsm.KeyName) bool {
	_, found := cr.plane.State().Key(name)
	return found
}

// DataKey is a fresh secret, in clear for the caller and encrypted for its storage.
type DataKey struct {
	Plaintext []byte
	Output
}

// GenerateDataKey makes a data key of 128, 256 or 512 bits (0: 256), and encrypts it as Encrypt would the Bytes of how. Decrypt gives it back.
func (cr *Crypto) GenerateDataKey(ctx context.Context, c policy.Principal, name fsm.KeyName, bits uint32, how Plaintext) (DataKey, error) {
	if bits = cmp.Or(bits, 256); bits != 128 && bits != 256 && bits != 512 {
		return DataKey{}, fmt.Errorf("%w: a data key has 128, 256 or 512 bits, not %d", control.ErrInvalid, bits)
	}
	how.Bytes = make([]byte, bits/8)
	if err := cr.token.Random(how.Bytes); err != nil {
		return DataKey{}, err
	}
	out, err := cr.encrypt(ctx, guard.Request{Caller: c, Op: fsm.OpDataKey, Name: name}, how)
	if err != nil {
		clear(how.Bytes)
		return DataKey{}, err
	}
	return DataKey{Plaintext: how.Bytes, Output: out}, nil
}

// VerifyMAC checks a tag against one version, or against every version whose state allows it, newest first. Reason is for what needs one.
func (cr *Crypto) VerifyMAC(ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version, data, mac []byte, reason string) (Output, bool, error) {
	if err := limited(data, "message"); err != nil {
		return Output{}, false, err
	}
	req := guard.Request{Caller: c, Op: fsm.OpVerifyMAC, Name: name, Version: n, Reason: reason, Input: &guard.Input{}, Trial: true}
	return cr.eachVersion(ctx, req, len(data), func(req guard.Request) (guard.Selected, error) {
		return cr.guard.Use(ctx, req, func(ctx context.Context, k guard.Key, _ guard.Selected) error { return k.VerifyMAC(ctx, data, mac) })
	})
}

// Verify checks a signature with public halves, likewise. It fails with guard.ErrKeyState if the signature may be an attacker's: see
// fsm.State.Distrust.
func (cr *Crypto) Verify(ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version, in hsm.SignInput, signature []byte) (Output, bool, error) {
	return cr.VerifyWithReason(ctx, c, name, n, in, signature, "")
}

// VerifyWithReason is Verify, but accepts such a signature with a warning if there is a reason, which it logs.
func (cr *Crypto) VerifyWithReason(
	ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version, in hsm.SignInput, signature []byte, reason string,
) (Output, bool, error) {
	if err := limited(in.Message, "message"); err != nil {
		return Output{}, false, err
	}
	var alg hsm.Algorithm
	tried := map[fsm.Version][]byte{} // public halves under which it does not verify
	var matched guard.Selected
	req := guard.Request{Caller: c, Op: fsm.OpVerify, Name: name, Version: n, Reason: reason}
	out, ok, err := cr.eachVersion(ctx, req, len(in.Message), func(req guard.Request) (guard.Selected, error) {
		req.Trial = true // only here: searchVersions would record a failed search as a use of the private key
		s, err := cr.inspectPublic(ctx, req)
		if err != nil {
			return s, err
		}
		alg = hsm.Algorithm(s.Key.Algorithm)
		if err := in.Validate(alg); err != nil {
			return s, fmt.Errorf("%w: %w", control.ErrInvalid, err)
		}
		tried[s.Version.Version] = s.Version.PublicKey
		if err = hsm.Verify(alg, in, s.Version.PublicKey, signature); err == nil {
			matched = s
		}
		return s, err
	})
	if ok {
		accepted, err := cr.guard.AcceptSignature(ctx, req, matched)
		out, err = finish(Output{}, accepted, err)
		return out, err == nil, err
	}
	if err == nil {
		if err := cr.plane.CheckKey(name); err != nil { // a damaged public key would refuse every good signature
			return Output{}, false, err
		}
		if scheme := otherScheme(ctx, alg, in, tried, signature); scheme != "" {
			out.Warning = fmt.Sprintf("it is a valid signature by another scheme; verify it with --scheme %s", scheme)
		}
	}
	return out, false, err
}

// otherScheme is the one by which a signature verifies that does not by in's; "" if there is none. Other programs have other defaults, and their users
// may not know which.
func otherScheme(ctx context.Context, alg hsm.Algorithm, in hsm.SignInput, publics map[fsm.Version][]byte, signature []byte) hsm.Scheme {
	for _, scheme := range alg.Schemes() {
		other := hsm.SignInput{Scheme: scheme, Prehashed: true, Digest: in.Hash(scheme)} // hashed once, not for each version
		for _, public := range publics {
			if hsm.Verify(alg, other, public, signature) == nil {
				return scheme
			}
			if len(publics) > 1 && policy.PayForTrial(ctx, policy.Trial{Op: fsm.OpVerify, Algorithm: string(alg)}) != nil {
				return "" // the answer is complete without this hint
			}
		}
	}
	return ""
}

// inspectPublic selects a version for a use of its public half. That needs no token, but the gate that stands before the token is one for
// this node: what it does not permit is not computed here by another way.
func (cr *Crypto) inspectPublic(ctx context.Context, req guard.Request) (guard.Selected, error) {
	s, err := cr.guard.Inspect(ctx, req)
	if err != nil {
		return s, err
	}
	return s, hsm.Permit(cr.token, hsm.Algorithm(s.Key.Algorithm))
}

// eachVersion tries the asked version, or all of them from the newest. "Does not verify" is a negative answer too: it is
// given after catching up, because a version made a moment ago may not be here yet. Size is the number of bytes that each trial hashes.
func (cr *Crypto) eachVersion(ctx context.Context, req guard.Request, size int, verify verifier) (out Output, ok bool, err error) {
	defer func() {
		if ok { // the versions that were skipped are not the one that the caller meant
			policy.ForgetKey(ctx)
		} else if len(cr.candidates(req)) > 1 {
			policy.NoteSearch(ctx)
		}
		if ok && out.Warning != "" && req.Op == fsm.OpVerify { // only this use of an ended version needs no exception
			policy.NoteKey(ctx, out.Key, out.Version)
		}
	}()
	out, ok, err = cr.searchVersions(ctx, req, size, verify)
	if ok || err != nil {
		return out, ok, err
	}
	if err := cr.plane.CatchUp(ctx); err != nil {
		return Output{}, false, fmt.Errorf("%w: %w", guard.ErrUnavailable, err)
	}
	return cr.tryVersions(ctx, req, size, verify)
}

type verifier func(guard.Request) (guard.Selected, error)

// errTriedBefore is a verifier's answer for a version that has already failed in this call. It costs nothing.
var errTriedBefore = fmt.Errorf("%w", hsm.ErrVerify)

// searchVersions is tryVersions. If trials find no version, it records and charges that answer once, under the newest that was tried.
func (cr *Crypto) searchVersions(ctx context.Context, req guard.Request, size int, verify verifier) (Output, bool, error) {
	var missed guard.Request
	out, ok, err := cr.tryVersions(ctx, req, size, func(req guard.Request) (guard.Selected, error) {
		s, err := verify(req)
		if !missed.Trial && errors.Is(err, hsm.ErrVerify) {
			missed = req
		}
		return s, err
	})
	if ok || !missed.Trial {
		return out, ok, err
	}
	missed.Trial = false
	mismatch := func(context.Context, guard.Key, guard.Selected) error { return hsm.ErrVerify }
	if _, withheld := cr.guard.Use(ctx, missed, mismatch); !errors.Is(withheld, hsm.ErrVerify) {
		return Output{}, false, withheld
	}
	return out, false, err
}

// tryVersions: a version whose state forbids it counts only if no other verifies. That one was not tried is said, because it may be the one.
// The caller pays between the trials, so a search that exceeds their share of the node waits or stops before it does the work.
func (cr *Crypto) tryVersions(ctx context.Context, req guard.Request, size int, verify verifier) (Output, bool, error) {
	var forbidden, mismatch error
	candidates := cr.candidates(req)
	for i, n := range candidates {
		req.Version = n
		s, err := verify(req)
		switch {
		case err == nil:
			out, err := finish(Output{}, s, nil)
			return out, true, err
		case errors.Is(err, hsm.ErrVerify):
			mismatch = err
		case guard.Forbids(err):
			forbidden = err
		default:
			return Output{}, false, err
		}
		if i == len(candidates)-1 || errors.Is(err, errTriedBefore) {
			continue
		}
		trial := policy.Trial{Op: req.Op}
		if k := cr.plane.State().KeyRecord(req.Name); k != nil && errors.Is(err, hsm.ErrVerify) {
			trial.Algorithm, trial.Bytes = k.Algorithm, size
		}
		if err := policy.PayForTrial(ctx, trial); err != nil {
			return Output{}, false, err
		}
	}
	if mismatch == nil {
		return Output{}, false, forbidden
	}
	out := Output{Key: req.Name, Index: cr.plane.State().Applied()}
	if forbidden != nil {
		out.Warning = "not every version was tried: " + forbidden.Error()
	}
	return out, false, nil
}

// candidates lists versions to try. Version 0 (the primary) stands for a key that is not here, so that the guard says so.
func (cr *Crypto) candidates(req guard.Request) []fsm.Version {
	k, found := cr.plane.State().Key(req.Name)
	if req.Version != 0 || !found {
		return []fsm.Version{req.Version}
	}
	var all []fsm.Version
	for _, kv := range slices.Backward(k.Versions) {
		all = append(all, kv.Version)
	}
	return all
}

// PublicKey returns the public key of a version. A compromised one must be named: a caller who asks for the primary version is about
// to verify or encrypt with it, where no node can refuse that.
func (cr *Crypto) PublicKey(ctx context.Context, c policy.Principal, name fsm.KeyName, n fsm.Version) (fsm.Key, fsm.KeyVersion, uint64, error) {
	k, index, err := cr.plane.Key(ctx, c, name)
	if err == nil {
		err = cr.plane.CheckKey(name)
	}
	if err != nil {
		return fsm.Key{}, fsm.KeyVersion{}, 0, err
	}
	kv, found := k.Version(cmp.Or(n, k.Primary))
	switch {
	case !found:
		return k, kv, 0, fmt.Errorf("%w: key %q has no version %d", guard.ErrNotFound, name, n)
	case k.Destroyed():
		return k, kv, 0, fmt.Errorf("%w: key %q is %s, and its public key was not kept", guard.ErrKeyState, name, kv.State)
	case kv.Proof == fsm.ProofTrimmed, kv.Unproved() && n == 0:
		return k, kv, 0, &guard.VersionError{Err: guard.ErrKeyState, Key: name, Version: kv.Version, Why: kv.Proof.WhyUnusable()}
	case len(kv.PublicKey) == 0:
		return k, kv, 0, fmt.Errorf("%w: %s keys are secret and have no public key", control.ErrInvalid, k.Algorithm)
	}
	if why := cr.plane.State().Compromises().Describe(&kv); why != "" && n == 0 {
		return k, kv, 0, &guard.VersionError{Err: guard.ErrKeyState, Key: name, Version: kv.Version, Why: fmt.Sprintf(
			"%s, so do not verify or encrypt with its public key; to get it all the same, name the version (--version %d)", why, kv.Version)}
	}
	return k, kv, index, nil
}

// ServesAvailable reports whether this node can use keys of classes that put availability first.
func (cr *Crypto) ServesAvailable() bool { return cr.guard.ServesAvailable() }

// Fence makes this node release nothing of a subject before its state includes index. Only keys can be kept from alone.
func (cr *Crypto) Fence(subject string, index uint64) error {
	name, isKey := fsm.SubjectKey(subject)
	if !isKey {
		return fmt.Errorf("%w: no fence of %.60q", control.ErrInvalid, subject)
	}
	return cr.guard.Fence(name, index)
}

// react closes the working copies that a restriction forbids.
func (cr *Crypto) react(s *fsm.State) {
	if at := s.Barriers().LastRestriction(); at > cr.floor {
		cr.floor = at
		cr.guard.Forget(s)
	}
}
