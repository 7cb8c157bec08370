package table

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/pki"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

type machine struct {
	t     *testing.T
	m     *state.Machine
	index uint64
}

func newMachine(t *testing.T) *machine {
	reg := state.NewRegistry()
	Register(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })
	return &machine{t: t, m: m}
}

func (m *machine) do(cmd command.Command) state.Result {
	m.t.Helper()
	m.index++
	cmd.Time = int64(m.index)
	res, err := m.m.ApplyEntry(m.index, 1, command.AppendBatch(nil, []command.Command{cmd}))
	require.NoError(m.t, err)
	return res[0]
}

func (m *machine) rejected(cmd command.Command, code errs.Code, text string) {
	m.t.Helper()
	before := m.read()
	res := m.do(cmd)
	require.Equal(m.t, code, errs.CodeOf(res.Err), "%v", res.Err)
	require.ErrorContains(m.t, res.Err, text)
	require.Equal(m.t, before, m.read(), "a refused command writes nothing")
}

func (m *machine) read() *Snapshot {
	m.t.Helper()
	v := m.m.View()
	defer v.Release()
	s, err := Read(v)
	require.NoError(m.t, err)
	return s
}

func member(n int) Member {
	return Member{
		ID: fmt.Sprintf("n%d", n), Incarnation: Incarnation{byte(n)}, Address: fmt.Sprintf("10.0.0.%d:9311", n),
		HTTP: fmt.Sprintf("10.0.0.%d:9310", n), Native: fmt.Sprintf("10.0.0.%d:9313", n), Version: 1, Software: "dev",
	}
}

func TestInitSetsClusterIDOnce(t *testing.T) {
	m := newMachine(t)
	unseen := Member{ID: "n3", Address: "10.0.0.3:9311"}
	require.NoError(t, m.do(Init("c1", []Member{member(1), member(2), unseen})).Err)
	s := m.read()
	require.Equal(t, "c1", s.ClusterID)
	require.Equal(t, []string{"n1", "n2", "n3"}, s.Order)
	for _, mem := range s.Members {
		require.Equal(t, Voter, mem.State)
		require.Equal(t, uint64(1), mem.Joined)
	}
	require.True(t, s.Members["n3"].Incarnation.IsZero())
	again := m.do(Init("c1", []Member{member(1)}))
	require.NoError(t, again.Err)
	require.False(t, again.Changed)
	m.rejected(Init("c2", nil), errs.AlreadyExists, "c1")
}

func TestObserveFillsInAndKeepsIdentity(t *testing.T) {
	m := newMachine(t)
	m.do(Init("c1", []Member{member(1), {ID: "n3", Address: "old:1"}}))
	m.rejected(Observe(member(2)), errs.NotFound, "n2")
	require.True(t, m.do(Observe(member(3))).Changed)
	got := m.read().Members["n3"]
	require.Equal(t, Incarnation{3}, got.Incarnation)
	require.Equal(t, "10.0.0.3:9311", got.Address)
	require.Equal(t, Voter, got.State)
	require.False(t, m.do(Observe(member(3))).Changed, "nothing new is no change")
	other := member(3)
	other.Incarnation = Incarnation{99}
	m.rejected(Observe(other), errs.IdentityRefused, "the cluster knows node n3")
}

func TestJoinPromoteRemove(t *testing.T) {
	m := newMachine(t)
	m.rejected(Join(member(4)), errs.FailedPrecond, "no ID yet")
	m.do(Init("c1", []Member{member(1), member(2)}))

	res := m.do(Join(member(4)))
	require.NoError(t, res.Err)
	rev, err := DecodeJoined(res.Data)
	require.NoError(t, err)
	require.Equal(t, res.Revision, rev)
	require.Equal(t, Joining, m.read().Members["n4"].State)

	again := m.do(Join(member(4)))
	require.NoError(t, again.Err)
	require.False(t, again.Changed)
	rev2, _ := DecodeJoined(again.Data)
	require.Equal(t, rev, rev2, "a repeated join gets the first answer")

	other := member(4)
	other.Incarnation = Incarnation{44}
	m.rejected(Join(other), errs.IdentityRefused, "n4")
	thief := member(5)
	thief.Address = member(1).Address
	m.rejected(Join(thief), errs.Conflict, "node n1 already has that address")
	bad := member(5)
	bad.ID = "N 5"
	m.rejected(Join(bad), errs.InvalidArgument, "node_id")

	require.NoError(t, m.do(SetState("n4", member(4).Incarnation, Voter)).Err)
	m.rejected(SetState("n4", member(4).Incarnation, Joining), errs.Conflict, "cannot become joining")
	m.rejected(SetState("n9", Incarnation{}, Voter), errs.NotFound, "n9")
	require.NoError(t, m.do(SetState("n4", member(4).Incarnation, Leaving)).Err)
	m.rejected(Join(member(4)), errs.Conflict, "is being removed")
	removed := m.do(Remove("n4", member(4).Incarnation))
	require.NoError(t, removed.Err)
	require.NoError(t, m.do(Remove("n4", member(4).Incarnation)).Err, "removing again is no change")

	s := m.read()
	require.NotContains(t, s.Members, "n4")
	at, gone := s.Removed("n4", member(4).Incarnation)
	require.True(t, gone)
	require.Equal(t, removed.Revision, at)
	m.rejected(Join(member(4)), errs.IdentityRefused, "was removed")
	require.NoError(t, m.do(Join(other)).Err, "another life of the node may come")
	_, gone = m.read().Removed("n4", other.Incarnation)
	require.False(t, gone)
}

func TestMembersAreBounded(t *testing.T) {
	m := newMachine(t)
	m.do(Init("c1", []Member{member(1)}))
	for n := 2; n <= MaxMembers; n++ {
		require.NoError(t, m.do(Join(member(n))).Err)
	}
	m.rejected(Join(member(MaxMembers+1)), errs.Exhausted, "64")
}

func TestReplayGivesTheSameState(t *testing.T) {
	cmds := []command.Command{Init("c1", []Member{member(1), member(2), {ID: "n3", Address: "x:1"}}), Observe(member(3))}
	for n := 4; n < 20; n++ {
		cmds = append(cmds, Join(member(n)), Join(member(n)), SetState(member(n).ID, member(n).Incarnation, Voter))
		if n%3 == 0 {
			cmds = append(cmds, SetState(member(n).ID, member(n).Incarnation, Leaving), Remove(member(n).ID, member(n).Incarnation), Join(member(n)))
		}
	}
	for i := range cmds {
		cmds[i].Time = int64(i + 1)
	}
	replay.Check(t, Register, cmds)
}

func TestFormats(t *testing.T) {
	first, later := member(1), member(2)
	first.State, first.Joined = Joining, 300
	later.Address = "10.0.0.9:9311"
	forReplica := invitation(5)
	forReplica.Replica = true
	formats.Check(t, Register, []formats.Command{
		sample(Init("c1", []Member{first})), sample(Join(member(2))), sample(Observe(later)),
		sample(SetState("n2", member(2).Incarnation, Voter)), sample(Remove("n2", member(2).Incarnation)),
		sample(SetTrust(trusted)), sample(Invite(invitation(3))), sample(Admit(invitation(3).ID, invitation(3).Secret, keyed(3))),
		sample(state.SetClusterVersion(clusterversion.ReadReplicas)), sample(JoinReplica(member(4))), sample(SetState("n4", member(4).Incarnation, Leaving)),
		sample(Invite(forReplica)), sample(Admit(forReplica.ID, forReplica.Secret, keyed(5))),
	})
}

func TestAdmissionSetsTheRole(t *testing.T) {
	m := newMachine(t)
	m.do(Init("c1", []Member{keyed(1)}))
	forReplica := invitation(2)
	forReplica.Replica = true
	for _, cmd := range []command.Command{Invite(forReplica), JoinReplica(member(2))} {
		require.Equal(t, errs.VersionTooOld, errs.CodeOf(m.m.CheckVersion(&cmd)))
	}

	m.do(state.SetClusterVersion(clusterversion.ReadReplicas))
	m.do(Invite(forReplica))
	joiner := keyed(2)
	joiner.State = Voter
	require.NoError(t, m.do(Admit(forReplica.ID, forReplica.Secret, joiner)).Err)
	require.NoError(t, m.do(Join(joiner)).Err)
	require.NoError(t, m.do(Observe(joiner)).Err)
	require.Equal(t, Replica, m.read().Members["n2"].State)

	m.rejected(JoinReplica(keyed(1)), errs.Conflict, "admitted as a voter")
	m.rejected(SetState("n1", keyed(1).Incarnation, Replica), errs.Conflict, "cannot become replica")
	m.do(SetState("n2", joiner.Incarnation, Leaving))
	require.True(t, m.read().Members["n2"].State.IsReplica())
	m.rejected(SetState("n2", joiner.Incarnation, Voter), errs.Conflict, "is leaving")
}

var trusted = Trust{
	Phase: Secure, Authorities: []Authority{{Certificate: []byte("certificate"), Key: []byte("sealed"), Leaves: 5, Chain: []byte("chain")}}, Signer: pki.Pin{1},
	KeepOld: time.Hour, Key: "0a0b0c0d", NextKey: "01020304", First: 3, Identities: true,
}

// invitation is for a node that has not come yet. It ends in 2100.
func invitation(n int) Invitation {
	return Invitation{ID: [8]byte{byte(n)}, Secret: pki.Pin{byte(n)}, Node: fmt.Sprintf("n%d", n), Expires: 4102444800e9}
}

func keyed(n int) Member {
	m := member(n)
	m.Key = pki.Pin{byte(n)}
	return m
}

// One command redeems the token and stores the member with its key hash, so two nodes cannot use the same token.
func TestInvitations(t *testing.T) {
	m := newMachine(t)
	m.do(Init("c1", []Member{keyed(1)}))
	m.rejected(Admit([8]byte{2}, pki.Pin{2}, keyed(2)), errs.Unauthenticated, "unknown join token")
	require.NoError(t, m.do(Invite(invitation(2))).Err)
	m.rejected(Invite(invitation(1)), errs.AlreadyExists, "node n1 is already in the cluster")
	m.rejected(Admit([8]byte{2}, pki.Pin{3}, keyed(2)), errs.Unauthenticated, "unknown join token")
	m.rejected(Admit([8]byte{2}, pki.Pin{2}, keyed(3)), errs.Conflict, "for node n2")

	first := m.do(Admit([8]byte{2}, pki.Pin{2}, keyed(2)))
	require.NoError(t, first.Err)
	require.Equal(t, pki.Pin{2}, m.read().Members["n2"].Key)
	again := m.do(Admit([8]byte{2}, pki.Pin{2}, keyed(2)))
	require.NoError(t, again.Err)
	require.Equal(t, first.Data, again.Data)
	thief := keyed(2)
	thief.Key, thief.Incarnation = pki.Pin{9}, Incarnation{9}
	m.rejected(Admit([8]byte{2}, pki.Pin{2}, thief), errs.Unauthenticated, "was already used")

	ends := invitation(3)
	ends.Expires = int64(m.index) + 3
	require.NoError(t, m.do(Invite(ends)).Err)
	m.do(Observe(keyed(2)))
	m.rejected(Admit([8]byte{3}, pki.Pin{3}, keyed(3)), errs.Unauthenticated, "expired")
}

func TestSetTrustRequiresCurrentRevision(t *testing.T) {
	m := newMachine(t)
	require.NoError(t, m.do(SetTrust(trusted)).Err)
	m.rejected(SetTrust(trusted), errs.RevisionMismatch, "changed concurrently")
	next := m.read().Trust
	next.Phase = Both
	m.rejected(SetTrust(next), errs.Conflict, "cannot return to plaintext")
	next = m.read().Trust
	next.First = 0
	require.NoError(t, m.do(SetTrust(next)).Err)
	require.Greater(t, m.read().Trust.Revision, next.Revision)
}

func sample(c command.Command) formats.Command {
	return formats.Command{Kind: c.Kind, Payload: c.Payload}
}
