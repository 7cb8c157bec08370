package sidecar

import (
	"bufio"
	"context"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unsafe"

	"golang.org/x/net/http/httpguts"
)

const tokenHeader = "X-Token"

// outgoing returns the request for an instance. It has the token, and the rest as the app sent it.
// That includes Host, so that the provider's redirects lead back to the sidecar.
func outgoing(ctx context.Context, in *http.Request, token string) *http.Request {
	if in.ContentLength < 0 && in.Trailer == nil {
		in.Trailer = http.Header{} // the copy shares it, and so gets the trailers that were not announced
	}
	out := in.WithContext(ctx)
	out.URL, out.Close, out.Header = verbatimURL(in.URL), false, make(http.Header, len(in.Header)+1)
	copyEndToEnd(out.Header, in.Header)

	delete(out.Header, tokenHeader)
	if token != "" {
		out.Header[tokenHeader] = []string{token}
	}
	if httpguts.HeaderValuesContainsToken(in.Header["Te"], "trailers") {
		out.Header.Set("Te", "trailers")
	}
	if offersUpgrade(in) {
		out.Header["Connection"], out.Header["Upgrade"] = []string{"Upgrade"}, in.Header["Upgrade"]
	}

	if in.ProtoMajor == 1 {
		out.Body = io.NopCloser(in.Body)                                 // Close would wait for the rest of the body
		keepVerbatim(out.Header, "Idempotency-Key", "X-Idempotency-Key") // with these, http.Transport sends a POST again
		if agents := out.Header["User-Agent"]; len(agents) != 1 || agents[0] == "" {
			keepVerbatim(out.Header, "User-Agent")
		}
		if in.ContentLength == 0 && !slices.Contains([]string{http.MethodPost, http.MethodPut, http.MethodPatch}, in.Method) {
			keepVerbatim(out.Header, "Content-Length")
		}
	}
	if in.ContentLength == 0 {
		out.Body = nil
	}
	suppressDefaults(out.Header, "User-Agent")
	return out
}

// offersUpgrade ignores an offer of h2c, because later requests on that connection would get no token.
func offersUpgrade(req *http.Request) bool {
	return req.ProtoAtLeast(1, 1) && httpguts.HeaderValuesContainsToken(req.Header["Connection"], "Upgrade") &&
		req.Header["Upgrade"] != nil && !httpguts.HeaderValuesContainsToken(req.Header["Upgrade"], "h2c")
}

// invalidInPath matches the characters for which package url discards a path's own encoding.
var invalidInPath = regexp.MustCompile(`[^][\w.~!$&'()*+,;=:@/%-]`)

// verbatimURL returns a URL without a host, whose path and query are sent as they arrived.
func verbatimURL(in *url.URL) *url.URL {
	out := &url.URL{Scheme: "http", Path: in.Path, RawQuery: in.RawQuery, ForceQuery: in.ForceQuery}
	if strings.HasPrefix(in.RawPath, "//") { // in Opaque, this would begin a host
		out.RawPath = invalidInPath.ReplaceAllStringFunc(in.RawPath, url.PathEscape)
	} else {
		out.Opaque = in.RawPath // empty if the default encoding gives the same
	}
	return out
}

// copyResponseHeader fills the header of the app's response.
func copyResponseHeader(h http.Header, res *http.Response) {
	copyEndToEnd(h, res.Header)
	if protocols := res.Header["Upgrade"]; protocols != nil && res.Request.ProtoAtLeast(1, 1) { // a 426 needs it
		h["Connection"], h["Upgrade"] = []string{"Upgrade"}, protocols
	}
	if len(res.Trailer) > 0 {
		h.Set("Trailer", strings.Join(slices.Sorted(maps.Keys(res.Trailer)), ", "))
	}

	if res.ProtoMajor == 1 && res.StatusCode == http.StatusNotModified {
		keepVerbatim(h, "Content-Length", "Content-Type")
	}
	suppressDefaults(h, "Content-Length", "Content-Type", "Date")
}

// copyEndToEnd copies the fields that do not describe the connection (RFC 9110, section 7.6.1).
func copyEndToEnd(to, from http.Header) {
	connection := from["Connection"]
	for name, values := range from {
		switch name {
		case "Connection", "Keep-Alive", "Proxy-Connection", "Te", "Transfer-Encoding", "Upgrade":
			continue
		case "Cache-Control":
			if unsafe.StringData(values[0]) == impliedNoCache() {
				continue
			}
		}
		if !httpguts.HeaderValuesContainsToken(connection, name) {
			to[name] = values
		}
	}
}

// impliedNoCache returns the address of the Cache-Control value that package http adds to a message with
// "Pragma: no-cache". Nothing else tells that constant from a value that was sent.
var impliedNoCache = sync.OnceValue(func() *byte {
	req, _ := http.ReadRequest(bufio.NewReader(strings.NewReader("GET / HTTP/1.0\r\nPragma: no-cache\r\n\r\n")))
	return unsafe.StringData(req.Header.Get("Cache-Control"))
})

// keepVerbatim gives fields lowercase names, under which package http writes them without acting on them.
func keepVerbatim(h http.Header, names ...string) {
	for _, name := range names {
		if values := h[name]; values != nil {
			delete(h, name)
			h[strings.ToLower(name)] = values
		}
	}
}

// suppressDefaults keeps package http from adding fields that are absent.
func suppressDefaults(h http.Header, names ...string) {
	for _, name := range names {
		if _, ok := h[name]; !ok {
			h[name] = nil
		}
	}
}
