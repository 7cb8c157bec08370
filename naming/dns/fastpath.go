package dns

import (
	"encoding/binary"
	"net"
	"time"

	"github.com/miekg/dns"
)

// fastPathReader serves simple UDP queries from the cache inside the read loop, which saves a goroutine
// and most of the decoding. It passes all other queries on to the dns.Server.
type fastPathReader struct {
	dns.Reader
	server        *Door
	packet, reply []byte
}

func (s *Door) newFastPathReader(r dns.Reader) dns.Reader {
	return &fastPathReader{Reader: r, server: s, packet: make([]byte, ednsSize)}
}

// ReadUDP returns the next query that the fast path cannot serve. It sets no deadline, because the server
// interrupts the read at shutdown by setting one in the past.
func (r *fastPathReader) ReadUDP(conn *net.UDPConn, _ time.Duration) ([]byte, *dns.SessionUDP, error) {
	for {
		n, from, err := dns.ReadFromSessionUDP(conn, r.packet)
		if err != nil {
			return nil, nil, err
		}
		r.reply = r.server.responder.appendCached(r.reply[:0], r.packet[:n])
		if len(r.reply) == 0 || r.server.servesNothing() {
			return append([]byte(nil), r.packet[:n]...), from, nil
		}
		r.server.responses[dns.RcodeSuccess].Inc()
		_, _ = dns.WriteToSessionUDP(conn, r.reply, from) // the client may be unreachable
	}
}

// appendCached appends the cached response to an encoded UDP query. It appends nothing if the query is
// not simple, the cache misses, or queries must be authorized.
func (rs *responder) appendCached(dst, msg []byte) []byte {
	if rs.authEnabled() {
		return dst
	}
	var text [256]byte
	q, qtype, name := parseSimpleQuery(msg, text[:0])
	if name == nil {
		return dst
	}
	p := rs.cache.get(cacheKey{string(name), qtype}, rs.discovery, rs.clock.Now())
	if p == nil {
		return dst
	}
	if q.edns {
		q.limit = min(max(q.limit, dns.MinMsgSize), rs.cfg.MaxUDPBytes)
		q.stale = rs.isStale()
	}
	return p.appendTo(dst, &q)
}

// parseSimpleQuery parses a standard query of class IN, with or without EDNS, and appends its name to
// text in lower case. name is nil if the message needs the full parser.
func parseSimpleQuery(msg, text []byte) (q queryParams, qtype uint16, name []byte) {
	const header = 12
	if len(msg) < header+5 || msg[2]&^1 != 0 || msg[3]&^(1<<4|1<<5) != 0 { // a plain query; AD may be set
		return q, 0, nil
	}
	counts := binary.BigEndian.Uint64(msg[4:])
	if counts != 1<<48 && counts != 1<<48|1 { // one question, and at most one additional record
		return q, 0, nil
	}
	q = queryParams{id: binary.BigEndian.Uint16(msg), rd: msg[2]&1 != 0, cd: msg[3]&(1<<4) != 0, limit: dns.MinMsgSize}

	off := header
	for msg[off] != 0 {
		end := off + 1 + int(msg[off])
		if msg[off] > 63 || end+5 > len(msg) || end-header > 250 {
			return q, 0, nil
		}
		for _, c := range msg[off+1 : end] {
			switch {
			case 'A' <= c && c <= 'Z':
				c += 'a' - 'A'
			case 'a' <= c && c <= 'z', '0' <= c && c <= '9', c == '-', c == '_':
			default:
				return q, 0, nil
			}
			text = append(text, c)
		}
		text = append(text, '.')
		off = end
	}
	off++
	qtype = binary.BigEndian.Uint16(msg[off:])
	if binary.BigEndian.Uint16(msg[off+2:]) != dns.ClassINET || len(text) == 0 {
		return q, 0, nil
	}
	off += 4
	q.rawQuestion = msg[header:off]

	rest := msg[off:]
	if counts&1 == 0 {
		if len(rest) != 0 {
			return q, 0, nil
		}
		return q, qtype, text
	}
	// The additional record must be an OPT record of version 0. Its options, such as cookies, are
	// unsupported and ignored.
	if len(rest) < optBytes || rest[0] != 0 || binary.BigEndian.Uint16(rest[1:]) != dns.TypeOPT || rest[5] != 0 || rest[6] != 0 ||
		len(rest) != optBytes+int(binary.BigEndian.Uint16(rest[9:])) {
		return q, 0, nil
	}
	q.edns = true
	q.do = rest[7]&(1<<7) != 0
	q.limit = int(binary.BigEndian.Uint16(rest[3:]))
	return q, qtype, text
}
