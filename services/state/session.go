package state

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"sort"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// The built-in tables.
const (
	tableSessions TableID = 1 // session ID (8 bytes) → encoded session
	tableSystem   TableID = 2 // name → value; cluster_version

	tableIdempotency      TableID = 3 // IdempotencyKey.Name → IdempotentRequest
	tableIdempotencyAge   TableID = 4 // time of first use (8 bytes), IdempotencyKey.Name → empty
	tableIdempotencyUsage TableID = 5 // user → bytes; totalUsageKey for all users
)

// The built-in command kinds for sessions and the cluster version.
const (
	KindOpenSession    command.Kind = 0x0001
	KindExpireSessions command.Kind = 0x0002
	KindCloseSession   command.Kind = 0x0003
	KindClusterVersion command.Kind = 0x0004
)

// Limits of sessions. They affect results, so they are fixed by cluster version 1 and not configurable.
const (
	MaxSessions       = 65536 // beyond this, the least recently used session is evicted
	MaxSessionResults = 4096  // unacknowledged results of one session
	firstVersion      = 1
)

// maxSessionBytes bounds the cached results of all sessions together, from cluster version 2 on.
const maxSessionBytes = 32 << 20

// outcome is the cached result of one request.
type outcome struct {
	seq      uint64
	revision uint64
	changed  bool
	data     []byte
	err      *errs.Error
}

// size estimates the memory of o. It decides which sessions are evicted, so it must not
// depend on the wording of an error.
func (o *outcome) size() int {
	const overhead = 64
	if o.err != nil {
		return overhead + maxCachedErrorBytes
	}
	return overhead + len(o.data)
}

// session caches one client's results, so that a retry gets the first result (Ongaro's dissertation,
// section 6.3). results holds the outcomes with seq >= acked, sorted by seq.
type session struct {
	id      uint64
	lastUse int64 // replicated clock, Unix nanoseconds
	acked   uint64
	results []outcome
	bytes   int // total size of results
	dirty   bool
}

// find returns the position of seq in s.results, or its insertion point, and whether it was found.
// Requests arrive nearly in order, so it checks the end first.
func (s *session) find(seq uint64) (int, bool) {
	n := len(s.results)
	if n == 0 || s.results[n-1].seq < seq {
		return n, false
	}
	return sort.Find(n, func(i int) int {
		switch at := s.results[i].seq; {
		case seq < at:
			return -1
		case seq > at:
			return 1
		}
		return 0
	})
}

// discardAcked drops the results of s with a sequence number below acked.
func (t *sessionTable) discardAcked(s *session, acked uint64) {
	if acked <= s.acked {
		return
	}
	s.acked = acked
	n, _ := s.find(acked)
	if n > 0 {
		for i := range n {
			t.addBytes(s, -s.results[i].size())
		}
		clear(s.results[:n]) // allow the data to be garbage collected
		s.results = s.results[n:]
	}
}

func (t *sessionTable) addBytes(s *session, bytes int) {
	s.bytes += bytes
	t.bytes += bytes
}

// sessionTable holds all sessions in decoded form. Machine.mu guards it. Sessions are written to
// tableSessions only before a commit or a content hash, so that a request does not cost an extra row
// write.
type sessionTable struct {
	byID  map[uint64]*session
	dirty []*session
	bytes int // total size of all results

	// lru caches the eviction order for leastRecentlyUsed, as of lruBuiltAt.
	lru        []lruEntry
	lruBuiltAt int64
}

// lruEntry is a session's last use at the time when the lru queue was built.
type lruEntry struct {
	id      uint64
	lastUse int64
}

// leastRecentlyUsed returns the ID of the session that has been idle longest, breaking ties by the lowest
// ID. The result must not depend on the cached queue, because a restarted node has to choose the same
// session. now is the replicated clock.
func (t *sessionTable) leastRecentlyUsed(now int64) uint64 {
	// Sessions used since the queue was built are newer than these entries, so the first unchanged entry
	// is the oldest session.
	for len(t.lru) > 0 && t.lru[0].lastUse < t.lruBuiltAt {
		oldest := t.lru[0]
		t.lru = t.lru[1:]
		if s := t.byID[oldest.id]; s != nil && s.lastUse == oldest.lastUse {
			return oldest.id
		}
	}

	t.lru, t.lruBuiltAt = make([]lruEntry, 0, len(t.byID)), now
	for _, id := range slices.Sorted(maps.Keys(t.byID)) {
		t.lru = append(t.lru, lruEntry{id, t.byID[id].lastUse})
	}
	slices.SortStableFunc(t.lru, func(a, b lruEntry) int { return cmp.Compare(a.lastUse, b.lastUse) })
	return t.lru[0].id
}

func (t *sessionTable) markDirty(s *session) {
	if !s.dirty {
		s.dirty = true
		t.dirty = append(t.dirty, s)
	}
}

// load reads every session from r.
func (t *sessionTable) load(r Reader) error {
	*t = sessionTable{byID: make(map[uint64]*session)}
	var err error
	r.Scan(tableSessions, nil, nil, func(k, v []byte) bool {
		var s *session
		if s, err = decodeSession(k, v); err != nil {
			return false
		}
		t.byID[s.id] = s
		for i := range s.results {
			t.addBytes(s, s.results[i].size())
		}
		return true
	})
	return err
}

// materialize writes the modified sessions to o. The resulting rows depend only on the log, not on when
// materialize is called.
func (t *sessionTable) materialize(o *overlay, slot int) {
	for _, s := range t.dirty {
		s.dirty = false
		if t.byID[s.id] == s { // not removed meanwhile
			o.put(slot, sessionKey(s.id), s.encode())
		}
	}
	t.dirty = t.dirty[:0]
}

func sessionKey(id uint64) []byte { return binary.BigEndian.AppendUint64(nil, id) }

// beginRequest looks up cmd in its session. It returns the cached outcome of a retry, or a rejection. If
// it returns neither, the caller applies the command, and then calls finishRequest unless s is nil.
func (m *Machine) beginRequest(cmd *command.Command) (s *session, cached *outcome, rejection *errs.Error) {
	if cmd.Session == 0 {
		return nil, nil, nil
	}
	s = m.sessions.byID[cmd.Session]
	if s == nil {
		return nil, nil, errs.New(errs.SessionExpired, "the client session %d is unknown or expired", cmd.Session)
	}
	if cmd.Seq == 0 {
		return nil, nil, errs.Invalid("seq", cmd.Seq, "1 or more")
	}

	// Each request keeps its session alive and acknowledges the results that the client has received.
	m.sessions.markDirty(s)
	s.lastUse = m.meta.time
	m.sessions.discardAcked(s, cmd.Acked)

	if cmd.Seq < s.acked {
		return nil, nil, errs.New(errs.SessionExpired,
			"request %d of session %d was acknowledged by the client and its result was discarded", cmd.Seq, s.id)
	}
	if i, ok := s.find(cmd.Seq); ok {
		return s, &s.results[i], nil
	}
	if len(s.results) >= MaxSessionResults {
		return nil, nil, errs.New(errs.TooManyRequests,
			"session %d has %d results that the client has not acknowledged; the limit is %d",
			s.id, len(s.results), MaxSessionResults)
	}
	return s, nil, nil
}

// finishRequest caches the result of a request for its retries.
func (m *Machine) finishRequest(s *session, seq uint64, r *Result) {
	if m.sessions.byID[s.id] != s {
		return // the command closed its own session
	}

	o := outcome{seq: seq, revision: r.Revision, changed: r.Changed, data: slices.Clone(r.Data)}
	if r.Err != nil {
		o.err = r.Err.(*errs.Error)
		if m.version >= clusterversion.BoundedSessions {
			o.err = truncateError(o.err)
		}
	}
	i, _ := s.find(seq)
	s.results = slices.Insert(s.results, i, o)
	m.sessions.addBytes(s, o.size())
	if m.sessions.bytes > maxSessionBytes && m.version >= clusterversion.BoundedSessions {
		m.evictLargestSessions()
	}
}

// evictLargestSessions frees a quarter of maxSessionBytes. The clients of these sessions get
// session_expired and open new ones; only a retry that is under way loses its first result.
func (m *Machine) evictLargestSessions() {
	byID := m.sessions.byID
	ids := slices.Sorted(maps.Keys(byID))
	slices.SortStableFunc(ids, func(a, b uint64) int { return cmp.Compare(byID[b].bytes, byID[a].bytes) })
	for _, id := range ids {
		if m.sessions.bytes <= maxSessionBytes/4*3 {
			return
		}
		m.tx.removeSession(id)
		m.metrics.evicted.Inc()
	}
}

func (s *session) encode() []byte {
	size := 32
	for i := range s.results {
		size += 24 + len(s.results[i].data)
	}

	b := binary.AppendVarint(make([]byte, 0, size), s.lastUse)
	b = record.AppendUints(b, s.acked, uint64(len(s.results)))
	for i := range s.results {
		b = s.results[i].append(b)
	}
	return b
}

const (
	outcomeChanged = 1 << 0
	outcomeData    = 1 << 1
	outcomeError   = 1 << 2

	outcomeFlags = outcomeChanged | outcomeData | outcomeError
)

func (o *outcome) append(b []byte) []byte {
	b = binary.AppendUvarint(b, o.seq)

	var flags byte
	if o.changed {
		flags |= outcomeChanged
	}
	if o.data != nil {
		flags |= outcomeData
	}
	if o.err != nil {
		flags |= outcomeError
	}
	b = record.AppendUints(append(b, flags), o.revision)

	if o.data != nil {
		b = record.AppendBytes(b, o.data)
	}
	if o.err != nil {
		b = record.AppendBytes(record.AppendBytes(b, o.err.Code), o.err.Message)
		b = binary.AppendUvarint(b, uint64(len(o.err.Details)))
		for _, d := range o.err.Details {
			for _, s := range [4]string{d.Field, d.Value, d.Limit, d.Help} {
				b = record.AppendBytes(b, s)
			}
		}
	}
	return b
}

func decodeSession(key, value []byte) (*session, error) {
	if len(key) != 8 {
		return nil, errs.Damaged("a client session", "its key has %d bytes", len(key))
	}
	r := record.NewReader(value)
	s := &session{id: binary.BigEndian.Uint64(key), lastUse: r.Int(), acked: r.Uint()}

	n := r.Count()
	if n > MaxSessionResults {
		r.Fail("it has more results than a session keeps")
		n = 0
	}
	s.results = make([]outcome, 0, n)
	for range n {
		s.results = append(s.results, readOutcome(&r))
	}
	return s, r.Err("a client session")
}

func readOutcome(r *record.Reader) outcome {
	o := outcome{seq: r.Uint()}
	flags := r.Flags(outcomeFlags)
	o.changed, o.revision = flags&outcomeChanged != 0, r.Uint()
	if flags&outcomeData != 0 {
		o.data = append([]byte{}, r.Bytes()...) // an empty result must stay non-nil
	}
	if flags&outcomeError == 0 {
		return o
	}

	text := func() string { return string(r.Bytes()) }
	o.err = errs.New(errs.Code(text()), "%s", text())
	for range r.Count() {
		o.err.Details = append(o.err.Details, errs.Detail{Field: text(), Value: text(), Limit: text(), Help: text()})
	}
	return o
}

// Sessions returns the number of client sessions.
func (m *Machine) Sessions() int { return int(m.sessionCount.Load()) }

// rewindRetries dates the sessions and idempotency keys of the future to the present, so that they expire.
func rewindRetries(tx *Tx, _ int64) {
	t := &tx.m.sessions
	t.lru = nil // its order relies on the time not going back
	for _, id := range slices.Sorted(maps.Keys(t.byID)) {
		t.byID[id].lastUse = min(t.byID[id].lastUse, tx.Time())
		t.markDirty(t.byID[id])
	}
	now := binary.BigEndian.AppendUint64(nil, uint64(tx.Time()))
	tx.Scan(tableIdempotencyAge, binary.BigEndian.AppendUint64(nil, uint64(tx.Time()+1)), nil, func(key, _ []byte) bool {
		tx.Put(tableIdempotencyAge, slices.Concat(now, key[8:]), nil)
		tx.DeleteFound(tableIdempotencyAge, slices.Clone(key))
		return true
	})
}
