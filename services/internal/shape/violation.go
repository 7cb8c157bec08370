package shape

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"nekoq/services/errs"
)

// violation describes an invalid value. Its field path is built while the recursion unwinds, so a valid
// request causes no allocation.
type violation struct {
	code   errs.Code
	text   string
	detail errs.Detail
}

// inField prepends a field name or a map key to the path.
func (v *violation) inField(name string) *violation {
	const maxSegmentBytes = 100
	if len(name) > maxSegmentBytes {
		name = name[:maxSegmentBytes] + "…"
	}
	if path := v.detail.Field; path != "" && path[0] != '[' {
		name += "."
	}
	v.detail.Field = strings.ToValidUTF8(name, "") + v.detail.Field
	return v
}

// atIndex prepends a list index to the path.
func (v *violation) atIndex(i int) *violation { return v.inField("[" + strconv.Itoa(i) + "]") }

func (v *violation) err() error {
	if v == nil {
		return nil
	}
	v.detail.Field = cmp.Or(v.detail.Field, "request")
	return errs.New(v.code, "%s: %s", v.detail.Field, v.text).With(v.detail)
}

// overLimit returns the violation for an exceeded limit. It reports only the size, because the value may be a secret.
func overLimit(code errs.Code, size, limit int, unit, help string) *violation {
	return &violation{
		code: code, text: fmt.Sprintf("%d %s are over the limit of %d; %s", size, unit, limit, help),
		detail: errs.Detail{Value: fmt.Sprint(size, " ", unit), Limit: fmt.Sprint(limit, " ", unit), Help: help},
	}
}

func (s *Shape) withSettingHint(text string) string {
	if s.Setting == "" {
		return text
	}
	return text + " (" + s.Setting + " may set a lower limit)"
}

// maxNameBytes selects the error code for a string that is too long. Fields with a limit up to this size
// are names or short texts, and fail with invalid_argument. Others are payloads, and fail with too_large.
const maxNameBytes = 4096

func (s *Shape) tooLong(size int, unit string) *violation {
	code := errs.InvalidArgument
	if s.Max > maxNameBytes {
		code = errs.TooLarge
	}
	return overLimit(code, size, s.Max, unit, s.withSettingHint("shorten it"))
}

func (s *Shape) tooMany(count int) *violation {
	return overLimit(errs.InvalidArgument, count, s.Max, "items", s.withSettingHint("send fewer"))
}

func tooManyInRequest(count int) *violation {
	return overLimit(errs.TooLarge, count, MaxItems, "items in all lists and maps of the request", "split the request")
}

func (f *Field) tooDeep() *violation {
	return &violation{
		code: errs.InvalidArgument, text: fmt.Sprintf("it is nested deeper than the limit of %d levels; flatten it", f.MaxDepth),
		detail: errs.Detail{Limit: fmt.Sprint(f.MaxDepth, " levels"), Help: "flatten it"},
	}
}

// totals holds the running counts of a walk through one request.
type totals struct{ items, bytes, depth int }

func (s *Shape) exceededBy(n int) bool { return n > s.Max && s.Max > 0 }

// addText counts a string of size bytes and checks its limit.
func (t *totals) addText(s *Shape, size int) *violation {
	t.bytes += size
	if s.exceededBy(size) {
		return s.tooLong(size, "bytes")
	}
	return nil
}

// addKey counts a key of the map s and checks its limit.
func (t *totals) addKey(s *Shape, size int) *violation {
	t.bytes += size
	if s.Key.exceededBy(size) {
		return s.Key.tooLong(size, "bytes in a key")
	}
	return nil
}

// addItems counts n items of a list or map towards MaxItems.
func (t *totals) addItems(n int) *violation {
	if t.items += n; t.items > MaxItems {
		return tooManyInRequest(t.items)
	}
	return nil
}

// checkTotal checks maxTotalBytes at the end of a list or map. start is the value of t.bytes at its beginning.
func (t *totals) checkTotal(s *Shape, start int) *violation {
	if size := t.bytes - start; size > s.MaxTotal && s.MaxTotal > 0 {
		return overLimit(errs.TooLarge, size, s.MaxTotal, "bytes in total", s.withSettingHint("send less"))
	}
	return nil
}
