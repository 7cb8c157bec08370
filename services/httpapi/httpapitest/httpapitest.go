// Package httpapitest provides test helpers that check all routes of an httpapi.Server: that they match
// the OpenAPI document, and that none acts before authorization.
package httpapitest

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/danielgtaylor/huma/v2"

	"nekoq/services/auth/authtest"
	"nekoq/services/httpapi"
)

// document is the part of the OpenAPI document that is checked.
type document struct {
	OpenAPI string `json:"openapi"`
	Paths   map[string]map[string]struct {
		OperationID string   `json:"operationId"`
		Summary     string   `json:"summary"`
		Tags        []string `json:"tags"`
		Parameters  []struct {
			Name string `json:"name"`
			In   string `json:"in"`
		} `json:"parameters"`
		Responses map[string]struct {
			Content map[string]json.RawMessage `json:"content"`
		} `json:"responses"`
	} `json:"paths"`
}

var paramPattern = regexp.MustCompile(`\{([^}]+)\}`)

// CheckDocument fails t unless the served routes and the documented routes are the same, and every
// operation documents an ID, a summary, a tag, its path parameters, a success response and an error
// response.
func CheckDocument(t testing.TB, s *httpapi.Server) {
	t.Helper()
	rec := do(s, httptest.NewRequest(http.MethodGet, "/openapi.json", nil))
	var doc document
	if err := json.Unmarshal(rec.Body.Bytes(), &doc); err != nil {
		t.Fatalf("/openapi.json: %d: %v", rec.Code, err)
	}
	if !strings.HasPrefix(doc.OpenAPI, "3.1") {
		t.Errorf("openapi is %q, want 3.1", doc.OpenAPI)
	}

	served := map[string]bool{}
	for _, g := range s.Engine().Routes() {
		served[g.Method+" "+g.Path] = true
	}

	documented := map[string]bool{}
	for _, r := range s.Routes() {
		name := r.Method + " " + r.Path
		if !served[r.Method+" "+r.GinPath] {
			t.Errorf("%s is registered but gin does not serve it", name)
		}
		delete(served, r.Method+" "+r.GinPath)
		if r.Method == http.MethodGet && !r.NoHead { // HEAD is implied by GET and is not documented
			if !served["HEAD "+r.GinPath] {
				t.Errorf("%s does not support HEAD", name)
			}
			delete(served, "HEAD "+r.GinPath)
		}

		documented[name] = true
		_, has := doc.Paths[r.Path][strings.ToLower(r.Method)]
		if has == r.Hidden {
			t.Errorf("%s: documented = %v, but hidden = %v", name, has, r.Hidden)
		}
	}

	for name := range served {
		t.Errorf("gin serves %s, which was not added with Serve or Raw and so is not in the document", name)
	}

	for path, item := range doc.Paths {
		for method, op := range item {
			name := strings.ToUpper(method) + " " + path
			if !documented[name] {
				t.Errorf("%s is documented but not served", name)
			}
			if op.OperationID == "" || op.Summary == "" || len(op.Tags) == 0 {
				t.Errorf("%s: operationId %q, summary %q, tags %v: all three are required", name, op.OperationID, op.Summary, op.Tags)
			}
			for _, m := range paramPattern.FindAllStringSubmatch(path, -1) {
				if !slices.ContainsFunc(op.Parameters, func(p struct {
					Name string `json:"name"`
					In   string `json:"in"`
				},
				) bool {
					return p.In == "path" && p.Name == m[1]
				}) {
					t.Errorf("%s: path parameter %s is not documented", name, m[1])
				}
			}

			ownErrors := slices.ContainsFunc(s.Routes(), func(r httpapi.Route) bool { return r.OwnErrors && r.Method+" "+r.Path == name })
			if _, ok := op.Responses["default"].Content[httpapi.ProblemType]; !ok && !ownErrors {
				t.Errorf("%s: no error response is documented", name)
			}
			if len(op.Responses) < 2 {
				t.Errorf("%s: no success response is documented", name)
			}
		}
	}
}

// CheckAsks fails t unless every non-public raw route returns 403 when the authorizer denies everything.
// build must return a server with all routes and with deny as Deps.Auth. The services need not work,
// because they must not be reached.
//
// public must list exactly the public routes. inside must map each raw route that checks permissions in
// its handler to a request body that names a resource.
func CheckAsks(t testing.TB, build func(deny *authtest.Recorder) *httpapi.Server, inside map[string]string, public ...string) {
	t.Helper()
	deny := authtest.DenyAll()
	s := build(deny)

	for _, r := range s.Routes() {
		name := r.Method + " " + r.Path
		if r.Public != slices.Contains(public, name) {
			t.Errorf("%s: public is %v; the list of public routes says otherwise", name, r.Public)
		}
		if r.Public || r.Operation != "" { // operations have a test of their own
			continue
		}

		body, given := inside[name]
		if given != r.Inside {
			t.Errorf("%s: inside is %v; the list of such routes says otherwise", name, r.Inside)
		}
		if !given {
			body = "{}"
		}

		deny.Take()
		path := paramPattern.ReplaceAllString(r.Path, "1")
		rec := do(s, httptest.NewRequest(r.Method, path, strings.NewReader(body)))
		checks := deny.Take()
		if rec.Code != http.StatusForbidden || (!r.OwnErrors && rec.Header().Get("Content-Type") != httpapi.ProblemType) {
			t.Errorf("%s under an authorizer that denies everything: %d %s, want a 403 problem", name, rec.Code, rec.Body)
		}
		if len(checks) == 0 {
			t.Errorf("%s did not call the authorizer", name)
			continue
		}
		for _, a := range checks {
			if a.Resource.Service == "" || a.Resource.Kind == "" || a.Principal.Door != "http" {
				t.Errorf("%s authorized %q for %+v; the service, kind and listener must be set", name, a.Resource, a.Principal)
			}
		}
	}
}

// CheckAnswer fails t unless the status, content type and JSON body of a response match the OpenAPI document.
func CheckAnswer(t testing.TB, s *httpapi.Server, method, path string, status int, contentType string, body []byte) {
	t.Helper()
	path, _, _ = strings.Cut(path, "?")
	contentType, _, _ = strings.Cut(contentType, ";")
	index := slices.IndexFunc(s.Routes(), func(r httpapi.Route) bool { return r.Method == method && matches(r.GinPath, path) })
	if index < 0 {
		t.Errorf("%s %s: no such route", method, path)
		return
	}

	r, doc := s.Routes()[index], s.API()
	item := doc.Paths[r.Path]
	op := map[string]*huma.Operation{"GET": item.Get, "PUT": item.Put, "POST": item.Post, "PATCH": item.Patch, "DELETE": item.Delete}[method]
	resp := op.Responses[strconv.Itoa(status)]
	if resp == nil && status >= http.StatusBadRequest {
		resp = op.Responses["default"]
	}
	if resp == nil || resp.Content[contentType] == nil || resp.Content[contentType].Schema == nil {
		t.Errorf("%s %s: the document has no schema for status %d and type %s", method, r.Path, status, contentType)
		return
	}

	var value any
	if err := json.Unmarshal(body, &value); err != nil {
		t.Errorf("%s %s: %v", method, path, err)
		return
	}
	var res huma.ValidateResult
	huma.Validate(doc.Components.Schemas, resp.Content[contentType].Schema, huma.NewPathBuffer(nil, 0), huma.ModeReadFromServer, value, &res)
	for _, err := range res.Errors {
		if d, ok := errors.AsType[*huma.ErrorDetail](err); ok && d.Value == "" && strings.Contains(d.Message, "base64") {
			continue // huma rejects "", which is valid base64
		}
		t.Errorf("%s %s: the response does not match the document: %v in %s", method, path, err, body)
	}
}

// matches reports whether path matches a gin path pattern.
func matches(pattern, path string) bool {
	want, have := strings.Split(pattern, "/"), strings.Split(path, "/")
	for i, seg := range want {
		switch {
		case strings.HasPrefix(seg, "*"):
			return len(have) > i
		case i >= len(have) || (!strings.HasPrefix(seg, ":") && seg != have[i]):
			return false
		}
	}
	return len(want) == len(have)
}

func do(s *httpapi.Server, r *http.Request) *httptest.ResponseRecorder {
	rec := httptest.NewRecorder()
	s.Handler().ServeHTTP(rec, r)
	return rec
}
