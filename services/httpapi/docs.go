package httpapi

import (
	"embed"
	"net/http"
	"path"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
)

//go:embed docs
var docsFiles embed.FS

// docsContentTypes lists the files of the API reference page. No other file in the directory is served.
var docsContentTypes = map[string]string{
	"index.html": "text/html; charset=utf-8",
	"docs.css":   "text/css; charset=utf-8",
	"docs.js":    "text/javascript; charset=utf-8",
	"h.js":       "text/javascript; charset=utf-8",
	"schema.js":  "text/javascript; charset=utf-8",
	"try.js":     "text/javascript; charset=utf-8",
}

// docsPolicy is the page's Content-Security-Policy. The page may load files from and send requests to
// this server only, so it works without internet access.
const docsPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'self'"

func (s *Server) addDocsRoutes() {
	serveFile := func(c *gin.Context, name string) {
		ct, ok := docsContentTypes[name]
		if !ok {
			Fail(c, errs.New(errs.NotFound, "file %q not found", truncate(name)))
			return
		}
		b, err := docsFiles.ReadFile(path.Join("docs", name))
		if err != nil {
			Fail(c, err)
			return
		}

		h := c.Writer.Header()
		h.Set("Content-Security-Policy", docsPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Cache-Control", "no-cache")
		c.Data(http.StatusOK, ct, b)
	}

	page := mediaResponse("HTML page", "text/html", huma.TypeString)
	Raw(s, systemRoute("docs", "/docs", "Browse the API reference", page), Public(), func(c *gin.Context) { serveFile(c, "index.html") })
	asset := &huma.Response{Description: "Script or style sheet"}
	file := &huma.Param{Name: "file", In: "path", Schema: &huma.Schema{Type: "string"}}
	Raw(s, systemRoute("docs-file", "/docs/{file}", "Get an asset of the API reference page", asset, file),
		Public(), func(c *gin.Context) { serveFile(c, Param(c, "file")) })
}

// errorCodes returns the error codes for the x-error-codes extension of the OpenAPI document.
func errorCodes() []map[string]any {
	list := make([]map[string]any, 0, len(errs.Table))
	for _, i := range errs.Table {
		list = append(list, map[string]any{"code": string(i.Code), "status": i.Status, "retryable": i.Retryable, "doc": i.Doc})
	}
	return list
}
