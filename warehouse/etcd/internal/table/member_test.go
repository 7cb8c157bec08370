package table

import (
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"nekoq/services/access/accesstable"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// machine applies single commands to a state of its own.
type machine struct {
	*testing.T
	m     *state.Machine
	index uint64
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	reg := state.NewRegistry()
	register(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	return &machine{T: t, m: m}
}

// does carries a command out and wants an outcome.
func (m *machine) does(kind command.Kind, p AddedMember, want Outcome) {
	m.Helper()
	m.index++
	res, err := m.m.ApplyEntry(m.index, 1, command.AppendBatch(nil, []command.Command{{Kind: kind, Payload: record.Encode(&p)}}))
	if err != nil {
		m.Fatal(err)
	}
	out, _, err := accesstable.DecodeResult(res[0].Data)
	if err != nil || res[0].Err != nil || out != want {
		m.Errorf("%#x of %+v: outcome %d, want %d; %v %v", kind, p, out, want, err, res[0].Err)
	}
	if out != accesstable.OK && res[0].Changed {
		m.Errorf("%#x of %+v was refused and changed something", kind, p)
	}
}

func (m *machine) expected() []AddedMember { return m.m.Current(IndexName).(*Roster).AddedMembers() }

func TestExpectedMember(t *testing.T) {
	m := newMachine(t)
	at := func(urls ...string) []string { return urls }
	m.does(KindMemberAdd, AddedMember{ID: 9, URLs: at("http://a:1", "http://b:1"), Learner: true, Node: "n9", Joined: 7}, accesstable.OK)
	first := m.expected()[0]
	if want := (AddedMember{ID: 9, URLs: at("http://a:1", "http://b:1"), Learner: true, Revision: 1}); !reflect.DeepEqual(first, want) {
		t.Errorf("%+v, want %+v: who joined is not the adder's to say", first, want)
	}
	m.does(KindMemberAdd, AddedMember{ID: 9, URLs: at("http://c:1")}, MemberExists)
	m.does(KindMemberAdd, AddedMember{ID: 5, URLs: at("https://b:1")}, AddressTaken)
	m.does(KindMemberAdd, AddedMember{ID: 5, URLs: at("http://c:1")}, accesstable.OK)
	if e := m.expected(); len(e) != 2 || e[0].ID != 5 {
		t.Errorf("not by number: %+v", e)
	}

	m.does(KindMemberUpdate, AddedMember{ID: 5, URLs: at("http://a:1")}, AddressTaken)
	m.does(KindMemberUpdate, AddedMember{ID: 6, URLs: at("http://d:1")}, MemberNotFound)
	m.does(KindMemberUpdate, AddedMember{ID: 5, URLs: at("http://c:1"), Learner: true}, accesstable.OK)
	if e := m.expected()[0]; e.Revision != 2 || e.Learner {
		t.Errorf("the same addresses are no change: %+v", e)
	}
	m.does(KindMemberUpdate, AddedMember{ID: 5, URLs: at("https://c:1")}, accesstable.OK)
	if e := m.expected()[0]; e.Revision != 3 || e.URLs[0] != "https://c:1" {
		t.Errorf("nobody who joined before the new address is meant: %+v", e)
	}

	m.does(KindMemberStart, AddedMember{ID: 6, Node: "n4", Joined: 8}, MemberNotFound)
	m.does(KindMemberStart, AddedMember{ID: 5, Joined: 8}, MemberInvalid)
	m.does(KindMemberStart, AddedMember{ID: 5, Node: "n4"}, MemberInvalid)
	m.does(KindMemberStart, AddedMember{ID: 5, Node: "n4", Joined: 8}, accesstable.OK)
	m.does(KindMemberStart, AddedMember{ID: 5, Node: "n4", Joined: 8}, accesstable.OK)
	m.does(KindMemberStart, AddedMember{ID: 5, Node: "n4", Joined: 9}, MemberStarted)
	m.does(KindMemberStart, AddedMember{ID: 9, Node: "n4", Joined: 8}, MemberExists)
	m.does(KindMemberUpdate, AddedMember{ID: 5, URLs: at("http://e:1")}, MemberStarted)
	// The current address of a joined node is in the cluster's member table.
	m.does(KindMemberAdd, AddedMember{ID: 6, URLs: at("http://c:1")}, accesstable.OK)

	m.does(KindMemberForget, AddedMember{ID: 5}, MemberStarted)
	m.does(KindMemberForget, AddedMember{ID: 5, Node: "n4", Joined: 9}, MemberStarted)
	m.does(KindMemberForget, AddedMember{ID: 5, Node: "n4", Joined: 8}, accesstable.OK)
	m.does(KindMemberForget, AddedMember{ID: 5, Node: "n4", Joined: 8}, MemberNotFound)
	m.does(KindMemberForget, AddedMember{ID: 9}, accesstable.OK)
	if e := m.expected(); len(e) != 1 || e[0].ID != 6 {
		t.Errorf("%+v", e)
	}
}

func TestExpectedMembersAreBounded(t *testing.T) {
	m := newMachine(t)
	many := make([]string, MaxURLs+1)
	for i := range many {
		many[i] = fmt.Sprintf("http://h%d:1", i)
	}
	long := "http://" + strings.Repeat("h", MaxURLBytes-len("http://")-2) + ":1"
	for _, urls := range [][]string{
		nil,
		{""},
		{"a:1"},
		{"ftp://a:1"},
		{"http://"},
		{"http://b:1", "http://a:1"},
		{"http://a:1", "http://a:1"},
		{"http://a:1", "https://a:1"},
		many,
		{long + "1"},
	} {
		m.does(KindMemberAdd, AddedMember{ID: 1, URLs: urls}, MemberInvalid)
		m.does(KindMemberUpdate, AddedMember{ID: 1, URLs: urls}, MemberInvalid)
	}
	m.does(KindMemberAdd, AddedMember{URLs: []string{"http://a:1"}}, MemberInvalid)
	m.does(KindMemberAdd, AddedMember{ID: 1, URLs: many[:MaxURLs]}, accesstable.OK)
	m.does(KindMemberAdd, AddedMember{ID: 2, URLs: []string{long}}, accesstable.OK)
	for n := uint64(3); n <= MaxAddedMembers; n++ {
		m.does(KindMemberAdd, AddedMember{ID: n, URLs: []string{fmt.Sprintf("http://n%d:1", n)}}, accesstable.OK)
	}
	m.does(KindMemberAdd, AddedMember{ID: 99, URLs: []string{"http://last:1"}}, TooManyMembers)
	m.does(KindMemberForget, AddedMember{ID: 1}, accesstable.OK)
	m.does(KindMemberAdd, AddedMember{ID: 99, URLs: []string{"http://last:1"}}, accesstable.OK)
}

// A payload that NekoQ cannot have written halts the node.
func TestBrokenMemberCommandHalts(t *testing.T) {
	for _, k := range []command.Kind{KindMemberAdd, KindMemberUpdate, KindMemberStart, KindMemberForget} {
		m := newMachine(t)
		if _, err := m.m.ApplyEntry(1, 1, command.AppendBatch(nil, []command.Command{{Kind: k, Payload: []byte("{")}})); err == nil {
			t.Errorf("%#x: no error", k)
		}
	}
}
