package registry

import (
	"encoding/binary"
	"math"
	"strings"
	"time"

	"nekoq/naming/api"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// chunkVersion is the version of the chunk format. A chunk is a self-contained batch of entries, which a
// node sends to a peer or saves to disk. It starts with dictionaries of the values that entries share,
// and the entries refer to them by index:
//
//	version, nodes, runs, services (area, name), clients, heads, number of entries, entries
//
// Each entry has its service, flags, clock, run, claim+1, home and status word; then client and head if
// it is a live instance; and finally its record.
const chunkVersion = 1

const (
	entryResults = 1 << iota
	entryDead
	entryOwnClient
)

// chunkWriter encodes a chunk. The registry's lock must be held while entries are added.
type chunkWriter struct {
	r       *Registry
	nodes   dictionary[uint16]
	runs    dictionary[uint16]
	sets    dictionary[uint32]
	clients dictionary[uint32]
	heads   dictionary[uint32]
	body    []byte
	count   uint64
}

// dictionary maps the registry's numbers for shared values to their indexes within one chunk.
type dictionary[N comparable] struct {
	indexOf   map[N]uint64
	last      N
	lastIndex uint64
	encoded   []byte
}

// intern returns the index of n. On first use, it calls appendValue to encode the value that n stands for.
func (d *dictionary[N]) intern(n N, appendValue func(b []byte) []byte) uint64 {
	if d.indexOf != nil && d.last == n {
		return d.lastIndex
	}
	idx, ok := d.indexOf[n]
	if !ok {
		if d.indexOf == nil {
			d.indexOf = map[N]uint64{}
		}
		idx = uint64(len(d.indexOf))
		d.indexOf[n] = idx
		d.encoded = appendValue(d.encoded)
	}
	d.last, d.lastIndex = n, idx
	return idx
}

func (d *dictionary[N]) appendTo(b []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(d.indexOf))), d.encoded...)
}

func (r *Registry) newChunkWriter() *chunkWriter { return &chunkWriter{r: r} }

func (w *chunkWriter) size() int {
	return len(w.body) + len(w.sets.encoded) + len(w.clients.encoded) + len(w.heads.encoded)
}

func (w *chunkWriter) add(s *set, e *entry) {
	r := w.r
	w.count++
	flags := uint64(0)
	if e.kind == kindResults {
		flags |= entryResults
	}
	if e.dead {
		flags |= entryDead
	}
	client := ""
	if e.kind == kindInstance && !e.dead {
		if client = r.sessions.list[e.slot].client; client == "" {
			flags |= entryOwnClient
		}
	}

	b := binary.AppendUvarint(w.body, w.sets.intern(s.number, func(b []byte) []byte {
		return record.AppendBytes(record.AppendBytes(b, s.area), s.displayName)
	}))
	b = append(b, byte(flags))
	b = binary.BigEndian.AppendUint64(b, e.clock)
	b = binary.AppendUvarint(b, w.runs.intern(e.run, func(b []byte) []byte {
		return binary.BigEndian.AppendUint64(b, r.runs.list[e.run])
	}))
	b = binary.AppendUvarint(b, uint64(e.claim+1))
	b = binary.AppendUvarint(b, w.nodes.intern(e.home, func(b []byte) []byte { return record.AppendBytes(b, r.nodes.list[e.home]) }))
	b = binary.AppendUvarint(b, uint64(e.statusWord))
	if e.kind == kindInstance && !e.dead {
		if client != "" {
			b = binary.AppendUvarint(b, w.clients.intern(e.slot, func(b []byte) []byte { return record.AppendBytes(b, client) }))
		}
		b = binary.AppendUvarint(b, w.heads.intern(e.head, func(b []byte) []byte { return record.AppendBytes(b, r.heads.list[e.head].text) }))
	}
	w.body = record.AppendBytes(b, e.rec)
}

// chunk returns the encoded chunk, or nil if it has no entries.
func (w *chunkWriter) chunk() []byte {
	if w.count == 0 {
		return nil
	}
	b := make([]byte, 0, w.size()+len(w.nodes.encoded)+len(w.runs.encoded)+64)
	b = append(b, chunkVersion)
	b = w.nodes.appendTo(b)
	b = w.runs.appendTo(b)
	b = w.sets.appendTo(b)
	b = w.clients.appendTo(b)
	b = w.heads.appendTo(b)
	return append(binary.AppendUvarint(b, w.count), w.body...)
}

// Cursor is the position of a copy in progress. Each set is copied from its last entry to its first.
// Removals only move entries towards the front, so a removal between two chunks cannot make the copy miss
// an entry.
type Cursor struct {
	set       int
	remaining int // entries of the set still to copy; 0 if not started
}

// Copy returns the next chunk, of about limit bytes, of a copy of the table. It returns nil at the end.
// wanted selects digest buckets; nil selects all.
func (r *Registry) Copy(c *Cursor, limit int, wanted *[Buckets]bool) []byte {
	return r.copyWhere(c, limit, func(s *set, e *entry) bool {
		return wanted == nil || wanted[s.keyHash(e.id(), e.kind)>>(64-bucketBits)]
	})
}

func (r *Registry) copyWhere(c *Cursor, limit int, wanted func(s *set, e *entry) bool) []byte {
	r.mu.RLock()
	defer r.mu.RUnlock()

	w := r.newChunkWriter()
	for ; c.set < len(r.sets); c.set++ {
		s := r.sets[c.set]
		if s == nil {
			c.remaining = 0
			continue
		}

		if c.remaining == 0 || c.remaining > len(s.entries) {
			c.remaining = len(s.entries)
		}
		for ; c.remaining > 0; c.remaining-- {
			if w.size() >= limit {
				return w.chunk()
			}
			if e := &s.entries[c.remaining-1]; wanted(s, e) {
				w.add(s, e)
			}
		}
	}
	return w.chunk()
}

// chunkReader decodes a chunk.
type chunkReader struct {
	record.Reader
	data                  string // the chunk; decoded strings alias it, so clone them to retain them
	nodes, clients, heads []string
	runs                  []uint64
	sets                  [][2]string // area, name
}

func (cr *chunkReader) text() string {
	size := len(cr.Bytes())
	end := len(cr.data) - cr.Len()
	return cr.data[end-size : end]
}

func (cr *chunkReader) texts() []string {
	out := make([]string, cr.Count())
	for i := range out {
		out[i] = cr.text()
	}
	return out
}

// newChunkReader decodes and validates the dictionaries. Only a wrong version is returned as an error;
// the reader's Err reports the others.
func newChunkReader(chunk []byte) (*chunkReader, error) {
	cr := &chunkReader{Reader: record.NewReader(chunk), data: string(chunk)}
	if v := cr.Byte(); v != chunkVersion {
		return nil, errs.New(errs.ProtocolViolation, "a registry chunk has version %d; this node reads version %d", v, chunkVersion)
	}

	cr.nodes = cr.texts()
	for i, node := range cr.nodes {
		cr.nodes[i] = strings.Clone(node)
	}
	cr.runs = make([]uint64, cr.CountOf(8))
	for i := range cr.runs {
		if b := cr.Take(8); b != nil {
			cr.runs[i] = binary.BigEndian.Uint64(b)
		}
	}

	cr.sets = make([][2]string, cr.CountOf(2))
	for i := range cr.sets {
		cr.sets[i] = [2]string{cr.text(), cr.text()}
		if cr.sets[i][0] == "" || len(cr.sets[i][0]) > api.MaxName || api.CheckService("service", cr.sets[i][1]) != nil {
			cr.Fail("a service name is not valid")
		}
	}

	cr.clients = cr.texts()
	cr.heads = cr.texts()
	for _, text := range cr.heads {
		if _, ok := readHead(text); !ok {
			cr.Fail("the data of an instance cannot be read")
		}
	}
	return cr, nil
}

// wireEntry is a decoded entry with its indexes into the chunk's dictionaries. client and head are
// math.MaxUint64 if absent.
type wireEntry struct {
	set, run, home, client, head uint64
	entry                        entry // its record aliases the chunk
}

func (cr *chunkReader) entry(maxClock uint64) (x wireEntry) {
	x.set = cr.index(len(cr.sets))
	flags := cr.Flags(entryResults | entryDead | entryOwnClient)
	if b := cr.Take(8); b != nil {
		x.entry.clock = binary.BigEndian.Uint64(b)
	}
	x.run = cr.index(len(cr.runs))
	claim := cr.Uint()
	x.entry.claim = uint32(claim - 1)
	x.home = cr.index(len(cr.nodes))
	turn := cr.Uint()
	x.entry.statusWord = uint32(turn)
	x.entry.dead = flags&entryDead != 0
	if flags&entryResults != 0 {
		x.entry.kind = kindResults
	}

	x.client, x.head = math.MaxUint64, math.MaxUint64
	if !x.entry.dead && x.entry.kind == kindInstance {
		if flags&entryOwnClient == 0 {
			x.client = cr.index(len(cr.clients))
		}
		x.head = cr.index(len(cr.heads))
	}
	x.entry.rec = cr.text()
	if x.entry.clock > maxClock || claim > math.MaxUint32 || turn > math.MaxUint32 || !hasValidRecord(&x.entry) {
		cr.Fail("an instance is not valid")
	}
	return x
}

func (cr *chunkReader) index(count int) uint64 {
	i := cr.Uint()
	if i >= uint64(count) {
		cr.Fail("an index is out of range")
		return 0
	}
	return i
}

// hasValidRecord checks the length of the ID and, for check results, the rest of the record.
func hasValidRecord(x *entry) bool {
	if len(x.rec) < 1+1 || len(x.rec) < 1+int(x.rec[0]) || x.rec[0] == 0 {
		return false
	}
	if x.kind == kindResults {
		_, ok := readResults(x.rec)
		return ok
	}
	return true
}

// maxClockSkew is how far a peer's clock may be ahead. An entry with a later clock is treated as corrupt.
const maxClockSkew = 400 * 24 * time.Hour

// Merge applies a chunk from another node, and returns the number of entries that were new or newer than
// the local ones. A malformed chunk changes nothing. isCopy marks a chunk from Copy or CopySaved, whose
// entries are not added to the history. If seen is not nil, it is called with the key hash of every
// entry.
func (r *Registry) Merge(chunk []byte, from string, isCopy bool, seen func(key uint64)) (merged int, err error) {
	if len(chunk) == 0 {
		return 0, nil
	}
	cr, err := newChunkReader(chunk)
	if err != nil {
		return 0, err
	}
	maxClock := uint64(r.opts.Now().Add(maxClockSkew).UnixMilli()) << clockBits
	entries := make([]wireEntry, cr.CountOf(16))
	for i := range entries {
		entries[i] = cr.entry(maxClock)
	}
	if err := cr.Err("the update from node " + from + " about its instances"); err != nil {
		return 0, err
	}

	r.lock()
	defer r.mu.Unlock()
	m := merger{
		r:     r,
		cr:    cr,
		sets:  make([]*set, len(cr.sets)),
		heads: make([]uint32, len(cr.heads)),
		from:  source{node: r.nodes.intern(from), isCopy: isCopy},
	}
	for i := range entries {
		x := &entries[i]
		if m.merge(x) {
			merged++
		}
		if seen != nil {
			seen(m.sets[x.set].keyHash(x.entry.id(), x.entry.kind))
		}
	}
	for _, head := range m.heads {
		if head != 0 {
			r.heads.release(head)
		}
	}
	return merged, nil
}

// merger stores the entries of one chunk.
type merger struct {
	r     *Registry
	cr    *chunkReader
	sets  []*set
	heads []uint32 // local numbers of the chunk's heads; 0 until first used
	from  source
}

// merge stores x if it wins against the local entry, and reports whether it did.
func (m *merger) merge(x *wireEntry) bool {
	r := m.r
	s := m.sets[x.set]
	if s == nil {
		s = r.getOrCreateSet(m.cr.sets[x.set][0], m.cr.sets[x.set][1])
		m.sets[x.set] = s
	}

	e := x.entry
	e.run, e.home = r.runs.intern(m.cr.runs[x.run]), r.nodes.intern(m.cr.nodes[x.home])
	i, found := s.seek(e.id(), e.kind)
	if found && r.compare(&e, &s.entries[i]) <= 0 {
		return false
	}

	e.rec = strings.Clone(e.rec)
	if e.dead || e.kind == kindResults {
		r.put(s, i, found, e, m.from)
		return true
	}
	head := m.heads[x.head]
	if head == 0 {
		head = r.heads.intern(m.cr.heads[x.head])
		m.heads[x.head] = head
		r.heads.retain(head) // pinned until Merge ends, since its first entry may be replaced
	}
	e.head = head
	alive := found && !s.entries[i].dead
	e.slot = r.sessionFor(m.client(x), s, i, alive)
	if alive && rank(e.clock) >= rank(s.entries[i].clock) { // a stand-in does not keep the later client out
		r.recordConflict(s, i, r.sessions.list[e.slot].client)
	}
	r.put(s, i, found, e, m.from)
	return true
}

func (m *merger) client(x *wireEntry) string {
	if x.client == math.MaxUint64 {
		return ""
	}
	return m.cr.clients[x.client]
}
