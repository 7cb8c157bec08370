package table

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path/filepath"
	"testing"
	"time"

	"nekoq/services/access/accesstable"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

func commands(n int) []command.Command {
	r := rand.New(rand.NewPCG(1, 2))
	now := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	member := func() *AddedMember {
		urls := [][]string{nil, {"http://a:1"}, {"http://b:1"}, {"http://c:1", "http://d:1"}, {"https://a:1"}}[r.IntN(5)]
		joined := r.Uint64N(2)
		return &AddedMember{ID: r.Uint64N(5), URLs: urls, Learner: r.IntN(2) == 0, Node: []string{"", "n1"}[joined], Joined: joined}
	}
	var out []command.Command
	for range n {
		kinds := []struct {
			kind    command.Kind
			payload record.Fields
		}{
			{KindMember, &NodeURLs{ID: pick("n1", "n2"), URLs: [][]string{nil, {"http://x"}, {"http://y"}}[r.IntN(3)]}},
			{KindMemberAdd, member()},
			{KindMemberAdd, member()},
			{KindMemberUpdate, member()},
			{KindMemberStart, member()},
			{KindMemberForget, member()},
		}
		k := kinds[r.IntN(len(kinds))]
		now = now.Add(time.Second)
		out = append(out, command.Command{Kind: k.kind, Time: now.UnixNano(), Payload: record.Encode(k.payload)})
	}
	return out
}

// register declares what the commands need.
func register(reg *state.Registry) {
	leasetable.Register(reg)
	accesstable.Register(reg)
	Register(reg)
}

// The same log produces the same state, and a rejected command writes nothing.
func TestReplay(t *testing.T) {
	got := replay.Check(t, register, commands(400))
	seen := map[Outcome]int{}
	for i, r := range got.Results {
		out, _, err := accesstable.DecodeResult(r.Data)
		if err != nil || r.Err != nil {
			t.Fatalf("command %d: %v %v", i, err, r.Err)
		}
		if out != accesstable.OK && r.Changed {
			t.Errorf("command %d was refused (%d) and changed something", i, out)
		}
		seen[out]++
	}
	for _, o := range []Outcome{accesstable.OK, MemberExists, MemberNotFound, MemberStarted, MemberInvalid, AddressTaken} {
		if seen[o] == 0 {
			t.Errorf("no command ended with %d: %v", o, seen)
		}
	}
}

// An index that was updated incrementally equals a rebuilt one.
func TestIndexRebuiltEqualsIncremental(t *testing.T) {
	reg := state.NewRegistry()
	register(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	for i, c := range commands(300) {
		if _, err := m.ApplyEntry(uint64(i+1), 1, command.AppendBatch(nil, []command.Command{c})); err != nil {
			t.Fatal(err)
		}
		v := m.View()
		x := &index{}
		x.Rebuild(v)
		got, want := v.Frozen(IndexName).(*Roster), x.Freeze().(*Roster)
		if a, b := describe(got), describe(want); a != b {
			t.Fatalf("after command %d:\nfollowed %s\nrebuilt  %s", i, a, b)
		}
		v.Release()
	}
}

func describe(r *Roster) string { return fmt.Sprintf("%v %+v", r.clientURLs, r.added) }

func TestFormats(t *testing.T) {
	sample := func(k command.Kind, p record.Fields) formats.Command {
		return formats.Command{Kind: k, Payload: record.Encode(p)}
	}
	late := command.Command{Kind: KindMember, Payload: record.Encode(&NodeURLs{ID: "n9"})}
	ofLeases := LeaseGuard(accesstable.FirstRevision+2, accesstable.Root, "", netip.MustParseAddr("10.0.0.1"), []uint64{5, 6}).Over(late)

	formats.Check(t, register, []formats.Command{
		sample(accesstable.KindUserAdd, &accesstable.User{Name: accesstable.Root}),
		sample(accesstable.KindUserGrant, &accesstable.Grant{User: accesstable.Root, Role: accesstable.Root}),
		sample(accesstable.KindEnable, &accesstable.Enable{Secret: []byte("secret")}),
		{Kind: ofLeases.Kind, Payload: ofLeases.Payload},
		sample(KindMember, &NodeURLs{ID: "n1", URLs: []string{"http://a:1", "http://b:1"}}),
		sample(KindMemberAdd, &AddedMember{ID: 7, URLs: []string{"http://c:1"}, Learner: true}),
		sample(KindMemberUpdate, &AddedMember{ID: 7, URLs: []string{"http://d:1", "http://e:1"}}),
		sample(KindMemberStart, &AddedMember{ID: 7, Node: "n4", Joined: 300}),
		sample(KindMemberForget, &AddedMember{ID: 7, Node: "n4", Joined: 300}),
	})
}
