package table

import (
	"encoding/binary"

	"nekoq/internal/clusterversion"
	"nekoq/internal/resume"
	"nekoq/internal/statetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// skippedNumbers is a row of Meta. It tells the numbers that a counter has skipped in a period from those that it has
// issued. Otherwise a restore would take every jump for heavy use, and answer it with a far larger one.
type skippedNumbers struct {
	period uint64 // as in counter
	count  uint64 // skipped by restores and by Set

	// past is what the last restore knew, and so what another restore of the same backup will know. It is zero
	// unless that restore made the counter jump.
	past resume.Counter

	// exactFrom is the first period in which the user has said where the counter continues, by creating or setting it
	// after the last restore. It is 0 if there is none.
	exactFrom uint64

	// floor is the number to which a segment was last set. Returned numbers below it are not leased again.
	floor uint64
}

// Fields defines the binary encoding.
func (s *skippedNumbers) Fields(c *record.Codec) {
	c.Uint(&s.period)
	c.Uint(&s.count)
	c.Time(&s.past.Created)
	c.Time(&s.past.Known)
	c.Uint(&s.past.Reached)
	c.Uint(&s.past.Used)
	c.Uint(&s.past.Limit)
	record.Tagged(c, 52, clusterversion.SetCounters, &s.exactFrom, (*record.Codec).Uint)
	record.Tagged(c, 53, clusterversion.SetCounters, &s.floor, (*record.Codec).Uint)
}

const skippedPrefix, skippedEnd = "skipped/", "skipped0"

func skippedKey(element uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte(skippedPrefix), element)
}

// readSkipped returns the zero value for a counter that has skipped nothing.
func readSkipped(r state.Reader, element uint32) (skippedNumbers, error) {
	s, _, err := statetable.Read[skippedNumbers](r, Meta, skippedKey(element))
	return s, err
}

// Floor returns the number to which a segment was last set, or 0.
func Floor(r state.Reader, element uint32) (uint64, error) {
	s, err := readSkipped(r, element)
	return s.floor, err
}

// used returns how many numbers c has issued in its period.
func (s *skippedNumbers) used(c counter) uint64 {
	if s.period != c.period {
		return c.passed()
	}
	return c.passed() - min(s.count, c.passed())
}

// move makes next the next number of c, and records that this has used no numbers.
func (s *skippedNumbers) move(c *counter, next uint64) {
	used := s.used(*c)
	c.next = next
	s.period = c.period
	s.count = c.passed() - min(used, c.passed())
}
