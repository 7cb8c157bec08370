package rest_test

import (
	"encoding/base64"
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// names returns one field of each element of a list in the response.
func names(a response, list, member string) string {
	var out []string
	for _, c := range a.json[list].([]any) {
		out = append(out, fmt.Sprint(c.(map[string]any)[member]))
	}
	return strings.Join(out, " ")
}

func (d *testServer) putAll(keys ...string) {
	d.t.Helper()
	for _, k := range keys {
		d.ok("PUT", "/v1/warehouse/kv/"+k, "value of "+k)
	}
}

func TestTree(t *testing.T) {
	d := open(t)
	d.putAll("app/db/host", "app/db/port", "app/name", "app.txt", "zeta")

	a := d.ok("GET", "/v1/warehouse/tree?limit=2", "")
	if names(a, "children", "name") != "app.txt app/" || a.json["more"] != true {
		t.Errorf("first page: %s", a.body)
	}
	folder := a.json["children"].([]any)[1].(map[string]any)
	if folder["folder"] != true || folder["keys"] != 3.0 || folder["more"] != nil || folder["size"] != nil {
		t.Errorf("a folder: %v", folder)
	}
	if a = d.ok("GET", "/v1/warehouse/tree?limit=2&after=app/", ""); names(a, "children", "name") != "zeta" || a.json["more"] != false {
		t.Errorf("second page: %s", a.body)
	}

	a = d.ok("GET", "/v1/warehouse/tree?prefix=app/&stale=true", "")
	if names(a, "children", "name") != "db/ name" || a.json["prefix"] != "app/" {
		t.Errorf("a level: %s", a.body)
	}
	if key := a.json["children"].([]any)[1].(map[string]any); key["size"] != 17.0 || key["mod_revision"] != 4.0 {
		t.Errorf("a key: %v", key)
	}
	if a = d.ok("GET", "/v1/warehouse/tree?delimiter=.", ""); names(a, "children", "name") != "app. app/db/host app/db/port app/name zeta" {
		t.Errorf("by another delimiter: %s", a.body)
	}
	if a := d.do("GET", "/v1/warehouse/tree?prefix=/_sys/", ""); a.status != 403 {
		t.Errorf("the system's keys: %d %s", a.status, a.body)
	}
}

func TestCopyAndMove(t *testing.T) {
	d := open(t)
	d.putAll("app/a", "app/b/c", "old/a") // revisions 2 to 4
	post := func(body string) response { return d.do("POST", "/v1/warehouse/copy", body) }

	a := post(`{"from":"app/","to":"old/","dry_run":true}`)
	d.has(a, map[string]any{"copied": 1, "existing": 1, "revision": 4})
	if fmt.Sprint(a.json["keys"], a.json["existing_keys"]) != "[old/b/c] [old/a]" {
		t.Errorf("dry run: %s", a.body)
	}
	if a := post(`{"from":"app/","to":"old/"}`); a.status != 409 || a.json["code"] != "already_exists" {
		t.Errorf("a taken name: %d %s", a.status, a.body)
	}
	d.has(post(`{"from":"app/","to":"new/","move":true}`), map[string]any{"copied": 2, "revision": 5})
	if a := d.ok("GET", "/v1/warehouse/kv?keys_only=true", ""); names(a, "items", "key") != "new/a new/b/c old/a" {
		t.Errorf("after the move: %s", a.body)
	}

	// A key that changed since the dry run is not silently overwritten.
	d.putAll("old/a")
	if a := post(`{"from":"new/","to":"old/","if_exists":"replace","if_unchanged_since":5}`); a.status != 409 || a.json["code"] != "revision_mismatch" {
		t.Errorf("a change unseen: %d %s", a.status, a.body)
	}
	d.has(post(`{"from":"new/","to":"old/","if_exists":"replace","if_unchanged_since":6}`), map[string]any{"copied": 2, "existing": 1})

	for _, bad := range []string{
		`{"from":"new/","to":"x"}`, `{"from":"new","to":"x/"}`, `{"from":"new/","to":"new/sub/"}`, `{"from":"new/b/","to":"new/"}`, `{"from":"a","to":"a"}`,
		`{"from":"new/","to":"x/","if_exists":"maybe"}`,
	} {
		if a := post(bad); a.status != 400 {
			t.Errorf("%s: %d %s", bad, a.status, a.body)
		}
	}
}

func TestDryRuns(t *testing.T) {
	d := open(t)
	d.putAll("app/a", "app/b", "app/a", "other") // revisions 2 to 5

	a := d.ok("DELETE", "/v1/warehouse/kv?prefix=app/&dry_run=true", "")
	d.has(a, map[string]any{"deleted": 2, "revision": 5})
	if names(a, "keys", "key") != "app/a app/b" || strings.Contains(a.body, `"value"`) {
		t.Errorf("delete: %s", a.body)
	}
	a = d.ok("POST", "/v1/warehouse/rollback", `{"prefix":"app/","revision":2,"dry_run":true}`)
	d.has(a, map[string]any{"put": 0, "deleted": 1, "revision": 5})
	if fmt.Sprint(a.json["deleted_keys"]) != "[app/b]" || a.json["keys"] != nil {
		t.Errorf("rollback: %s", a.body)
	}
	d.has(d.ok("GET", "/v1/warehouse/status", ""), map[string]any{"revision": 5, "keys": 3})
}

// Histories and watches can omit the values.
func TestWithoutValues(t *testing.T) {
	d := open(t)
	large := strings.Repeat("x", 1<<20)
	for range 6 {
		d.ok("PUT", "/v1/warehouse/kv/large", large)
	}
	if a := d.ok("GET", "/v1/warehouse/history/large?values=false", ""); names(a, "versions", "mod_revision") != "7 6 5 4 3 2" || len(a.body) > 4096 {
		t.Errorf("history: %d bytes, versions %s", len(a.body), names(a, "versions", "mod_revision"))
	}
	if a := d.ok("GET", "/v1/warehouse/watch?prefix=l&revision=1&prev=true&values=false", ""); names(a, "events", "mod_revision") != "2 3 4 5 6 7" || len(a.body) > 8192 {
		t.Errorf("watch: %d bytes, events %s", len(a.body), names(a, "events", "mod_revision"))
	}
	if a := d.ok("GET", "/v1/warehouse/history/large?values=true&limit=1", ""); !strings.Contains(a.body, base64.StdEncoding.EncodeToString([]byte(large))) {
		t.Error("values=true has no value")
	}
}

func TestListsOfClaimsAndLeases(t *testing.T) {
	d := open(t)
	lease := d.do("POST", "/v1/warehouse/leases", `{"ttl":"60s"}`).json["id"].(string)
	other := d.do("POST", "/v1/warehouse/leases", `{"ttl":"60s"}`).json["id"].(string)
	for _, c := range [][3]string{{"b", "me", lease}, {"b", "you", other}, {"a/b", "me", lease}, {"a", "you", other}} {
		d.ok("PUT", "/v1/warehouse/locks/"+url.PathEscape(c[0]), `{"holder":"`+c[1]+`","lease":"`+c[2]+`","stay":true}`)
	}
	d.ok("PUT", "/v1/warehouse/kv/hangs?lease="+lease, "x")

	a := d.ok("GET", "/v1/warehouse/locks?limit=2", "")
	if names(a, "claims", "name") != "a a/b" || names(a, "claims", "holder") != "you me" {
		t.Errorf("first page: %s", a.body)
	}
	a = d.ok("GET", "/v1/warehouse/locks?limit=2&page_token="+a.json["next_page_token"].(string), "")
	if names(a, "claims", "name") != "b" || names(a, "claims", "holder") != "me" || names(a, "claims", "waiting") != "[you]" || a.json["next_page_token"] != nil {
		t.Errorf("second page: %s", a.body)
	}
	if a := d.ok("GET", "/v1/warehouse/elections", ""); names(a, "claims", "name") != "" {
		t.Errorf("elections: %s", a.body)
	}

	a = d.ok("GET", "/v1/warehouse/leases?detail=true", "")
	for _, l := range a.json["details"].([]any) {
		l := l.(map[string]any)
		want := "[a b] 0 <nil>"
		if l["id"] == lease {
			want = "[a/b b] 1 [hangs]"
		}
		if got := fmt.Sprintf("%v %v %v", l["locks"], l["key_count"], l["keys"]); got != want {
			t.Errorf("lease %v: %s, want %s", l["id"], got, want)
		}
	}
}
