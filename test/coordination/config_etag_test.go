package coordination

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"nekoq/services/testkit/virtual"
)

// expectResponse sends a request, requires the given status and text, and returns the response's ETag and body.
func (f *configFixture) expectResponse(status int, has, method, path, body string, header ...string) (etag, answer string) {
	f.t.Helper()
	r := f.http(method, path, body, header...)
	if r.status != status || !strings.Contains(r.body, has) || (status == http.StatusNotModified && len(r.body) > 0) {
		f.t.Errorf("%s %s %q: %d %s; want %d with %q", method, path, header, r.status, r.body, status, has)
	}
	return r.etag, r.body
}

// The ETag of an item is its revision, so If-Match is equivalent to if_revision.
func TestItemETags(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		const k, none, match = "/items/default/app/k", "If-None-Match", "If-Match"
		const refused = `"failed_precondition"`
		f.expectResponse(412, refused, "PUT", k+"/draft", `{"content":"1"}`, match, `"7"`)
		first, _ := f.expectResponse(200, "", "PUT", k+"/draft", `{"content":"1"}`, none, "*")
		_, body := f.expectResponse(412, refused, "PUT", k+"/draft", `{"content":"1"}`, none, "*")
		if !strings.Contains(body, "If-None-Match: item default/app/k is at revision") {
			t.Error(body)
		}
		published, _ := f.expectResponse(200, "", "POST", k+"/publish", "", match, first)
		if got := f.http("GET", k, ""); published != fmt.Sprintf(`"%.0f"`, got.json["revision"]) || first == published {
			t.Errorf("%s, then %s: %s", first, published, got.body)
		}
		f.expectResponse(304, "", "GET", k, "", none, published)
		f.expectResponse(304, "", "GET", k+"?which=1", "", none, published)
		f.expectResponse(200, `"content":"1"`, "GET", k, "", none, first)
		f.expectResponse(412, refused, "GET", k, "", match, first)
		f.expectResponse(404, "", "GET", "/items/default/app/none", "", none, "*")
		for _, write := range [][3]string{
			{"PUT", "/draft", `{"content":"2"}`},
			{"POST", "/publish", `{"content":"2"}`},
			{"PATCH", "", `{"description":"x"}`},
			{"DELETE", "", ""},
			{"POST", "/rollback", `{"number":1}`},
			{"PUT", "/gray/g", `{"rule":{"percent":10},"content":"2"}`},
		} {
			f.expectResponse(412, refused, write[0], k+write[1], write[2], match, first)
			f.expectResponse(409, `"revision_mismatch"`, write[0], k+write[1]+"?if_revision="+strings.Trim(first, `"`), write[2])
			f.expectResponse(400, `"invalid_argument"`, write[0], k+write[1]+"?if_revision=1", write[2], match, published)
			f.expectResponse(400, "the ETag returned by GET", write[0], k+write[1], write[2], match, "*")
		}
		draft, _ := f.expectResponse(200, "", "PUT", k+"/draft", `{"content":"2"}`, match, published)
		dropped, _ := f.expectResponse(200, "", "DELETE", k+"/draft", "", match, draft)
		gray, _ := f.expectResponse(200, "", "PUT", k+"/gray/g", `{"rule":{"percent":10},"content":"2"}`, match, dropped)
		f.expectResponse(412, refused, "DELETE", k+"/gray/g", "", match, dropped)
		f.expectResponse(412, refused, "POST", k+"/gray/g/promote", "", match, dropped)
		promoted, _ := f.expectResponse(200, "", "POST", k+"/gray/g/promote", "", match, gray)
		described, _ := f.expectResponse(200, "", "PATCH", k, `{"description":"x"}`, match, promoted)
		f.expectResponse(200, `"deleted":true`, "DELETE", k, "", match, described)
	})
}

// The ETag of an effective configuration is its hash, so If-None-Match is equivalent to the hash
// parameter. An unchanged configuration returns 304, also when a long poll times out.
func TestEffectiveETags(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		f := startConfig(t)
		f.publish("default/app/k", "one")
		const none = "If-None-Match"
		for _, path := range []string{"/effective/app", "/effective/app/k"} {
			tag, body := f.expectResponse(200, `"changed":true`, "GET", path, "")
			if !strings.Contains(body, `"hash":`+tag) {
				t.Errorf("%s: %s is not the hash of %s", path, tag, body)
			}
			hash := strings.Trim(tag, `"`)
			again, _ := f.expectResponse(304, "", "GET", path, "", none, tag)
			waited, _ := f.expectResponse(304, "", "GET", path+"?wait=1ns", "", none, tag)
			if again != tag || waited != tag {
				t.Errorf("%s: %s, %s, want %s", path, again, waited, tag)
			}
			f.expectResponse(304, "", "GET", path+"?hash="+hash, "", none, tag)
			f.expectResponse(304, "", "GET", path, "", none, `"x", `+tag)
			f.expectResponse(200, `"content":"one"`, "GET", path, "", none, `"x"`)
			f.expectResponse(200, `"content":"one"`, "GET", path+"?wait=10m", "", none, `"x"`)
			f.expectResponse(200, `"content":"one"`, "GET", path+"?wait=1ns", "", none, `"x"`)
			f.expectResponse(200, `"changed":false`, "GET", path+"?hash="+hash, "")
			f.expectResponse(400, "hash", "GET", path+"?hash=x", "", none, tag)
			f.expectResponse(400, "one entity tag", "GET", path+"?wait=10ms", "", none, `"x", "y"`)
			f.expectResponse(400, "one entity tag", "GET", path+"?wait=10ms", "", none, "*")
			f.expectResponse(400, none, "GET", path, "", none, "x")
			f.expectResponse(412, `"failed_precondition"`, "GET", path, "", "If-Match", `"x"`)
		}
		tag, _ := f.expectResponse(200, "", "GET", "/effective/app", "")
		f.publish("default/app/k", "two")
		if now, _ := f.expectResponse(200, `"content":"two"`, "GET", "/effective/app?wait=10m", "", none, tag); now == tag {
			t.Error("another version has the same tag")
		}
	})
}
