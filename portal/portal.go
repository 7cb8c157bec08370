// Package portal serves the web console at /portal/ on the HTTP listener, and the manual at /manual/. It has only
// static files: the pages use the public REST API like any other client. README.md explains how to write a page.
package portal

import (
	"embed"
	"io/fs"
	"net/http"
	"os"
	"path"
	"strings"

	"github.com/danielgtaylor/huma/v2"
	"github.com/gin-gonic/gin"

	"nekoq/services/errs"
	"nekoq/services/httpapi"
)

//go:embed portal.html fonts/*.woff2 lib/*.js lib/LICENSES.txt manual pages texts ui
var embedded embed.FS

// Config selects the source of the portal's files.
type Config struct {
	Files string `koanf:"files" doc:"Directory from which the portal's files are read on each request, for portal development. Empty uses the files embedded in the binary."`
}

// DefaultConfig returns a Config that serves the embedded files.
func DefaultConfig() Config { return Config{} }

// Validate rejects a directory that does not contain the portal.
func (c Config) Validate() []error {
	if c.Files == "" {
		return nil
	}
	if _, err := os.Stat(path.Join(c.Files, indexFile)); err != nil {
		return []error{errs.New(errs.InvalidArgument,
			"files = %q does not contain %s; set it to the portal directory of the source tree, or leave it empty", c.Files, indexFile).
			With(errs.Detail{Field: "files", Value: c.Files})}
	}
	return nil
}

// files returns the portal's files.
func (c Config) files() fs.FS {
	if c.Files != "" {
		return os.DirFS(c.Files)
	}
	return embedded
}

// contentSecurityPolicy forbids other origins, and inline scripts and styles.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; font-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

// indexFile is served for every path outside assetDirs, so that the URL of any page can be opened
// directly and shared.
const indexFile = "portal.html"

// assetDirs are the directories of static files. A missing file below them is a 404.
var assetDirs = map[string]bool{"fonts": true, "lib": true, "pages": true, "texts": true, "ui": true}

// Serve adds the routes of the portal and the manual to s, and redirects / to the portal.
func Serve(s *httpapi.Server, cfg Config) {
	servePortal(s, cfg)
	serveManual(s, cfg)
}

func servePortal(s *httpapi.Server, cfg Config) {
	server := newFileServer(cfg, func(name string) ([]byte, error) { return fs.ReadFile(cfg.files(), name) })
	serve := func(c *gin.Context) {
		name := httpapi.Param(c, "path")
		if top, _, _ := strings.Cut(name, "/"); !assetDirs[top] {
			name = indexFile
		}
		if err := server.serve(c, name); err != nil {
			httpapi.Fail(c, errs.New(errs.NotFound, "portal file %q not found", name))
		}
	}

	html := map[string]*huma.Response{
		"200": {Description: "The portal's HTML page", Content: map[string]*huma.MediaType{"text/html": {Schema: &huma.Schema{Type: "string"}}}},
	}
	httpapi.Raw(s, huma.Operation{
		OperationID: "portal", Method: http.MethodGet, Path: "/portal/{path...}", Tags: []string{"system"}, Summary: "Open the web portal",
		Parameters: []*huma.Param{{Name: "path", In: "path", Schema: &huma.Schema{Type: "string"}}}, Responses: html,
	}, httpapi.Public(), serve, httpapi.AnyQuery())

	redirect := func(c *gin.Context) { c.Redirect(http.StatusFound, "/portal/") }
	httpapi.Raw(s, huma.Operation{OperationID: "root", Method: http.MethodGet, Path: "/", Hidden: true}, httpapi.Public(), redirect)
	httpapi.Raw(s, huma.Operation{
		OperationID: "portal-root",
		Method:      http.MethodGet,
		Path:        "/portal",
		Hidden:      true,
	}, httpapi.Public(), redirect)
}
