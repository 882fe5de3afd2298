package legacy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-vault/conclave/fsm"
)

// followKey makes the change to a key that an event reports.
func (s *State) followKey(e entry, event fsm.Event) error {
	if event.Action == "key.create" || event.Action == "key.import" {
		return s.createKey(e, event)
	}
	k := s.keys[fsm.KeyID(event.SubjectID)]
	if k == nil {
		return errUnknownSubject
	}
	k.Revision = e.index
	switch event.Action {
	case "key.rotate":
		return s.rotateKey(e, k)
	case "key.update":
		return updateKey(e, k)
	case "key.set-class":
		s.voidBlocks(k, e.index)
		return fields{2: text(&k.Class)}.decode(e.payload)
	case "key.budget":
		return s.setLimit(e, k)
	}
	v, err := versionOf(k, event.Version)
	if err != nil {
		return err
	}
	switch event.Action {
	case "key.export":
		v.Dates.ExportedAt = s.now
		return nil
	case "key.erased":
		r := fsm.Receipt{Index: e.index, At: s.now}
		err := fields{1: text(&r.Node), 2: text(&r.Boot), 3: text(&r.Erasure)}.decode(e.payload)
		destructionOf(v).Receipts = append(destructionOf(v).Receipts, r)
		return err
	}
	return s.changeState(e, event, k, v)
}

func versionOf(k *fsm.Key, n fsm.Version) (*fsm.KeyVersion, error) {
	if n == 0 || int(n) > len(k.Versions) {
		return nil, errUnknownSubject
	}
	return &k.Versions[n-1], nil
}

func destructionOf(v *fsm.KeyVersion) *fsm.Destruction {
	if v.Destruction == nil {
		v.Destruction = &fsm.Destruction{BegunAt: v.ChangedAt}
	}
	return v.Destruction
}

func (s *State) createKey(e entry, event fsm.Event) error {
	k := &fsm.Key{Owner: event.Actor, CreatedAt: s.now, Primary: 1, Revision: e.index, Metadata: new(fsm.Metadata)}
	var m fsm.Material
	var dates fsm.Dates
	payload := fields{
		1: text(&k.ID), 2: text(&k.Name), 3: text(&k.Algorithm), 4: text(&k.Class), 5: repeated(&k.Labels, labelMessage),
		6: materialMessage(&m), 12: number(&dates.ActivateAt), 13: number(&dates.DeactivateAt), 14: text(&k.Metadata.Description),
		15: text(&k.Metadata.Purpose), 16: repeated(&k.Metadata.Links, linkMessage),
	}
	if e.kind == typeImportKey {
		payload = fields{1: message(payload)}
	}
	if err := payload.decode(e.payload); err != nil {
		return err
	}
	k.Class = cmp.Or(k.Class, fsm.ClassStandard)
	sortMetadata(k)
	s.addVersion(e, k, m, dates)
	k.Versions[0].Imported = e.kind == typeImportKey
	s.keys[k.ID] = k
	return nil
}

func (s *State) rotateKey(e entry, k *fsm.Key) error {
	var m fsm.Material
	var dates fsm.Dates
	payload := fields{4: materialMessage(&m), 12: number(&dates.ActivateAt)}
	if e.kind == typeExecuteDue {
		payload = fields{6: materialMessage(&m)}
	}
	if err := payload.decode(e.payload); err != nil {
		return err
	}
	s.addVersion(e, k, m, dates)
	return nil
}

// addVersion adds a pre-active version. If it has no activation date, the next event activates it.
func (s *State) addVersion(e entry, k *fsm.Key, m fsm.Material, dates fsm.Dates) {
	k.Versions = append(k.Versions, fsm.KeyVersion{
		Version: fsm.Version(len(k.Versions) + 1), State: fsm.StatePreActive, CreatedAt: s.now, ChangedAt: s.now, ChangedIndex: e.index,
		Generation: m.Generation, Exportable: m.Exportable, MadeInSoftware: !m.HardwareSafe, PublicKey: m.PublicKey, Blob: m.Blob, MAC: m.MAC,
		Dates: &dates,
	})
}

func updateKey(e entry, k *fsm.Key) error {
	var set []fsm.Label
	var removed []string
	var linked, unlinked []fsm.Link
	var activateAt, deactivateAt *fsm.Time
	version, neverExportable := k.Primary, false
	err := fields{
		3: repeated(&set, labelMessage), 4: repeated(&removed, text[string]), 5: text(&k.Metadata.Description), 6: text(&k.Metadata.Purpose),
		7: text(&k.Owner), 8: repeated(&linked, linkMessage), 9: repeated(&unlinked, linkMessage), 10: number(&version),
		11: optional(&activateAt, number[fsm.Time]), 12: optional(&deactivateAt, number[fsm.Time]), 13: flag(&neverExportable),
	}.decode(e.payload)
	if err != nil {
		return err
	}
	for _, l := range set {
		removed = append(removed, l.Name)
	}
	k.Labels = append(slices.DeleteFunc(k.Labels, func(l fsm.Label) bool { return slices.Contains(removed, l.Name) }), set...)
	k.Metadata.Links = append(slices.DeleteFunc(k.Metadata.Links, func(l fsm.Link) bool { return slices.Contains(unlinked, l) }), linked...)
	k.NeverExportable = k.NeverExportable || neverExportable
	sortMetadata(k)
	v, err := versionOf(k, version)
	if err != nil {
		return err
	}
	v.Dates.ActivateAt = *cmp.Or(activateAt, &v.Dates.ActivateAt)
	v.Dates.DeactivateAt = *cmp.Or(deactivateAt, &v.Dates.DeactivateAt)
	return nil
}

func sortMetadata(k *fsm.Key) {
	k.Labels = slices.SortedFunc(slices.Values(k.Labels), func(a, b fsm.Label) int { return cmp.Compare(a.Name, b.Name) })
	k.Metadata.Links = slices.Compact(slices.SortedFunc(slices.Values(k.Metadata.Links), func(a, b fsm.Link) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Target, b.Target))
	}))
}

// changeState moves a version to the state that an event names, by a command or by a date.
func (s *State) changeState(e entry, event fsm.Event, k *fsm.Key, v *fsm.KeyVersion) error {
	to, err := parseKeyState(event.To)
	if err != nil {
		return err
	}
	if fields := event.Fields(); fields.Has("occurred_at") {
		v.CompromisedAt, v.Reason = s.now, event.Reason
		if v.OccurredAt, err = fields.Time("occurred_at"); err != nil {
			return err
		}
		if to == fsm.StateDestroyScheduled { // it stays scheduled, and a cancellation finds it compromised
			v.Before = fsm.StateCompromised
			return nil
		}
	}
	from := v.State
	v.State, v.ChangedAt, v.ChangedIndex, v.Before, v.DestroyAt = to, s.now, e.index, fsm.StateUnknown, 0
	switch event.Action {
	case "key.activate":
		v.ActivatedAt, v.Dates.ActivateAt, k.Primary = s.now, 0, max(k.Primary, v.Version)
	case "key.suspend", "key.resume", "key.compromise", "key.revoke":
		v.Reason = event.Reason
	case "key.deactivate":
		if v.Reason = event.Reason; e.kind == typeExecuteDue {
			v.Reason, v.Dates.DeactivateAt = "end of the period", 0
		}
	case "key.end-processing":
		v.Dates.ProcessingEndedAt = s.now
	case "key.destroy":
		v.Before, v.Dates.ActivateAt, v.Dates.DeactivateAt = from, 0, 0
		v.DestroyAt, err = event.Fields().Time("destroy_at")
	case "key.cancel-destroy":
	case "key.destroying":
		v.Blob, v.MAC, v.Destruction = nil, nil, &fsm.Destruction{BegunAt: s.now}
	case "key.destroyed":
		destructionOf(v).DoneAt = s.now
	default:
		return fmt.Errorf("release 0.1 has no action %q", event.Action)
	}
	return err
}

func parseKeyState(name string) (fsm.KeyState, error) {
	for state := fsm.StatePreActive; state <= fsm.StateDestroyedCompromised; state++ {
		if state.String() == name {
			return state, nil
		}
	}
	return fsm.StateUnknown, fmt.Errorf("%q is not the state of a key", name)
}
