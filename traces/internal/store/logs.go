package store

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"nekoq/internal/longpoll"
	"nekoq/internal/wake"
	"nekoq/services/errs"
	"nekoq/traces/api"
)

// Logs returns the matching records whose service is visible, and a cursor for what arrives next.
//
// Without after, it returns the newest records of the period, oldest first, and reports whether
// there may be better ones. With after, it ignores the period and returns records in the order of
// their arrival, waiting up to req.Wait for the first.
func (s *Store) Logs(
	ctx context.Context, req *api.LogsRequest, after *uint64, visible func(service string) bool,
) (records []api.LogRecord, cursor uint64, incomplete bool, err error) {
	f, err := newLogFilter(req, visible)
	if err != nil {
		return nil, 0, false, err
	}
	if after != nil {
		records, cursor, err = s.follow(ctx, f, *after)
		return records, cursor, false, err
	}

	p := periodOf(req.From, req.To)
	q := s.newScan(ctx, &s.logs)
	defer q.close()
	q.attributes = f.attributes

	var candidates []candidate
	if req.TraceID != "" {
		candidates = q.byTrace(p, f.traceID)
	} else {
		candidates = q.bySummary(p, func(sum *summary) (int64, bool) { return min(sum.times.to, p.to), f.admits(sum) })
	}

	best := top[api.LogRecord]{limit: req.Limit}
	best.search(q, candidates, func(r *record) {
		if at := (rank{r.time, r.seq}); best.wants(at) && p.contains(r.time) && f.matches(q, r) {
			l, size := r.log()
			best.add(at, size, l)
		}
	})
	slices.Reverse(best.results)
	return best.values(), q.head.next(), q.incomplete || best.tooBig, q.err
}

// follow waits for records from cursor on, which is the sequence number of the first unseen record.
func (s *Store) follow(ctx context.Context, f *logFilter, cursor uint64) ([]api.LogRecord, uint64, error) {
	records, err := longpoll.For(ctx, s.cfg.Clock, time.Duration(f.Wait), func(ctx context.Context) ([]api.LogRecord, longpoll.Wait, error) {
		q := s.newScan(ctx, &s.logs)
		defer q.close()
		q.attributes = f.attributes
		if cursor > q.head.next() { // the store was lost, and the clock set back
			cursor = s.logs.opened
		}

		var records []api.LogRecord
		records, cursor = q.logsFrom(f, cursor)
		if len(records) > 0 || cursor < q.head.next() || q.err != nil || f.Wait <= 0 {
			return records, nil, q.err
		}

		if wake.IsClosed(s.closing) {
			return nil, nil, nil
		}
		return nil, longpoll.Either(q.grown, s.closing), nil
	})
	return records, cursor, err
}

// logsFrom returns the matches from cursor on, and the cursor at which it has stopped.
func (q *scan) logsFrom(f *logFilter, cursor uint64) (records []api.LogRecord, next uint64) {
	size := 0
	collect := func(b block) (more bool) {
		for r := range b.all() {
			if r.seq < cursor {
				continue
			}
			cursor = r.seq + 1
			if f.matches(q, r) {
				l, n := r.log()
				if records, size = append(records, l), size+n; len(records) >= f.Limit || size >= maxResultBytes {
					return false
				}
			}
		}
		return true
	}

	for i := range q.segments {
		seg := &q.segments[i]
		if seg.next <= cursor {
			continue
		}
		for _, c := range q.appendCandidates(nil, seg, always, func(sum *summary) (int64, bool) {
			return 0, sum.next > cursor && f.admits(sum)
		}) {
			if !collect(q.read(c)) || !q.proceed() {
				return records, cursor
			}
		}
		cursor = seg.next
		if !q.proceed() {
			return records, cursor
		}
	}
	if !collect(q.head) {
		return records, cursor
	}
	return records, q.head.next()
}

// LogServices returns the names of the services that have logs in a period, in order. For a
// period that ends between two records of a block, it may name a service that has none.
func (s *Store) LogServices(from, to time.Time) []string {
	p, names := periodOf(from, to), map[string]bool{}
	add := func(service string) {
		if len(names) < api.MaxServices {
			names[service] = true
		}
	}

	q := s.newScan(context.Background(), &s.logs)
	defer q.close()
	for r := range q.head.all() {
		if p.contains(r.time) {
			add(string(r.service))
		}
	}
	q.bySummary(p, func(sum *summary) (int64, bool) {
		add(sum.service)
		return 0, false
	})
	return slices.Sorted(maps.Keys(names))
}

// logLevel is the level by which a log record is filtered.
func (r *record) logLevel() byte { return cmp.Or(r.level, levelInfo) }

// logFilter applies a request, except for its period.
type logFilter struct {
	*api.LogsRequest
	traceID    [16]byte
	level      byte
	hosts      uint64
	words      [][]byte
	attributes []api.Attribute
	services   visibility
	text       []byte // reused for each record
}

func newLogFilter(req *api.LogsRequest, visible func(string) bool) (*logFilter, error) {
	f := &logFilter{
		LogsRequest: req,
		hosts:       nameFilter(req.Host),
		words:       bytes.Fields(bytes.ToLower([]byte(req.Query))),
		services:    visibility{check: visible},
	}

	level := slices.Index(levels, req.Level)
	if level < 0 {
		return nil, errs.Invalid("level", req.Level, "trace, debug, info, warn, error or fatal")
	}
	f.level = byte(level)

	var err error
	if req.TraceID != "" {
		if f.traceID, err = ParseTraceID(req.TraceID); err != nil {
			return nil, err
		}
	}

	f.attributes, err = api.ParseAttributeFilter(req.Attributes)
	return f, err
}

// ParseTraceID decodes the trace_id of a request.
func ParseTraceID(text string) (id [16]byte, err error) {
	b, err := hex.DecodeString(text)
	if err != nil || len(b) != len(id) {
		return id, errs.Invalid("trace_id", text, "32 hexadecimal digits")
	}
	return [16]byte(b), nil
}

func (f *logFilter) admits(sum *summary) bool {
	switch {
	case f.Service != "" && sum.service != f.Service:
		return false
	case sum.level < f.level:
		return false
	case sum.names&f.hosts == 0:
		return false
	}
	return f.services.allows([]byte(sum.service))
}

func (f *logFilter) matches(q *scan, r *record) bool {
	switch {
	case r.logLevel() < f.level:
		return false
	case f.TraceID != "" && r.traceID != f.traceID:
		return false
	case f.Service != "" && string(r.service) != f.Service:
		return false
	case f.Host != "" && string(r.host) != f.Host:
		return false
	}
	return f.services.allows(r.service) && q.hasAttributes(r) && f.hasWords(q, r)
}

func (f *logFilter) hasWords(q *scan, r *record) bool {
	if len(f.words) == 0 {
		return true
	}

	d := newDecoder(r.detail)
	f.text = appendLower(f.text[:0], d.Bytes())
	for d.more() {
		d.Bytes() // the key
		f.text = appendLower(append(f.text, ' '), d.Bytes())
	}

	for _, word := range f.words {
		q.work -= len(f.text) / searchesInWork
		if !bytes.Contains(f.text, word) {
			return false
		}
	}
	return true
}

// appendLower appends s in lower case. For ASCII it needs no allocation.
func appendLower(b, s []byte) []byte {
	for i, c := range s {
		if c >= utf8.RuneSelf {
			return append(b, bytes.ToLower(s[i:])...)
		}
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		b = append(b, c)
	}
	return b
}
