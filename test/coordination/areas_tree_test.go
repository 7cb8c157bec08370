package coordination

import (
	"bufio"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"nekoq/client"
	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/areas/api"
)

// The area "default" always exists, and a child is created under a parent. A duplicate, an unknown parent and a
// bad name are rejected. Levels are listed from the child to the root.
func TestAreasFormATree(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := startSwitch(t).Client().Areas()
		ctx := t.Context()
		if root, err := a.Get(ctx, "default"); err != nil || root.Parent != "" {
			t.Fatal(root, err)
		}
		for _, c := range [][2]string{{"eu", ""}, {"eu.north", "eu"}, {"rack-1", "eu.north"}} {
			if got, err := a.Create(ctx, c[0], c[1], "about "+c[0]); err != nil || got.Name != c[0] || got.Actor == "" {
				t.Fatal(got, err)
			}
		}
		if l, err := a.Levels(ctx, "rack-1"); err != nil || !slices.Equal(l, []string{"rack-1", "eu.north", "eu", "default"}) {
			t.Fatal(l, err)
		}
		refused := func(want errs.Code, err error) {
			t.Helper()
			if !errs.Has(err, want) {
				t.Fatalf("%v, want %s", err, want)
			}
		}
		_, err := a.Create(ctx, "eu", "", "")
		refused(errs.AlreadyExists, err)
		_, err = a.Create(ctx, "us", "nowhere", "")
		refused(errs.NotFound, err)
		for _, bad := range []string{"", "a b", ".a", "a.", "a..b", "ä", "a/b", strings.Repeat("x", 64), strings.Repeat("x.", 64) + "x"} {
			_, err = a.Create(ctx, bad, "", "")
			refused(errs.InvalidArgument, err)
		}
		refused(errs.Conflict, a.Delete(ctx, "default"))
		refused(errs.Conflict, a.Delete(ctx, "eu"))
		under := "rack-1"
		_, err = a.Update(ctx, client.AreaChanges{Name: "eu", Parent: &under})
		refused(errs.Conflict, err)
		to := "default"
		if moved, err := a.Update(ctx, client.AreaChanges{Name: "rack-1", Parent: &to}); err != nil || moved.Parent != to || moved.Description != "about rack-1" {
			t.Fatal(moved, err)
		}
		if err := a.Delete(ctx, "eu.north"); err != nil {
			t.Fatal(err)
		}
		if l, err := a.List(ctx, ""); err != nil || len(l) != 3 {
			t.Fatal(l, err)
		}
		if l, err := a.List(ctx, "default"); err != nil || len(l) != 2 {
			t.Fatal(l, err)
		}
	})
}

func TestAreasWatch(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := startSwitch(t).Client().Areas()
		ctx := wait.Context(t)
		w, err := a.Watch(ctx)
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if u, err := w.Next(ctx); err != nil || !u.Full || len(u.Areas) != 1 {
			t.Fatal(u, err)
		}
		if _, err := a.Create(ctx, "eu", "", ""); err != nil {
			t.Fatal(err)
		}
		if u, err := w.Next(ctx); err != nil || u.Full || len(u.Areas) != 1 || u.Areas[0].Name != "eu" {
			t.Fatal(u, err)
		}
		if err := a.Delete(ctx, "eu"); err != nil {
			t.Fatal(err)
		}
		if u, err := w.Next(ctx); err != nil || u.Full || !slices.Equal(u.Deleted, []string{"eu"}) {
			t.Fatal(u, err)
		}
	})
}

// A reader that is slower than the node's buffer gets the whole tree.
func TestSlowAreaWatcherGetsTheWholeTree(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		sw := startSwitch(t)
		ctx := wait.Context(t)
		svc := server.Find[*areas.Service](sw.App())
		w, err := svc.Watch(ctx, &api.WatchRequest{})
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if _, err := w.Next(ctx); err != nil {
			t.Fatal(err)
		}
		last := uint64(0)
		for i := range 3000 {
			text := strings.Repeat("x", 1+i%9)
			r, err := svc.Update(ctx, &api.UpdateRequest{Name: "default", Description: &text})
			if err != nil {
				t.Fatal(err)
			}
			last = r.Revision
		}
		full := false
		for w.At() < last {
			u, err := w.Next(ctx)
			if err != nil {
				t.Fatal(err)
			}
			full = full || u.Full
		}
		if !full {
			t.Fatal("3000 events were buffered for a reader that did not read")
		}
	})
}

func TestAreaLimit(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		sw := startSwitch(t, func(c *configs.Config) { c.Areas = areas.Config{MaxAreas: 2, MaxWatchers: 1} })
		a := sw.Client().Areas()
		if _, err := a.Create(t.Context(), "a", "", ""); err != nil {
			t.Fatal(err)
		}
		if _, err := a.Create(t.Context(), "b", "", ""); !errs.Has(err, errs.Exhausted) {
			t.Fatal(err)
		}
		if _, err := a.Create(t.Context(), "a", "", ""); !errs.Has(err, errs.AlreadyExists) {
			t.Fatal(err)
		}
		svc := server.Find[*areas.Service](sw.App())
		w, err := svc.Watch(t.Context(), &api.WatchRequest{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := svc.Watch(t.Context(), &api.WatchRequest{}); !errs.Has(err, errs.TooManyRequests) {
			t.Fatal(err)
		}
		w.Close()
		if _, err := w.Next(t.Context()); err == nil {
			t.Fatal("a closed watch goes on")
		}
		future := uint64(1 << 40)
		if _, err := svc.Watch(t.Context(), &api.WatchRequest{Revision: &future}); !errs.Has(err, errs.FutureRevision) {
			t.Fatal(err)
		}
	})
}

func TestAreasREST(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startSwitch(t).HTTPClient()
		const base = "/v1/warehouse/areas"
		for _, s := range []struct {
			method, path, body string
			status             int
			has                string
		}{
			{"GET", base + "/default", "", 200, `"name":"default"`},
			{"PUT", base + "/eu", "", 201, `"parent":"default"`},
			{"PUT", base + "/north", `{"parent":"eu","description":"cold"}`, 201, `"parent":"eu"`},
			{"POST", base, `{"name":"south","parent":"eu"}`, 201, `"name":"south"`},
			{"GET", base + "/north/levels", "", 200, `["north","eu","default"]`},
			{"GET", base + "?parent=eu", "", 200, `"north"`},
			{"GET", base + "?limit=1", "", 200, `"next_page_token"`},
			{"PATCH", base + "/north", `{"parent":"default"}`, 200, `"description":"cold"`},
			{"PATCH", base + "/north?if_revision=1", `{"parent":"eu"}`, 409, "revision_mismatch"},
			{"PUT", base + "/eu", `{}`, 409, "already_exists"},
			{"PUT", base + "/x", `{"parent":"nowhere"}`, 404, `"field":"parent"`},
			{"PUT", base + "/a%20b", ``, 400, "letters, digits"},
			{"POST", base, `{"parent":"eu"}`, 400, `"name"`},
			{"POST", base, `{"name":"x","perent":"eu"}`, 400, "did you mean parent?"},
			{"PATCH", base + "/north", `{}`, 400, "no change specified"},
			{"PATCH", base + "/north?if_revision=x", `{"parent":"eu"}`, 400, "if_revision"},
			{"PATCH", base + "/north", `{"description":"` + strings.Repeat("x", 257) + `"}`, 400, "256 bytes"},
			{"PATCH", base + "/default", `{"parent":"eu"}`, 409, "root"},
			{"DELETE", base + "/eu", "", 409, "south"},
			{"DELETE", base + "/default", "", 409, "root"},
			{"DELETE", base + "/nope", "", 404, "nope"},
			{"DELETE", base + "/south", "", 200, "revision"},
			{"GET", base + "/nope/levels", "", 404, "nope"},
			{"GET", base + "?parent=nope", "", 404, "nope"},
			{"GET", base + "?limit=x", "", 400, "limit"},
			{"GET", base + "?limit=100000", "", 400, "http.max_page_size"},
			{"GET", base + "?stale=maybe", "", 400, "true or false"},
			{"GET", base + "?what=1", "", 400, "what"},
			{"GET", base + "?wait=1s&limit=5", "", 400, "no limit together with wait"},
			{"GET", base + "?wait=soon", "", 400, "http.max_wait"},
			{"GET", base + "?wait=1ms&revision=99999", "", 400, "future_revision"},
		} {
			if got := sendHTTP(t, c, s.method, s.path, s.body); got.status != s.status || !strings.Contains(got.body, s.has) {
				t.Errorf("%s %s %s: %d %s; want %d with %q", s.method, s.path, s.body, got.status, got.body, s.status, s.has)
			}
		}
	})
}

// The ETag of an area is its revision, so If-Match is equivalent to if_revision.
func TestAreaETags(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		c := startSwitch(t).HTTPClient()
		const north, match, none = "/v1/warehouse/areas/north", "If-Match", "If-None-Match"
		created := sendHTTP(t, c, "PUT", north, "")
		moved := sendHTTP(t, c, "PATCH", north, `{"description":"cold"}`, match, created.etag)
		if created.etag == "" || moved.status != 200 || moved.etag == created.etag || moved.etag != fmt.Sprintf(`"%.0f"`, moved.json["revision"]) {
			t.Fatalf("%+v, then %+v", created, moved)
		}
		for _, s := range []struct {
			method, body, name, tag string
			status                  int
		}{
			{"GET", "", none, moved.etag, 304},
			{"GET", "", none, created.etag, 200},
			{"GET", "", match, created.etag, 412},
			{"PATCH", `{"description":"x"}`, match, created.etag, 412},
			{"PATCH", `{"description":"x"}`, match, "*", 400},
			{"DELETE", "", match, created.etag, 412},
			{"DELETE", "", match, moved.etag, 200},
		} {
			if got := sendHTTP(t, c, s.method, north, s.body, s.name, s.tag); got.status != s.status {
				t.Errorf("%s with %s: %s: %d %s, want %d", s.method, s.name, s.tag, got.status, got.body, s.status)
			}
		}
		if root := sendHTTP(t, c, "GET", "/v1/warehouse/areas/default", "", none, "*"); root.status != 200 || root.etag != "" {
			t.Errorf("a root that was never changed: %+v", root)
		}
	})
}

func TestAreasLongPollAndStream(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		sw := startSwitch(t)
		c := sw.HTTPClient()
		const base = "/v1/warehouse/areas"
		if got := sendHTTP(t, c, "GET", base+"?wait=20ms&revision=0", ""); got.json["changed"] != false {
			t.Fatal(got.body)
		}
		done := make(chan reply, 1)
		go func() { done <- sendHTTP(t, c, "GET", base+"?wait=20s&revision=0", "") }()
		if got := sendHTTP(t, c, "PUT", base+"/eu", ""); got.status != 201 {
			t.Fatal(got.body)
		}
		if got := sendHTTP(t, c, "GET", base+"?wait=1ns&revision=0", ""); got.json["changed"] != true {
			t.Fatal("a wait that is shorter than the read:", got.body)
		}
		got := <-done
		if got.json["changed"] != true || !strings.Contains(got.body, `"eu"`) {
			t.Fatal(got.body)
		}
		srv := loopback.Server(t, sw.Handler())
		ctx := wait.Context(t)
		req, _ := http.NewRequestWithContext(ctx, "GET", srv.URL+base, nil)
		req.Header.Set("Accept", "text/event-stream")
		res, err := srv.Client().Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = res.Body.Close() }()
		lines := bufio.NewScanner(res.Body)
		expect := func(prefix string) {
			t.Helper()
			for lines.Scan() {
				if strings.HasPrefix(lines.Text(), prefix) {
					return
				}
			}
			t.Fatalf("the stream ended before %q: %v", prefix, lines.Err())
		}
		expect("event: tree")
		if got := sendHTTP(t, c, "DELETE", base+"/eu", ""); got.status != 200 {
			t.Fatal(got.body)
		}
		expect("event: change")
		expect(`data: {"revision":`)
	})
}
