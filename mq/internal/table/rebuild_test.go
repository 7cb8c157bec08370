package table

import (
	"bytes"
	"encoding/binary"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// checkFigures compares what is counted with the rows.
func checkFigures(t require.TestingT, m *state.Machine) {
	view := m.View()
	defer view.Release()
	counted, references := map[uint64]*queuetable.Count{}, map[string]uint64{}
	of := func(owner uint64) *queuetable.Count {
		if counted[owner] == nil {
			counted[owner] = &queuetable.Count{}
		}
		return counted[owner]
	}

	view.Scan(queuetable.Messages, nil, nil, func(k, v []byte) bool {
		entry, err := queuetable.DecodeEntry(v)
		require.NoError(t, err)
		c := of(stored.ReadGroup(k))
		c.Messages++
		c.Bytes += entry.Bytes
		c.DataBytes += entry.DataBytes
		if _, held := view.Get(queuetable.Held, k); held {
			c.Held++
		}
		if entry.Body != 0 {
			references[string(stored.BodyKey(entry.Body, entry.ID))]++
		}
		return true
	})
	require.NoError(t, queuetable.ScanDelayed(view, stored.ID{}, func(id stored.ID, d queuetable.DelayedMessage) bool {
		for _, owner := range append(d.Groups, d.Number) {
			_, listed := view.Get(queuetable.DelayedFor, id.Append(stored.GroupPrefix(owner)))
			if listed || (!d.Listed && owner != d.Number) {
				of(owner).Delayed++
				of(owner).Bytes += uint64(len(d.Message))
			}
		}
		return true
	}))
	view.Scan(queuetable.DelayedFor, nil, nil, func(k, _ []byte) bool {
		of(stored.ReadGroup(k)).DelayedListed++
		return true
	})
	require.NoError(t, queuetable.ScanPrepared(view, stored.ID{}, func(_ stored.ID, p queuetable.PreparedMessage) bool {
		for _, owner := range p.Owners {
			of(owner).Prepared++
			of(owner).PreparedBytes += uint64(len(p.Message))
		}
		return true
	}))
	view.Scan(queuetable.Dead, nil, nil, func(k, v []byte) bool {
		letter, err := record.Decode[queuetable.DeadLetter](v)
		require.NoError(t, err)
		id, c := stored.ReadID(k[stored.PrefixBytes:]), of(stored.ReadGroup(k))
		if letter.Body != 0 {
			references[string(stored.BodyKey(letter.Body, id))]++
		}
		c.Dead++
		c.RetriedBytes += letter.RetriedBytes
		if _, listed := view.Get(queuetable.DeadOrder, id.Append(binary.BigEndian.AppendUint64(stored.GroupPrefix(stored.ReadGroup(k)), letter.Time))); listed {
			letter, _, err = queuetable.GetDead(view, stored.ReadGroup(k), id)
			require.NoError(t, err)
			c.DeadBytes += uint64(len(letter.Message) + len(letter.Stack))
		}
		return true
	})
	view.Scan(queuetable.DeadOrder, nil, nil, func(k, _ []byte) bool {
		of(stored.ReadGroup(k)).DeadListed++
		return true
	})

	view.Scan(queuetable.DeadExpendable, nil, nil, func(k, row []byte) bool {
		_, listed := view.Get(queuetable.DeadOrder, k)
		require.True(t, listed, "the expendable dead letter %x is missing in DeadOrder", k)
		size, _ := binary.Uvarint(row)
		of(stored.ReadGroup(k)).Expendable++
		of(stored.ReadGroup(k)).ExpendableBytes += size
		return true
	})

	check := func(owner uint64, name string) bool {
		got := queuetable.StoredCount(view, owner)
		got.Published, got.Taken, got.Acked, got.Expired, got.Dropped, got.DeadDropped, got.DeadDue, got.Forwarded = 0, 0, 0, 0, 0, 0, 0, 0
		got.Drops = queuetable.Drops{}
		require.Equal(t, *of(owner), got, "counts of %q", name)
		return true
	}
	topology.Read(view).AscendTopics("", func(name string, topic topology.Topic) bool { return check(topic.Number, name) })
	topology.Read(view).AscendGroups(func(g topology.NamedGroup) bool { return check(g.Number, g.Queue+"/"+g.Name) })
	view.Scan(queuetable.Refs, nil, nil, func(k, v []byte) bool {
		ref, err := record.Decode[queuetable.Ref](v)
		require.NoError(t, err)
		require.Equal(t, references[string(k)], ref.Rows, "references to the message %x", k)
		return true
	})
}

// A node that restarts every few commands, and so rebuilds its index, delivers the same messages as a
// node that keeps running.
func TestRebuiltIndexDeliversSameMessages(t *testing.T) {
	reg := state.NewRegistry()
	register(reg)
	open := func(path string) *state.Machine {
		m, err := state.Open(state.Options{Path: path, Registry: reg, Mode: state.Volatile})
		require.NoError(t, err)
		return m
	}

	for seed := range uint64(5) {
		cmds := live(seed + 100)
		paths := [2]string{filepath.Join(t.TempDir(), "follows"), filepath.Join(t.TempDir(), "restarts")}
		follows, restarts := open(paths[0]), open(paths[1])
		for i := range cmds {
			if i%37 == 0 {
				require.NoError(t, restarts.Close())
				restarts = open(paths[1])
			}

			entry := command.AppendBatch(nil, cmds[i:i+1])
			want, err := follows.ApplyEntry(uint64(i+1), 1, entry)
			require.NoError(t, err)
			got, err := restarts.ApplyEntry(uint64(i+1), 1, bytes.Clone(entry))
			require.NoError(t, err)
			require.Equal(t, want, got, "seed %d, command %d, %s", seed, i, reg.KindName(cmds[i].Kind))
		}
		a, err := follows.Hash(t.Context(), true)
		require.NoError(t, err)
		b, err := restarts.Hash(t.Context(), true)
		require.NoError(t, err)
		require.Equal(t, a, b)
		checkFigures(t, follows)
		require.NoError(t, follows.Close())
		require.NoError(t, restarts.Close())
	}
}
