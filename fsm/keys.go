package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unique"
)

func keySubject(name KeyName) string { return "key/" + string(name) }

func cutKey(subject string) (KeyName, bool) {
	name, ok := strings.CutPrefix(subject, "key/")
	return KeyName(name), ok
}

// CreateKey makes a key with its first version, which becomes active by being committed.
type CreateKey struct {
	ID        KeyID    `cbor:"1,keyasint,omitempty"`
	Name      KeyName  `cbor:"2,keyasint,omitempty"`
	Algorithm string   `cbor:"3,keyasint,omitempty"`
	Class     string   `cbor:"4,keyasint,omitempty"`
	Labels    []Label  `cbor:"5,keyasint,omitempty"`
	Material  Material `cbor:"6,keyasint,omitzero"`
	// ActivateAt and DeactivateAt are planned dates; zero: active at once, and as long as the class says.
	ActivateAt   Time `cbor:"7,keyasint,omitempty"`
	DeactivateAt Time `cbor:"8,keyasint,omitempty"`
	Metadata     `cbor:"9,keyasint,omitzero"`
	RotateEvery  time.Duration `cbor:"10,keyasint,omitempty"` // see Key
	Issues       Issues        `cbor:"11,keyasint,omitempty"`
	Derivation   Derivation    `cbor:"22,keyasint,omitempty" level:"2"`
	NoRotation   bool          `cbor:"23,keyasint,omitempty" level:"2"` // see Key
	Tang         *Tang         `cbor:"90,keyasint,omitempty" level:"2"`

	Wallet *NewWallet `cbor:"70,keyasint,omitempty" level:"2"` // nil: the key is not a wallet
}

func (c CreateKey) key() KeyName                  { return c.Name }
func (c CreateKey) by(s *State, from NodeID) bool { return c.Name.Own() && s.enrolled(from) }
func (c CreateKey) dated() bool                   { return !c.ActivateAt.IsZero() || !c.DeactivateAt.IsZero() }

// apply makes a key whose first version is active, because the entry is committed by a majority when it is applied.
func (c CreateKey) apply(x *execution) error { return c.make(x, origin{}) }

func (c CreateKey) make(x *execution, from origin) error {
	if c.Class == "" {
		c.Class = ClassStandard
	}
	if err := c.check(x, from); err != nil {
		return err
	}
	if from.elsewhere() {
		if err := cmp.Or(x.untainted(c.Material), x.checkNotWalletKey(c.Material)); err != nil {
			return err
		}
	}
	k := Key{
		ID: c.ID, Name: c.Name, Algorithm: shared(c.Algorithm), Class: x.state.Classes().Record(c.Class).Name, Owner: Actor(shared(string(x.entry.Actor))),
		Labels: sortedLabels(c.Labels), CreatedAt: x.state.now, Metadata: newMetadata(c.Metadata), RotateEvery: c.RotateEvery,
		PublicOnly: from.public, Issues: c.Issues, Derivation: c.Derivation, NoRotation: c.NoRotation,
		Tang: c.Tang,
	}
	if from.source != "" {
		k.Move = &Move{Source: from.source}
	}
	if c.Wallet != nil {
		k.Wallet = c.Wallet.Account.Chain
	}
	if err := k.checkKind(c.Material); err != nil {
		return err
	}
	x.state.names.Set(k.ID, k.Name)
	c.Wallet.add(x, &k)
	k.add(x, c, from)
	return nil
}

// add stores a checked key with its first version, which is pre-active until a date of activation if one was given.
func (k Key) add(x *execution, c CreateKey, from origin) {
	detail := "algorithm=" + k.Algorithm + " class=" + k.Class + k.usersDetail() + k.derivationDetail()
	detail += k.Tang.detail() + c.Wallet.detail()
	if !c.DeactivateAt.IsZero() {
		detail += " deactivate_at=" + stamp(c.DeactivateAt)
	}
	if c.RotateEvery != 0 {
		detail += " rotate_every=" + c.RotateEvery.String()
	}
	if c.Issues != "" {
		detail += " issues=" + string(c.Issues)
	}
	k.addVersion(x, c.Material, c.ActivateAt, x.deed.Action, from, detail)
	if !c.DeactivateAt.IsZero() {
		k, _ := x.state.Key(k.Name)
		v := k.Versions[0]
		v.Dates = v.Dates.with(func(d *Dates) { d.DeactivateAt = c.DeactivateAt })
		k.putVersion(x, v)
	}
}

// shared keeps one copy of a text that many keys have.
func shared[S ~string](s S) S { return S(unique.Make(string(s)).Value()) }

func (c CreateKey) checkDates(x *execution) error {
	for _, d := range []struct {
		what string
		at   Time
	}{{"the activation", c.ActivateAt}, {"the deactivation", c.DeactivateAt}} {
		if d.at.IsZero() {
			continue
		}
		if err := x.checkAhead(d.what, d.at); err != nil {
			return err
		}
	}
	return ordered(&Dates{ActivateAt: c.ActivateAt, DeactivateAt: c.DeactivateAt})
}

// concerns: whether the name is taken says nothing about the right to make the key.
func (c CreateKey) concerns(_ *State, r *Resource) {
	if r.Key, r.Class = nil, cmp.Or(c.Class, ClassStandard); len(Key{Labels: c.Labels}.Users()) > 0 {
		r.Also = []Action{ActionGrant}
	}
}

func (c CreateKey) check(x *execution, from origin) error {
	if err := validUUID("key id", string(c.ID)); err != nil {
		return err
	}
	if err := ValidKeyName(string(c.Name)); err != nil {
		return err
	}
	if err := cmp.Or(validLabels(c.Labels), x.checkUsersLevel(c.Labels...)); err != nil {
		return err
	}
	if err := validMetadata(c.Metadata); err != nil {
		return err
	}
	if err := c.checkDates(x); err != nil {
		return err
	}
	issuing := c.Issues.check(c, from, x.state.FeatureLevel())
	if err := cmp.Or(validRotation(c.RotateEvery), issuing, c.checkDerivation(x), c.checkNoRotation(from)); err != nil {
		return err
	}
	if err := cmp.Or(c.checkTang(from), c.checkMovable(x, from)); err != nil {
		return err
	}
	if err := cmp.Or(c.Wallet.check(x, c, from), x.usable(c.Class), x.demand(c.Class, x.deed.Action)); err != nil {
		return err
	}
	if c.Issues != "" && from.elsewhere() { // see ImportKey.concerns
		if err := x.demand(c.Class, OpIssueCA); err != nil {
			return err
		}
	}
	if err := x.demandIf(slices.Contains(x.state.Concerned(c).Also, ActionGrant), approveGrant); err != nil {
		return err
	}
	if k := x.state.KeyRecord(c.Name); k != nil && k.Destroyed() {
		return refuse(CodeExists, "key %s was destroyed at %s: names are never reused", k.Name, stamp(k.PrimaryVersion().Destruction.DoneAt))
	} else if k != nil {
		return refuse(CodeExists, "key %s exists: names are never reused", k.Name)
	}
	if _, taken := x.state.names.Get(c.ID); taken {
		return refuse(CodeExists, "key id %s is taken: ids are never reused", c.ID)
	}
	if err := x.state.CountKeys().room(); err != nil {
		return err
	}
	if err := c.Material.check(x, c.Algorithm, c.Class, from); err != nil || c.Name.Own() { // the cluster's own keys are used by whoever can
		return err
	}
	return x.usableEverywhere(c.Algorithm, c.Class)
}

func validLabels(labels []Label) error {
	if len(labels) > MaxLabels {
		return invalid("a key may have at most %d labels; this one has %d", MaxLabels, len(labels))
	}
	seen := make(map[string]bool, len(labels))
	for _, l := range labels {
		if err := ValidLabel(l); err != nil {
			return err
		}
		if seen[l.Name] {
			return invalid("label %s is given twice", l.Name)
		}
		seen[l.Name] = true
	}
	return nil
}

// MaxMadeBy bounds KeyVersion.MadeBy, in bytes: every version keeps one.
const MaxMadeBy = 256

// Material is a wrapped version as hsm.WrappedKey carries it.
type Material struct {
	Generation   uint32 `cbor:"1,keyasint,omitempty"`
	Exportable   bool   `cbor:"2,keyasint,omitempty"`
	HardwareSafe bool   `cbor:"3,keyasint,omitempty"` // made in a token with a hardware boundary
	PublicKey    []byte `cbor:"4,keyasint,omitempty"`
	Blob         []byte `cbor:"5,keyasint,omitempty"`
	MAC          []byte `cbor:"6,keyasint,omitempty"`
	MadeBy       string `cbor:"7,keyasint,omitempty"` // see KeyVersion
	Alias        []byte `cbor:"8,keyasint,omitempty"` // of an imported secret: its materialHash with the other Exportable
}

// check checks a new version: its form, the class's rules, and the master generation. Of a public one there is nothing to wrap, and nothing that
// hardware could keep.
func (m Material) check(x *execution, algorithm, class string, from origin) error {
	c, err := x.state.Classes().known(class)
	if err != nil {
		return err
	}
	if from.public {
		err = m.validPublic(algorithm)
	} else {
		err = validMaterial(algorithm, m)
	}
	if err := cmp.Or(err, validText("the name of the device that generated the material", m.MadeBy, MaxMadeBy), m.validAlias()); err != nil {
		return err
	}
	switch {
	case !c.allows(algorithm):
		return c.errAlgorithm(algorithm)
	case from.public:
		return nil
	case m.Exportable && !c.Export:
		return invalid("class %s does not allow exports, and the material is exportable", c.Name)
	case x.state.cluster.MasterGeneration == 0:
		return refuse(CodeConflict, "there is no master key yet; custodians generate it with: conclave ceremony generate")
	case !x.state.Opens(m.Generation):
		return refuse(CodeConflict, "the material is wrapped under master key generation %d, but the current generation is %d: try again",
			m.Generation, x.state.cluster.MasterGeneration)
	case c.HardwareOnly && from.elsewhere() && x.state.FeatureLevel() >= admissionLevel:
		return c.admitImported(x)
	case c.HardwareOnly && !m.HardwareSafe && !x.state.cluster.Dev:
		return refuse(CodeUnsupported, "class %s is for hardware only, and the material was generated in an HSM token without a hardware "+
			"boundary", c.Name)
	}
	return nil
}

func (m Material) validPublic(algorithm string) error {
	if !isName(algorithm, maxShort) {
		return invalid("algorithm %q is not a valid algorithm name", clip(algorithm))
	}
	if len(m.Blob) != 0 || len(m.MAC) != 0 || m.Generation != 0 || m.Exportable || m.HardwareSafe {
		return invalid("a public key must be given without wrapped material")
	}
	return validSize("the public key", m.PublicKey, 1, maxPublicKey)
}

func validMaterial(algorithm string, m Material) error {
	if !isName(algorithm, maxShort) {
		return invalid("algorithm %q is not a valid algorithm name", clip(algorithm))
	}
	if err := validSize("the public key", m.PublicKey, 0, maxPublicKey); err != nil {
		return err
	}
	return validWrapped(m.Blob, m.MAC)
}

func validWrapped(blob, mac []byte) error {
	if err := validSize("the wrapped key", blob, 1, maxBlob); err != nil {
		return err
	}
	return validSize("the binding MAC", mac, macSize, macSize)
}

// usableEverywhere: a key is only made if any node can serve it, because clients may call any node.
func (x *execution) usableEverywhere(algorithm, class string) (err error) {
	c, _ := x.state.Classes().Get(class)
	x.state.nodes.Scan(func(_ NodeID, n *Node) bool {
		err = n.canUse(x, algorithm, c)
		return err == nil
	})
	return err
}

func (n *Node) canUse(x *execution, algorithm string, c Class) error {
	if n.DrainedAt != 0 {
		return nil // it is asked for no key; undraining asks whether it can serve
	}
	if !slices.Contains(n.Device.Algorithms, algorithm) {
		return refuse(CodeUnsupported, "node %s (%s) cannot use %s%s; choose an algorithm that every node supports",
			n.ID, n.Device.HSM, clip(algorithm), n.Device.lack(algorithm))
	}
	if c.HardwareOnly && !n.Device.HardwareSafe && !x.state.cluster.Dev {
		return refuse(CodeUnsupported, "class %s is for hardware only, and node %s (%s) has no hardware boundary", c.Name, n.ID, n.Device.HSM)
	}
	return nil
}

// findKey finds a key that is or was.
func (x *execution) findKey(name KeyName) (Key, error) {
	k, ok := x.state.Key(name)
	if !ok {
		return Key{}, refuse(CodeNotFound, "no key %q", clip(string(name)))
	}
	return k, nil
}

// changeable refuses to change what a tombstone does not have.
func (k *Key) changeable() error {
	if !k.Destroyed() {
		return nil
	}
	return refuse(CodeState, "key %s is %s: it can no longer be changed, except to record a compromise; %s",
		k.Name, k.PrimaryVersion().State, remedy(StateDestroyed))
}

// share keeps one copy of the texts that many keys have, of a key that was read from a snapshot.
func (k *Key) share() {
	k.Algorithm, k.Class, k.Owner = shared(k.Algorithm), shared(k.Class), shared(k.Owner)
	for i := range k.Versions {
		k.Versions[i].MadeBy = shared(k.Versions[i].MadeBy)
		if d := k.Versions[i].Destruction; d != nil {
			for j := range d.Receipts {
				r := &d.Receipts[j]
				r.Node, r.Boot, r.Erasure = shared(r.Node), shared(r.Boot), shared(r.Erasure)
			}
		}
	}
}

// Version finds a version of the key.
func (k Key) Version(v Version) (KeyVersion, bool) {
	found := k.VersionRecord(v)
	return deref(found, found != nil)
}

// VersionRecord is Version without a copy; nil if there is none. It must not be modified.
func (k *Key) VersionRecord(v Version) *KeyVersion {
	i, ok := slices.BinarySearchFunc(k.Versions, v, func(have KeyVersion, want Version) int { return cmp.Compare(have.Version, want) })
	if !ok {
		return nil
	}
	return &k.Versions[i]
}

// PrimaryVersion is the one that makes new protection. Every key in a State has one; the zero Key has the zero version.
func (k Key) PrimaryVersion() KeyVersion {
	v, _ := k.Version(k.Primary)
	return v
}

// UsersLabel is the label that lists, separated by commas, the users that may use the key.
const UsersLabel = "users"

// Users are the names in the label users.
func (k Key) Users() []string {
	for _, l := range k.Labels {
		if l.Name == UsersLabel {
			return splitUsers(l.Value)
		}
	}
	return nil
}

// usersDetail says in the log who may use the key, which an auditor asks long after.
func (k Key) usersDetail() string {
	if names := k.Users(); len(names) != 0 {
		return " users=" + quotedList(names)
	}
	return ""
}

// MayUse reports whether the label users lists name.
func (k Key) MayUse(name string) bool { return slices.Contains(k.Users(), name) }

func splitUsers(value string) []string {
	var names []string
	for name := range strings.SplitSeq(value, ",") {
		if name = strings.TrimSpace(name); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// setKey stores a key, or buries it when it is destroyed. It is the only way to: the indexes of names and dates and the number of keys per class follow from it.
func (s *State) setKey(k Key) {
	if k.Destroyed() {
		k.bury(s)
		return
	}
	stored := newStoredKey(&k)
	was, replaced := s.keys.Set(k.Name, stored)
	s.byName.set(stored)
	s.unsummed = append(s.unsummed, stored)
	old := was.record()
	stored.fromDamaged = !s.checkReplacedKey(was, old)
	old.tally(s, -1)
	k.tally(s, 1)
	if !replaced {
		k.plan(s)
		s.countKey(k.Class, 1)
		return
	}
	if before, now := s.Schedule().appendDues(nil, old), s.Schedule().appendDues(nil, &k); !slices.Equal(before, now) {
		for _, e := range before {
			s.schedule.Delete(e)
		}
		for _, e := range now {
			s.schedule.Set(e)
		}
	}
	if old.Class != k.Class {
		s.countKey(old.Class, -1)
		s.countKey(k.Class, 1)
	}
}

// tally counts the versions of a key by their master, and the compromised ones by their material, and indexes the key.
// nil: there is none.
func (k *Key) tally(s *State, by int) {
	if k == nil {
		return
	}
	k.indexObject(s, by)
	k.updateMarks(s, by)
	k.forgetHoldAnswer(s)
	for _, v := range k.Versions {
		if len(v.Blob) > 0 {
			s.wrapped[v.Generation%2] += by
		}
		if v.Held != nil {
			s.heldDestructions += by
		}
		if len(v.Tainted) > 0 {
			k.report(s, v.Tainted, by)
			s.latestReports.count(k, v.CompromisedAt, by)
			for _, alias := range v.Aliases {
				k.report(s, alias, by)
			}
		}
	}
}

func (s *State) countKey(class string, by int) {
	s.perClass.Set(class, s.Classes().Count(class)+by)
}
