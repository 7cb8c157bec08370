package table

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/testkit/formats"
	"nekoq/services/testkit/replay"
)

// Commands of the test: one that changes things and notes them, one that changes a block by hand.
const (
	things     state.TableID = 0x0f00
	kindChange command.Kind  = 0x7f00 // a number of notes, and the name of the first
	kindTamper command.Kind  = 0x7f01 // a block's number, 0 to delete it, and a byte to change
)

func register(reg *state.Registry) {
	Register(reg)
	reg.Table(things, "things")
	reg.Handle(kindChange, "change", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
		count := int(cmd.Payload[0])
		name, _, _ := bytes.Cut(cmd.Payload[1:], []byte{0}) // what follows is the value's alone
		if count == 255 {
			return nil, errs.New(errs.Conflict, "refused")
		}
		old, existed := tx.Get(things, name)
		tx.Put(things, name, cmd.Payload)
		for i := range count {
			tx.Note(state.Note{Kind: "key", Name: fmt.Appendf(nil, "%s%d", name, i), Action: state.SetAction(existed), Before: old, After: cmd.Payload})
		}
		return nil, nil
	})
	reg.Handle(kindTamper, "tamper", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
		r := record.NewReader(cmd.Payload)
		number, at := r.Uint(), r.Uint()
		block, _ := tx.Get(Blocks, blockKey(number))
		block = bytes.Clone(block)
		if at == 0 {
			tx.Delete(Blocks, blockKey(number))
		} else {
			block[at] ^= 1
			tx.Put(Blocks, blockKey(number), block)
		}
		tx.Note(state.Note{})
		return nil, nil
	})
	reg.Audited(kindChange, kindTamper)
}

func settings(off bool) command.Command {
	return command.Command{Kind: KindSettings, Payload: record.Encode(&Settings{Disabled: off, Salt: []byte("0123456789abcdef")}), Actor: "internal:audit"}
}

// commands are changes by several users, interleaved with KindSeen and KindTrim commands.
func commands(n int) []command.Command {
	r := rand.New(rand.NewPCG(1, 2))
	all := []command.Command{state.OpenSession(0), settings(false)}
	for i := range n {
		c := command.Command{
			Kind: kindChange, Time: int64(i) * 3e8, Actor: fmt.Sprintf("http:user%d", r.IntN(4)), From: fmt.Sprintf("10.0.0.%d", r.IntN(4)),
			Payload: fmt.Appendf([]byte{byte(r.IntN(4))}, "app/%d/", r.IntN(9)),
		}
		switch r.IntN(12) {
		case 0:
			c.Payload[0] = 255
		case 1:
			c.Payload[0] = 200 // several blocks
		case 2:
			c.RequestID = command.RequestID{Session: 1, Seq: uint64(i + 1), Acked: 1}
		case 3:
			c.Request = fmt.Sprintf("abcdef-%d", i)
		case 4:
			c.Kind, c.Payload = KindSeen, record.Encode(&RequestBatch{Node: "n1", Lines: []RequestLine{{Actor: "http:anonymous", From: "10.9.9.9", Kind: "key", Name: "a", Action: "read", ErrorCode: "forbidden", Detail: "no rule", Count: uint64(i)}}})
		case 5:
			c.Kind, c.Payload = KindTrim, record.Encode(&Trim{Keep: uint64(r.IntN(i + 1))})
		case 6:
			c = settings(i%2 == 0)
		}
		all = append(all, c)
	}
	return append(all, settings(false))
}

func TestReplay(t *testing.T) {
	replay.Check(t, register, commands(220))
}

func TestFormats(t *testing.T) {
	formats.Check(t, Register, []formats.Command{
		{Kind: KindSettings, Payload: settings(true).Payload},
		{Kind: KindSettings, Payload: settings(false).Payload},
		{Kind: KindSeen, Payload: record.Encode(&RequestBatch{Node: "n1", Lines: []RequestLine{
			{Actor: "http:a", From: "::1", Request: "r1", Kind: "key", Name: "app/a", Action: "read", Detail: "d", ErrorCode: "forbidden", Count: 3},
			{Actor: "http:a", From: "::1", Request: "r2", Kind: "key", Name: "app/b", Action: "export", Count: 1},
		}})},
		{Kind: KindTrim, Payload: record.Encode(&Trim{Keep: 9})},
	})
}

// store is a machine to which commands are applied one by one.
type store struct {
	t     *testing.T
	m     *state.Machine
	index uint64
}

func newStore(t *testing.T) *store {
	reg := state.NewRegistry()
	register(reg)
	m, err := state.Open(state.Options{Path: filepath.Join(t.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, m.Close()) })
	return &store{t: t, m: m}
}

func (s *store) apply(cmds ...command.Command) state.Result {
	s.index++
	res, err := s.m.ApplyEntry(s.index, 1, command.AppendBatch(nil, cmds))
	require.NoError(s.t, err)
	return res[len(res)-1]
}

func change(time int64, count byte, name string) command.Command {
	return command.Command{Kind: kindChange, Time: time, Actor: "etcd:alice", From: "10.0.0.7", Request: "r1", Payload: append([]byte{count}, name...)}
}

func (s *store) lines(below uint64) (all []Line) {
	v := s.m.View()
	defer v.Release()
	require.NoError(s.t, ScanNewestFirst(v, below, func(l *Line) bool {
		x := *l
		x.Before, x.After = bytes.Clone(l.Before), bytes.Clone(l.After)
		all = append(all, x)
		return true
	}))
	return all
}

func (s *store) verify(known Head) VerifyResult {
	v := s.m.View()
	defer v.Release()
	verdict, err := Verify(v, known)
	require.NoError(s.t, err)
	return verdict
}

func TestLines(t *testing.T) {
	s := newStore(t)
	s.apply(settings(false))
	first := s.apply(change(5e9, 1, "app/"))
	s.apply(change(6e9, 1, "app/"))

	got := s.lines(0)
	require.Len(t, got, 2, "a salt alone is nothing that somebody did")
	require.Equal(t, Line{
		Number: 1, Revision: first.Revision, Time: 5000, Actor: "etcd:alice", From: "10.0.0.7", Request: "r1",
		Kind: "key", Name: "app/0", Action: "create", After: got[1].After,
	}, got[1])
	require.Equal(t, "change", got[0].Action)
	require.Len(t, got[0].Before, 8)
	require.Equal(t, got[1].After, got[0].Before, "equal values have equal hashes")

	// Neither a rejected command nor a step of a rejected transaction leaves a line.
	require.Error(t, s.apply(change(7e9, 255, "app/")).Err)
	steps := state.Steps([]state.Step{{Kind: kindChange, Payload: []byte("\x03undone")}, {Kind: kindChange, Payload: []byte{255}}})
	require.Error(t, s.apply(command.Command{Kind: state.KindSteps, Payload: steps}).Err)
	require.Len(t, s.lines(0), 2)

	// Disabling the audit log is recorded, but later changes are not.
	revision := s.apply(settings(true)).Revision
	s.apply(change(8e9, 1, "off"))
	require.Equal(t, "disable", s.lines(0)[0].Action)
	require.Equal(t, revision, s.lines(0)[0].Revision)
	v := s.m.View()
	defer v.Release()
	require.Equal(t, revision+1, v.Revision(), "the audit's own commands move no revision")
}

func TestChain(t *testing.T) {
	s := newStore(t)
	s.apply(settings(false))
	for i := range 300 {
		s.apply(change(int64(i)*1e9, 1, fmt.Sprintf("app/%d/", i)))
	}
	whole := s.verify(Head{})
	require.Zero(t, whole.Broken, whole.Reason)
	require.EqualValues(t, 300, whole.Last)
	require.Less(t, whole.Bytes/300, uint64(60), "a line is small")

	// An earlier head holds while lines come, and says when one before it has changed.
	s.apply(change(300e9, 1, "more"))
	require.Zero(t, s.verify(whole.Head).Broken)
	require.EqualValues(t, 300, s.verify(Head{Line: 300, Hash: make([]byte, 32)}).Broken)
	require.EqualValues(t, 302, s.verify(Head{Line: 400, Hash: make([]byte, 32)}).Broken, "lines are missing at the end")

	// Old blocks are trimmed.
	v := s.m.View()
	keep, err := FindTrimPoint(v, 4<<10, 0)
	v.Release()
	require.NoError(t, err)
	require.NotZero(t, keep)
	s.apply(command.Command{Kind: KindTrim, Payload: record.Encode(&Trim{Keep: keep})})
	trimmed := s.verify(whole.Head)
	require.Zero(t, trimmed.Broken, trimmed.Reason)
	require.Equal(t, keep, trimmed.First)
	require.LessOrEqual(t, trimmed.Bytes, uint64(4<<10))

	// A modified or deleted block is detected.
	tamper := func(block, at uint64) VerifyResult {
		s.apply(command.Command{Kind: kindTamper, Payload: record.AppendUints(nil, block, at)})
		return s.verify(Head{})
	}
	second := s.blocks()[1]
	require.Equal(t, s.blocks()[2], tamper(second, 50).Broken)
	require.Zero(t, tamper(second, 50).Broken, "it is as it was")
	require.Equal(t, second, tamper(second, 0).Broken)
}

func (s *store) blocks() (numbers []uint64) {
	v := s.m.View()
	defer v.Release()
	v.Scan(Blocks, nil, nil, func(key, value []byte) bool {
		var b Block
		require.NoError(s.t, b.decode(key, value))
		numbers = append(numbers, b.First)
		return true
	})
	return numbers
}

func BenchmarkKeep(b *testing.B) {
	for _, kind := range []string{"on", "off"} {
		b.Run(kind, func(b *testing.B) {
			reg := state.NewRegistry()
			register(reg)
			m, err := state.Open(state.Options{Path: filepath.Join(b.TempDir(), "state.db"), Registry: reg, Mode: state.Volatile})
			if err != nil {
				b.Fatal(err)
			}
			defer func() { _ = m.Close() }()
			index := uint64(1)
			if _, err := m.ApplyEntry(index, 1, command.AppendBatch(nil, []command.Command{settings(kind == "off")})); err != nil {
				b.Fatal(err)
			}
			batch := make([]command.Command, 64)
			value := strings.Repeat("v", 300)
			for b.Loop() {
				for i := range batch {
					batch[i] = change(int64(index), 1, fmt.Sprintf("app/%d/%d/\x00%s", index%1000, i, value))
				}
				index++
				if _, err := m.ApplyEntry(index, 1, command.AppendBatch(nil, batch)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
