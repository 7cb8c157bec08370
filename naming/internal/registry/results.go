package registry

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"nekoq/services/record"
)

// Result is the latest result of a health check.
type Result struct {
	Check  string
	Status Status
	Output string
	Since  time.Time // when the status last changed
	Node   string    // the node that ran the check

	// LastFailure is the clock of the check's latest conclusive failure, or 0. It outlasts the recovery, so it
	// shows a failure to a node that never saw the critical status. SetResult maintains it.
	LastFailure uint64
	// Conclusive makes SetResult record a critical result in LastFailure. It is not stored.
	Conclusive bool
}

// appendResults encodes the record of an instance's check results.
func appendResults(id string, list []Result) []byte {
	b := append(append(make([]byte, 0, 64), byte(len(id))), id...)
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, c := range list {
		b = append(record.AppendBytes(b, c.Check), byte(c.Status))
		b = binary.AppendUvarint(record.AppendBytes(b, c.Output), uint64(c.Since.UnixMilli()))
		b = record.AppendBytes(b, c.Node)
	}

	if slices.ContainsFunc(list, func(c Result) bool { return c.LastFailure != 0 }) {
		for _, c := range list {
			b = binary.AppendUvarint(b, c.LastFailure)
		}
	}
	return b
}

func readResults(rec string) ([]Result, bool) {
	t := scanner{s: rec}
	t.take(int(t.byte()))
	if t.pos == len(t.s) {
		return nil, !t.failed // a tombstone has only the ID
	}
	list := make([]Result, t.count())
	for i := range list {
		list[i] = Result{
			Check: t.text(), Status: min(Status(t.byte()), Critical), Output: t.text(), Since: time.UnixMilli(int64(t.uint())).UTC(), Node: t.text(),
		}
	}
	if t.pos < len(t.s) {
		for i := range list {
			list[i].LastFailure = t.uint()
		}
	}
	return list, t.done()
}

// Results returns the latest check results of an instance.
func (r *Registry) Results(area, lower, id string) []Result {
	r.mu.RLock()
	defer r.mu.RUnlock()
	s, i := r.seekEntry(area, lower, id, kindResults)
	if s == nil || s.entries[i].dead {
		return nil
	}
	list, _ := readResults(s.entries[i].rec)
	return list
}

// SetResult stores a check result, and reports whether its status or output changed. initial is the
// status that the check has before its first result.
func (r *Registry) SetResult(area, service, id string, c Result, initial Status) bool {
	r.lock()
	defer r.mu.Unlock()
	s := r.getOrCreateSet(area, service)
	i, found := s.seek(id, kindResults)
	var list []Result
	if found && !s.entries[i].dead {
		list, _ = readResults(s.entries[i].rec)
	}

	at := slices.IndexFunc(list, func(stored Result) bool { return stored.Check == c.Check })
	if at >= 0 {
		old := &list[at]
		if old.Status == c.Status && old.Output == c.Output {
			return false
		}
		if old.Status == c.Status {
			c.Since = old.Since
		}
		c.LastFailure = old.LastFailure
		*old = c
	} else {
		if c.Status == initial && c.Output == "" {
			return false
		}
		at = len(list)
		list = append(list, c)
	}

	clock := r.nextClock()
	if c.Status == Critical && c.Conclusive {
		list[at].LastFailure = clock
	}
	r.put(s, i, found, entry{rec: string(appendResults(id, list)), clock: clock, kind: kindResults}, source{})
	return true
}

// KeepResults removes an instance's results of the checks for which keep returns false.
func (r *Registry) KeepResults(area, lower, id string, keep func(check string) bool) {
	r.lock()
	defer r.mu.Unlock()
	s, _ := r.seekAlive(area, lower, id)
	if s == nil {
		return
	}
	i, found := s.seek(id, kindResults)
	if !found || s.entries[i].dead {
		return
	}

	list, _ := readResults(s.entries[i].rec)
	if kept := slices.DeleteFunc(list, func(c Result) bool { return !keep(c.Check) }); len(kept) < len(list) {
		r.put(s, i, true /* found */, entry{rec: string(appendResults(id, kept)), clock: r.nextClock(), kind: kindResults}, source{})
	}
}

// maxHistoryOutputBytes limits the check output in a history event.
const maxHistoryOutputBytes = 256

// recordResultsHistory adds a history event for the first check whose status changed.
func (r *Registry) recordResultsHistory(s *set, old, e *entry, wasAlive, isAlive bool) {
	if !isAlive {
		return
	}

	var before []Result
	if wasAlive {
		before, _ = readResults(old.rec)
	}
	after, _ := readResults(e.rec)

	for _, c := range after {
		i := slices.IndexFunc(before, func(b Result) bool { return b.Check == c.Check })
		if i >= 0 && before[i].Status == c.Status {
			continue
		}

		reason := "check " + c.Check
		if c.Output != "" {
			reason += ": " + strings.ToValidUTF8(c.Output[:min(len(c.Output), maxHistoryOutputBytes)], "")
		}
		r.addHistory(s, e.id(), c.Status.String(), reason)
		return
	}
}
