// Package rest serves a backup over HTTP as a file download.
//
// Package server registers its forms with the HTTP listener.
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

// SizeHeader is the response header with the uncompressed size of the backup. The file itself is smaller.
const SizeHeader = "Nekoq-Backup-Bytes"

const contentType = "application/octet-stream"

// Forms returns the custom HTTP formats of the backup operations.
func Forms() []httpapi.Form {
	return []httpapi.Form{httpapi.FormOfStream(&api.Take, document, httpapi.OrFail(serve), httpapi.Timeout(0))}
}

func document(_ *httpapi.Server, doc *huma.Operation) {
	query := func(name, kind, text string) *huma.Param {
		return &huma.Param{Name: name, In: "query", Description: text, Schema: &huma.Schema{Type: kind}}
	}
	doc.Parameters = []*huma.Param{
		query("node", "string", "ID of the node that takes the backup. Default: the node that receives the request."),
		httpapi.StaleParam(),
		query("no_streams", "boolean", "Exclude the JetStream streams."),
		query("allow_incomplete", "boolean",
			"Accept a backup that lacks streams or packages which cannot be reached. By default it is rejected."),
	}
	doc.Responses["200"] = &huma.Response{
		Description: "The backup file. An interrupted response leaves a truncated file, which `nekoq backup verify` detects.",
		Content:     map[string]*huma.MediaType{contentType: {Schema: &huma.Schema{Type: "string", Format: "binary"}}},
		Headers: map[string]*huma.Param{
			SizeHeader: {Description: "Uncompressed size of the backup in bytes; the file is smaller.", Schema: &huma.Schema{Type: "integer"}},
		},
	}
}

// writeTimeout limits each write, because a slow client prevents the reuse of pages of the state file.
const writeTimeout = 30 * time.Second

func readRequest(c *gin.Context) (req *api.TakeRequest, err error) {
	req = &api.TakeRequest{OnNode: operation.OnNode{Node: c.Query("node")}}
	for name, flag := range map[string]*bool{"no_streams": &req.NoStreams, "allow_incomplete": &req.AllowIncomplete} {
		if v, given := c.GetQuery(name); given {
			if *flag, err = strconv.ParseBool(v); err != nil {
				return nil, errs.Invalid(name, v, "true or false")
			}
		}
	}
	req.Stale, err = httpapi.StaleOf(c)
	return req, err
}

func serve(c *gin.Context, open func(context.Context, *api.TakeRequest) (operation.Source[api.Chunk], error)) error {
	req, err := readRequest(c)
	if err != nil {
		return err
	}
	ctx := c.Request.Context()
	chunks, err := open(ctx, req)
	if err != nil {
		return err
	}
	defer chunks.Close()

	// An error before the first chunk is sent as a problem document. A later one aborts the connection.
	controller := http.NewResponseController(c.Writer)
	defer func() { _ = controller.SetWriteDeadline(time.Time{}) }()
	for begun := false; ; {
		chunk, err := chunks.Next(ctx)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && !begun:
			return err
		case err != nil:
			_ = c.Error(err)
			panic(http.ErrAbortHandler) // a truncated file must not look complete
		}

		if !begun {
			begun = true
			h := c.Writer.Header()
			h.Set("Content-Type", contentType)
			h.Set("Content-Disposition", `attachment; filename="nekoq-`+time.Now().UTC().Format("20060102T150405Z")+`.nqb"`)
			h.Set(SizeHeader, strconv.FormatInt(chunk.Total, 10))
			c.Writer.WriteHeader(http.StatusOK)
		}
		_ = controller.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := c.Writer.Write(chunk.Bytes); err != nil {
			return nil // the client has disconnected
		}
	}
}
