package server_test

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	naming "nekoq/naming/api"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
)

// creations has a create-only request for each operation with the parameter new. Later ones use what earlier ones create.
var creations = []struct{ operation, request, body string }{
	{"auth.role_set", "PUT /v1/auth/roles/a?new=true", `{"rules":["allow read key/a/*"]}`},
	{"auth.user_set", "PUT /v1/auth/users/a?new=true", `{"roles":["a"]}`},
	{"auth.group_set", "PUT /v1/auth/groups/a?new=true", `{"roles":["a"]}`},
	{"auth.account_set", "PUT /v1/auth/services/a?new=true", `{"roles":["a"]}`},
	{"warehouse.quota_set", "PUT /v1/warehouse/quotas?new=true", `{"prefix":"a/","max_keys":9}`},
	{"config.group_put", "PUT /v1/warehouse/config/groups/a?new=true", `{"description":"x"}`},
	{"config.scope_put", "PUT /v1/warehouse/config/scopes/a?new=true", `{"area":"default","rule":{"percent":5}}`},
	{"naming.service_set", "PUT /v1/naming/services/Web?new=true", `{"owner":"me"}`},
	{
		"naming.register", "POST /v1/naming/instances",
		`{"new":true,"instances":[{"service":"Web","id":"i","addresses":["192.0.2.1"],"port":80,"persistent":true}]}`,
	},
	{"naming.edit", "PUT /v1/naming/services/Web/instances/i/edit?new=true", `{"weight":0}`},
	{"mq.group_set", "PUT /v1/mq/queues/work/groups/a?new=true", `{}`},
	{"mq.webhook_set", "PUT /v1/mq/queues/work/webhook?new=true", `{"url":"http://127.0.0.1:1/","group":"a","disabled":true}`},
	{"scheduling.calendar_set", "PUT /v1/scheduling/calendars/a?new=true", `{"days":["12-25"]}`},
	{"scheduling.limit_set", "PUT /v1/scheduling/limits/a?new=true", `{"most":2}`},
	{"scheduling.alarm_set", "PUT /v1/scheduling/alarms/a?new=true", `{"topic":"alerts"}`},
	{"apps.apply", "PUT /v1/hosts/apps/a?new=true", `{"command":["/bin/true"]}`},
	{"traces.sampling_set", "PUT /v1/traces/sampling?new=true", `{"service":"a","rate":0.5}`},
	{"alerts.rule_set", "PUT /v1/alerts/rules/a?new=true", `{"on":"host_offline","topic":"alerts"}`},
	{"alerts.silence_set", "PUT /v1/alerts/silences/a?new=true", `{"rule":"a","for":"1h"}`},
}

// needsNoNew lists the operations that look as if they could replace something, by the reason why they need no parameter new.
var needsNoNew = map[string][]string{
	"its condition is a revision, and 0 means absent": {"warehouse.put"},
	"it fails if the name has another definition":     {"areas.create", "numgen.create", "auth.account_register", "mq.restore_queue"},
	"it only adds what is missing":                    {"mq.restore_binding", "mq.restore_messages"},
	"the server chooses the ID": {
		"auth.token_create", "auth.key_create", "auth.certificate_create", "hosts.invite_create", "scheduling.worker_register",
	},
	"it changes a value that always exists":           {"warehouse.limit_set", "system.maintenance", "hosts.host_maintenance", "numgen.set"},
	"it never takes a claim from its holder":          {"warehouse.lock_acquire", "warehouse.election_acquire"},
	"the name is the hash of the content":             {"packages.upload"},
	"it resumes the one migration from a system":      {"migration.begin"},
	"its purpose is to make definitions match a file": {"scheduling.apply", "system.apply"},
}

func TestEveryOperationThatReplacesHasACreateOnlyForm(t *testing.T) {
	var exempt, sampled []string
	for _, names := range needsNoNew {
		exempt = append(exempt, names...)
	}
	for _, c := range creations {
		sampled = append(sampled, c.operation)
	}
	byName := regexp.MustCompile(`[._](set|put|apply|create|register|define|add)$`)
	bySummary := regexp.MustCompile(`^(Create|Define|Set|Save|Put|Add|Register|Replace)\b`)

	for _, o := range startInProcess(t, server.Deps{}).Operations() {
		_, hasNew := o.Request.FieldByName("New")
		_, hasRevision := o.Request.FieldByName("IfRevision")
		isPut := slices.ContainsFunc(o.Routes, func(r operation.Route) bool { return r.Method == http.MethodPut })

		switch {
		case o.Effect < operation.Write || (!isPut && !byName.MatchString(o.Name) && !bySummary.MatchString(o.Summary)):
		case hasNew:
			assert.Contains(t, sampled, o.Name, "add a request to creations")
			assert.False(t, o.Joins, "%s: replica.CreateOnly cannot be a step of a transaction", o.Name)
		case !hasRevision:
			assert.Contains(t, exempt, o.Name, "give it the parameter new with replica.CreateOnly, or add it to needsNoNew")
		}
	}
}

func TestNewNeverReplaces(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		send := func(request, body string) (int, string) {
			method, path, _ := strings.Cut(request, " ")
			rec := serveBody(a, method, path, strings.NewReader(body))
			return rec.Code, rec.Body.String()
		}
		succeeds := func(request, body string) {
			status, text := send(request, body)
			assert.Less(t, status, 300, "%s: %s", request, text)
			assert.NotContains(t, text, `"new"`, request)
		}
		succeeds("PUT /v1/mq/queues/work", `{}`)
		succeeds("PUT /v1/mq/topics/alerts", `{}`)

		for _, c := range creations {
			succeeds(c.request, c.body)

			status, text := send(c.request, c.body)
			assert.Equal(t, http.StatusConflict, status, "%s: %s", c.request, text)
			assert.Contains(t, text, `"already_exists"`, c.request)

			succeeds(strings.TrimSuffix(c.request, "?new=true"), strings.Replace(c.body, `"new":true,`, "", 1))
		}

		bodies := map[string]string{"/v1/auth/roles/a": `{"rules":[]}`, "/v1/pipelines/a": `{"source":{"queue":"work"},"sink":{"topic":"alerts"}}`}
		for path, want := range map[string]int{"/v1/auth/roles/a": http.StatusConflict, "/v1/pipelines/a": http.StatusBadRequest} {
			r, rec := httptest.NewRequest("PUT", path, strings.NewReader(bodies[path])), httptest.NewRecorder()
			r.Header.Set("If-None-Match", "*")
			a.Handler().ServeHTTP(rec, r)
			assert.Equal(t, want, rec.Code, rec.Body.String())
		}

		// The name of an expired silence is free.
		succeeds("PUT /v1/alerts/silences/short?new=true", `{"rule":"a","for":"1m"}`)
		time.Sleep(61 * time.Second)
		succeeds("PUT /v1/alerts/silences/short?new=true", `{"rule":"a","for":"1m"}`)
	})
}

func TestNewInstanceDoesNotHideAnEphemeralOne(t *testing.T) {
	c := dial(t, inProcess(t, nil), "")
	instance := func(persistent, isNew bool) *naming.RegisterRequest {
		spec := naming.InstanceSpec{ID: "i", Addresses: []string{"192.0.2.1"}, Port: 80, Persistent: persistent}
		return &naming.RegisterRequest{New: isNew, Instances: []naming.Registration{{Service: "web", InstanceSpec: spec}}}
	}

	rejectedWith(t, errs.InvalidArgument, c, &naming.Register, instance(false, true))
	require.Len(t, call(t, c, &naming.Register, instance(false, false)).Instances, 1)
	rejectedWith(t, errs.AlreadyExists, c, &naming.Register, instance(true, true))
}
