package table

import (
	"unicode/utf8"

	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A block of History is rewritten for each run that ends, so it has only the last MaxOutput bytes of a
// result. A longer result of a worker gets a row of its own, which is deleted with the run's entry.

// Results has the long results of workers: job, run, part → LongResult.
const Results state.TableID = 0x115

const (
	// MaxResult is the number of bytes that are kept of a worker's result.
	MaxResult = 32 << 10
	// maxResultShards is the number of parts up to which a run keeps long results. One response has them all.
	maxResultShards = 32
)

// LongResult is a row of Results.
type LongResult struct {
	Text      string
	Truncated bool // the worker has reported more than MaxResult bytes
}

// Fields defines the stored encoding.
func (r *LongResult) Fields(c *record.Codec) {
	c.String(&r.Text)
	c.Bool(&r.Truncated)
}

// MayBeTruncated reports whether the output in a row is so long that it may be only the end of a result.
// A character that the cut has split is dropped, so such an output can be shorter than MaxOutput.
func MayBeTruncated(output string) bool { return len(output) > MaxOutput-utf8.UTFMax }

// ReadLongResult returns the result of a run or part, if it was too long for the history.
func ReadLongResult(r state.Reader, k RunKey) (LongResult, bool, error) {
	return statetable.Read[LongResult](r, Results, k.bytes())
}

func putLongResult(tx *state.Tx, e *AttemptResult, run *Run) {
	if e.Long.Text != "" && e.Outcome == Succeeded && run.Shards <= maxResultShards {
		tx.Put(Results, e.Key.bytes(), record.Encode(&e.Long))
	}
}
