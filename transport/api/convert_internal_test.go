package api

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/internal/seed/property"
	"github.com/conclave-vault/conclave/transport/rosters"
	"github.com/conclave-vault/conclave/transport/vaultpb"
	"github.com/conclave-vault/conclave/vault/audit/record"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/ceremony"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/health/topology"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/uses"
)

// conversion is one converter to protobuf, seen from outside: which field of the message tells which field of the domain.
type conversion struct {
	value  any // filled, a pointer
	toPB   func() proto.Message
	from   map[string][]string // message field → fields that it tells; absent: the one of the same name
	hidden map[string]string   // fields that callers are not shown → why
}

func conversions() map[string]conversion {
	const internal, secret = "the state machine's own bookkeeping", "key material, even wrapped, stays in the cluster"
	key := filled[fsm.Key]()
	key.Primary, key.Derivation = key.Versions[0].Version, fsm.DerivationConvergent
	version, event, status, node := filled[fsm.KeyVersion](), filled[fsm.Event](), filled[members.NodeStatus](), filled[members.ListedNode]()
	certificate, stored, head, roster := filled[fsm.Certificate](), filled[record.Record](), filled[record.Head](), filled[fsm.Roster]()
	open, step, commitment, deal := filled[fsm.Ceremony](), filled[fsm.CeremonyStep](), filled[fsm.EntropyCommitment](), filled[fsm.Deal]()
	verdict, answer, label, custodian := filled[fsm.ShareVerdict](), filled[seal.ShareVerdict](), filled[fsm.Label](), filled[fsm.Custodian]()
	page, chain, lack := filled[record.EventPage](), filled[seal.Rosters](), filled[fsm.Lack]()
	checkpoint, proven := filled[record.Checkpoint](), filled[record.ProvenEvent]()
	budget, approval, path := filled[fsm.Budget](), filled[fsm.Approval](), filled[topology.Link]()
	effect, link, destruction, receipt := filled[fsm.ClassEffect](), filled[fsm.Link](), filled[fsm.Destruction](), filled[fsm.Receipt]()
	keyUses, limit, holder := filled[fsm.Uses](), filled[fsm.UseLimit](), filled[fsm.UseHolder]()
	version.Proof = fsm.ProofPassed
	fitness := filled[topology.Fitness]()
	hostCheck := filled[members.HostCheck]()
	inUse := fsm.Uses{Limit: *limit, KnownSince: keyUses.KnownSince, Versions: []fsm.VersionUses{keyUses.Versions[0]}}
	inUse.Versions[0].Version = version.Version
	calendar := fsm.Calendar{NextRotation: version.CreatedAt, Versions: slices.Repeat([]fsm.Period{{Originator: version.CreatedAt, Recipient: version.ChangedAt}}, len(key.Versions))}
	usedVersion := func() proto.Message {
		return addCalendar(addUses(&vaultpb.Key{Versions: []*vaultpb.KeyVersion{versionToPB(*version)}}, inUse), calendar).GetVersions()[0]
	}
	chain.Master.Backup = make([]byte, fsm.HybridBackupKeySize)
	forWarnings := map[string]string{"Keeps": "why says so", "Releases": "why says so", "Fate": "a request's warnings have it"}
	return map[string]conversion{
		"limit":  {limit, func() proto.Message { return limitToPB(*limit) }, nil, nil},
		"holder": {holder, func() proto.Message { return holderToPB(*holder) }, nil, nil},
		"uses": {keyUses, func() proto.Message { return keyBudgetToPB(*keyUses) }, map[string][]string{
			"spent_operations": {"Spent"}, "spent_bytes": {"Spent"}, "reserved_operations": {"Reserved"}, "reserved_bytes": {"Reserved"},
			"reserved": {"Holders"}, "window_started_at": {"Since"}, "renewed_at": {"Renewed"},
		}, map[string]string{"KnownSince": "the key tells it", "Versions": "the versions tell it"}},
		"key": {key, func() proto.Message {
			pb := keyToPB(*key)
			addObject(pb, key, 0)
			pb.Decoy = true                                    // the handlers set it, for overseers only
			pb.SkippedControls = []*vaultpb.SkippedControl{{}} // and these, from the class
			pb.Steps = []*vaultpb.KeyStep{{}}
			pb.RollsOver = true
			if pb.Object != nil {
				pb.Object.State = "" // which follows from the versions too
			}
			return addHold(addCalendar(addExport(addUses(pb, inUse), *key, true), calendar), true, &fsm.Lockdown{Reason: "theft"})
		},
			map[string][]string{
				"state": {"Primary", "Versions"}, "primary_version": {"Primary"}, "description": {"Metadata"}, "purpose": {"Metadata"}, "links": {"Metadata"},
				"exportable": {"NeverExportable"}, "held": {}, "lockdown": {}, "derived": {"Derivation"}, "convergent": {"Derivation"},
				"source": {"Move"}, "move_complete": {"Move"},
				"decoy": {}, "tang_networks": {"Tang"}, "kind": {}, // a key with all marks at once stays of no known kind
			}, map[string]string{"ReleasedAt": "held says what follows", "HeldAt": "held says what follows", "Renewal": "the issuer has it"}},
		"version": {version, func() proto.Message {
			pb := usedVersion()
			proto.Merge(pb, &vaultpb.KeyVersion{Finish: finishToPB(uses.VersionFinish{SignOff: version.SignOff})})
			proto.Merge(pb, &vaultpb.KeyVersion{Fate: &vaultpb.VersionFate{Kind: "undated"}}) // the handlers set it, from the schedule
			proto.Merge(pb, &vaultpb.KeyVersion{Standing: "in use"})
			proto.Merge(pb, &vaultpb.KeyVersion{PublicKey: version.PublicKey}) // GetKey sets it on request
			return pb
		}, map[string][]string{
			"last_used_at": {"Version"}, "encryptions": {"Version"}, "encryption_bound": {"Version"},
			"master_generation": {"Generation"}, "origin": {"Imported"}, "activate_at": {"Dates"}, "deactivate_at": {"Dates"}, "processing_ended_at": {"Dates"},
			"destruction_held_for": {"Held"}, "finish": {"SignOff"}, "fate": {}, "standing": {},
			"exported_at": {"Dates"}, "suspended_for": {"State", "Suspension"}, "suspended_index": {"State", "Suspension"},
		},
			map[string]string{
				"Tainted":      "only the state machine looks at it",
				"Aliases":      "likewise",
				"ChangedIndex": internal,
				"WrittenAt":    "its dependants have it", "DestroyIfFinished": internal, "Spared": internal,
				"Kept": "finish has it, if it holds in the key's class", "NamedAt": internal, "DestroyUnlessKept": internal,
				"DestroyUnlessAsked": "the fate says whether a call holds", "Objection": internal, "DeclaredUnneeded": "the log has it",
				"PublishFor": "the steps say what follows", "IssuedUntil": "likewise", "NotBefore": "likewise",
				"Before": internal, "Blob": secret, "MAC": secret,
			}},
		"event": {event, func() proto.Message { return eventToPB(*event) }, nil, map[string]string{"Command": "exports and proofs have the whole leaf"}},
		"node status": {status, func() proto.Message { return nodeStatusToPB(*status) },
			map[string][]string{"hsm_library": {"Library"}, "across_sites": {"Network"}, "links": {"Network"}},
			map[string]string{"Keeps": "restart_keepers of the other nodes", "Alerts": "the status has those that the caller may see",
				"Notices": "among the alerts of the status"}},
		"fitness":   {fitness, func() proto.Message { return fitnessToPB(fitness) }, nil, nil},
		"host":      {hostCheck, func() proto.Message { return hostCheckToPB(*hostCheck) }, nil, nil},
		"node link": {path, func() proto.Message { return nodeLinkToPB(*path) }, nil, nil},
		"node": {node, func() proto.Message { return nodeToPB(*node) }, map[string][]string{
			"addr": {"APIAddr"}, "hsm": {"Device"}, "hsm_library": {"Device"}, "hardware_safe": {"Device"}, "algorithms": {"Device"}, "lacks": {"Device"},
			"capabilities": {"Device"}, "fingerprint": {"ID", "IdentityKey", "ExchangeKey"}, "invited_with": {"With"},
		}, map[string]string{
			"Hybrid":      "custodians get it with the rosters",
			"Certificate": "the node shows it", "GossipKey": "sealed secrets stay in the cluster",
			"UnsealedBoot": internal, "UnsealedAt": "status asks the node itself", "DrainedAt": "standing says so", "RemovedAt": "standing says so", "Witness": "standing says so",
			"Generation": "status says who waits for a new master", "OpenedAt": internal, "LastDrain": internal, "Restart": "status has it", "Anchor": "the lifecycle log has it, and status what is wrong with it",
		}},
		"certificate": {certificate, func() proto.Message { return certificateToPB(*certificate) }, map[string][]string{
			"revoked": {"RevokedAt"}, "revoked_index": {"RevokedAt"}, "key_sha256": {"Key"}, "issued_by": {"By"}, "issued_with": {"With"},
		},
			map[string]string{"IssuedAt": "the log has it", "Token": "tokens have a list of their own", "Addresses": "the alert names them"}},
		"checkpoint":  {checkpoint, func() proto.Message { return checkpointToPB(*checkpoint) }, nil, nil},
		"proven":      {proven, func() proto.Message { return provenToPB(*proven) }, nil, nil},
		"record":      {stored, func() proto.Message { return recordToPB(*stored) }, nil, nil},
		"head":        {head, func() proto.Message { return headToPB(*head) }, nil, nil},
		"roster":      {roster, func() proto.Message { return rosters.Message(*roster) }, map[string][]string{"restart_within": {"Restart"}}, nil},
		"step":        {step, func() proto.Message { return stepToPB(*step) }, nil, nil},
		"deal":        {deal, func() proto.Message { return dealToPB(deal) }, nil, map[string]string{"Former": "only nodes need it", "Rewrapper": "only nodes need it"}},
		"verdict":     {verdict, func() proto.Message { return verdictToPB(*verdict) }, nil, map[string]string{"Index": internal, "Refusals": inMinutes, "Refusal": inMinutes}},
		"answer":      {answer, func() proto.Message { return nodeVerdictToPB(*answer) }, nil, nil},
		"budget":      {budget, func() proto.Message { return budgetToPB(*budget) }, nil, nil},
		"approval":    {approval, func() proto.Message { return approvalToPB(*approval) }, nil, nil},
		"effect":      {effect, func() proto.Message { return effectToPB(*effect) }, nil, forWarnings},
		"link":        {link, func() proto.Message { return linkToPB(*link) }, nil, nil},
		"destruction": {destruction, func() proto.Message { return destructionToPB(destruction) }, nil, nil},
		"receipt":     {receipt, func() proto.Message { return receiptToPB(*receipt) }, nil, nil},
		"lack":        {lack, func() proto.Message { return lackToPB(*lack) }, nil, map[string]string{"Operations": "the capabilities have them"}},
		"label":       {label, func() proto.Message { return labelToPB(*label) }, nil, nil},
		"custodian":   {custodian, func() proto.Message { return rosters.CustodianMessage(*custodian) }, map[string][]string{"person": {"Declared"}, "organisation": {"Declared"}, "superior": {"Declared"}}, nil},
		"commitment":  {commitment, func() proto.Message { return commitmentToPB(*commitment) }, nil, map[string]string{"Signature": "checked by every replica already", "Acknowledgement": inMinutes}},
		"ceremony": {open, func() proto.Message { return ceremonyToPB(*open) }, map[string][]string{"appointment": {"Appointment", "StartedIndex"}},
			map[string]string{"DealerBoot": internal, "Setting": inMinutes}},
		"event page": {page, func() proto.Message { return eventsToPB(*page) }, map[string][]string{"items": {"Events"}, "next_page_token": {"Next"}}, nil},
		"rosters": {chain, func() proto.Message { return mastersToPB(*chain) },
			map[string][]string{"rosters": {"Chain"}, "master": {"Master", "Mastered", "Drills", "Rotation"}, "hybrid_keys": {"Nodes"}}, nil},
	}
}

// TestConversionsForgetNoField: every field of the message is filled from a filled value; and when one field of the value is taken
// away, exactly those fields of the message change that tell it. So no field is forgotten, on either side, and none is swapped.
func TestConversionsForgetNoField(t *testing.T) {
	for name, c := range conversions() {
		t.Run(name, func(t *testing.T) {
			full := proto.Clone(c.toPB()) // a message may share arrays with its value
			everyFieldIsSet(t, full)
			value := reflect.ValueOf(c.value).Elem()
			for _, field := range fieldsOf(value) {
				f := value.FieldByIndex(field.Index)
				kept := reflect.New(f.Type()).Elem()
				kept.Set(f)
				f.SetZero()
				changed := changedFields(full, c.toPB())
				f.Set(kept)
				want := c.tellers(full, field.Name)
				if _, hidden := c.hidden[field.Name]; hidden == (len(want) > 0) {
					t.Errorf("field %s is told by %v and hidden: %v", field.Name, want, hidden)
				}
				if diff := cmp.Diff(want, changed); diff != "" {
					t.Errorf("without %s other fields change than should (-want +got):\n%s", field.Name, diff)
				}
			}
		})
	}
}

// fieldsOf lists the fields of a struct, those of embedded ones in their place.
func fieldsOf(v reflect.Value) []reflect.StructField {
	return slices.DeleteFunc(reflect.VisibleFields(v.Type()), func(f reflect.StructField) bool { return f.Anonymous })
}

func descriptors(m proto.Message) []protoreflect.FieldDescriptor {
	fields := m.ProtoReflect().Descriptor().Fields()
	all := make([]protoreflect.FieldDescriptor, fields.Len())
	for i := range all {
		all[i] = fields.Get(i)
	}
	return all
}

func everyFieldIsSet(t *testing.T, m proto.Message) {
	t.Helper()
	for _, d := range descriptors(m) {
		if !m.ProtoReflect().Has(d) {
			t.Errorf("field %s of %s is never filled", d.Name(), m.ProtoReflect().Descriptor().Name())
		}
	}
}

func changedFields(a, b proto.Message) []string {
	var changed []string
	for _, d := range descriptors(a) {
		if !a.ProtoReflect().Get(d).Equal(b.ProtoReflect().Get(d)) {
			changed = append(changed, string(d.Name()))
		}
	}
	return changed
}

// tellers are the message's fields that tell the named one.
func (c conversion) tellers(m proto.Message, field string) []string {
	var all []string
	for _, d := range descriptors(m) {
		from, listed := c.from[string(d.Name())]
		same := !listed && strings.EqualFold(strings.ReplaceAll(string(d.Name()), "_", ""), field)
		if same || slices.Contains(from, field) {
			all = append(all, string(d.Name()))
		}
	}
	return all
}

// filled makes a value in which no field is zero and no two are equal (but for booleans and enumerations).
func filled[T any]() *T {
	v, seed := new(T), 0
	fill(reflect.ValueOf(v).Elem(), &seed)
	return v
}

func fill(v reflect.Value, seed *int) {
	*seed++
	switch v.Interface().(type) {
	case time.Time:
		v.Set(reflect.ValueOf(time.Date(2026, 1, 2, 3, 4, *seed, 5e6, time.UTC)))
		return
	case fsm.KeyState:
		v.Set(reflect.ValueOf(fsm.StateSuspended))
		return
	case fsm.BarrierState:
		v.Set(reflect.ValueOf(fsm.BarrierPending))
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString("s" + strings.Repeat("x", *seed))
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(int64(*seed))
	case reflect.Uint8, reflect.Uint32, reflect.Uint64:
		v.SetUint(uint64(*seed))
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), seed)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i), seed)
		}
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fill(key, seed)
		fill(value, seed)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Field(i).CanSet() { // no converter can read an unexported field
				fill(v.Field(i), seed)
			}
		}
	default:
		panic("a field of kind " + v.Kind().String() + ": teach fill what to put there")
	}
}

func TestAbsentStaysAbsent(t *testing.T) {
	for name, m := range map[string]proto.Message{
		"version": versionToPB(fsm.KeyVersion{State: fsm.StateActive}), "event": eventToPB(fsm.Event{}), "ceremony": ceremonyToPB(fsm.Ceremony{}),
	} {
		for _, d := range descriptors(m) {
			if d.Kind() == protoreflect.MessageKind && d.Message().FullName() == "google.protobuf.Timestamp" && m.ProtoReflect().Has(d) {
				t.Errorf("%s: an absent time became %v", name, m.ProtoReflect().Get(d))
			}
		}
	}
	if barrierToPB(fsm.Barrier{}) != nil || dealToPB(nil) != nil || ceremonyToPB(fsm.Ceremony{}).GetDeal() != nil {
		t.Error("an absent part became an empty one")
	}
	if m := mastersToPB(seal.Rosters{Master: *filled[fsm.Master]()}); m.GetMaster() != nil {
		t.Error("a master before the genesis")
	}
	if !moment(nil).IsZero() || duration(nil) != 0 || stamp(0) != nil || each(nil, labelToPB) != nil {
		t.Error("nothing became something")
	}
}

func TestMasterToPB(t *testing.T) {
	m := filled[fsm.Master]()
	m.Backup = make([]byte, fsm.HybridBackupKeySize)
	got := mastersToPB(seal.Rosters{Master: *m, Mastered: true, Drills: m.Drills, Rotation: filled[seal.Progress]()}).GetMaster()
	want := &vaultpb.Master{Generation: m.Generation, Threshold: m.Threshold, Commitments: m.Commitments, DealtAt: stamp(m.Since), Drills: got.GetDrills(), Rotation: got.GetRotation()}
	want.PostQuantum, want.PostQuantumSince = true, stamp(m.PostQuantumSince)
	if !proto.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	everyFieldIsSet(t, got)
}

// TestDeviceToPB: TestConversionsForgetNoField sees a node's device as one field only.
func TestDeviceToPB(t *testing.T) {
	got := nodeToPB(members.ListedNode{Node: fsm.Node{Device: fsm.Device{
		HSM: "card", Library: "libcard 9.1", HardwareSafe: true, Algorithms: []string{"a", "b"}, Lacks: []fsm.Lack{{Algorithm: "c", Why: "no CKM_C"}},
	}}})
	want := &vaultpb.Node{
		Hsm: "card", HsmLibrary: "libcard 9.1", HardwareSafe: true, Algorithms: []string{"a", "b"}, JoinedAt: got.GetJoinedAt(),
		Lacks: []*vaultpb.Lack{{Algorithm: "c", Why: "no CKM_C"}}, Standing: "serving", Fingerprint: got.GetFingerprint(),
	}
	if !proto.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestBarrierToPB(t *testing.T) {
	for state, word := range map[fsm.BarrierState]string{fsm.BarrierPending: "pending", fsm.BarrierDone: "done"} {
		got := barrierToPB(fsm.Barrier{State: state, Index: 9, Waited: []fsm.NodeID{"n2", "n3"}})
		if want := (&vaultpb.Barrier{State: word, Index: 9, WaitedFor: []string{"n2", "n3"}}); !proto.Equal(got, want) {
			t.Errorf("%v, want %v", got, want)
		}
		got.MayDecrypt = []*vaultpb.Grace{graceToPB(*filled[control.Grace]())} // which no key's record has
		everyFieldIsSet(t, got)
		everyFieldIsSet(t, got.GetMayDecrypt()[0])
	}
}

func custodians() *rapid.Generator[fsm.Custodian] {
	return rapid.Custom(func(t *rapid.T) fsm.Custodian {
		return fsm.Custodian{
			Name: fsm.CustodianName(rapid.String().Draw(t, "name")), Recipient: rapid.String().Draw(t, "recipient"),
			SigningKey: rapid.SliceOf(rapid.Byte()).Draw(t, "key"),
		}
	})
}

func TestRosterRoundTrip(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		r := fsm.Roster{
			Version: rapid.Uint32().Draw(t, "version"), ClusterID: rapid.String().Draw(t, "cluster"), Threshold: rapid.Uint32().Draw(t, "threshold"),
			Custodians: rapid.SliceOf(custodians()).Draw(t, "custodians"),
			Nodes: rapid.SliceOf(rapid.Custom(func(t *rapid.T) fsm.RosterNode {
				return fsm.RosterNode{ID: fsm.NodeID(rapid.String().Draw(t, "id")), ExchangeKey: rapid.SliceOf(rapid.Byte()).Draw(t, "key")}
			})).Draw(t, "nodes"),
			Previous: [32]byte(rapid.SliceOfN(rapid.Byte(), 32, 32).Draw(t, "previous")),
		}
		wire, err := proto.Marshal(rosters.Message(r))
		if err != nil {
			t.Fatal(err)
		}
		var m vaultpb.Roster
		if err := proto.Unmarshal(wire, &m); err != nil {
			t.Fatal(err)
		}
		back, err := rosterFromPB(&m)
		if diff := cmp.Diff(r, back, cmpopts.EquateEmpty()); diff != "" || err != nil {
			t.Fatalf("%v\n%s", err, diff)
		}
	})
}

func TestAProposedRosterBringsNoSignatures(t *testing.T) {
	r, err := rosterFromPB(rosters.Message(*filled[fsm.Roster]()))
	if err != nil || r.Signatures != nil {
		t.Errorf("%v, %v: signatures come one at a time, each checked", r.Signatures, err)
	}
}

func TestRosterWithAnImpossibleHash(t *testing.T) {
	for size, ok := range map[int]bool{0: true, 1: false, 31: false, 32: true, 33: false} {
		if _, err := rosterFromPB(&vaultpb.Roster{Previous: make([]byte, size)}); (err == nil) != ok || (err != nil && !errors.Is(err, control.ErrInvalid)) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

func TestLabelRoundTrip(t *testing.T) {
	l := *filled[fsm.Label]()
	if back := labelFromPB(labelToPB(l)); back != l {
		t.Errorf("%v became %v", l, back)
	}
}

func TestChangeFromPB(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)
	r := &vaultpb.ChangeKeyRequest{
		RequestId: "id", Name: "a/b", Version: 7, Action: vaultpb.KeyAction_KEY_ACTION_COMPROMISE, Reason: "lost laptop",
		OccurredAt: timestamppb.New(at), After: durationpb.New(36 * time.Hour), RefuseSignatures: true, OverrideInUse: true,
		IfFinished: true, UnlessKept: true, Unneeded: true,
	}
	everyFieldIsSet(t, r) // a new field of the request needs a line here
	want := fsm.ChangeKey{Name: "a/b", Version: 7, Action: fsm.ActionCompromise, Reason: "lost laptop", OccurredAt: fsm.TimeOf(at), After: 36 * time.Hour}
	want.RefuseSignatures, want.OverrideInUse = true, true
	want.UnlessKept = true
	want.Unneeded = true
	want.IfFinished = true
	if diff := cmp.Diff(want, changeFromPB(r)); diff != "" {
		t.Error(diff)
	}
	if diff := cmp.Diff(fsm.ChangeKey{}, changeFromPB(nil)); diff != "" {
		t.Error(diff)
	}
}

// TestEveryActionIsKnown: the enumeration's names are those of the state machine's actions; an unspecified one is none.
func TestEveryActionIsKnown(t *testing.T) {
	seen := map[fsm.Action]bool{}
	for number, name := range vaultpb.KeyAction_name {
		got := actions[vaultpb.KeyAction(number)]
		want := "key." + strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, "KEY_ACTION_"), "_", "-"))
		if number == 0 {
			want = ""
		}
		if string(got) != want || seen[got] {
			t.Errorf("%s is action %q, want %q once", name, got, want)
		}
		seen[got] = true
	}
	if got := changeFromPB(&vaultpb.ChangeKeyRequest{Action: 99}).Action; got != "" {
		t.Errorf("action 99 of a newer client is %q", got)
	}
}

func TestNodeShareFromPB(t *testing.T) {
	m := &vaultpb.SealedNodeShare{Node: "n1", Sealed: []byte{1, 2}}
	everyFieldIsSet(t, m)
	if diff := cmp.Diff(ceremony.NodeShare{Node: "n1", Sealed: []byte{1, 2}}, nodeShareFromPB(m)); diff != "" {
		t.Error(diff)
	}
}

func TestSignInput(t *testing.T) {
	for _, prehashed := range []bool{false, true} {
		in := signInput([]byte("data"), prehashed, "ecdsa")
		if in.Prehashed != prehashed || string(in.Scheme) != "ecdsa" || (string(in.Digest) == "data") != prehashed || (string(in.Message) == "data") == prehashed {
			t.Errorf("%+v", in)
		}
	}
}

// TestNodeActionsFromPB: every order that callers can name is one that the vault knows.
func TestNodeActionsFromPB(t *testing.T) {
	want := map[vaultpb.NodeAction]members.NodeAction{
		vaultpb.NodeAction_NODE_ACTION_UNSPECIFIED: "", vaultpb.NodeAction_NODE_ACTION_DRAIN: members.NodeDrain,
		vaultpb.NodeAction_NODE_ACTION_UNDRAIN: members.NodeUndrain, vaultpb.NodeAction_NODE_ACTION_REMOVE: members.NodeRemove,
		vaultpb.NodeAction_NODE_ACTION_REMOVE_IF_SAFE: members.NodeRemoveIfSafe,
	}
	for number := range vaultpb.NodeAction_name {
		action := vaultpb.NodeAction(number)
		if got, known := want[action]; !known || nodeActions[action] != got {
			t.Errorf("%s becomes %q", action, nodeActions[action])
		}
	}
}

const inMinutes = "the minutes have it"

func TestAnOutdatedRuleIsShownSo(t *testing.T) {
	if !foreignToPB(fsm.ForeignAuthority{Outdated: true}).GetOutdated() {
		t.Error("it is shown as one that stands")
	}
}
