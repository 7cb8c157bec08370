package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/gin-gonic/gin"

	"nekoq/services/testkit/wait"
)

// HEAD responds like GET without the body, on raw and typed routes and for errors. On an endless stream
// it returns immediately.
func TestHead(t *testing.T) {
	s := newServer(t, testConfig(), Deps{})
	raw(s, "GET", "/raw/:name", func(c *gin.Context) {
		c.Header("Content-Length", "5")
		c.String(200, "hello")
	})
	raw(s, "GET", "/effect", func(c *gin.Context) { t.Error("HEAD had an effect") }, NoHead())
	streamed := make(chan struct{})
	raw(s, "GET", "/stream", func(c *gin.Context) {
		defer close(streamed)
		Stream(c, func(ctx context.Context) ([]Event, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
	})
	raw(s, "POST", "/post", func(c *gin.Context) {})
	type out struct{ A string }
	serve(s, "typed", "GET /typed", func(context.Context, *struct{}) (*out, error) {
		return &out{}, nil
	})
	base, client := start(t, s)
	ask := func(method, path string, header ...string) (*http.Response, string) {
		req, err := http.NewRequestWithContext(t.Context(), method, base+path, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		for i := 0; i+1 < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		res, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		b, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return res, string(b)
	}
	for _, path := range []string{"/raw/x", "/typed", "/healthz", "/openapi.json", "/nothing/here"} {
		want, body := ask("GET", path)
		got, none := ask("HEAD", path)
		if got.StatusCode != want.StatusCode || got.Header.Get("Content-Type") != want.Header.Get("Content-Type") || none != "" {
			t.Errorf("HEAD %s: %d %v %q, GET: %d %v", path, got.StatusCode, got.Header, none, want.StatusCode, want.Header)
		}
		if n := got.Header.Get("Content-Length"); n != "" && want.StatusCode == 200 && n != strconv.Itoa(len(body)) {
			t.Errorf("HEAD %s: length %s, GET %d", path, n, len(body))
		}
	}
	if res, _ := ask("HEAD", "/stream", "Accept", StreamType); res.StatusCode != 200 || res.Header.Get("Content-Type") != StreamType {
		t.Errorf("HEAD of a stream: %d %v", res.StatusCode, res.Header)
	}
	wait.Receive(t, "the end of the stream that HEAD requested", streamed)
	for path, allow := range map[string]string{"/effect": "GET", "/post": "POST"} {
		if res, _ := ask("HEAD", path); res.StatusCode != 405 || res.Header.Get("Allow") != allow {
			t.Errorf("HEAD %s: %d %v", path, res.StatusCode, res.Header)
		}
	}
}

// Every route that accepts stale=true also accepts consistency=stale.
func TestBothSpellingsOfAStaleRead(t *testing.T) {
	s := newServer(t, testConfig(), Deps{})
	Raw(s, rawOp("raw", "GET", "/a", StaleParam()), anyone, func(c *gin.Context) {
		is, err := StaleOf(c)
		if err != nil {
			Fail(c, err)
			return
		}
		c.String(200, `{"Stale":%v}`, is)
	})
	type body struct {
		Stale bool `json:"stale"`
	}
	type out struct{ Stale bool }
	serve(s, "members", "GET /b", func(_ context.Context, q *body) (*out, error) { return &out{q.Stale}, nil })
	raw(s, "GET", "/c", func(c *gin.Context) {})
	for _, path := range []string{"/a", "/b"} {
		for query, want := range map[string]bool{
			"": false, "?stale=true": true, "?stale": true, "?stale=1": true, "?stale=false": false, "?consistency=stale": true, "?consistency=linearizable": false,
			"?stale=true&stale=false": true, "?consistency=linearizable&consistency=stale": false,
		} {
			if rec := call(s, "GET", path+query, ""); rec.Code != 200 || strings.TrimSpace(rec.Body.String()) != fmt.Sprintf(`{"Stale":%v}`, want) {
				t.Errorf("%s%s: %d %q, want %v", path, query, rec.Code, rec.Body, want)
			}
		}
		for query, field := range map[string]string{
			"?stale=maybe": "stale", "?consistency=maybe": "consistency", "?stale=true&consistency=stale": "consistency", "?consistency=&stale": "consistency",
		} {
			if p := problemOfRec(t, call(s, "GET", path+query, "")); p.Code != "invalid_argument" || len(p.Errors) == 0 || p.Errors[0].Field != field {
				t.Errorf("%s%s: %+v", path, query, p)
			}
		}
	}
	for _, field := range []string{"stale", "consistency"} {
		if p := problemOfRec(t, call(s, "GET", "/c?"+field+"=stale", "")); p.Code != "unknown_field" || p.Errors[0].Field != field {
			t.Errorf("%s: %+v", field, p)
		}
	}
	doc, err := s.Document()
	if err != nil {
		t.Fatal(err)
	}
	var parsed struct {
		Paths map[string]map[string]struct {
			Parameters []struct{ Name string }
		}
	}
	if err := json.Unmarshal(doc, &parsed); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/a", "/b"} {
		names := map[string]bool{}
		for _, p := range parsed.Paths[path]["get"].Parameters {
			names[p.Name] = true
		}
		if !names["stale"] || !names["consistency"] {
			t.Errorf("%s documents %v", path, names)
		}
	}
}
