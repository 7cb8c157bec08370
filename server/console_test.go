package server_test

import (
	"bufio"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// events reads an event stream.
type events struct {
	t  *testing.T
	r  *bufio.Scanner
	id string // of the last event, as a browser remembers it
}

func followChanges(t *testing.T, a *server.App, lastID string, of ...string) *events {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+a.HTTPAddr().String()+"/v1/watch?"+url.Values{"of": of}.Encode(), nil)
	require.NoError(t, err)
	req.Header.Set("Accept", "text/event-stream")
	if lastID != "" {
		req.Header.Set("Last-Event-ID", lastID)
	}
	res, err := loopback.Client(t).Do(req)
	require.NoError(t, err)
	t.Cleanup(func() { _ = res.Body.Close() })
	require.Equal(t, 200, res.StatusCode)
	return &events{t: t, r: bufio.NewScanner(res.Body), id: lastID}
}

// until returns the data of the next event with the given kind and subject.
func (e *events) until(kind, of string) map[string]any {
	e.t.Helper()
	got := ""
	for e.r.Scan() {
		field, value, _ := strings.Cut(e.r.Text(), ": ")
		switch field {
		case "id":
			e.id = value
		case "event":
			got = value
		case "data":
			var data map[string]any
			require.NoError(e.t, json.Unmarshal([]byte(value), &data))
			if about, _ := data["of"].(string); got == kind && about == of {
				return data
			}
		}
	}
	e.t.Fatalf("the stream ended before a %s of %s: %v", kind, of, e.r.Err())
	return nil
}

func names(data map[string]any) (out []string) {
	for _, c := range data["changes"].([]any) {
		out = append(out, c.(map[string]any)["name"].(string))
	}
	return out
}

// Every subject reports the changes of its service.
func TestChangeStreamCoversAllServices(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := startNode(t, nodes.Config(t))
		do := func(method, path, body string) {
			t.Helper()
			code, answer := request(t, method, a.HTTPAddr().String(), path, body)
			require.Less(t, code, 300, answer)
		}
		do("POST", "/v1/warehouse/areas", `{"name":"eu"}`)
		do("POST", "/v1/warehouse/areas", `{"name":"us"}`)

		all := followChanges(t, a, "", "keys:app/", "config:shop@eu", "areas", "generators", "locks", "elections", "cluster", "attention")
		all.until("alive", "")
		require.Equal(t, "localswitch", all.until("state", "cluster")["value"].(map[string]any)["cluster_id"])

		for _, c := range []struct{ method, path, body, of, name string }{
			{"PUT", "/v1/warehouse/kv/app/x", "1", "keys:app/", "app/x"},
			{"DELETE", "/v1/warehouse/kv/app/x", "", "keys:app/", "app/x"},
			{"POST", "/v1/warehouse/config/items/us/shop/color/publish", `{"content":"red"}`, "", ""},
			{"POST", "/v1/warehouse/config/items/eu/shop/color/publish", `{"content":"red"}`, "config:shop@eu", "eu/shop/color"},
			{"POST", "/v1/warehouse/areas", `{"name":"eu.north","parent":"eu"}`, "areas", "eu.north"},
			{"POST", "/v1/numgen/generators", `{"name":"orders"}`, "generators", "orders"},
			{"PUT", "/v1/warehouse/locks/backup", `{"holder":"me"}`, "locks", "backup"},
			{"PUT", "/v1/warehouse/elections/boss", `{"holder":"me"}`, "elections", "boss"},
		} {
			do(c.method, c.path, c.body)
			if c.of != "" {
				data := all.until("change", c.of)
				require.Equal(t, []string{c.name}, names(data))
				require.Equal(t, c.method == "DELETE", data["changes"].([]any)[0].(map[string]any)["deleted"] == true)
			}
		}

		code, body := request(t, "GET", a.HTTPAddr().String(), "/v1/watch?of=key:a", "")
		require.Equal(t, 400, code)
		require.Contains(t, body, "one of alerts, apps, areas, attention, audit, cluster, config, elections, generators, jobs, keys, locks")
	})
}

// A reader that comes from another node misses nothing.
func TestChangeStreamResumesOnAnotherNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		apps := appsByID(startCluster(t))
		put := func(key string) {
			code, body := request(t, "PUT", apps["n3"].HTTPAddr().String(), "/v1/warehouse/kv/"+key, "1")
			require.Equal(t, 200, code, body)
		}

		first := followChanges(t, apps["n1"], "", "keys:app/", "areas")
		first.until("alive", "")
		opened := first.id
		put("app/seen")
		require.Equal(t, []string{"app/seen"}, names(first.until("change", "keys:app/")))
		if first.id == opened { // the hub had not finished that revision yet
			first.until("alive", "")
		}

		put("app/missed")
		put("other")
		for _, id := range []string{"n2", "n3", "n1"} {
			on := followChanges(t, apps[id], first.id, "keys:app/", "areas")
			require.Equal(t, []string{"app/missed"}, names(on.until("change", "keys:app/")), id)
			seen, err := strconv.Atoi(first.id)
			require.NoError(t, err)
			now, err := strconv.Atoi(on.id)
			require.NoError(t, err)
			require.Greater(t, now, seen)
		}
	})
}

// Every resource is found by its name and by its content, with a link to its page.
func TestSearchCoversAllServices(t *testing.T) {
	a := inProcess(t, nil)
	do := func(method, path, body string) string {
		t.Helper()
		rec := httptest.NewRecorder()
		a.Handler().ServeHTTP(rec, httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body)))
		require.Less(t, rec.Code, 300, rec.Body)
		return rec.Body.String()
	}
	do("PUT", "/v1/warehouse/kv/app/db%20x/port", "jdbc:Postgres://db1:5432/shop")
	do("POST", "/v1/warehouse/areas", `{"name":"eu","description":"Europe and Iceland"}`)
	do("POST", "/v1/warehouse/config/items/eu/shop/color/publish", `{"content":"the deepest purple"}`)
	do("PUT", "/v1/warehouse/config/items/eu/shop/size/draft", `{"content":"enormous"}`)
	do("POST", "/v1/numgen/generators", `{"name":"orders","description":"of the web shop"}`)

	for words, want := range map[string]string{
		"db x":              `{"kind":"keys","name":"app/db x/port","link":"/portal/keys/app/db%20x/port"}`,
		"postgres 5432":     `{"kind":"values","name":"app/db x/port","snippet":"jdbc:Postgres://db1:5432/shop","link":"/portal/keys/app/db%20x/port"}`,
		"iceland":           `{"kind":"areas","name":"eu","snippet":"Europe and Iceland","link":"/portal/config?area=eu"}`,
		"eu shop color":     `{"kind":"config","name":"shop/color","where":"eu","link":"/portal/config/shop?area=eu\u0026key=color"}`,
		"deepest purple":    `{"kind":"config","name":"shop/color","where":"eu","snippet":"the deepest purple","link":"/portal/config/shop?area=eu\u0026key=color"}`,
		"enormous":          `{"kind":"config","name":"shop/size","where":"eu","snippet":"enormous","link":"/portal/config/shop?area=eu\u0026key=size"}`,
		"web shop":          `{"kind":"generators","name":"orders","where":"id128","snippet":"of the web shop","link":"/portal/ids/generators/orders"}`,
		"local":             `{"kind":"members","name":"local","link":"/portal/cluster/local"}`,
		"max_page_size":     `"link":"/portal/cluster/local/settings?filter=http.max_page_size"}`,
		"revision_mismatch": `{"kind":"documents","name":"revision_mismatch"`,
	} {
		require.Contains(t, strings.ReplaceAll(do("GET", "/v1/search?q="+url.QueryEscape(words), ""), "&", `\u0026`), want, words)
	}
}

// Each long operation that has a response runs as a background task if the caller prefers that, including
// those with a custom HTTP format.
func TestLongOperationsRunAsTasks(t *testing.T) {
	a := inProcess(t, nil)
	send := func(req *http.Request, prefer string) (*httptest.ResponseRecorder, map[string]any) {
		t.Helper()
		req.Header.Set("Prefer", prefer)
		rec := httptest.NewRecorder()
		a.Handler().ServeHTTP(rec, req)
		var answer map[string]any
		_ = json.Unmarshal(rec.Body.Bytes(), &answer)
		return rec, answer
	}
	do := func(method, path, prefer string) (*httptest.ResponseRecorder, map[string]any) {
		t.Helper()
		return send(httptest.NewRequestWithContext(t.Context(), method, path, nil), prefer)
	}
	end := func(rec *httptest.ResponseRecorder, answer map[string]any) (task map[string]any) {
		t.Helper()
		require.Equal(t, http.StatusAccepted, rec.Code, rec.Body)
		require.Equal(t, "respond-async", rec.Header().Get("Preference-Applied"))
		require.Equal(t, "/v1/system/tasks/"+answer["task"].(string), rec.Header().Get("Location"))
		wait.For(t, "the task ends", func() bool {
			_, task = do("GET", rec.Header().Get("Location"), "")
			return task["state"] != "running"
		})
		return task
	}

	long := 0
	for _, o := range a.Operations() {
		if !o.Long || o.Streams || len(o.Routes) == 0 {
			continue
		}
		long++
		t.Run(o.Name, func(t *testing.T) {
			q := o.NewRequest()
			fillRequired(reflect.ValueOf(q).Elem())
			task := end(send(httpRequest(t, o, o.Routes[0], q), "handling=strict, Respond-Async; wait=0"))
			require.Equal(t, o.Name, task["operation"])
			require.Equal(t, "http:anonymous", task["actor"])
		})
	}
	_, list := do("GET", "/v1/system/tasks", "")
	require.Len(t, list["tasks"], long)

	// The response is stored with the task, and the progress counts keys.
	for _, key := range []string{"a/1", "a/2", "b"} {
		rec, _ := send(httptest.NewRequestWithContext(t.Context(), "PUT", "/v1/warehouse/kv/"+key, strings.NewReader("x")), "")
		require.Equal(t, 200, rec.Code)
	}
	task := end(do("DELETE", "/v1/warehouse/kv?prefix=a/", "respond-async"))
	require.Equal(t, "done", task["state"], task)
	require.EqualValues(t, 2, task["done"])
	require.EqualValues(t, 2, task["total"])
	require.EqualValues(t, 2, task["result"].(map[string]any)["deleted"], "as the operation answers over HTTP")
	require.Equal(t, "DELETE /v1/warehouse/kv?prefix=a/", task["subject"])

	// Rejections are immediate, and short operations respond directly.
	rec, _ := do("DELETE", "/v1/warehouse/kv?prefix=a/&what=x", "respond-async")
	require.Equal(t, 400, rec.Code)
	rec, _ = do("DELETE", "/v1/warehouse/kv/b", "respond-async")
	require.Equal(t, 200, rec.Code)
}

// A task can be queried and cancelled on any node.
func TestTaskOnAnotherNode(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		apps := appsByID(startCluster(t))
		req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+apps["n1"].HTTPAddr().String()+"/v1/system/cluster/hashes", nil)
		require.NoError(t, err)
		req.Header.Set("Prefer", "respond-async")
		req.Close = true
		res, err := loopback.Client(t).Do(req)
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, http.StatusAccepted, res.StatusCode)

		for id, n := range apps {
			wait.For(t, id+" tells how it ended", func() bool {
				code, body := request(t, "GET", n.HTTPAddr().String(), res.Header.Get("Location"), "")
				require.Equal(t, 200, code, body)
				return strings.Contains(body, `"equal":true`)
			})
			code, body := request(t, "DELETE", n.HTTPAddr().String(), res.Header.Get("Location"), "")
			require.Equal(t, 200, code, body)
			require.Contains(t, body, `"state":"done"`)
			code, body = request(t, "GET", n.HTTPAddr().String(), "/v1/system/tasks?node=n1", "")
			require.Equal(t, 200, code, body)
			require.Contains(t, body, "system.compare_hashes")
		}
	})
}
