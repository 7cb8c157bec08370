// Package rest serves the export of the audit log over HTTP, as newline-delimited JSON.
//
// Only package server and tests import it.
package rest

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/audit/api"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
)

const linesType = "application/x-ndjson"

// Forms returns the custom HTTP handler of the export with its OpenAPI documentation.
func Forms() []httpapi.Form {
	return []httpapi.Form{httpapi.FormOfStream(&api.Export, documentExport, httpapi.OrFail(serveExport))}
}

// queryParam describes the query parameter for a field of api.ExportRequest.
type queryParam struct {
	name, doc string
	isNumber  bool
}

var queryParams = func() (all []queryParam) {
	for _, f := range reflect.VisibleFields(reflect.TypeFor[api.ExportRequest]()) {
		if !f.Anonymous {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			all = append(all, queryParam{name, f.Tag.Get("doc"), f.Type.Kind() == reflect.Uint64})
		}
	}
	return all
}()

func documentExport(_ *httpapi.Server, doc *huma.Operation) {
	for _, p := range queryParams {
		kind := "string"
		if p.isNumber {
			kind = "integer"
		}
		doc.Parameters = append(doc.Parameters, &huma.Param{Name: p.name, In: "query", Description: p.doc, Schema: &huma.Schema{Type: kind}})
	}
	doc.Responses["200"] = &huma.Response{
		Description: "One JSON object per line, in the format of GET /v1/audit",
		Content:     map[string]*huma.MediaType{linesType: {Schema: &huma.Schema{Type: "string"}}},
	}
}

// readRequest parses the query parameters by decoding each as the JSON field of the same name.
func readRequest(c *gin.Context) (*api.ExportRequest, error) {
	req := &api.ExportRequest{}
	for _, p := range queryParams {
		text, given := c.GetQuery(p.name)
		if !given {
			continue
		}

		value, err := json.Marshal(text)
		want := "a time such as 2026-12-31T08:00:00Z"
		if p.isNumber {
			value, want = []byte(text), "a number"
		}
		if err == nil {
			err = json.Unmarshal(slices.Concat([]byte(`{"`+p.name+`":`), value, []byte("}")), req)
		}
		if err != nil {
			return nil, errs.Invalid(p.name, text, want)
		}
	}
	return req, nil
}

// writeTimeout limits each write. A client that reads more slowly is disconnected.
const writeTimeout = 10 * time.Second

// serveExport streams the entries. It reads the first one before it sends the header, so that an early
// error still gets a regular error response.
func serveExport(c *gin.Context, open func(context.Context, *api.ExportRequest) (operation.Source[api.Line], error)) error {
	req, err := readRequest(c)
	if err != nil {
		return err
	}
	ctx := c.Request.Context()
	lines, err := open(ctx, req)
	if err != nil {
		return err
	}
	defer lines.Close()
	line, err := lines.Next(ctx)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}

	c.Header("Content-Type", linesType)
	c.Writer.WriteHeader(http.StatusOK)
	controller := http.NewResponseController(c.Writer)
	defer func() { _ = controller.SetWriteDeadline(time.Time{}) }()
	out := bufio.NewWriterSize(deadlineWriter{c.Writer, controller}, 32<<10)
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	for ; err == nil; line, err = lines.Next(ctx) {
		if err = encoder.Encode(line); err != nil {
			break
		}
	}
	if errors.Is(err, io.EOF) {
		err = out.Flush()
	}
	if err != nil {
		_ = c.Error(err)
		panic(http.ErrAbortHandler) // a truncated export must not look complete
	}
	return nil
}

// deadlineWriter applies writeTimeout to each write.
type deadlineWriter struct {
	io.Writer
	controller *http.ResponseController
}

func (w deadlineWriter) Write(b []byte) (int, error) {
	_ = w.controller.SetWriteDeadline(time.Now().Add(writeTimeout))
	return w.Writer.Write(b)
}
