package state

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/services/testkit/slow"
)

func treeKey(i int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(i)) }

func sameRow(a, b row) bool { return bytes.Equal(a.key, b.key) && bytes.Equal(a.value, b.value) }

// checkTree compares every way of reading tr with values, which has nil for a missing key.
func checkTree(t *testing.T, tr *tree, values [][]byte) {
	var want []row
	for i, value := range values {
		if value != nil {
			want = append(want, row{treeKey(i), value})
		}
	}
	require.Equal(t, len(want), tr.len)
	require.True(t, slices.EqualFunc(want, slices.Collect(tr.scan), sameRow))

	var c treeCursor
	around := slices.Concat([]row{{}}, want, []row{{}}) // starts with the row before key i
	for i, value := range values {
		got, found := tr.get(treeKey(i))
		if !bytes.Equal(got, value) || found != (value != nil) || c.find(tr, treeKey(i)) != found {
			t.Fatalf("key %d: got %x, want %x", i, got, value)
		}

		previous, _ := new(c).previous(tr)
		next, _ := new(c).next(tr)
		if !sameRow(previous, around[0]) || !sameRow(next, around[1]) {
			t.Fatalf("key %d lies between %x and %x, want %x", i, previous, next, around[:2])
		}
		if found {
			around = around[1:]
		}
	}

	var forward, backward []row
	c.seekEnd(tr)
	for r, ok := c.previous(tr); ok; r, ok = c.previous(tr) {
		backward = append(backward, r)
	}
	for r, ok := c.next(tr); ok; r, ok = c.next(tr) {
		forward = append(forward, r)
	}
	slices.Reverse(backward)
	require.True(t, slices.EqualFunc(want, forward, sameRow))
	require.True(t, slices.EqualFunc(want, backward, sameRow))
}

// Runs of writes and removals with various strides agree with an array, and leave snapshots unchanged.
func TestTreeMatchesModel(t *testing.T) {
	slow.Test(t, "it computes for seconds")
	for _, keys := range []int{3, 60, 2_000, 30_000} { // one to four levels
		rnd := rand.New(rand.NewPCG(1, uint64(keys)))
		tr, values, snapshots := newTree(), make([][]byte, keys), map[*tree][][]byte{}
		for run := range 80 {
			i, stride, removing := rnd.IntN(keys), []int{0, 1, 1, 2, keys - 1, 7919}[rnd.IntN(6)], rnd.IntN(4) == 0
			for range rnd.IntN(min(2*keys, 5_000)) {
				i = (i + stride) % keys
				if rnd.IntN(2) == 0 {
					got, _ := tr.finger.get(tr, treeKey(i))
					require.True(t, bytes.Equal(values[i], got))
				}

				if !removing {
					old, replaced := tr.set(row{treeKey(i), treeKey(run)})
					require.True(t, replaced == (values[i] != nil) && bytes.Equal(values[i], old.value))
					values[i] = treeKey(run)
				} else if values[i] != nil {
					tr.remove(treeKey(i))
					values[i] = nil
				}
			}
			if rnd.IntN(4) == 0 {
				snapshots[tr.snapshot()] = slices.Clone(values)
			}
		}

		checkTree(t, tr, values)
		for r := range tr.snapshot().scan {
			tr.remove(r.key)
		}
		checkTree(t, tr, make([][]byte, keys))
		for snapshot, values := range snapshots {
			checkTree(t, snapshot, values)
		}
	}
}

// Appends share arrays with snapshots, also after a split or an undo has shortened a node.
func TestAppendsLeaveSnapshotsUnchanged(t *testing.T) {
	tr, values, snapshots := newTree(), make([][]byte, 4_000), map[*tree][][]byte{}
	set := func(i int) {
		values[i] = treeKey(i)
		tr.set(row{values[i], values[i]})
	}

	for _, first := range []int{0, 1} {
		for i := first; i < len(values); i += 2 {
			set(i)
			if i%61 == 0 {
				snapshots[tr.snapshot()] = slices.Clone(values)
			}
			if i%183 == 0 {
				tr.remove(values[i])
				values[i] = nil
			}
		}
	}

	for snapshot, values := range snapshots {
		checkTree(t, snapshot, values)
	}
}

func TestTreeFillsItsLeaves(t *testing.T) {
	const full = 100
	leaves := func(key func(i int) int) int {
		tr := newTree()
		for i := range full * maxLeafRows {
			tr.set(row{key: treeKey(key(i))})
		}

		seen := map[*node]bool{}
		for r := range tr.scan {
			tr.finger.find(tr, r.key)
			seen[tr.finger.leaf] = true
		}
		return len(seen)
	}

	require.Equal(t, full, leaves(func(i int) int { return i }))
	require.LessOrEqual(t, leaves(func(i int) int { return i * 7919 % 10_007 }), 2*full)
	require.LessOrEqual(t, leaves(func(i int) int { // descending toward a full leaf
		if i < maxLeafRows {
			return i
		}
		return 1<<20 - i
	}), 2*full)
}
