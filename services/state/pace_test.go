package state

import (
	"bytes"
	"fmt"
	"math"
	"math/rand"
	"testing"

	"github.com/stretchr/testify/require"
)

const pageSize = 4 << 10

// Within the bounds, commits shrink when their rows dirty many pages, and grow when their rows share pages.
func TestFlushAdaptsToThePagesOfACommit(t *testing.T) {
	m := &Machine{cfg: (&Config{FlushBytes: 32 << 20, MaxLagBytes: 96 << 20}).withDefaults()}
	m.flushThreshold.Store(8 << 20)
	m.adaptFlushBytes(8<<20, 8*denseTargetBytes, leafCounts{leaves: 60_000}, pageSize)
	if got := m.flushThreshold.Load(); got != minFlushBytes {
		t.Errorf("after a commit of many pages: %d bytes, want the least", got)
	}
	m.adaptFlushBytes(2<<20, 100*denseTargetBytes, leafCounts{leaves: 800_000}, pageSize)
	if got := m.flushThreshold.Load(); got != minFlushBytes {
		t.Errorf("%d bytes, want the least", got)
	}
	if got := m.maxLag(); got != 2*minFlushBytes {
		t.Errorf("lag of %d bytes, want two commits", got)
	}
	// A commit that was asked for early and is small says the same of its rows.
	for range 10 {
		m.adaptFlushBytes(32<<10, 1<<20, leafCounts{leaves: 250}, pageSize)
	}
	if got := m.flushThreshold.Load(); got != minFlushBytes {
		t.Errorf("after small commits of scattered rows: %d bytes, want the least pages at their cost", got)
	}
	for range 100 {
		m.adaptFlushBytes(1<<20, 1<<20, leafCounts{leaves: 1}, pageSize)
	}
	if got := m.flushThreshold.Load(); got != appendTargetBytes {
		t.Errorf("after commits at the end of one range: %d bytes, want %d", got, appendTargetBytes)
	}
	for range 100 {
		m.adaptFlushBytes(16<<20, 16<<20, leafCounts{leaves: 400}, pageSize)
	}
	if got := m.flushThreshold.Load(); got != 32<<20 {
		t.Errorf("after cheap commits: %d bytes, want the configured most", got)
	}
	if got := m.maxLag(); got != 64<<20 {
		t.Errorf("lag of %d bytes, want two commits", got)
	}
	at := m.flushThreshold.Load()
	m.adaptFlushBytes(0, 16<<10, leafCounts{}, pageSize)
	if got := m.flushThreshold.Load(); got != at {
		t.Errorf("%d bytes after a commit without rows, want no change", got)
	}
}

// Commits stay small while each row dirties its own page. They grow while rows revisit the same pages,
// and shrink again afterwards.
func TestPace(t *testing.T) {
	var p pacer
	rows := int64(minFlushBytes)
	known, most := 0, hotSetTargetBytes/pageSize
	// run writes rows of 400 B, each to one of so many leaves.
	run := func(population int) (large int) {
		for range 200 {
			n := float64(rows) / 400
			leaves := int(float64(population) * -math.Expm1(-n/float64(population)))
			r := leafCounts{leaves: leaves, revisited: leaves * known / population, known: known}
			if known = known + leaves - r.revisited; known > most {
				known = min(leaves, population)
			}
			pages := int64(leaves)*pageSize + rows
			next := p.nextFlushBytes(rows, pages, r, pageSize)
			rows = max(minFlushBytes, min(next, 4*rows, 32<<20))
			if pages > 2*scatteredTargetBytes {
				large++
			}
		}
		return large
	}
	if n := run(1_000_000); n != 0 {
		t.Errorf("%d of 200 commits were large, though they gain nothing by it", n)
	}
	if n := run(10_000); n < 190 {
		t.Errorf("%d of 200 commits were large, though rows share pages", n)
	}
	if n := run(1_000_000); n > 2 {
		t.Errorf("%d of 200 commits were large after the rows had gone apart", n)
	}
}

// Leaves are counted before the commit, and are recognized after commits have moved or split them.
func TestCountLeaves(t *testing.T) {
	f := open(t, Options{})
	key := func(i int) string { return fmt.Sprintf("%08d", i*10) }
	value := string(bytes.Repeat([]byte("v"), 200))
	const keys = 20_000
	for i := range keys {
		f.apply(put(key(i), value))
	}
	f.flush()
	leaves := func() (n int) {
		v := f.View()
		defer v.Release()
		b, slot := v.gen().base, v.gen().reg.slot(tblKV)
		var end []byte
		for at := []byte("0"); at != nil; at, n = end, n+1 {
			tree := b.pages(slot)
			first, next := tree.Leaf(at)
			require.True(t, n == 0 || bytes.Equal(first, at))
			end = next
		}
		return n
	}
	var s leafTracker
	of := func(keys ...string) leafCounts {
		v := f.View()
		defer v.Release()
		rows := make(layer, len(v.gen().reg.tables))
		tr := newTree()
		for _, k := range keys {
			tr.set(row{key: []byte(k)})
		}
		rows[v.gen().reg.slot(tblKV)] = tr
		return s.countLeaves(v.gen().base, rows)
	}
	all := make([]string, keys)
	for i := range all {
		all[i] = key(i)
	}
	n := leaves()
	require.Greater(t, n, 1000)
	require.Equal(t, leafCounts{leaves: n}, of(all...), "each leaf once")
	require.Equal(t, leafCounts{leaves: n, revisited: n, known: n}, of(all...))
	require.Equal(t, leafCounts{leaves: 1, revisited: 1, known: n}, of(key(77), key(77)+"a"))

	rng := rand.New(rand.NewSource(1))
	for range keys { // between the others: leaves split
		f.apply(put(key(rng.Intn(keys))+fmt.Sprint(rng.Intn(1000)), value))
	}
	f.flush()
	after := leaves()
	require.Greater(t, after, n*4/3)
	r := of(all...)
	require.InDelta(t, after, r.leaves, 3, "a leaf may hold none of the first keys")
	require.Greater(t, r.revisited, after*9/10, "halves of known leaves are known")

	s = leafTracker{}
	of(all[:keys/2]...)
	r = of(all[keys/2:]...)
	require.LessOrEqual(t, r.revisited, 1, "the other half of the keys")
}

// The occasional writes of an idle node do not predict the next workload, so commits return to their initial size.
func TestIdleCommitsResetFlushThreshold(t *testing.T) {
	f := open(t, Options{Config: lazy()})
	start := f.flushThreshold.Load()
	f.apply(put("clock", "1"))
	f.flush()
	require.Equal(t, start, f.flushThreshold.Load())
	f.flushThreshold.Store(2 * start)
	f.apply(put("clock", "2"))
	f.flush()
	require.Equal(t, start, f.flushThreshold.Load())
}

// With state.no_page_reads, bbolt's pages are not parsed and commits stay within their bounds.
func TestCommitsWithoutPageReads(t *testing.T) {
	for _, off := range []bool{false, true} {
		cfg := lazy()
		cfg.NoPageReads = off
		f := open(t, Options{Config: cfg})
		want := map[string]string{}
		for round := range 3 {
			for i := range 3000 {
				key, value := fmt.Sprintf("%08x", i*7919%3000*2654435761%(1<<32)), fmt.Sprint(round, "/", i)
				f.apply(put(key, value))
				want[key] = value
			}
			f.flush()
		}
		require.Equal(t, off, f.leafTracker.current.first == nil)
		require.GreaterOrEqual(t, f.flushThreshold.Load(), int64(minFlushBytes))
		f.reopen()
		require.Equal(t, want, f.rows())
	}
}
