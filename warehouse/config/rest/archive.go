package rest

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
	"nekoq/warehouse/config/api"
)

const zipType = "application/zip"

func zipFile() map[string]*huma.MediaType {
	return map[string]*huma.MediaType{zipType: {Schema: &huma.Schema{Type: "string", Format: "binary"}}}
}

func documentImport(s *httpapi.Server, doc *huma.Operation) {
	doc.Parameters = []*huma.Param{
		queryParam("area", "string", "Import all items into this area."), queryParam("group", "string", "Import all items into this group."),
		queryParam("if_exists", "string", "Action for items that already exist: fail (default), skip or overwrite."),
		queryParam("draft", "boolean", "Save the items as drafts instead of publishing them."),
		queryParam("force", "boolean",
			"Import even if that replaces another user's draft or a scheduled release, or makes a referring item invalid. This is audited."),
		queryParam("dry_run", "boolean", "Report the changes without applying them."),
		queryParam("comment", "string", "Reason for the change. Maximum 256 bytes."),
	}
	doc.RequestBody = &huma.RequestBody{Required: true, Content: zipFile()}
	doc.Responses["200"] = httpapi.JSON[api.Outcome](s, "Outcome for each item")
}

func serveImport(c *gin.Context, do func(context.Context, *api.ImportRequest) (*api.Outcome, error)) error {
	req := &api.ImportRequest{Area: c.Query("area"), Group: c.Query("group"), IfExists: c.Query("if_exists"), Comment: c.Query("comment")}
	for name, to := range map[string]*bool{"draft": &req.Draft, "force": &req.Force, "dry_run": &req.DryRun} {
		v, ok := c.GetQuery(name)
		if !ok {
			continue
		}
		b, err := strconv.ParseBool(v)
		if err != nil {
			return errs.Invalid(name, v, "true or false")
		}
		*to = b
	}

	var err error
	if req.Archive, err = io.ReadAll(c.Request.Body); err != nil {
		return err
	}
	out, err := do(c.Request.Context(), req)
	if err != nil {
		return err
	}
	httpapi.WriteJSON(c, http.StatusOK, out)
	return nil
}

func documentExport(_ *httpapi.Server, doc *huma.Operation) {
	doc.Parameters = []*huma.Param{
		queryParam("area", "string", "Filter by area."),
		queryParam("group", "string", "Filter by group. Without area, the group is matched in all areas."),
		queryParam("with", "string",
			"Comma-separated data to export in addition to published releases: drafts (including scheduled releases), gray, history."),
	}
	doc.Responses["200"] = &huma.Response{Description: "The archive", Content: zipFile()}
}

// serveExport streams the archive. It delays the response header until the first write, so that an
// earlier error still gets a regular error response. A slow client is disconnected, because it would keep
// a view open.
func serveExport(c *gin.Context, open func(context.Context, *api.ExportRequest) (operation.Source[api.Archived], error)) error {
	req := &api.ExportRequest{Area: c.Query("area"), Group: c.Query("group")}
	if v := c.Query("with"); v != "" {
		req.With = strings.Split(v, ",")
	}
	items, err := open(c.Request.Context(), req)
	if err != nil {
		return err
	}
	defer items.Close()

	w := &exportWriter{c: c}
	defer func() { _ = http.NewResponseController(c.Writer).SetWriteDeadline(time.Time{}) }()
	err = api.WriteArchive(w, func() (*api.Archived, error) { return items.Next(c.Request.Context()) })
	if err != nil && w.wroteHeader {
		_ = c.Error(err)
		panic(http.ErrAbortHandler) // a truncated archive must not look complete
	}
	return err
}

// exportWriteTimeout limits each write of an export.
const exportWriteTimeout = 10 * time.Second

// exportWriter sends the response header with the first write, and sets a deadline for each write.
type exportWriter struct {
	c           *gin.Context
	wroteHeader bool
}

func (w *exportWriter) Write(b []byte) (int, error) {
	if !w.wroteHeader {
		w.wroteHeader = true
		h := w.c.Writer.Header()
		h.Set("Content-Type", zipType)
		h.Set("Content-Disposition", `attachment; filename="nekoq-config.zip"`)
		w.c.Writer.WriteHeader(http.StatusOK)
	}
	_ = http.NewResponseController(w.c.Writer).SetWriteDeadline(time.Now().Add(exportWriteTimeout))
	n, err := w.c.Writer.Write(b)
	if err != nil {
		return n, errors.Join(errs.New(errs.Canceled, "the client disconnected"), err)
	}
	return n, nil
}
