package portal

import (
	"errors"
	"io/fs"
	"net/http"
	"net/url"
	"path"
	"strings"
	"sync"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/docs"
	"nekoq/portal/internal/manual"
	"nekoq/services/httpapi"
)

// serveManual adds the routes of the manual to s. Nothing is rendered before somebody requests it.
func serveManual(s *httpapi.Server, cfg Config) {
	site := manual.Site{Docs: docs.Files, Portal: cfg.files()}
	server := newFileServer(cfg, site.ReadFile)
	notFoundPage := sync.OnceValues(func() ([]byte, error) { return site.NotFoundPage("/manual/") })

	serve := func(c *gin.Context) {
		name := httpapi.Param(c, "path")
		if name == "" {
			name = manual.IndexFile
		}
		// Errors and help texts name a page by its source, as in docs/build/jobs.md.
		if path.Ext(name) == ".md" && fs.ValidPath(name) {
			page := url.URL{Path: "/manual/" + manual.NameOf(strings.TrimPrefix(name, "docs/"))}
			c.Redirect(http.StatusFound, page.String())
			return
		}

		err := server.serve(c, name)
		if errors.Is(err, fs.ErrNotExist) {
			err = serveNotFound(c, notFoundPage)
		}
		if err != nil {
			httpapi.Fail(c, err)
		}
	}
	httpapi.Raw(s, huma.Operation{OperationID: "manual", Method: http.MethodGet, Path: "/manual/{path...}", Hidden: true},
		httpapi.Public(), serve, httpapi.AnyQuery())

	redirect := func(c *gin.Context) { c.Redirect(http.StatusFound, "/manual/") }
	httpapi.Raw(s, huma.Operation{OperationID: "manual-root", Method: http.MethodGet, Path: "/manual", Hidden: true},
		httpapi.Public(), redirect, httpapi.AnyQuery())
}

// serveNotFound responds with an HTML page, because the manual's readers are browsers.
func serveNotFound(c *gin.Context, render func() ([]byte, error)) error {
	page, err := render()
	if err != nil {
		return err
	}

	setSecurityHeaders(c.Writer.Header())
	c.Data(http.StatusNotFound, contentTypeOf(manual.IndexFile), page)
	return nil
}
