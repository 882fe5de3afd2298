package members_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-vault/conclave/fsm"
	"github.com/conclave-vault/conclave/hsm"
	"github.com/conclave-vault/conclave/hsm/soft"
	"github.com/conclave-vault/conclave/vault"
	"github.com/conclave-vault/conclave/vault/control"
	"github.com/conclave-vault/conclave/vault/custody/seal"
	"github.com/conclave-vault/conclave/vault/guard"
	"github.com/conclave-vault/conclave/vault/identity/members"
	"github.com/conclave-vault/conclave/vault/policy"
	"github.com/conclave-vault/conclave/vault/vaulttest"
)

// standings are the nodes, as one of them lists them.
func standings(t *testing.T, c *vaulttest.Cluster, at fsm.NodeID) map[fsm.NodeID]fsm.Standing {
	t.Helper()
	listed, err := c.Node(at).Members.List(t.Context(), c.Admin)
	if err != nil {
		t.Fatal(err)
	}
	all := map[fsm.NodeID]fsm.Standing{}
	for _, n := range listed.Nodes {
		all[n.ID] = n.Standing
	}
	return all
}

// settledStatus asks a node for the status until n1 reports no error. On a busy machine, a comparison of the clocks can
// time out, and the leader says so until its next one.
func settledStatus(t *testing.T, c *vaulttest.Cluster, at fsm.NodeID) members.Status {
	t.Helper()
	deadline := time.After(30 * time.Second)
	for {
		st, err := c.Node(at).Members.Status(t.Context(), c.Admin)
		if err != nil {
			t.Fatal(err)
		}
		if st.Nodes[0].Error == "" {
			return st
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-deadline:
			t.Fatalf("n1 still reports: %s", st.Nodes[0].Error)
		}
	}
}

// TestOrdersAboutNodes are in force when they are answered.
func TestOrdersAboutNodes(t *testing.T) {
	c := vaulttest.Start(t, "n1", "n2", "n3")
	order := func(at fsm.NodeID, ch members.NodeChange) {
		t.Helper()
		if _, err := c.Node(at).Members.ChangeNode(t.Context(), c.Admin, vaulttest.Request(), ch); err != nil {
			t.Fatal(err)
		}
	}
	order("n1", members.NodeChange{Node: "n2", Action: members.NodeDrain, Reason: "upgrade"})
	if got := standings(t, c, "n3")["n2"]; got != fsm.StandingDrained {
		t.Errorf("n2 is %s", got)
	}
	if err := c.Node("n2").Seal.Ready(); !errors.Is(err, guard.ErrNoLease) {
		t.Errorf("it serves: %v", err)
	}
	order("n2", members.NodeChange{Node: "n2", Action: members.NodeUndrain})
	if err := c.Node("n2").Seal.Ready(); err != nil {
		t.Errorf("it does not serve again: %v", err)
	}
	order("n2", members.NodeChange{Node: "n3", Action: members.NodeRemove, Reason: "sold"})
	if got := standings(t, c, "n1"); len(got) != 2 || got["n2"] != fsm.StandingServing {
		t.Errorf("the nodes are %v", got)
	}
}

// TestWhatIsNoOrder about a node; and who may give none is told nothing else.
func TestWhatIsNoOrder(t *testing.T) {
	c := vaulttest.Start(t, "n1", "n2")
	bob := c.Client(fsm.RoleUser, "bob")
	for _, o := range []struct {
		who  policy.Principal
		ch   members.NodeChange
		want error
	}{
		{bob, members.NodeChange{Node: "n2", Action: "sell"}, policy.ErrDenied},
		{c.Admin, members.NodeChange{Node: "n2", Action: "sell"}, control.ErrInvalid},
		{c.Admin, members.NodeChange{Node: "n2", Action: members.NodeUndrain, Reason: "why not"}, control.ErrInvalid},
		{c.Admin, members.NodeChange{Node: "n2", Action: members.NodeDrain, WithoutReceipts: true}, control.ErrInvalid},
		{c.Admin, members.NodeChange{Node: "n1", Action: members.NodeRemove}, control.ErrUnavailable}, // itself
	} {
		if _, err := c.Node("n1").Members.ChangeNode(t.Context(), o.who, vaulttest.Request(), o.ch); !errors.Is(err, o.want) {
			t.Errorf("%+v: %v, want %v", o.ch, err, o.want)
		}
	}
}

// TestStatusNamesWhoIsSilent, and says of the others what they say.
func TestStatusNamesWhoIsSilent(t *testing.T) {
	c := vaulttest.Start(t, "n1", "n2", "n3")
	c.Down("n3")
	st := settledStatus(t, c, "n2")
	if len(st.Nodes) != 3 || st.Leader != "n1" || st.Node != "n2" {
		t.Fatalf("%+v", st)
	}
	for i, want := range [][2]string{{"leader", "serving"}, {"follower", "serving"}, {"unreachable", "unreachable"}} {
		if n := st.Nodes[i]; n.Role != want[0] || n.Sealed != (n.ID == "n3") || (n.Error != "") != (n.ID == "n3") || n.Standing != want[1] {
			t.Errorf("%+v", n)
		}
	}
	if a, b := st.Nodes[0], st.Nodes[1]; a.Digest != b.Digest || a.Digest == "" {
		t.Errorf("digests %q and %q", a.Digest, b.Digest)
	}
	st, err := c.Node("n2").Members.StatusFor(t.Context(), c.Admin, members.StatusQuery{SkipDigests: true})
	if err != nil || st.Nodes[0].Role != "leader" || st.Nodes[0].Digest != "" || st.Nodes[1].Digest != "" {
		t.Errorf("without digests: %+v, %v", st.Nodes, err)
	}
}

// TestWhatABackupProgramPrinted may be a password, and is for administrators.
func TestWhatABackupProgramPrinted(t *testing.T) {
	const secret = "cannot open s3://backup:hunter2@host"
	c := vaulttest.Start(t, "n1")
	c.Alter = func(cfg *vault.Config) {
		cfg.Backups = func() *members.BackupStatus { return &members.BackupStatus{Error: secret} }
	}
	c.Join("n2")
	for _, who := range []struct {
		policy.Principal
		reads bool
	}{{c.Admin, true}, {c.Client(fsm.RoleUser, "bob"), false}} {
		st, err := c.Node("n2").Members.Status(t.Context(), who.Principal)
		if err != nil || len(st.Nodes) != 2 || st.Nodes[1].Backup == nil {
			t.Fatalf("%+v, %v", st, err)
		}
		if got := st.Nodes[1].Backup.Error; (got == secret) != who.reads || got == "" {
			t.Errorf("%s reads %q", who.ID.Name(), got)
		}
	}
}

// TestWhoeverLeavesIsOutAtOnce: from the commit of the order on, before every node has heard of it, nobody tells the node anything, believes it about clients, or sends others to
// it. The answer says who has not heard.
func TestWhoeverLeavesIsOutAtOnce(t *testing.T) {
	for name, start := range map[string]func(testing.TB, ...fsm.NodeID) *vaulttest.Cluster{"before the genesis": vaulttest.Found, "with custodians": vaulttest.Start} {
		t.Run(name, func(t *testing.T) {
			c := start(t, "n1", "n2", "n3")
			n1, n3 := c.Node("n1"), c.Node("n3")
			if role := settledStatus(t, c, "n3").Nodes[0].Role; role != "leader" {
				t.Errorf("a member is told %q", role)
			}
			c.Freeze("n2")
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := n1.Members.ChangeNode(ctx, c.Admin, vaulttest.Request(), members.NodeChange{Node: "n3", Action: members.NodeRemove, Reason: "sold"})
			deadline := time.After(30 * time.Second)
			var pending *control.PendingError
			if !errors.As(err, &pending) || !slices.Equal(pending.Pending, []fsm.NodeID{"n2"}) {
				t.Fatalf("the answer is %v, and not who is waited for", err)
			}
			if _, err := control.Ask[struct{}](t.Context(), n3.Control, "n1", "status", struct{}{}); err == nil ||
				!strings.Contains(err.Error(), "node n3 is being removed") {
				t.Errorf("one that leaves is told %v", err)
			}
			if _, err := n3.Members.Status(t.Context(), c.Admin); !errors.Is(err, control.ErrNotEnrolled) {
				t.Errorf("it shows a cluster in which nobody answers, instead of sending the client on: %v", err)
			}
			for _, err := n3.Token.Master(); !errors.Is(err, hsm.ErrSealed); _, err = n3.Token.Master() {
				select {
				case <-time.After(time.Millisecond):
				case <-deadline:
					t.Fatal("its HSM keeps the master")
				}
			}
			if _, err := n3.Members.ChangeNode(t.Context(), c.Admin, vaulttest.Request(), members.NodeChange{Node: "n1", Action: members.NodeDrain}); !errors.Is(err, control.ErrNotEnrolled) {
				t.Errorf("it acts for a client: %v", err)
			}
			token, _, _, err := n1.Members.CreateJoinToken(t.Context(), c.Admin, vaulttest.Request(), members.Invitation{Node: "n4"})
			if err != nil || len(token.Doors) != 2 {
				t.Errorf("a new node is sent to %q, %v", token.Doors, err)
			}
			views, _, err := n1.Seal.Views(t.Context(), c.Admin, make([]byte, 32))
			if err != nil || slices.ContainsFunc(views, func(v seal.SignedView) bool { return v.View.Node == "n3" }) {
				t.Errorf("it is asked who belongs to the cluster: %+v, %v", views, err)
			}
			for _, v := range views {
				if at := slices.IndexFunc(v.View.Members, func(m fsm.ViewMember) bool { return m.RosterNode.ID == "n3" }); v.Error == "" && !v.View.Members[at].Leaving {
					t.Errorf("node %s calls it a member that stays", v.View.Node)
				}
			}
			c.Up("n2")
		})
	}
}

// FuzzNoNodeJoinsWithoutTheSecret starts from a request in which only the secret is wrong. The token is fixed and the request carries
// its own public keys, so the seed means the same in every fuzzing process.
func FuzzNoNodeJoinsWithoutTheSecret(f *testing.F) {
	c := vaulttest.Found(f)
	n1 := c.Node("n1")
	const tokenID = "822a95dc-98d5-4c39-97ea-44d73cb604c6"
	secret := sha256.Sum256([]byte("no mutation finds this secret"))
	hash := sha256.Sum256(secret[:])
	c.Propose(fsm.CreateJoinToken{ID: tokenID, Node: "n2", Hash: hash[:], ExpiresAt: n1.Replica.State().Time().Add(24 * time.Hour)})
	cheap := soft.Options{Argon2: soft.Argon2{Time: 1, MemoryKiB: 64, Threads: 1}}
	device, err := soft.Create(filepath.Join(f.TempDir(), "token"), []byte("123456"), cheap)
	if err != nil {
		f.Fatal(err)
	}
	token := members.JoinToken{ShownToken: members.ShownToken{ID: tokenID, Secret: secret[:]}}
	n2 := members.Description{ID: "n2", Datacenter: "dc1", ClusterAddr: "127.0.0.1:2", APIAddr: "127.0.0.1:3"}
	right, err := members.JoinRequest(token, n2, device)
	if err := errors.Join(err, device.Close()); err != nil {
		f.Fatal(err)
	}
	join := func(t testing.TB, request []byte) error {
		answer, err := n1.Members.HandleJoin(t.Context(), request)
		if err != nil {
			t.Fatalf("the request gets no answer: %v", err)
		}
		_, err = members.JoinReply(answer)
		return err
	}
	wrong := bytes.Replace(right, secret[:], make([]byte, len(secret)), 1)
	if err := join(f, wrong); !errors.Is(err, control.ErrToken) {
		f.Fatalf("the seed is not refused for its secret: %v", err)
	}
	f.Add(wrong)
	f.Fuzz(func(t *testing.T, request []byte) {
		if err := join(t, request); !errors.Is(err, control.ErrToken) && !errors.Is(err, control.ErrInvalid) {
			t.Errorf("got %v, want a refusal of the token or the request", err)
		}
		if nodes := n1.Replica.State().Nodes(); len(nodes) != 1 {
			t.Fatalf("the cluster has %d nodes", len(nodes))
		}
	})
	// This check comes last because it uses the token up.
	if err := join(f, right); err != nil {
		f.Errorf("the seed with the right secret: %v", err)
	}
}
