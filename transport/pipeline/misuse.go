package pipeline

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/health/misuse"
	"github.com/conclave-vault/conclave/vault/policy"
)

// observeMisuse reports a finished call to the misuse monitor. err is the handler's original error. The calls of every protocol and every
// item of a batch pass through here, so the common case is kept cheap. An allowed key use costs two loads, plus one lookup if any key in
// the cluster is marked as a decoy.
func (d *door) observeMisuse(c *call, r *request, err error) {
	d.noteCredential(cmp.Or(c.holder, r.visitor))
	if d.misuse == nil {
		return
	}
	s, noted := d.state(), c.asked.Key()
	if err == nil && noted == nil && (!s.Misuses().HasDecoys() || !s.Misuses().Decoy(r.key(s))) {
		return
	}
	v := cmp.Or(c.holder, r.visitor)
	seen := misuse.Call{
		Caller: v.who, Rejected: v.err, Action: cmp.Or(d.methods[r.method].Action, c.asked.Action()), Method: path.Base(r.method),
		Address: v.address, Err: err,
	}
	// Prefer the principal to v.who, because grants may depend on the caller's address and on the time, which the principal includes.
	if who, err := v.principal(); err == nil {
		seen.Caller = who
	}
	if v.revoked || v.secret != nil && v.name != "" {
		seen.Token = v.serial
	}
	if hasKeyAsSubject(r.method) {
		seen.Key = r.key(s)
	}
	if noted != nil && (seen.Key == "" || seen.Key == noted.Name) {
		seen.Key, seen.Versions, seen.Searched = noted.Name, noted.Versions, noted.Searched
	} else if noted != nil && guard.Forbids(err) { // a second key stood in the way, such as the one that signs a Tang advertisement
		second := seen
		second.Key, second.Versions = noted.Name, noted.Versions
		d.misuse.Observe(second)
	}
	if refused := c.asked.RefusedUse(); refused != nil {
		for ; refused != nil; refused = refused.Earlier {
			seen.Key, seen.Versions, seen.Action, seen.Implied, seen.Err = refused.Name, []fsm.Version{0}, refused.Use, true, refused.Refusal
			d.misuse.Observe(seen)
		}
		return
	}
	switch m := r.message.(type) {
	case *vaultpb.RevokeCertificateRequest:
		seen.Revocation = fsm.RequestID(m.GetRequestId())
	case *vaultpb.RevokeTokenRequest:
		seen.Revocation = fsm.RequestID(m.GetRequestId())
	}
	d.misuse.Observe(seen)
}

// key returns the name of the key that a request is about. If the request gives the key's id, key looks up the name. The result is
// meaningful only if hasKeyAsSubject is true for the request's method.
func (r *request) key(s *fsm.State) fsm.KeyName {
	var id string
	switch m := r.message.(type) {
	case *vaultpb.ResolveKeyRequest:
		id = m.GetId()
	case *vaultpb.ObjectRequest, *vaultpb.UpdateObjectRequest, *vaultpb.ChangeObjectRequest, *vaultpb.RenameObjectRequest,
		*vaultpb.ObjectCipherRequest:
		id = r.subject
	case *vaultpb.CreateObjectRequest:
		id = m.GetReplaces()
	case *vaultpb.IssueX509Request:
		return r.keyToReport(s, m.GetKey())
	case *vaultpb.IssueAuthorityRequest:
		return r.keyToReport(s, m.GetKey())
	default:
		return fsm.KeyName(r.subject)
	}
	if k := s.KeyRecordByID(fsm.KeyID(id)); k != nil {
		return k.Name
	}
	if imported := policy.ImportedObjects(s, r.visitor.who, id); len(imported) > 0 {
		return imported[0].Name
	}
	return fsm.KeyName(r.subject)
}

// keyToReport chooses which key to report for a certificate request, which involves two keys. It returns the key that is to be certified
// if that key is a decoy. Otherwise it returns the issuing key, which is the request's subject.
func (r *request) keyToReport(s *fsm.State, certified string) fsm.KeyName {
	if name := fsm.KeyName(certified); s.Misuses().Decoy(name) {
		return name
	}
	return fsm.KeyName(r.subject)
}

// hasKeyAsSubject reports whether the requests of a method name a key as their subject. Other methods name a class, a client or a group,
// which may have the same name as a key and must not be mistaken for it.
func hasKeyAsSubject(method string) bool {
	service := path.Dir(method)
	return slices.Contains([]string{"Keys", "Crypto", "Objects", "Wallets", "Issuers"}, service[strings.LastIndexByte(service, '.')+1:]) ||
		method == vaultpb.Log_ProveKey_FullMethodName || method == vaultpb.Access_AnalyseIncident_FullMethodName
}
