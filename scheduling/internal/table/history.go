package table

import (
	"cmp"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// putEntry inserts an entry into a job's history. When it starts a new block, it deletes the old blocks
// that are not needed to retain keepRuns entries.
func putEntry(tx *state.Tx, job uint32, keepRuns uint64, e *Entry) {
	key := blockKey(job, e.Run)
	block, exists := tx.Get(History, key)

	// Entries are sorted by run number, but runs may end out of order.
	offset := len(block)
	rest := record.NewReader(block)
	for rest.Len() > 0 {
		start := len(block) - rest.Len()
		entry := record.NewReader(rest.Bytes())
		if entry.Uint() > e.Run {
			offset = start
			break
		}
	}
	entry := record.AppendBytes(nil, record.Encode(e))
	grown := make([]byte, 0, len(block)+len(entry))
	grown = append(append(append(grown, block[:offset]...), entry...), block[offset:]...)
	tx.Put(History, key, grown)

	current := e.Run / runsPerBlock
	keep := keepRuns/runsPerBlock + 1
	if exists || current <= keep {
		return
	}
	oldest, ok := oldestBlockToKeep(tx, job, current, keep)
	switch {
	case !ok:
	case tx.AtLeastVersion(clusterversion.RunResults):
		trimHistory(tx, job, oldest)
	default:
		statetable.DeleteRange(tx, History, pairKey(job, 0), pairKey(job, uint32(oldest)))
		statetable.DeleteRange(tx, Parts, partsKey(job, 0), partsKey(job, oldest*runsPerBlock))
	}
}

// Whoever starts a run may ask for its result later. A program that starts 500 runs, and then waits for each, would
// find the first ones gone. So blocks with a manual run that has ended recently are kept beyond keep_runs.
const (
	recentRunMillis = 10 * 60_000
	maxRecentBlocks = 80 // about 5,000 runs
)

// trimHistory deletes the blocks before oldest, except for those with the most recent manual runs.
func trimHistory(tx *state.Tx, job uint32, oldest uint64) {
	type oldBlock struct {
		number    uint32
		lastEnded uint64 // of its manual runs
	}
	var blocks []oldBlock
	tx.Scan(History, pairKey(job, 0), pairKey(job, uint32(oldest)), func(key, stored []byte) bool {
		blocks = append(blocks, oldBlock{decodeKey32(key[4:]), lastManualEnd(stored)})
		return true
	})

	// The order is that of the ends, because a slow run ends long after the others of its block.
	slices.SortStableFunc(blocks, func(a, b oldBlock) int { return cmp.Compare(a.lastEnded, b.lastEnded) })
	now := uint64(state.RetentionTime(tx, tx.Time()) / 1_000_000)
	for i, block := range blocks {
		if block.lastEnded+recentRunMillis < now || len(blocks)-i > maxRecentBlocks {
			deleteBlock(tx, pairKey(job, block.number))
		}
	}
}

// lastManualEnd returns when the last manual run of a block ended, or 0 if it has none.
func lastManualEnd(block []byte) (ended uint64) {
	entries, _ := decodeBlock(block) // a block that cannot be read is not worth keeping
	for i := range entries {
		if e := &entries[i]; e.Cause == ByHand {
			ended = max(ended, e.Due+e.Late+e.Duration)
		}
	}
	return ended
}

// deleteBlock deletes a block of the history, with the parts and results of its runs. A run of the same
// numbers that is still open keeps the results of its finished parts.
func deleteBlock(tx *state.Tx, key []byte) {
	job := decodeKey32(key)
	first := uint64(decodeKey32(key[4:])) * runsPerBlock
	start, end := partsKey(job, first), partsKey(job, first+runsPerBlock)

	tx.DeleteFound(History, key)
	statetable.DeleteRange(tx, Parts, start, end)
	for _, k := range statetable.Keys(tx, Results, start, end, readRunKey) {
		if _, isOpen := tx.Get(Runs, k.bytes()); !isOpen {
			tx.DeleteFound(Results, k.bytes())
		}
	}
}

// oldestBlockToKeep returns the block that is keep blocks before current, if the history reaches that far back.
// A restore skips run numbers, so only the blocks that exist count.
func oldestBlockToKeep(tx *state.Tx, job uint32, current, keep uint64) (oldest uint64, ok bool) {
	if !tx.AtLeastVersion(clusterversion.ResumedCounters) {
		_, exists := tx.Get(History, pairKey(job, uint32(current-keep)))
		return current - keep, exists || !tx.AtLeastVersion(clusterversion.Sites)
	}

	tx.ScanReverse(History, pairKey(job, 0), pairKey(job, uint32(current)), func(key, _ []byte) bool {
		oldest = uint64(decodeKey32(key[4:]))
		keep--
		return keep > 0
	})
	return oldest, keep == 0
}

func decodeBlock(block []byte) (entries []Entry, err error) {
	rest := record.NewReader(block)
	for rest.Len() > 0 {
		e, err := record.Decode[Entry](rest.Bytes())
		if err != nil {
			return nil, err
		}
		entries = append(entries, e)
	}
	return entries, rest.Err("a block of the run history")
}

// FindEntry returns the history entry of a finished or skipped run.
func FindEntry(r state.Reader, job uint32, run uint64) (e Entry, ok bool, err error) {
	block, ok := r.Get(History, blockKey(job, run))
	if !ok {
		return e, false, nil
	}

	entries, err := decodeBlock(block)
	if err != nil {
		return e, false, err
	}

	i, ok := slices.BinarySearchFunc(entries, run, func(e Entry, run uint64) int { return cmp.Compare(e.Run, run) })
	if ok {
		e = entries[i]
	}
	return e, ok, nil
}

// ScanHistory calls fn for a job's runs, newest first, until fn returns false. If below is not 0, only
// lower run numbers are visited. fn gets a Run for an open run and an Entry otherwise.
func ScanHistory(r state.Reader, job uint32, below uint64, fn func(run uint64, open *Run, closed *Entry) bool) error {
	below = cmp.Or(below, 1<<62)
	open, err := openRuns(r, job, below)
	if err != nil {
		return err
	}

	more := true
	emitOpen := func(newerThan uint64) { // merges the open runs into the sequence
		for more && len(open) > 0 && open[len(open)-1].Key.Run > newerThan {
			last := open[len(open)-1]
			open = open[:len(open)-1]
			more = fn(last.Key.Run, &last.Run, nil)
		}
	}
	r.ScanReverse(History, pairKey(job, 0), append(blockKey(job, below), 0), func(_, block []byte) bool {
		var entries []Entry
		if entries, err = decodeBlock(block); err != nil {
			return false
		}
		for i := len(entries) - 1; i >= 0 && more; i-- {
			if entries[i].Run >= below {
				continue
			}
			emitOpen(entries[i].Run)
			if more {
				more = fn(entries[i].Run, nil, &entries[i])
			}
		}
		return more
	})
	if err == nil {
		emitOpen(0)
	}
	return err
}

// OpenRun is a run that has not ended.
type OpenRun struct {
	Key RunKey
	Run Run
}

// openRuns returns a job's open runs with numbers less than below, oldest first. A split run is
// represented by its first part.
func openRuns(r state.Reader, job uint32, below uint64) (open []OpenRun, err error) {
	r.Scan(Runs, key32(job), keyAfter(job), func(k, stored []byte) bool {
		key := readRunKey(k)
		if key.Part > 0 {
			return true
		}
		if key.Run >= below {
			return false
		}
		var run Run
		run, err = record.Decode[Run](stored)
		open = append(open, OpenRun{key, run})
		return err == nil
	})
	return open, err
}
