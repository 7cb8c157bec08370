package dns

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"nekoq/services/auth"
)

// maxCacheAge limits how long a response is cached, so that discovery still sees which services are queried.
const maxCacheAge = 10 * time.Second

// ednsSize is the maximum query size that the listener advertises in EDNS.
const ednsSize = 4096

type cacheKey struct {
	name  string // in lower case
	qtype uint16
}

// packedResponse is a response in wire format. Only the header, the case of the name and the OPT record
// are filled in for each request.
type packedResponse struct {
	msg            []byte
	recordsStart   int   // offset after the question section
	recordEnds     []int // offset after each record
	answers        int
	authority      int
	rotationStride int // size of each answer record if they can be rotated; otherwise 0

	service string
	needs   []auth.Demand // the permissions that a client needs for this response
	version uint64
	expires time.Time
}

// pack encodes a response and finds the end of each record. Compression pointers only point backwards, so
// the message can be truncated after any record.
func pack(m *dns.Msg) (*packedResponse, error) {
	msg, err := m.Pack()
	if err != nil {
		return nil, err
	}
	p := &packedResponse{msg: msg, answers: len(m.Answer), authority: len(m.Ns)}
	off, err := skipName(msg, 12)
	if err != nil {
		return nil, err
	}
	p.recordsStart = off + 4

	off = p.recordsStart
	for range len(m.Answer) + len(m.Ns) + len(m.Extra) {
		if off, err = skipName(msg, off); err != nil || off+10 > len(msg) {
			return nil, errors.Join(errMalformed, err)
		}
		off += 10 + int(binary.BigEndian.Uint16(msg[off+8:]))
		p.recordEnds = append(p.recordEnds, off)
	}

	if len(m.Extra) == 0 && len(m.Answer) > 1 {
		switch m.Answer[0].(type) {
		case *dns.A, *dns.AAAA:
			p.rotationStride = p.recordEnds[0] - p.recordsStart
		}
	}
	return p, nil
}

var errMalformed = errors.New("the cached response cannot be decoded")

func skipName(msg []byte, off int) (int, error) {
	for off < len(msg) {
		switch n := int(msg[off]); {
		case n == 0:
			return off + 1, nil
		case n >= 0xc0:
			return off + 2, nil
		default:
			off += 1 + n
		}
	}
	return 0, errMalformed
}

// queryParams holds the parts of a query that the response echoes or depends on.
type queryParams struct {
	id          uint16
	rd, cd      bool // the flags "recursion desired" and "checking disabled"
	edns, do    bool
	stale       bool // add staleOption; only with edns
	limit       int  // maximum response size in bytes
	tcp         bool
	name        string // the name in the client's case; empty on the fast path
	rawQuestion []byte // the encoded question; set only on the fast path
}

func (rs *responder) paramsOf(req *dns.Msg, tcp bool) *queryParams {
	q := &queryParams{
		id:    req.Id,
		rd:    req.RecursionDesired,
		cd:    req.CheckingDisabled,
		limit: rs.maxResponseBytes(req, tcp),
		tcp:   tcp,
		name:  req.Question[0].Name,
	}
	if opt := req.IsEdns0(); opt != nil {
		q.edns, q.do = true, opt.Do()
		q.stale = rs.isStale()
	}
	return q
}

// appendTo appends the response to one query. Records that do not fit are dropped from the end, so that
// the client gets the same subset each time. The TC flag is set only over UDP, because a TCP client has
// no larger transport to retry on.
func (p *packedResponse) appendTo(dst []byte, q *queryParams) []byte {
	limit := q.limit
	if q.edns {
		limit -= optBytes
	}
	if q.stale {
		limit -= len(staleOption)
	}
	end, n := len(p.msg), len(p.recordEnds)
	if end > limit {
		n, _ = slices.BinarySearch(p.recordEnds, limit+1)
		end = p.recordsStart
		if n > 0 {
			end = p.recordEnds[n-1]
		}
	}
	answers := min(n, p.answers)
	authority := min(n-answers, p.authority)
	extras := n - answers - authority

	base := len(dst)
	dst = append(dst, p.msg[:p.recordsStart]...)
	if first := p.recordsStart + int(q.id)%max(answers, 1)*p.rotationStride; first > p.recordsStart {
		// Rotate the addresses by query ID, to spread clients that use only the first one.
		last := p.recordsStart + answers*p.rotationStride
		dst = append(append(dst, p.msg[first:last]...), p.msg[p.recordsStart:first]...)
		dst = append(dst, p.msg[last:end]...)
	} else {
		dst = append(dst, p.msg[p.recordsStart:end]...)
	}

	header := dst[base:]
	binary.BigEndian.PutUint16(header, q.id)
	if q.rd {
		header[2] |= 1
	}
	if n < p.answers+p.authority && !q.tcp {
		header[2] |= 1 << 1
	}
	if q.cd {
		header[3] |= 1 << 4
	}
	binary.BigEndian.PutUint16(header[6:], uint16(answers))
	binary.BigEndian.PutUint16(header[8:], uint16(authority))
	copy(header[12:], q.rawQuestion)
	copyCase(header[12:], q.name)

	if q.edns {
		extras++
		dst = append(dst, 0, 0, byte(dns.TypeOPT), ednsSize>>8, ednsSize&0xff, 0, 0, 0, 0, 0, 0)
		if q.do {
			dst[len(dst)-4] |= 1 << 7
		}
		if q.stale {
			dst[len(dst)-1] = byte(len(staleOption))
			dst = append(dst, staleOption...)
		}
	}
	binary.BigEndian.PutUint16(dst[base+10:], uint16(extras))
	return dst
}

// staleOption is the extended DNS error "Stale Answer" (RFC 8914, section 4.4): code, length and info code.
var staleOption = []byte{0, dns.EDNS0EDE, 0, 2, 0, byte(dns.ExtendedErrorCodeStaleAnswer)}

// optBytes is the length of an OPT record without options.
const optBytes = 11

// copyCase restores the client's spelling of the name in the encoded question. Resolvers randomize the
// case and check that it is echoed, to detect forged responses.
func copyCase(question []byte, name string) {
	if strings.Contains(name, `\`) {
		return // with escapes, offsets in name and question differ
	}
	for i := range len(name) {
		if name[i] != '.' {
			question[1+i] = name[i]
		}
	}
}

// responseCache holds responses until their service changes.
type responseCache struct {
	maxBytes int

	mu      sync.RWMutex
	entries map[cacheKey]*packedResponse
	bytes   int
}

func newResponseCache(maxBytes int) *responseCache {
	return &responseCache{maxBytes: maxBytes, entries: map[cacheKey]*packedResponse{}}
}

// get returns the cached response if it is still valid, or nil.
func (c *responseCache) get(key cacheKey, discovery Discovery, now time.Time) *packedResponse {
	c.mu.RLock()
	p := c.entries[key]
	c.mu.RUnlock()
	if p == nil || p.version != discovery.Version(p.service) || now.After(p.expires) {
		return nil
	}
	return p
}

// put caches a response, and evicts random others if the cache is full.
func (c *responseCache) put(key cacheKey, p *packedResponse) {
	size := entrySize(key, p)
	if size > c.maxBytes/4 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.entries[key]; old != nil {
		c.bytes -= entrySize(key, old)
	}
	c.entries[key], c.bytes = p, c.bytes+size

	for other, victim := range c.entries {
		if c.bytes <= c.maxBytes {
			break
		}
		if other != key {
			delete(c.entries, other)
			c.bytes -= entrySize(other, victim)
		}
	}
}

// entrySize estimates the memory that a cached response uses, in bytes.
func entrySize(key cacheKey, p *packedResponse) int {
	return 300 + 2*len(key.name) + len(p.msg) + 8*len(p.recordEnds)
}
