// Package rest is how a backup looks over HTTP: a file.
//
// Package server hands its forms to the HTTP door.
package rest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
)

// SizeHeader tells how many bytes are backed up. The file is smaller, as it is compressed.
const SizeHeader = "Nekoq-Backup-Bytes"

const fileType = "application/octet-stream"

// Forms gives those of operations that have their own.
func Forms() []httpapi.Form {
	return []httpapi.Form{httpapi.FormOfStream(&api.Take, document, serve, httpapi.Timeout(0))}
}

func document(_ *httpapi.Server, doc *huma.Operation) {
	query := func(name, kind, text string) *huma.Param {
		return &huma.Param{Name: name, In: "query", Description: text, Schema: &huma.Schema{Type: kind}}
	}
	doc.Parameters = []*huma.Param{
		query("node", "string", "ID of the node that takes the backup. Default: the node that receives the request."),
		httpapi.StaleParam(),
		query("no_streams", "boolean", "Exclude the JetStream streams."),
		query("allow_incomplete", "boolean", "Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected."),
	}
	doc.Responses["200"] = &huma.Response{
		Description: "The backup file. An interrupted response leaves a truncated file, which `nekoq backup verify` detects.",
		Content:     map[string]*huma.MediaType{fileType: {Schema: &huma.Schema{Type: "string", Format: "binary"}}},
		Headers:     map[string]*huma.Param{SizeHeader: {Description: "Uncompressed size of the backup in bytes; the file is smaller.", Schema: &huma.Schema{Type: "integer"}}},
	}
}

// writeTimeout is the longest time that one write may take: a slow reader keeps pages of the state
// file from being used again.
const writeTimeout = 30 * time.Second

func readRequest(c *gin.Context) (q *api.TakeRequest, err error) {
	q = &api.TakeRequest{OnNode: operation.OnNode{Node: c.Query("node")}}
	for name, flag := range map[string]*bool{"no_streams": &q.NoStreams, "allow_incomplete": &q.AllowIncomplete} {
		if v, given := c.GetQuery(name); given {
			if *flag, err = strconv.ParseBool(v); err != nil {
				return nil, errs.Invalid(name, v, "true or false")
			}
		}
	}
	q.Stale, err = httpapi.StaleOf(c)
	return q, err
}

func serve(c *gin.Context, open func(context.Context, *api.TakeRequest) (operation.Source[api.Chunk], error)) {
	q, err := readRequest(c)
	if err != nil {
		httpapi.Fail(c, err)
		return
	}
	ctx := c.Request.Context()
	chunks, err := open(ctx, q)
	if err != nil {
		httpapi.Fail(c, err)
		return
	}
	defer chunks.Close()

	// What is refused before the first bytes is a problem document.
	out := http.NewResponseController(c.Writer)
	defer func() { _ = out.SetWriteDeadline(time.Time{}) }()
	for begun := false; ; {
		chunk, err := chunks.Next(ctx)
		switch {
		case errors.Is(err, io.EOF):
			return
		case err != nil && !begun:
			httpapi.Fail(c, err)
			return
		case err != nil:
			_ = c.Error(err)
			panic(http.ErrAbortHandler) // half a file must not look whole
		}

		if !begun {
			begun = true
			h := c.Writer.Header()
			h.Set("Content-Type", fileType)
			h.Set("Content-Disposition", `attachment; filename="nekoq-`+time.Now().UTC().Format("20060102T150405Z")+`.nqb"`)
			h.Set(SizeHeader, strconv.FormatInt(chunk.Total, 10))
			c.Writer.WriteHeader(http.StatusOK)
		}
		_ = out.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := c.Writer.Write(chunk.Bytes); err != nil {
			return // the reader is gone
		}
	}
}
