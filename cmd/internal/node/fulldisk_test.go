package node

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/internal/testgate"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
)

// smallDisk is what a node gets in these tests: its reserve is a twentieth.
const smallDisk = 64 << 20

// withMounts runs the test again in a process that may mount file systems, which nobody else sees and which end with it. It needs no rights
// but that the kernel gives user namespaces.
func withMounts(t *testing.T, f func(t *testing.T)) {
	t.Helper()
	const inside = "CONCLAVE_TEST_MOUNTS"
	if os.Getenv(inside) != "" {
		f(t)
		return
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), self, "-test.run=^"+t.Name()+"$", "-test.v")
	cmd.Env = append(os.Environ(), inside+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  unix.CLONE_NEWNS | unix.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}, GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	out, err := cmd.CombinedOutput()
	switch exit := (*exec.ExitError)(nil); {
	case errors.As(err, &exit):
		t.Fatalf("%s", out)
	case err != nil:
		testgate.Missing(t, fmt.Sprintf("a user namespace to mount small file systems, which this machine refuses: %v "+
			"(in a container: --security-opt seccomp=unconfined; "+
			"sysctl kernel.unprivileged_userns_clone, kernel.apparmor_restrict_unprivileged_userns)", err))
	}
	t.Logf("%s", out)
}

// mountDisks gives n1 … nN a disk each.
func mountDisks(t *testing.T, nodes int) map[fsm.NodeID]string {
	t.Helper()
	disks, dir := map[fsm.NodeID]string{}, t.TempDir()
	for i := 1; i <= nodes; i++ {
		id := fsm.NodeID(fmt.Sprintf("n%d", i))
		disks[id] = filepath.Join(dir, string(id))
		if err := os.Mkdir(disks[id], 0o700); err != nil {
			t.Fatal(err)
		}
		if err := unix.Mount("tmpfs", disks[id], "tmpfs", 0, fmt.Sprintf("size=%d,mode=700", smallDisk)); err != nil {
			t.Fatalf("this test mounts small file systems: %v", err)
		}
		t.Cleanup(func() {
			if err := unix.Unmount(disks[id], unix.MNT_DETACH); err != nil {
				t.Error(err)
			}
		})
	}
	return disks
}

const filler = "somebody's film"

// fill takes every byte of a disk.
func fill(t *testing.T, dir string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(dir, filler), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for size := 1 << 20; size > 0; {
		if _, err := f.Write(make([]byte, size)); errors.Is(err, unix.ENOSPC) {
			size /= 2
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

// TestFullDisks: replicas grow alike, so all disks are full together. Keys are used and taken out of use all the same, nothing is added, and when there is
// space again everything goes on by itself.
func TestFullDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withMounts(t, func(t *testing.T) {
		disks := mountDisks(t, 3)
		inWorld(t, func(w *world) {
			w.copied, w.files = disks, true
			first := w.unsealed(3)
			w.create(first, "steady", hsm.Ed25519)
			w.create(first, "stolen", hsm.Ed25519)
			_, _, _, err := first.vault.Keys.Update(w.ctx(), w.admin, request(), fsm.UpdateKey{Name: "steady", SetLabels: []fsm.Label{{Name: "users", Value: "ann,bob"}}})
			w.must(err)
			w.employ(first, fsm.RoleUser, "ann")
			for _, dir := range disks {
				fill(t, dir)
			}
			w.signsOften(100)
			_, err = w.change(w.ctx(), w.node("n2"), request(), "stolen", fsm.ActionSuspend)
			w.must(err)
			for _, p := range w.live() {
				if w.signs(p, "stolen") {
					t.Errorf("%s signs with the suspended key", p.id)
				}
			}
			w.addsNothing()
			w.adds()
			for _, dir := range disks { // whoever it is takes what the nodes let go of
				fill(t, dir)
			}
			for i := range 100 {
				_, err := w.change(w.ctx(), w.live()[i%3], request(), "stolen", []fsm.Action{fsm.ActionResume, fsm.ActionSuspend}[i%2])
				w.must(err)
			}
			w.signsOften(100)
			for _, dir := range disks {
				w.must(os.Remove(filepath.Join(dir, filler)))
			}
			w.within(20*time.Second, "keys are made again", func() bool {
				_, _, err := w.node("n3").vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "new", Algorithm: hsm.Ed25519})
				return err == nil
			})
			w.within(5*time.Second, "the reserves are whole", func() bool { return w.disksAre(func(held, all uint64) bool { return held == all }) })
		})
	})
}

func (w *world) signsOften(times int) {
	w.t.Helper()
	for i := range times {
		if p := w.live()[i%len(w.live())]; !w.signs(p, "steady") {
			w.t.Fatalf("%s does not sign", p.id)
		}
	}
	if n := len(w.live()); n != 3 {
		w.t.Fatalf("%d nodes are left", n)
	}
}

func (w *world) disksAre(ok func(held, all uint64) bool) bool {
	for _, p := range w.live() {
		if r := p.disk.Report(); !ok(r.Held, r.Reserve) {
			return false
		}
	}
	return true
}

// addsNothing: each entry node says whose disk is full, and what goes on.
func (w *world) addsNothing() {
	w.t.Helper()
	time.Sleep(6 * time.Second) // until the leader has asked
	for _, p := range w.live() {
		_, _, err := p.vault.Keys.Create(w.ctx(), w.admin, request(), vault.NewKey{Name: "more", Algorithm: hsm.Ed25519})
		if !errors.Is(err, control.ErrDisk) || !strings.Contains(err.Error(), string(p.id)+": its disk is nearly full") {
			w.t.Errorf("a key through %s: %v", p.id, err)
		}
		if s := w.statusOf(p.id); s.DiskTrouble == "" || s.DiskTotal != smallDisk {
			w.t.Errorf("the status of %s says %q of %d", p.id, s.DiskTrouble, s.DiskTotal)
		}
	}
}

// adds: of what can make the state larger or smaller only that waits which adds.
func (w *world) adds() {
	w.t.Helper()
	p, text := w.node("n2"), "a long story"
	update := func(u fsm.UpdateKey) error {
		u.Name = "steady"
		_, _, _, err := p.vault.Keys.Update(w.ctx(), w.admin, request(), u)
		return err
	}
	issue := func(role fsm.Role, name string) error {
		id := request()
		_, _, _, err := p.vault.Members.IssueCertificate(w.ctx(), w.admin, id, w.asks(w.admin, id, role, name, time.Hour))
		return err
	}
	for what, err := range map[string]error{
		"a rotation": func() error {
			_, _, err := p.vault.Keys.Rotate(w.ctx(), w.admin, request(), "steady", time.Time{}, false)
			return err
		}(),
		"another label": update(fsm.UpdateKey{SetLabels: []fsm.Label{{Name: "team", Value: "x"}}}),
		"a user more":   update(fsm.UpdateKey{SetLabels: []fsm.Label{{Name: "users", Value: "ann,bob,cid"}}}),
		"a description": update(fsm.UpdateKey{Description: &text}),
		"a new user":    issue(fsm.RoleUser, "dan"),
	} {
		if !errors.Is(err, control.ErrDisk) {
			w.t.Errorf("%s: %v", what, err)
		}
	}
	for what, err := range map[string]error{
		"a user less":               update(fsm.UpdateKey{SetLabels: []fsm.Label{{Name: "users", Value: "ann"}}}),
		"somebody's next":           issue(fsm.RoleUser, "ann"),
		"an administrator in a fix": issue(fsm.RoleAdministrator, "eve"),
	} {
		if err != nil {
			w.t.Errorf("%s: %v", what, err)
		}
	}
}

// TestARunawayWriter takes every block that a node lets go of, at once. Orders go on all the same, because the files that they grow have theirs already.
func TestARunawayWriter(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	t.Parallel()
	withMounts(t, func(t *testing.T) {
		disks := mountDisks(t, 3)
		inWorld(t, func(w *world) {
			w.copied, w.files = disks, true
			first := w.unsealed(3)
			w.create(first, "steady", hsm.Ed25519)
			w.create(first, "stolen", hsm.Ed25519)
			time.Sleep(5 * time.Second) // in which the disks are looked at
			take := func() {
				for _, dir := range disks {
					fill(t, dir)
				}
			}
			for range 20 { // in which half of the reserves goes
				take()
				time.Sleep(time.Second)
			}
			for i := range 300 {
				take()
				_, err := w.change(w.ctx(), w.live()[i%3], request(), "stolen", []fsm.Action{fsm.ActionSuspend, fsm.ActionResume}[i%2])
				if err != nil {
					t.Fatalf("order %d: %v", i, err)
				}
			}
			w.signsOften(100)
			for _, dir := range disks {
				w.must(os.Remove(filepath.Join(dir, filler)))
			}
		})
	})
}
