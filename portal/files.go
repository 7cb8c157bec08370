package portal

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"mime"
	"net/http"
	"path"
	"strings"
	"sync"

	"github.com/gin-gonic/gin"
)

// file is a file that is ready to be served.
type file struct {
	plain, gzipped    []byte
	contentType, etag string
}

// fileServer serves the files of the portal or the manual. It compresses and caches each on its first request.
type fileServer struct {
	read  func(name string) ([]byte, error)
	mu    sync.Mutex
	cache map[string]*file // nil disables caching
}

func newFileServer(cfg Config, read func(name string) ([]byte, error)) *fileServer {
	if cfg.Files != "" {
		return &fileServer{read: read}
	}
	return &fileServer{read: read, cache: map[string]*file{}}
}

// serve responds with a file. If it cannot read the file, it returns the error and writes nothing.
func (f *fileServer) serve(c *gin.Context, name string) error {
	asset, err := f.load(name)
	if err != nil {
		return err
	}

	h := c.Writer.Header()
	setSecurityHeaders(h)
	h.Set("Cache-Control", "no-cache") // browsers may cache, but must revalidate
	h.Set("Vary", "Accept-Encoding")
	h.Set("ETag", asset.etag)
	if c.GetHeader("If-None-Match") == asset.etag {
		c.Status(http.StatusNotModified)
		return nil
	}

	if strings.Contains(c.GetHeader("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		c.Data(http.StatusOK, asset.contentType, asset.gzipped)
		return nil
	}
	c.Data(http.StatusOK, asset.contentType, asset.plain)
	return nil
}

func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
}

func (f *fileServer) load(name string) (*file, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if asset, ok := f.cache[name]; ok {
		return asset, nil
	}

	plain, err := f.read(name)
	if err != nil {
		return nil, err
	}
	var gzipped bytes.Buffer
	w, _ := gzip.NewWriterLevel(&gzipped, gzip.BestCompression)
	if _, err := w.Write(plain); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}

	sum := sha256.Sum256(plain)
	loaded := &file{plain: plain, gzipped: gzipped.Bytes(), contentType: contentTypeOf(name), etag: `"` + hex.EncodeToString(sum[:8]) + `"`}
	if f.cache != nil {
		f.cache[name] = loaded
	}
	return loaded, nil
}

// contentTypeOf returns the content type of a file. Some types are hard-coded, because the systems' MIME
// tables differ on .js, and browsers reject modules with the wrong type.
func contentTypeOf(name string) string {
	switch ext := path.Ext(name); ext {
	case ".js":
		return "text/javascript; charset=utf-8"
	case ".woff2":
		return "font/woff2"
	case ".txt":
		return "text/plain; charset=utf-8"
	default:
		return mime.TypeByExtension(ext)
	}
}
