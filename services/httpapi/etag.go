package httpapi

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"nekoq/services/errs"
)

// An entity tag (RFC 9110, 8.8.3) is a resource's revision or the hash of its content. Reads return an
// ETag and accept If-None-Match. Writes accept If-Match and "If-None-Match: *" as alternatives to
// if_revision. A failed condition is reported as failed_precondition (412) if it came from a header, and
// as revision_mismatch (409) if it came only from if_revision.

const (
	ifMatch     = "If-Match"
	ifNoneMatch = "If-None-Match"
)

// gzipETagSuffix is appended to the ETag of a compressed response, because its bytes differ from the
// uncompressed one.
const gzipETagSuffix = "-gzip"

// entityTag is an entity tag without its quotes.
type entityTag struct {
	text string
	weak bool
}

func (t entityTag) matches(version string) bool {
	return strings.TrimSuffix(t.text, gzipETagSuffix) == version
}

func (t entityTag) String() string {
	if t.weak {
		return `W/"` + t.text + `"`
	}
	return `"` + t.text + `"`
}

// entityTagList is the value of an If-Match or If-None-Match header.
type entityTagList struct {
	wildcard bool // the value is *
	list     []entityTag
}

func (t *entityTagList) present() bool { return t.wildcard || len(t.list) > 0 }

// parseTags reads If-Match or If-None-Match.
func parseTags(h http.Header, name string) (t entityTagList, err error) {
	lines := h[name]
	if len(lines) == 0 {
		return t, nil
	}

	joined := strings.Join(lines, ",")
	errMalformed := errs.Invalid(name, truncate(joined), `entity tags from an ETag header, such as "17", or *`)
	if strings.Trim(joined, " \t") == "*" {
		return entityTagList{wildcard: true}, nil
	}

	for rest := joined; ; {
		if rest = strings.TrimLeft(rest, " \t,"); rest == "" {
			break
		}
		var etag entityTag
		rest, etag.weak = strings.CutPrefix(rest, "W/")
		quoted, opened := strings.CutPrefix(rest, `"`)
		end := strings.IndexByte(quoted, '"')
		if !opened || end < 0 || strings.ContainsFunc(quoted[:end], func(r rune) bool { return r <= ' ' || r == 0x7f }) {
			return t, errMalformed
		}
		etag.text, rest = quoted[:end], strings.TrimLeft(quoted[end+1:], " \t")
		if rest != "" && rest[0] != ',' {
			return t, errMalformed
		}
		t.list = append(t.list, etag)
	}

	if len(t.list) == 0 {
		return t, errMalformed
	}
	return t, nil
}

// SetETag sets the response's ETag. version must be unquoted and need no escaping.
func SetETag(ctx context.Context, version string) {
	if r := requestOf(ctx); r != nil {
		r.etag[0] = `"` + version + `"`
		r.respHeader["Etag"] = r.etag[:]
	}
}

// NotModified sets the ETag like SetETag and evaluates the conditional headers of a read. It returns true
// if If-None-Match matches version; the caller must then respond with 304 and no body. It returns
// failed_precondition if If-Match does not match.
func NotModified(ctx context.Context, version string) (bool, error) {
	SetETag(ctx, version)
	r := requestOf(ctx)
	if r == nil || (len(r.reqHeader[ifMatch]) == 0 && len(r.reqHeader[ifNoneMatch]) == 0) {
		return false, nil
	}

	match, err := parseTags(r.reqHeader, ifMatch)
	if err != nil {
		return false, err
	}
	if match.present() && !match.wildcard {
		if found := match.find(version, false /* allowWeak */); found == nil {
			return false, errs.New(errs.FailedPrecond, `If-Match: the current ETag is "%s"`, version).
				With(errs.Detail{Field: ifMatch, Value: truncate(strings.Join(r.reqHeader[ifMatch], ",")), Limit: `"` + version + `"`})
		}
	}

	noneMatch, err := parseTags(r.reqHeader, ifNoneMatch)
	if err != nil || !noneMatch.present() {
		return false, err
	}
	if found := noneMatch.find(version, true /* allowWeak */); found != nil {
		r.etag[0] = found.String()
		return true, nil
	}
	return noneMatch.wildcard, nil
}

// find returns the tag that matches version, or nil. Weak tags match only if the caller allows a weak comparison.
func (t *entityTagList) find(version string, allowWeak bool) *entityTag {
	for i := range t.list {
		if t.list[i].matches(version) && (allowWeak || !t.list[i].weak) {
			return &t.list[i]
		}
	}
	return nil
}

// KnownVersion returns the version in If-None-Match, or "" unless the header has exactly one tag. If
// waits is true, the request is a long poll for a different version, and several tags or * are an error.
func KnownVersion(ctx context.Context, waits bool) (string, error) {
	r := requestOf(ctx)
	if r == nil {
		return "", nil
	}
	t, err := parseTags(r.reqHeader, ifNoneMatch)
	switch {
	case err != nil:
		return "", err
	case waits && t.present() && len(t.list) != 1:
		return "", errs.Invalid(ifNoneMatch, truncate(strings.Join(r.reqHeader[ifNoneMatch], ",")), "exactly one entity tag when wait is set")
	case len(t.list) != 1:
		return "", nil
	}
	return strings.TrimSuffix(t.list[0].text, gzipETagSuffix), nil
}

// Demand is a write's precondition on the resource that it changes. Revision applies only if Set is true.
type Demand struct {
	Set      bool
	Revision uint64 // 0 means that the resource must not exist
	Exists   bool   // the resource must exist, at any revision; excludes Set
}

// DemandOf merges a write's If-Match and If-None-Match headers into d, the precondition from the rest of
// the request. It rejects headers that contradict d or each other.
func DemandOf(ctx context.Context, d Demand) (Demand, error) {
	r := requestOf(ctx)
	if r == nil || (len(r.reqHeader[ifMatch]) == 0 && len(r.reqHeader[ifNoneMatch]) == 0) {
		return d, nil
	}

	noneMatch, err := parseTags(r.reqHeader, ifNoneMatch)
	if err != nil {
		return d, err
	}
	match, err := parseTags(r.reqHeader, ifMatch)
	if err != nil {
		return d, err
	}

	if noneMatch.present() {
		if !noneMatch.wildcard {
			return d, errs.Invalid(ifNoneMatch, truncate(strings.Join(r.reqHeader[ifNoneMatch], ",")), "* in a write")
		}
		if d, err = d.merge(ifNoneMatch, "*", Demand{Set: true}); err != nil {
			return d, err
		}
		r.conditionHeader = ifNoneMatch
	}

	if !match.present() {
		return d, nil
	}
	r.conditionHeader = ifMatch
	if match.wildcard {
		return d.merge(ifMatch, "*", Demand{Exists: true})
	}
	if len(match.list) > 1 {
		return d, errs.Invalid(ifMatch, truncate(strings.Join(r.reqHeader[ifMatch], ",")), "one entity tag, or *, in a write")
	}

	etag := match.list[0]
	rev, parseErr := strconv.ParseUint(strings.TrimSuffix(etag.text, gzipETagSuffix), 10, 64)
	if parseErr != nil || rev == 0 || etag.weak {
		return d, errs.New(errs.FailedPrecond, "If-Match: tag %s matches no revision: want a strong ETag returned by GET",
			truncate(etag.String())).
			With(errs.Detail{Field: ifMatch, Value: etag.String(), Limit: `a revision, such as "17"`})
	}
	return d.merge(ifMatch, etag.String(), Demand{Set: true, Revision: rev})
}

// IfRevision is DemandOf for requests with an if_revision field. text is the value of that parameter, or
// "". The result is nil if the write is unconditional. "If-Match: *" is rejected.
func IfRevision(ctx context.Context, text string) (*uint64, error) {
	var d Demand
	if text != "" {
		rev, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, errs.Invalid("if_revision", text, "a number from 0 to 18446744073709551615")
		}
		d = Demand{Set: true, Revision: rev}
	}
	d, err := DemandOf(ctx, d)
	switch {
	case err != nil:
		return nil, err
	case d.Exists:
		return nil, errs.Invalid(ifMatch, "*", "the ETag returned by GET")
	case !d.Set:
		return nil, nil
	}
	return &d.Revision, nil
}

// merge combines d with the precondition from a header, and fails if they conflict.
func (d Demand) merge(headerName, value string, other Demand) (Demand, error) {
	switch {
	case !d.Set && !d.Exists:
		return other, nil
	case d.Set && other.Set && d.Revision == other.Revision:
		return d, nil
	case d.Set && d.Revision != 0 && other.Exists:
		return d, nil
	}
	return d, errs.Invalid(headerName, value, "a condition that agrees with if_revision and the other conditional headers")
}

// failedPrecondition converts revision_mismatch to failed_precondition if the condition came from a header.
func (r *request) failedPrecondition(e *errs.Error) *errs.Error {
	if r.conditionHeader == "" || e.Code != errs.RevisionMismatch {
		return e
	}
	out := errs.New(errs.FailedPrecond, "%s: %s", r.conditionHeader, strings.TrimPrefix(e.Message, "if_revision: "))
	for _, d := range e.Details {
		if d.Field == "if_revision" {
			d.Field, d.Value = r.conditionHeader, truncate(strings.Join(r.reqHeader[r.conditionHeader], ","))
		}
		out = out.With(d)
	}
	return out
}

// ReadTags documents the headers that NotModified evaluates, and the 304 response. Call it after adding
// the other responses.
func ReadTags(op *huma.Operation) {
	op.Parameters = append(op.Parameters,
		headerParam(ifNoneMatch, "ETag of an earlier response. If it is still current, the response is 304 without a body."),
		headerParam(ifMatch, "ETag of an earlier response. If it is not current, the request fails with failed_precondition (412)."))
	if op.Responses == nil {
		op.Responses = map[string]*huma.Response{}
	}
	ok := op.Responses["200"]
	if ok == nil {
		ok = &huma.Response{Description: http.StatusText(http.StatusOK)}
		op.Responses["200"] = ok
	}
	ok.Headers = map[string]*huma.Param{"ETag": {Description: "Version of the returned resource.", Schema: &huma.Schema{Type: "string"}}}
	op.Responses["304"] = &huma.Response{Description: "Not modified: the client has the current version."}
}

// WriteTags documents the headers that DemandOf evaluates.
func WriteTags(op *huma.Operation) {
	op.Parameters = append(op.Parameters,
		headerParam(ifMatch,
			"Write only if this is the resource's current ETag or, with *, if the resource exists. Otherwise the request fails with failed_precondition (412). Alternative to if_revision."),
		headerParam(ifNoneMatch,
			"With *, write only if the resource does not exist. Otherwise the request fails with failed_precondition (412). Alternative to if_revision=0."))
}

func headerParam(name, doc string) *huma.Param {
	return &huma.Param{Name: name, In: "header", Description: doc, Schema: &huma.Schema{Type: "string"}}
}
