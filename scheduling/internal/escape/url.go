package escape

import (
	"errors"
	"net/url"
	"slices"
	"strings"

	"nekoq/internal/lazyregexp"
)

var (
	userinfo   = lazyregexp.New(`^[^/]*//[^/?#]*@`)
	hostText   = lazyregexp.New(`^[\pL\pN._~:\[\]-]*$`)
	dotSegment = lazyregexp.New(`^\.\.?(?:[/?#]|$)`)

	// These match text that is already encoded: a path, and a query value optionally followed by more
	// name=value pairs.
	encodedPath  = lazyregexp.New(`^(?:[^#%]|%[[:xdigit:]]{2})*$`)
	encodedQuery = lazyregexp.New(`^(?:[^#%+&]|%[[:xdigit:]]{2}|&[\w.\[\]-]+=)*$`)
)

// The errors don't quote the value, which may be a secret.
var (
	errHost       = errors.New("a value in the host may only contain a host name and a port; insert more of the URL with raw")
	errDotSegment = errors.New(`a value makes the path segment "." or "..", which addresses another resource; insert it with raw if that is intended`)
)

// urlPart is the part of a URL that the next byte belongs to.
type urlPart uint8

const (
	inAuthority urlPart = iota
	inPath
	inQueryName // the fragment is escaped like the query
	inQueryValue
)

// urlWriter builds a URL and tracks which part it is in.
type urlWriter struct {
	out          strings.Builder
	part         urlPart
	slashes      int
	segmentStart int // offset of the current path segment
}

func (w *urlWriter) write(s string) {
	for i := range len(s) {
		switch c := s[i]; {
		case w.part >= inQueryName && c == '=':
			w.part = inQueryValue
		case w.part >= inQueryName && c == '&', w.part < inQueryName && (c == '?' || c == '#'):
			w.part = inQueryName
		case w.part < inQueryName && c == '/':
			if w.slashes++; w.slashes > 2 {
				w.part, w.segmentStart = inPath, w.out.Len()+i+1
			}
		}
	}
	w.out.WriteString(s)
}

// URL returns the text with each value escaped for its part of the URL. It rejects values that escaping
// cannot make safe: invalid characters in the host, and the path segments "." and "..".
func (t *Text) URL() (string, error) {
	if len(t.Values) == 0 {
		return t.Rendered, nil
	}

	var w urlWriter
	var err error
	var segments []int // offsets of the path segments that contain a value
	hostFrom := t.hostOffset()
	t.walk(w.write, func(s string, v Value) {
		switch {
		case w.part >= inQueryName:
			s = t.escapeQueryValue(s, v, w.part)
		case w.part == inPath:
			if !t.Legacy || !v.FromDefinition {
				segments = append(segments, w.segmentStart)
			}
			s = t.escapePathValue(s, v)
		case v.Kind == URLEncoded, t.Legacy && v.FromDefinition:
		case v.To < hostFrom:
			s = escapeComponent(s)
		case t.Legacy && (v.To == len(t.Rendered) || strings.IndexByte("/?#", t.Rendered[v.To]) >= 0): // a base URL
		case !hostText().MatchString(s):
			err = errHost
		}
		w.write(s)
	})

	escaped := w.out.String()
	if slices.ContainsFunc(segments, func(at int) bool { return dotSegment().MatchString(escaped[at:min(at+3, len(escaped))]) }) {
		err = errDotSegment
	}
	return escaped, err
}

// hostOffset returns the offset of the host after "user:password@", or 0 if the template's literal text
// has no such part.
func (t *Text) hostOffset() int {
	var masked strings.Builder
	t.walk(func(s string) { masked.WriteString(s) }, func(s string, _ Value) { masked.WriteString(strings.Repeat("x", len(s))) })
	return len(userinfo().FindString(masked.String()))
}

// Form escapes each value for application/x-www-form-urlencoded.
func (t *Text) Form() string {
	w := urlWriter{part: inQueryName}
	t.walk(w.write, func(s string, v Value) { w.write(t.escapeQueryValue(s, v, w.part)) })
	return w.out.String()
}

func (t *Text) escapePathValue(s string, v Value) string {
	switch {
	case t.Legacy && v.FromDefinition && encodedPath().MatchString(s):
		return s
	case v.Kind == URLEncoded:
		return strings.ReplaceAll(s, "+", "%20") // in a path, + does not mean a space
	case v.Kind == Time:
		return strings.ReplaceAll(url.PathEscape(s), "%2F", "/")
	}
	return url.PathEscape(s)
}

func (t *Text) escapeQueryValue(s string, v Value, part urlPart) string {
	switch {
	case v.Kind == URLEncoded:
		return s
	case t.Legacy && part == inQueryName:
		return s
	case t.Legacy && v.FromDefinition && encodedQuery().MatchString(s):
		return s
	}
	return escapeComponent(s)
}

// escapeComponent escapes everything but unreserved characters.
func escapeComponent(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }
