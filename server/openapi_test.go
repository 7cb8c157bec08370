package server_test

import (
	"encoding/json"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/httpapi"
	"nekoq/services/operation"
)

func serveRequest(t *testing.T, a *server.App, method, path, body string, header ...string) *httptest.ResponseRecorder {
	req := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	rec := httptest.NewRecorder()
	a.Handler().ServeHTTP(rec, req)
	return rec
}

func TestOpenAPIDeclaresAuthentication(t *testing.T) {
	a := inProcess(t, nil)
	enableAuth(t, a)
	var session struct{ Token string }
	require.NoError(t, json.NewDecoder(serveRequest(t, a, "POST", "/v1/auth/login", `{"user":"root","password":"secret"}`).Body).Decode(&session))

	type requirements []map[string][]string
	var doc struct {
		Security   requirements
		Tags       []struct{ Name string }
		Components struct {
			SecuritySchemes map[string]struct{ Scheme, In, Name string }
		}
		Paths map[string]map[string]struct {
			Tags     []string
			Security requirements
		}
	}
	require.NoError(t, json.NewDecoder(serveRequest(t, a, "GET", "/openapi.json", "").Body).Decode(&doc))
	require.Equal(t, map[string][]string{"bearer": {}}, doc.Security[0])
	require.Len(t, doc.Security, len(doc.Components.SecuritySchemes))

	t.Run("the declared credentials work", func(t *testing.T) {
		const path = "/v1/warehouse/status"
		schemes := doc.Components.SecuritySchemes
		for _, rec := range []*httptest.ResponseRecorder{
			serveRequest(t, a, "GET", path, "", "Authorization", "Bearer "+session.Token),
			serveRequest(t, a, "GET", path, "", "Authorization", basic("root", "secret")),
			serveRequest(t, a, "GET", path, "", schemes["tokenHeader"].Name, session.Token),
			serveRequest(t, a, "GET", path, "", "Cookie", schemes["sessionCookie"].Name+"="+session.Token),
			serveRequest(t, a, "GET", path+"?"+schemes["tokenQuery"].Name+"="+session.Token, ""),
		} {
			assert.Equal(t, 200, rec.Code, rec.Body)
		}
	})

	t.Run("only open operations are exempt", func(t *testing.T) {
		parameter := regexp.MustCompile(`\{\w+\}`)
		ownAccount := map[operation.Route]bool{} // the service rejects these itself: see TestDocumentedPermissions
		for _, o := range a.Operations() {
			for _, route := range o.Routes {
				ownAccount[route] = o.Credentials == operation.CredentialsRequired
			}
		}

		for path, item := range doc.Paths {
			for method, op := range item {
				assert.Contains(t, doc.Tags, struct{ Name string }{op.Tags[0]})

				// An invalid query keeps the request from having an effect; a body makes the listener authenticate first.
				rec := serveRequest(t, a, strings.ToUpper(method), parameter.ReplaceAllString(path, "1")+"?unknown=1", "{}")
				protected := rec.Code == 401 || ownAccount[operation.Route{Method: strings.ToUpper(method), Path: path}]
				assert.Equal(t, protected, op.Security == nil, "%s %s: %d %s", method, path, rec.Code, rec.Body)
			}
		}
		assert.Equal(t, requirements{}, doc.Paths["/v1/auth/login"]["post"].Security)
		assert.Equal(t, append(doc.Security, map[string][]string{}), doc.Paths["/v1/auth"]["get"].Security)
	})
}

func notFoundDetail(t *testing.T, a *server.App, path string) string {
	rec := serveRequest(t, a, "GET", path, "")
	require.Equal(t, 404, rec.Code, path)
	var p httpapi.Problem
	require.NoError(t, json.NewDecoder(rec.Body).Decode(&p))
	return p.Detail
}

func TestNotFoundNamesTheRightPath(t *testing.T) {
	a := inProcess(t, nil)
	for path, want := range map[string]string{
		"/v1/kv":                  "use /v1/warehouse/kv; Consul clients must use the Consul listener",
		"/v1/kv/shop/price":       "use /v1/warehouse/kv/shop/price;",
		"/api/v1/keys/a":          "use /v1/warehouse/kv/a;",
		"/v1/warehouse/keys/a":    "use /v1/warehouse/kv/a;",
		"/v1/warehuose/kv/a":      "use /v1/warehouse/kv/a;",
		"/V1/KV/A":                "use /v1/warehouse/kv/A;",
		"/v1/jobs/":               "use /v1/scheduling/jobs;",
		"/v1/job/report":          "use /v1/scheduling/jobs/report;",
		"/v1/config":              "use a path under /v1/warehouse/config, such as /v1/warehouse/config/",
		"/v1/config/effective/a":  "use /v1/warehouse/config/effective/a;",
		"/v1/ids":                 "use /v1/numgen/generators;",
		"/v1/services":            "use /v1/naming/services;",
		"/v1/qeues/orders":        "use /v1/mq/queues/orders;",
		"/v1/mq/topic":            "use /v1/mq/topics;",
		"/v1/mq":                  "use a path under /v1/mq, such as /v1/mq/",
		"/v1/areas":               "use /v1/warehouse/areas;",
		"/v1/locks/a":             "use /v1/warehouse/locks/a;",
		"/v1/users":               "use /v1/auth/users;",
		"/health":                 "use /healthz;",
		"/v1/agent/self":          "not found; Consul clients",
		"/v3/kv/range":            "not found; etcd clients",
		"/v1/something/unrelated": "not found; see /docs",
		"/v1":                     "not found; see /docs",
	} {
		assert.Contains(t, notFoundDetail(t, a, path), want)
	}
}

func TestNotFoundNamesADisabledService(t *testing.T) {
	a := startInProcess(t, server.Deps{}, func(cfg *configs.Config) { cfg.Services.Scheduling = false })
	detail := notFoundDetail(t, a, "/v1/jobs")
	require.Contains(t, detail, "use /v1/scheduling/jobs, but service scheduling is disabled")
}
