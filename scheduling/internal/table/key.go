package table

import (
	"encoding/binary"
	"math"

	"nekoq/services/record"
	"nekoq/services/state"
)

// RunKey identifies a run, or one part of a split run.
type RunKey struct {
	Job  uint32
	Run  uint64
	Part uint16
}

// Fields defines the stored encoding.
func (k *RunKey) Fields(c *record.Codec) {
	record.Uint(c, &k.Job)
	c.Uint(&k.Run)
	record.Uint(c, &k.Part)
}

const runKeyBytes = 4 + 8 + 2

func (k RunKey) appendTo(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, k.Job)
	b = binary.BigEndian.AppendUint64(b, k.Run)
	return binary.BigEndian.AppendUint16(b, k.Part)
}

func (k RunKey) bytes() []byte { return k.appendTo(make([]byte, 0, runKeyBytes)) }

// readRunKey decodes the RunKey at the end of a row's key.
func readRunKey(key []byte) RunKey {
	b := key[len(key)-runKeyBytes:]
	return RunKey{binary.BigEndian.Uint32(b), binary.BigEndian.Uint64(b[4:]), binary.BigEndian.Uint16(b[12:])}
}

func nameKey(area, name string) []byte { return append(append([]byte(area), 0), name...) }

// prefixStart and prefixEnd bound the keys whose first component is name, such as an area or a calendar.
func prefixStart(name string) []byte { return append([]byte(name), 0) }

func prefixEnd(name string) []byte { return append([]byte(name), 1) }

func key32(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }

func key64(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

// clamp32 fits n into the four bytes of a key. It saturates, so that a very large n still works as the
// upper bound of a scan.
func clamp32(n uint64) uint32 { return uint32(min(n, math.MaxUint32)) }

func pairKey(a, b uint32) []byte { return binary.BigEndian.AppendUint32(key32(a), b) }

// keyAfter returns the first key after all keys with the prefix n, or nil (unbounded) if there is none.
func keyAfter(n uint32) []byte {
	if n == 1<<32-1 {
		return nil
	}
	return key32(n + 1)
}

// HourOf converts Unix milliseconds to the hour number that EachDue takes.
func HourOf(ms uint64) uint32 { return uint32(ms / millisPerHour) }

func waitingKey(lane string, notBefore uint64, k RunKey) []byte {
	b := make([]byte, 0, len(lane)+1+8+runKeyBytes)
	b = binary.BigEndian.AppendUint64(append(append(b, lane...), 0), notBefore)
	return k.appendTo(b)
}

func heldKey(holder uint64, k RunKey) []byte {
	return k.appendTo(binary.BigEndian.AppendUint64(make([]byte, 0, 8+runKeyBytes), holder))
}

func blockKey(job uint32, run uint64) []byte { return pairKey(job, clamp32(run/runsPerBlock)) }

func partsKey(job uint32, run uint64) []byte {
	return binary.BigEndian.AppendUint64(key32(job), run)
}

// nextNumber increments a named counter and returns its value, starting at 1.
func nextNumber(tx *state.Tx, counter string) uint64 {
	next := lastNumber(tx, counter) + 1
	tx.Put(Numbers, []byte(counter), key64(next))
	return next
}

func lastNumber(r state.Reader, counter string) uint64 {
	if stored, ok := r.Get(Numbers, []byte(counter)); ok {
		return binary.BigEndian.Uint64(stored)
	}
	return 0
}
