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
	if oldest, ok := oldestBlockToKeep(tx, job, current, keep); ok {
		statetable.DeleteRange(tx, History, pairKey(job, 0), pairKey(job, uint32(oldest)))
		statetable.DeleteRange(tx, Parts, partsKey(job, 0), partsKey(job, oldest*runsPerBlock))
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
