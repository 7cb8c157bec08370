// Package rest holds the HTTP forms of hosts that are not JSON: the content of packages.
//
// It keeps no state. Package server hands its forms to the HTTP listener.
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

	"nekoq/hosts/api"
	"nekoq/internal/latency"
	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
)

const (
	fileType = "application/octet-stream"
	// partBytes is how much of a body is held in memory.
	partBytes = 128 << 10
	// writeTimeout bounds one write to a client.
	writeTimeout = 30 * time.Second
)

// Forms returns the forms of the operations that have their own.
func Forms() []httpapi.Form {
	return []httpapi.Form{
		httpapi.FormOf(&api.UploadPackage, documentUpload, httpapi.OrFail(upload), httpapi.Streamed(), httpapi.MaxBody(api.MaxPackageBytes), httpapi.Timeout(0)),
		httpapi.FormOfStream(&api.DownloadPackage, documentDownload, httpapi.OrFail(download), httpapi.Timeout(0)),
	}
}

func param(in, name, kind, description string) *huma.Param {
	return &huma.Param{Name: name, In: in, Required: in == "path", Description: description, Schema: &huma.Schema{Type: kind}}
}

func packageParams(more ...*huma.Param) []*huma.Param {
	return append([]*huma.Param{
		param("path", "name", huma.TypeString, "Name of the app."),
		param("path", "hash", huma.TypeString, "SHA-256 of the file, in lowercase hexadecimal."),
		param("query", "area", huma.TypeString, "Area of the app. Defaults to default."),
	}, more...)
}

func fileContent() map[string]*huma.MediaType {
	return map[string]*huma.MediaType{fileType: {Schema: &huma.Schema{Type: huma.TypeString, Format: "binary"}}}
}

func documentUpload(s *httpapi.Server, doc *huma.Operation) {
	doc.Parameters = packageParams(
		param("query", "size", huma.TypeInteger, "Size of the whole package in bytes. Defaults to offset plus Content-Length."),
		param("query", "offset", huma.TypeInteger, "Position of the body in the package. Defaults to 0."),
		param("query", "node", huma.TypeString, "Node that holds the upload. By default it is looked for."),
	)
	doc.RequestBody = &huma.RequestBody{Description: "The package, or a part of it.", Content: fileContent()}
	doc.Responses["200"] = httpapi.JSON[api.Upload](s, "The progress of the upload.")
}

func documentDownload(_ *httpapi.Server, doc *huma.Operation) {
	doc.Parameters = packageParams(
		param("query", "offset", huma.TypeInteger, "Number of bytes to skip, to resume a download."),
		param("query", "verify", huma.TypeBoolean, "Makes the node check its copy first, and replace it if it is damaged. Default: true."),
	)
	doc.Responses["200"] = &huma.Response{Description: "The package, from the offset on.", Content: fileContent()}
}

func packageRef(c *gin.Context) api.PackageRef {
	return api.PackageRef{AppRef: api.AppRef{Area: c.Query("area"), Name: httpapi.Param(c, "name")}, Hash: httpapi.Param(c, "hash")}
}

func bytesParam(c *gin.Context, name string, fallback int64) (int64, error) {
	text, given := c.GetQuery(name)
	if !given {
		return fallback, nil
	}
	n, err := strconv.ParseUint(text, 10, 62)
	if err != nil {
		return 0, errs.Invalid(name, text, "a number of bytes")
	}
	return int64(n), nil
}

type sendPart = func(context.Context, *api.PackagePart) (*api.Upload, error)

func upload(c *gin.Context, send sendPart) error {
	part, err := readUpload(c)
	if err != nil {
		return err
	}

	latency.BeginWait(c.Request.Context()) // the sender sets the pace
	progress, err := sendBody(c.Request.Context(), part, c.Request.Body, send)
	if err != nil {
		return err
	}
	httpapi.WriteJSON(c, http.StatusOK, progress)
	return nil
}

func readUpload(c *gin.Context) (part *api.PackagePart, err error) {
	part = &api.PackagePart{PackageRef: packageRef(c), OnNode: operation.OnNode{Node: c.Query("node")}}
	if part.Offset, err = bytesParam(c, "offset", 0); err != nil {
		return nil, err
	}

	whole := int64(0) // which is rejected: a chunked body needs the parameter
	if c.Request.ContentLength > 0 {
		whole = part.Offset + c.Request.ContentLength
	}
	part.Size, err = bytesParam(c, "size", whole)
	return part, err
}

// sendBody passes a body on in parts. The first has no content, so that permission and limits are checked,
// and a known package is recognised, before the body is read.
func sendBody(ctx context.Context, part *api.PackagePart, body io.Reader, send sendPart) (*api.Upload, error) {
	var buf []byte
	for {
		progress, err := send(ctx, part)
		if err != nil || progress.Complete {
			return progress, err
		}

		part.Node, part.Offset = progress.Node, part.Offset+int64(len(part.Data))
		if progress.Offset < part.Offset {
			return nil, errs.New(errs.Conflict,
				"offset: only %d bytes of the package have arrived; continue from there, not from %d", progress.Offset, part.Offset)
		}

		if buf == nil {
			buf = make([]byte, partBytes)
		}
		n, err := io.ReadFull(body, buf)
		if err == io.EOF { // not errors.Is: a broken connection wraps io.ErrUnexpectedEOF
			return progress, nil
		}
		if err != nil && err != io.ErrUnexpectedEOF {
			return nil, err
		}
		part.Data = buf[:n]
	}
}

func download(c *gin.Context, open func(context.Context, *api.DownloadRequest) (operation.Source[api.PackageChunk], error)) error {
	ctx := c.Request.Context()
	q, err := readDownload(c)
	if err != nil {
		return err
	}
	chunks, err := open(ctx, q)
	if err != nil {
		return err
	}
	defer chunks.Close()

	chunk, err := chunks.Next(ctx)
	if err != nil {
		return err
	}
	c.Header("Content-Type", fileType)
	c.Header("Content-Disposition", `attachment; filename="`+q.Hash+`"`)
	c.Header("Content-Length", strconv.FormatInt(chunk.Size-q.Offset, 10))
	c.Status(http.StatusOK)
	if c.Request.Method == http.MethodHead {
		return nil
	}

	// After an error the body is shorter than Content-Length, which clients report.
	out := http.NewResponseController(c.Writer)
	defer func() { _ = out.SetWriteDeadline(time.Time{}) }()
	for err == nil {
		_ = out.SetWriteDeadline(time.Now().Add(writeTimeout))
		if _, err := c.Writer.Write(chunk.Data); err != nil {
			return nil
		}
		chunk, err = chunks.Next(ctx)
	}
	if !errors.Is(err, io.EOF) {
		_ = c.Error(err)
	}
	return nil
}

func readDownload(c *gin.Context) (q *api.DownloadRequest, err error) {
	ref := packageRef(c)
	q = &api.DownloadRequest{AppRef: ref.AppRef, PackageRange: api.PackageRange{Hash: ref.Hash}}
	q.Verify = true // unlike our own clients, curl and browsers do not check the hash
	if text, given := c.GetQuery("verify"); given {
		if q.Verify, err = strconv.ParseBool(text); err != nil {
			return nil, errs.Invalid("verify", text, "true or false")
		}
	}

	q.Offset, err = bytesParam(c, "offset", 0)
	return q, err
}
