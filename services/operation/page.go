package operation

import (
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"strconv"

	"github.com/zeebo/xxh3"

	"nekoq/services/errs"
	"nekoq/services/memory"
)

// Pages holds a listener's default and maximum page size.
type Pages struct{ Default, Max int }

// Page is embedded in the request of a list.
type Page struct {
	Limit     int    `json:"limit,omitempty" doc:"Maximum number of items to return. Defaults to http.default_page_size; maximum http.max_page_size."`
	PageToken string `json:"page_token,omitempty" maxBytes:"16384" doc:"The next_page_token from the previous page of the same query."`

	cursor []byte

	measured int   // the number of entries that IsPageFull has measured
	bytes    int64 // their total size
}

// MaxPageBytes ends a page early, even if it has fewer entries than its limit.
const MaxPageBytes = 4 << 20

// IsPageFull reports whether entries fill the page, by count or by size. The caller must only append
// between calls. The first entry always fits.
func IsPageFull[E any](p *Page, entries []E) bool {
	if len(entries) < p.measured { // the gate is retrying the request
		p.measured, p.bytes = 0, 0
	}
	for ; p.measured < len(entries); p.measured++ {
		p.bytes += memory.SizeOf(&entries[p.measured])
	}
	return p.IsFull(len(entries)) || p.bytes >= MaxPageBytes
}

// Cursor returns the value that the previous page passed to GoOnAt, or nil on the first page.
func (p *Page) Cursor() []byte { return p.cursor }

// IsFull reports whether n entries fill the page. Use IsPageFull if entries can be large.
func (p *Page) IsFull(n int) bool { return p.Limit > 0 && n >= p.Limit }

// Part is embedded in the response of a list that is declared Partial. Next includes it.
type Part struct {
	Filtered bool `json:"filtered,omitempty" doc:"True if items were omitted because the caller lacks permission to read them."`
}

func (p *Part) part() *Part { return p }

type filterable interface{ part() *Part }

// IsFiltered reports whether the list was restricted to the items that the caller may read.
func (p *Part) IsFiltered() bool { return p.Filtered }

// Next is embedded in the response of a paginated list.
type Next struct {
	Part
	NextPageToken string `json:"next_page_token,omitempty" doc:"Token for the next page. Absent on the last page."`

	cursor []byte
}

// GoOnAt records that more entries follow, and the cursor at which the next page begins.
func (n *Next) GoOnAt(cursor []byte) { n.cursor = cursor }

// AppendPages appends the items on all pages of a list to all. fetch sends the request that embeds page.
// split returns the items of a response and its next page token.
func AppendPages[A, T any](all []T, page *Page, fetch func() (*A, error), split func(*A) ([]T, string)) ([]T, error) {
	for {
		resp, err := fetch()
		if err != nil {
			return nil, err
		}

		items, next := split(resp)
		all = append(all, items...)
		if next == "" {
			return all, nil
		}
		page.PageToken = next
	}
}

type pagedRequest interface{ page() *Page }

type pagedResponse interface{ next() *Next }

func (p *Page) page() *Page { return p }

func (n *Next) next() *Next { return n }

// resolveLimit validates the limit, or applies the default if there is none.
func (p *Page) resolveLimit(pages Pages) error {
	switch {
	case p.Limit < 0 || p.Limit > pages.Max:
		return errs.Invalid("limit", p.Limit, "1 to http.max_page_size = "+strconv.Itoa(pages.Max))
	case p.Limit == 0:
		p.Limit = pages.Default
	}
	return nil
}

// decodeToken sets the cursor from the page token. It returns the token's scope, a hash of the rest of
// the request, which is how a token from another query is rejected.
func (p *Page) decodeToken(op *Operation, request any) (scope uint64, err error) {
	saved := *p
	*p = Page{}
	query, err := json.Marshal(request)
	*p = saved
	if err != nil {
		return 0, errs.New(errs.Internal, "internal error").Wrap(err)
	}
	scope = xxh3.HashSeed(query, xxh3.HashString(op.Name))
	if p.PageToken == "" {
		return scope, nil
	}

	p.cursor, err = OpenToken(p.PageToken, scope)
	return scope, err
}

// encodeToken sets the token of the next page, if there is one.
func (n *Next) encodeToken(scope uint64) {
	if n.cursor != nil {
		n.NextPageToken = SealToken(n.cursor, scope)
	}
}

// Scope hashes the parameters that identify a query, for SealToken and OpenToken.
func Scope(query ...string) uint64 {
	scope := uint64(0)
	for _, part := range query {
		scope = xxh3.HashStringSeed(part, scope)
	}
	return scope
}

// SealToken encodes a cursor as a page token.
func SealToken(cursor []byte, scope uint64) string {
	raw := make([]byte, tokenHeaderBytes, tokenHeaderBytes+len(cursor))
	raw[0] = tokenVersion
	binary.BigEndian.PutUint64(raw[1:], xxh3.HashSeed(cursor, scope))
	return base64.RawURLEncoding.EncodeToString(append(raw, cursor...))
}

// OpenToken returns the cursor of a page token. A token with another scope fails with bad_page_token.
func OpenToken(token string, scope uint64) ([]byte, error) {
	raw, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(raw) < tokenHeaderBytes || raw[0] != tokenVersion ||
		binary.BigEndian.Uint64(raw[1:tokenHeaderBytes]) != xxh3.HashSeed(raw[tokenHeaderBytes:], scope) {
		return nil, errs.New(errs.BadPageToken, "page_token: %.100q is invalid or belongs to another query; omit it to start again", token).
			With(errs.Detail{
				Field: "page_token",
				Value: token,
				Limit: "the next_page_token of the same query",
				Help:  "omit page_token to start from the first page",
			})
	}
	return raw[tokenHeaderBytes:], nil
}

// A token is a version byte, an eight-byte hash and the cursor. The hash detects mistakes, not forgery: a
// token gives no access beyond that of its query.
const (
	tokenVersion     = 1
	tokenHeaderBytes = 1 + 8
)
