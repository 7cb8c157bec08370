package doors

import (
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"nekoq/services/errs"
)

func TestCrossOriginRequestsAreRejected(t *testing.T) {
	guard := New(Config{Names: []string{"nekoq.test"}}, slog.New(slog.DiscardHandler)).Door("http")
	local, open := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9310}, &net.TCPAddr{IP: net.IPv4zero, Port: 9310}

	for name, c := range map[string]struct {
		addr         net.Addr
		method, host string
		header       map[string]string
		refusedFor   string
	}{
		"program":                           {local, "POST", "127.0.0.1:9310", nil, ""},
		"program of HTTP/1.0":               {local, "POST", "", nil, ""},
		"IPv6":                              {local, "POST", "[::1]:9310", nil, ""},
		"IPv6 without port":                 {local, "POST", "[::1]", nil, ""},
		"localhost":                         {local, "POST", "LocalHost.:9310", nil, ""},
		"own page":                          {local, "POST", "localhost:9310", map[string]string{"Origin": "http://localhost:9310", "Sec-Fetch-Site": "same-origin"}, ""},
		"name of the settings":              {local, "POST", "NekoQ.test:9310", nil, ""},
		"page of a name of the settings":    {local, "POST", "127.0.0.1:9310", map[string]string{"Origin": "http://nekoq.test"}, ""},
		"name that leads here":              {local, "GET", "evil.example:9310", nil, "Host"},
		"page under a name that leads here": {local, "PUT", "evil.example", map[string]string{"Origin": "http://evil.example", "Sec-Fetch-Site": "same-origin"}, "Host"},
		"name that begins like an address":  {local, "GET", "127.0.0.1.evil.example", nil, "Host"},
		"name that ends like one of ours":   {local, "GET", "evil-nekoq.test", nil, "Host"},
		"foreign page":                      {local, "POST", "127.0.0.1:9310", map[string]string{"Origin": "http://evil.example", "Sec-Fetch-Site": "cross-site"}, "Origin"},
		"foreign page in an old browser":    {local, "POST", "127.0.0.1:9310", map[string]string{"Origin": "http://evil.example"}, "Origin"},
		"page of another port":              {local, "DELETE", "localhost:9310", map[string]string{"Origin": "http://localhost:3000", "Sec-Fetch-Site": "same-site"}, "Origin"},
		"page that reads":                   {local, "GET", "127.0.0.1:9310", map[string]string{"Sec-Fetch-Site": "cross-site"}, ""},
		"open door under any name":          {open, "POST", "db1.example:9310", nil, ""},
		"foreign page at an open door":      {open, "POST", "db1.example:9310", map[string]string{"Origin": "http://evil.example"}, "Origin"},
		"in process":                        {nil, "POST", "any.example", nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			served := false
			var refused error
			h := guard.ProtectPages(c.addr, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { served = true }),
				func(_ http.ResponseWriter, _ *http.Request, err error) { refused = err })
			r := httptest.NewRequest(c.method, "/", nil)
			r.Host = c.host
			for k, v := range c.header {
				r.Header.Set(k, v)
			}
			h.ServeHTTP(httptest.NewRecorder(), r)

			field := ""
			if refused != nil {
				field = errs.From(refused).Details[0].Field
			}
			if field != c.refusedFor || served == (refused != nil) {
				t.Errorf("served %v, refused for %q (%v), want %q", served, field, refused, c.refusedFor)
			}
		})
	}
}

func TestHostNamesAreValidated(t *testing.T) {
	cfg := DefaultConfig()
	for name, good := range map[string]bool{"nekoq.test": true, "": false, "http://a": false, "a:80": false, "*.a": false} {
		cfg.Names = []string{name}
		if bad := cfg.Validate(); (len(bad) == 0) != good {
			t.Errorf("%q: %v", name, bad)
		}
	}
}
