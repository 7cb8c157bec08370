package rest

import (
	"cmp"
	"encoding/binary"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
	"nekoq/warehouse"
	"nekoq/warehouse/api"
)

// query parses query parameters and keeps the first error. It does no work for a request without a query string.
type query struct {
	c   *gin.Context
	err error
}

func (q *query) get(name string) (string, bool) {
	if q.c.Request.URL.RawQuery == "" {
		return "", false
	}
	return q.c.GetQuery(name)
}

func (q *query) fail(field, value, limit string) {
	if q.err == nil {
		q.err = errs.Invalid(field, value, limit)
	}
}

// uint parses a number and reports whether the parameter is present.
func (q *query) uint(name string) (uint64, bool) {
	v, ok := q.get(name)
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil {
		q.fail(name, v, "a number from 0 to 18446744073709551615")
	}
	return n, true
}

// condition parses if_revision and the equivalent headers If-Match and If-None-Match.
func (q *query) condition() api.Condition {
	var d httpapi.Demand
	d.Revision, d.Set = q.uint("if_revision")
	d, err := httpapi.DemandOf(q.c.Request.Context(), d)
	q.err = cmp.Or(q.err, err)
	return api.Condition{Set: d.Set, Revision: d.Revision, Exists: d.Exists}
}

// limit returns the page size.
func (q *query) limit(limits *warehouse.Config) int {
	v, ok := q.get("limit")
	if !ok {
		return limits.DefaultListLimit
	}
	n, err := strconv.Atoi(v)
	if err != nil || n < 1 || n > limits.MaxListLimit {
		q.fail("limit", v, "1 to "+strconv.Itoa(limits.MaxListLimit))
	}
	return n
}

func (q *query) bool(name string) bool {
	v, ok := q.get(name)
	if !ok || v == "" {
		return ok // ?raw means ?raw=true
	}
	b, err := strconv.ParseBool(v)
	if err != nil {
		q.fail(name, v, "true or false")
	}
	return b
}

// keysOnly reports whether the request has values=false.
func (q *query) keysOnly() bool {
	_, given := q.get("values")
	return given && !q.bool("values")
}

func (q *query) stale() bool {
	stale, err := httpapi.StaleOf(q.c)
	q.err = cmp.Or(q.err, err)
	return stale
}

// ttl returns 0 if the parameter is absent.
func (q *query) ttl() time.Duration {
	v, ok := q.get("ttl")
	if !ok {
		return 0
	}
	d, err := operation.ParseDuration(v)
	if err != nil || d < time.Second {
		q.fail("ttl", v, "a duration from 1s to 9000000000s, such as 30s")
	}
	return d
}

func (q *query) text(field, v string) []byte {
	if !utf8.ValidString(v) {
		q.fail(field, v, "UTF-8 text")
	}
	return []byte(v)
}

// key returns the key from the request path.
func (q *query) key() []byte { return q.text("key", httpapi.Param(q.c, "key")) }

// span returns the keys selected by prefix, or by start and end. The default is all keys.
func (q *query) span() api.Span {
	prefix, isPrefix := q.get("prefix")
	from, hasStart := q.get("start")
	to, hasEnd := q.get("end")
	switch {
	case isPrefix && (hasStart || hasEnd):
		q.fail("prefix", prefix, "either prefix or start and end, not both")
	case isPrefix:
		return api.Prefix(q.text("prefix", prefix))
	case hasEnd && to == "":
		q.fail("end", to, "a key after start, or no end")
	case hasEnd && (to <= from || to == "\x00"): // no key sorts before "\x00"
		q.fail("end", to, "a key after start")
	case hasEnd:
		return api.Span{Key: q.text("start", from), End: q.text("end", to)}
	}
	return api.FromKey(q.text("start", from))
}

// page is the state of a paginated list.
type page struct {
	scope  uint64 // ties page tokens to this query
	offset uint64 // number of keys on earlier pages
}

// page parses page_token, and adjusts req to continue after the previous page at the same revision.
func (q *query) page(req *api.RangeRequest) page {
	scope := operation.Scope("warehouse.range", string(req.Key), string(req.End),
		strconv.FormatUint(req.Revision, 10), strconv.FormatBool(req.KeysOnly))
	p := page{scope: scope}
	token, has := q.get("page_token")
	if !has {
		return p
	}

	cursor, err := operation.OpenToken(token, scope)
	rev, n := binary.Uvarint(cursor)
	offset, m := binary.Uvarint(cursor[max(n, 0):])
	switch {
	case err != nil:
		q.err = cmp.Or(q.err, err)
	case token == "" || n <= 0 || m <= 0:
		q.fail("page_token", token, "the next_page_token of the previous page, or no token")
	default:
		if len(req.End) == 0 {
			req.End = append(req.Key, 0)
		}
		req.Key, req.Revision = append(cursor[n+m:], 0), rev
		p.offset = offset
	}
	return p
}

// nextToken returns the token for the page after res, or "" if res is the last page.
func (p *page) nextToken(res *api.RangeResult) string {
	if !res.More {
		return ""
	}
	cursor := binary.AppendUvarint(nil, res.Revision)
	cursor = binary.AppendUvarint(cursor, p.offset+uint64(len(res.Items)))
	return operation.SealToken(append(cursor, res.Items[len(res.Items)-1].Key...), p.scope)
}
