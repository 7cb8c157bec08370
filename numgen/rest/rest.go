// Package rest serves requests for IDs over HTTP, as JSON or as lines of text. All other operations of
// numgen use the generic JSON handlers.
//
// The handler is specialized because it is a hot path. Only package server and tests import the package.
package rest

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/numgen"
	"nekoq/numgen/api"
	"nekoq/numgen/idgen"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/wire"
)

// createdHeader holds the generator's kind if the request created the generator.
const createdHeader = "Nekoq-Generator-Created"

// issueForm documents and serves api.Issue over HTTP.
type issueForm struct {
	maxBatch func() int // numgen.max_batch
}

type issueFunc = func(ctx context.Context, r *api.IDsRequest) (*api.IDs, error)

// Forms returns the routes with a format of their own. It calls maxBatch, a limit that can change, for each request.
func Forms(maxBatch func() int) []httpapi.Form {
	f := &issueForm{maxBatch: maxBatch}
	return []httpapi.Form{httpapi.FormOf(&api.Issue, f.document, httpapi.OrFail(f.serve), httpapi.NoHead())}
}

// StepForms returns the JSON format of a request for IDs as a step of a transaction.
func StepForms() []httpapi.Form {
	type request struct {
		Name  string `json:"name" maxBytes:"128"`
		Count int    `json:"count,omitempty"`
	}
	return []httpapi.Form{httpapi.FormWith(&api.Issue, func(r *request) (*api.IDsRequest, error) {
		return &api.IDsRequest{Name: r.Name, Count: max(r.Count, 1)}, nil
	}, func(r *request, resp *api.IDs) *idList {
		return &idList{IDs: resp.Kind.Texts(resp.Packed, max(r.Count, 1))}
	})}
}

func (f *issueForm) document(s *httpapi.Server, doc *huma.Operation) {
	str, num := &huma.Schema{Type: "string"}, &huma.Schema{Type: "integer"}
	limit := strconv.Itoa(f.maxBatch())
	headers := map[string]*huma.Param{
		createdHeader: {Description: "Kind of the generator, if this request created it. If that is unexpected, check the name.", Schema: str},
	}
	lines := &huma.MediaType{Schema: str}
	doc.Parameters = []*huma.Param{{Name: "name", In: "path", Description: "Generator.", Schema: str}}

	if doc.Method == http.MethodGet {
		doc.Description = "Returns n IDs in increasing order, one per line, without a final newline. Every request generates new IDs, so HEAD is not supported."
		doc.Parameters = append(doc.Parameters, &huma.Param{
			Name:        "n",
			In:          "path",
			Description: "Number of IDs, from 1 to numgen.max_batch = " + limit + ".",
			Schema:      num,
		})
		doc.Responses["200"] = &huma.Response{
			Description: "The generated IDs",
			Headers:     headers,
			Content:     map[string]*huma.MediaType{"text/plain": lines},
		}
		return
	}

	doc.Description = "Returns count IDs in increasing order. The generator is created on first use if numgen.auto_create is enabled. " +
		"64-bit IDs are strings. With Accept: text/plain, the response has one ID per line and no final newline."
	doc.Parameters = append(doc.Parameters, &huma.Param{
		Name:        "count",
		In:          "query",
		Description: "Number of IDs, from 1 to numgen.max_batch = " + limit + ". Default 1.",
		Schema:      num,
	})
	doc.RequestBody = &huma.RequestBody{Content: map[string]*huma.MediaType{"application/json": {Schema: httpapi.Schema[countBody](s)}}}
	doc.Responses["200"] = &huma.Response{Description: "The generated IDs", Headers: headers, Content: map[string]*huma.MediaType{
		"application/json": {Schema: httpapi.Schema[idList](s)}, "text/plain": lines,
	}}
}

// countBody is the optional body of a POST request.
type countBody struct {
	Count *int `json:"count,omitempty" doc:"Number of IDs; equivalent to the query parameter count."`
}

// idList is the JSON response. appendJSON writes the same format.
type idList struct {
	IDs []string `json:"ids" doc:"The IDs, in increasing order."`
}

// parseCount parses a count from 1 to maxBatch.
func (f *issueForm) parseCount(s string) (int, error) {
	n, err := strconv.Atoi(s)
	if limit := f.maxBatch(); err != nil || s[0] == '+' || n < 1 || n > limit {
		return 0, numgen.BadCount(s, limit)
	}
	return n, nil
}

var buffers = sync.Pool{New: func() any { b := make([]byte, 0, 1024); return &b }}

// maxPooledBytes keeps the buffers of very large batches out of the pool.
const maxPooledBytes = 1 << 20

var (
	plainType = []string{"text/plain; charset=utf-8"}
	jsonType  = []string{"application/json"}
	noStore   = []string{"no-store"}
)

func (f *issueForm) serve(c *gin.Context, do issueFunc) error {
	if c.Request.Method == http.MethodGet {
		n, err := f.parseCount(httpapi.Param(c, "n"))
		if err != nil {
			return err
		}
		return writeIDs(c, do, n, true /* plain */)
	}

	n, err := f.requestedCount(c)
	if err != nil {
		return err
	}
	plain, ok := wantsPlain(c.Request.Header["Accept"])
	if !ok {
		return errs.New(errs.NotAcceptable, "Accept: want application/json or text/plain").
			With(errs.Detail{Field: "Accept", Value: strings.Join(c.Request.Header["Accept"], ", "), Limit: "application/json, text/plain"})
	}
	return writeIDs(c, do, n, plain)
}

// writeIDs generates n IDs and writes the response: lines if plain is set, and JSON otherwise.
func writeIDs(c *gin.Context, do issueFunc, n int, plain bool) error {
	packed, text := buffers.Get().(*[]byte), buffers.Get().(*[]byte)
	defer putBuffer(packed)
	defer putBuffer(text)
	ids, err := do(c.Request.Context(), &api.IDsRequest{Name: httpapi.Param(c, "name"), Count: n, Into: (*packed)[:0]})
	if err != nil {
		return err
	}

	h := c.Writer.Header()
	if ids.Created {
		h[createdHeader] = []string{ids.Kind.String()}
	}
	contentType, out := jsonType, (*text)[:0]
	if plain {
		contentType, out = plainType, ids.Kind.AppendLines(out, ids.Packed)
	} else {
		out = appendJSON(out, ids.Kind, ids.Packed)
	}
	*packed, *text = ids.Packed, out

	h["Content-Type"] = contentType
	h["Cache-Control"] = noStore
	h["Content-Length"] = []string{strconv.Itoa(len(out))}
	c.Writer.WriteHeader(http.StatusOK)
	_, _ = c.Writer.Write(out) // an error means that the client has disconnected
	return nil
}

func putBuffer(b *[]byte) {
	if cap(*b) <= maxPooledBytes {
		buffers.Put(b)
	}
}

// requestedCount returns the count from the query or the body, or 1 if neither has one. If both have one,
// they must agree.
func (f *issueForm) requestedCount(c *gin.Context) (int, error) {
	value, given := c.GetQuery("count")
	if body := c.Request.Body; body != nil && body != http.NoBody {
		b, err := io.ReadAll(body)
		if err != nil {
			return 0, errs.From(err)
		}
		var in countBody
		if err := wire.DecodeJSON(b, &in); err != nil {
			return 0, err
		}

		if in.Count != nil {
			inBody := strconv.Itoa(*in.Count)
			if given && value != inBody {
				return 0, errs.Invalid("count", value, "the same value as in the body ("+inBody+"), or only one of the two")
			}
			value, given = inBody, true
		}
	}

	if !given {
		return 1, nil
	}
	return f.parseCount(value)
}

// wantsPlain reports whether the first supported type in the Accept header is plain text. ok is false if
// no type is supported. Without the header, the response is JSON.
func wantsPlain(accept []string) (plain, ok bool) {
	if len(accept) == 0 {
		return false, true
	}
	for _, line := range accept {
		for item := range strings.SplitSeq(line, ",") {
			t, params, _ := strings.Cut(item, ";")
			if q := strings.TrimSpace(params); q == "q=0" || q == "q=0.0" {
				continue
			}
			switch strings.ToLower(strings.TrimSpace(t)) {
			case "text/plain", "text/*":
				return true, true
			case "application/json", "application/*", "*/*":
				return false, true
			}
		}
	}
	return false, false
}

// appendJSON appends {"ids":[...]} to dst. Only formatted IDs need escaping, and since they are printable
// ASCII, only for quotes and backslashes.
func appendJSON(dst []byte, kind idgen.Kind, packed []byte) []byte {
	dst = append(dst, `{"ids":[`...)
	for first := true; ; first = false {
		id, rest, ok := kind.Next(packed)
		if !ok {
			return append(dst, "]}\n"...)
		}
		packed = rest

		if !first {
			dst = append(dst, ',')
		}
		dst = append(dst, '"')
		if kind == idgen.Format {
			for _, ch := range id {
				if ch == '"' || ch == '\\' {
					dst = append(dst, '\\')
				}
				dst = append(dst, ch)
			}
		} else {
			dst = kind.AppendText(dst, id)
		}
		dst = append(dst, '"')
	}
}
