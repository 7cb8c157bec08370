package server_test

import (
	"maps"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/server"
	"nekoq/services/testkit/wait"
)

// pollSetup gives every long poll something to return. The response fields after "=>" become $variables.
var pollSetup = []string{
	`PUT /v1/warehouse/kv/first 1`,
	`PUT /v1/warehouse/kv/dir/news 1`,
	`PUT /v1/warehouse/locks/l {"holder": "news", "ttl": "1h"}`,
	`PUT /v1/warehouse/elections/e {"holder": "news", "ttl": "1h"}`,
	`POST /v1/warehouse/areas {"name": "news"}`,
	`POST /v1/warehouse/config/items/default/g/k/publish {"content": "news"}`,
	`POST /v1/naming/instances {"instances": [{"service": "news", "addresses": ["127.0.0.1"], "port": 80, "persistent": true}]}`,
	`PUT /v1/hosts/apps/a {"command": ["/bin/news"]}`,

	`PUT /v1/mq/topics/t {}`,
	`PUT /v1/mq/queues/q {}`,
	`POST /v1/mq/bindings {"topic": "t", "queue": "q"}`,
	`POST /v1/mq/topics/t/messages {"messages": [` + strings.Repeat(`{"text": "news"}, `, 9) + `{"text": "news"}]}`,
	`PUT /v1/mq/topics/log {"kind": "log"}`,
	`POST /v1/mq/topics/log/messages {"messages": [{"text": "news"}]}`,

	`PUT /v1/scheduling/jobs/old {"target": {"worker": {"queue": "idle"}}}`,
	`POST /v1/scheduling/jobs/old/run {} => run`,
	`POST /v1/scheduling/runs/$run/kill {}`,

	`PUT /v1/scheduling/jobs/news {"target": {"worker": {"queue": "q"}}}`,
	`POST /v1/scheduling/workers {"queues": ["q"]} => worker`,
	`POST /v1/scheduling/jobs/news/run {}`,
	`POST /v1/scheduling/workers/$worker/poll?wait=$wait {} => run token`,
	`POST /v1/scheduling/workers/$worker/poll {"report_only": true, "log": [{"run": "$run", "token": $token, "text": "news"}]}`,

	`GET /v1/logs => cursor`,
	`POST /v1/logs {"resourceLogs": [{"scopeLogs": [{"logRecords": [{"body": {"stringValue": "news"}}]}]}]}`,
}

// longPolls has a request for each operation, and a text that only a response with news contains.
var longPolls = map[string]struct{ request, want string }{
	"apps.watch":                 {"GET /v1/hosts/apps/a/status?wait=$wait", "news"},
	"areas.watch":                {"GET /v1/warehouse/areas?revision=0&wait=$wait", "news"},
	"config.listen":              {"GET /v1/warehouse/config/effective/g?wait=$wait", "news"},
	"logs.find":                  {"GET /v1/logs?after=$cursor&wait=$wait", "news"},
	"mq.log_read":                {"GET /v1/mq/topics/log/log?from=1&wait=$wait", "news"},
	"mq.next":                    {"POST /v1/mq/queues/q/next?wait=$wait", "news"},
	"mq.subscribe":               {"GET /v1/mq/queues/q/subscription?prefetch=1&wait=$wait", "news"},
	"mq.take":                    {`POST /v1/mq/queues/q/take {"wait": "$wait"}`, "news"},
	"naming.list_watch":          {"GET /v1/naming/services?wait=$wait", "news"},
	"naming.watch":               {"GET /v1/naming/services/news/instances?wait=$wait", "127.0.0.1"},
	"scheduling.log_follow":      {"GET /v1/scheduling/runs/$run/log?wait=$wait", "news"},
	"scheduling.run_get":         {"GET /v1/scheduling/runs/1-1?wait=$wait", "killed"},
	"scheduling.worker_poll":     {"POST /v1/scheduling/workers/$worker/poll?wait=$wait {}", "news"},
	"system.log_follow":          {"GET /v1/system/log?wait=$wait", `"level"`},
	"system.watch":               {"GET /v1/watch?of=keys:dir/&revision=1&wait=$wait", "news"},
	"warehouse.election_acquire": {`PUT /v1/warehouse/elections/$wait {"holder": "me", "wait": "$wait"}`, `"held":true`},
	"warehouse.election_watch":   {"GET /v1/warehouse/elections/e?wait=$wait", "news"},
	"warehouse.folder_watch":     {"GET /v1/warehouse/folders/dir/?revision=1&wait=$wait", "news"},
	"warehouse.key_watch":        {"GET /v1/warehouse/kv/dir/news?revision=1&wait=$wait", `"changed":true`},
	"warehouse.lock_acquire":     {`PUT /v1/warehouse/locks/$wait {"holder": "me", "wait": "$wait"}`, `"held":true`},
	"warehouse.lock_watch":       {"GET /v1/warehouse/locks/l?wait=$wait", "news"},
	"warehouse.watch":            {"GET /v1/warehouse/watch?prefix=dir/&revision=1&wait=$wait", "news"},
}

// withoutLongPoll lists the other REST operations that stream or wait, by the reason.
var withoutLongPoll = map[string][]string{
	"it is a download":                        {"audit.export", "backup.take", "config.export", "packages.download"},
	"it waits for a reply to its own request": {"mq.ask", "mq.call"},
	"the server chooses the wait":             {"auth.device_session"},
	"its first news takes six seconds":        {"mq.prepared_watch"},
	"a command needs an agent":                {"hosts.command_follow"},
}

// This test uses the real clock, on which a nanosecond is over before any read begins.
func TestEveryLongPollReadsHoweverShortItsWait(t *testing.T) {
	node := startInProcess(t, server.Deps{}, withNATS)

	listed := slices.Collect(maps.Keys(longPolls))
	for _, names := range withoutLongPoll {
		listed = append(listed, names...)
	}
	require.ElementsMatch(t, waitingOperations(node), listed, "an operation that waits uses internal/longpoll, and has a row in longPolls")

	longWait := min(wait.Timeout, time.Minute).String()
	values := map[string]string{"wait": longWait}
	for _, step := range pollSetup {
		request, fields, _ := strings.Cut(step, " => ")
		response := sendExpanded(t, node, request, values)
		for name := range strings.FieldsSeq(fields) {
			values[name] = firstField(t, response, name)
		}
	}

	for name, poll := range longPolls {
		t.Run(name, func(t *testing.T) {
			timed := sumOf(t, node, httpLatencies)
			for _, limit := range []string{longWait, "1ns"} { // the first shows that the news is there
				values["wait"] = limit
				require.Contains(t, sendExpanded(t, node, poll.request, values), poll.want, "wait=%s", limit)
			}
			require.Equal(t, timed, sumOf(t, node, httpLatencies), "waiting is not latency")
		})
	}
}

// The method Waits also keeps a request out of the latency metrics.
func TestEveryWaitExtendsTheRequestTimeout(t *testing.T) {
	for _, o := range startInProcess(t, server.Deps{}, withNATS).Operations() {
		if _, waits := o.Request.FieldByName("Wait"); waits && !o.Streams {
			assert.Implements(t, (*interface{ Waits() time.Duration })(nil), o.NewRequest(), o.Name)
		}
	}
}

// waitingOperations returns the names of the REST operations that stream or wait.
func waitingOperations(node *server.App) (names []string) {
	for _, o := range node.Operations() {
		_, hasField := o.Request.FieldByName("Wait")
		_, hasMethod := o.NewRequest().(interface{ Waits() time.Duration })
		if len(o.Routes) > 0 && (o.Streams || hasField || hasMethod) {
			names = append(names, o.Name)
		}
	}
	return names
}

// sendExpanded sends "METHOD PATH BODY" with each $name replaced, and returns the successful response.
func sendExpanded(t *testing.T, node *server.App, request string, values map[string]string) string {
	t.Helper()
	method, rest, _ := strings.Cut(os.Expand(request, func(name string) string { return values[name] }), " ")
	path, body, _ := strings.Cut(rest, " ")
	r := httptest.NewRequestWithContext(t.Context(), method, "http://localhost"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")

	response := httptest.NewRecorder()
	node.Handler().ServeHTTP(response, r)
	require.Less(t, response.Code, 300, "%s: %s", request, response.Body)
	return response.Body.String()
}

// firstField returns the first string or number with the given name, at any depth of a JSON response.
func firstField(t *testing.T, response, name string) string {
	t.Helper()
	match := regexp.MustCompile(`"` + name + `":"?([^",{}]+)`).FindStringSubmatch(response)
	require.NotNil(t, match, "no field %s in %s", name, response)
	return match[1]
}
