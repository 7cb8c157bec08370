package server_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/configs"
	mq "nekoq/mq/api"
	pipelines "nekoq/pipelines/api"
	"nekoq/server"
	"nekoq/server/consul"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// waitSetup gives every wait something to wait on. The response fields after "=>" become $variables.
var waitSetup = []string{
	`PUT /v1/warehouse/locks/l {"holder": "first", "ttl": "1h"}`,
	`PUT /v1/warehouse/elections/e {"holder": "first", "ttl": "1h"}`,
	`POST /v1/warehouse/config/items/default/g/k/publish {"content": "old"}`,
	`PUT /v1/hosts/apps/a {"command": ["/bin/a"]}`,
	`PUT /v1/mq/topics/t {}`,
	`PUT /v1/mq/queues/q {"max_deliveries": 1}`,
	`POST /v1/mq/bindings {"topic": "t", "queue": "q"}`,
	`PUT /v1/scheduling/jobs/idle {"target": {"worker": {"queue": "idle"}}}`,
	`POST /v1/scheduling/jobs/idle/run {} => run`,
	`PUT /v1/warehouse/kv/k 1 => revision`,
	`GET /v1/logs => cursor`,
	`PUT /v1/auth/roles/team {"rules": ["allow * *"]}`,
}

// blockedRequests has a request that blocks for each operation. One in JSON goes straight to a gate.
var blockedRequests = map[string]string{
	"apps.watch":                 "GET /v1/hosts/apps/a/status",
	"areas.watch":                "GET /v1/warehouse/areas",
	"config.listen":              "GET /v1/warehouse/config/effective/g",
	"logs.find":                  "GET /v1/logs?after=$cursor&wait=1m",
	"mq.next":                    "POST /v1/mq/queues/q/next?wait=1m",
	"mq.prepared_watch":          "GET /v1/mq/topics/t/prepared",
	"mq.subscribe":               "GET /v1/mq/queues/q/subscription",
	"mq.take":                    `POST /v1/mq/queues/q/take {"wait": "1m"}`,
	"naming.list_watch":          "GET /v1/naming/services",
	"naming.watch":               "GET /v1/naming/services/web/instances",
	"pipelines.poll":             `{"name": "r", "instance": "1", "protocol": 3}`,
	"scheduling.log_follow":      "GET /v1/scheduling/runs/$run/log",
	"scheduling.run_get":         "GET /v1/scheduling/runs/$run?wait=1m",
	"scheduling.worker_follow":   `{"worker": "$followed"}`,
	"scheduling.worker_poll":     "POST /v1/scheduling/workers/$q/poll?wait=20s {}",
	"system.log_follow":          "GET /v1/system/log",
	"system.watch":               "GET /v1/watch?of=keys:dir/",
	"warehouse.election_acquire": `PUT /v1/warehouse/elections/e {"holder": "second", "wait": "1m"}`,
	"warehouse.election_watch":   "GET /v1/warehouse/elections/e",
	"warehouse.folder_watch":     "GET /v1/warehouse/folders/dir/",
	"warehouse.key_watch":        "GET /v1/warehouse/kv/k?revision=$revision&wait=1m",
	"warehouse.lock_acquire":     `PUT /v1/warehouse/locks/l {"holder": "second", "wait": "1m", "stay": true}`,
	"warehouse.lock_watch":       "GET /v1/warehouse/locks/l",
	"warehouse.watch":            "GET /v1/warehouse/watch?prefix=dir/",
}

// blockedOnNATS continues blockedRequests with those that cannot run in virtual time.
var blockedOnNATS = map[string]string{
	"mq.ask":      `POST /v1/mq/queues/calls/ask {"timeout": "1m"}`,
	"mq.call":     `POST /v1/mq/topics/calls/call {"timeout": "1m"}`,
	"mq.log_read": "GET /v1/mq/topics/log/log?from=1&wait=1m",
}

// downloads are streams that wait only for their reader.
var downloads = []string{"audit.export", "backup.take", "config.export"}

// withoutBlockedRequest lists the other operations that stream or wait, by the reason. The gate treats them alike.
var withoutBlockedRequest = map[string][]string{
	"its caller has not logged in yet": {"auth.device_session"},
	"its caller is a host or a node":   {"hosts.agent_watch", "logs.node_find", "packages.agent_download", "packages.node_copy"},
	"it needs an agent or an import":   {"hosts.command_follow", "mq.jetstream_export", "packages.download"},
}

func TestEveryWaitHasABlockedRequest(t *testing.T) {
	listed := slices.Concat(downloads, slices.Collect(maps.Keys(blockedRequests)), slices.Collect(maps.Keys(blockedOnNATS)))
	for _, names := range withoutBlockedRequest {
		listed = append(listed, names...)
	}

	var declared []string
	for _, o := range startInProcess(t, server.Deps{}, withNATS).Operations() {
		if _, waits := o.NewRequest().(interface{ Waits() time.Duration }); waits || o.Streams {
			declared = append(declared, o.Name)
		}
	}
	require.ElementsMatch(t, declared, listed, "an operation that waits or streams has a row in blockedRequests")
}

// lossesOfAccess are the ways in which ann's credential comes about and ends. One without an end expires.
var lossesOfAccess = map[string]struct{ login, end string }{
	"role":          {annsToken, `PUT /v1/auth/roles/team {"rules": []}`},
	"user deleted":  {annsToken, "DELETE /v1/auth/users/ann"},
	"user disabled": {annsToken, `PUT /v1/auth/users/ann {"disabled": true}`},
	"token":         {annsToken, "DELETE /v1/auth/tokens/$login"},
	"token expired": {`POST /v1/auth/tokens {"user": "ann", "ttl": "10s"}`, ""},
	"session":       {`POST /v1/auth/login {"user": "ann", "password": "secret"}`, "DELETE /v1/auth/users/ann/sessions"},
	"key":           {"POST /v1/auth/services/app/keys {}", "DELETE /v1/auth/services/app/keys/$login"},
	"key expired":   {`POST /v1/auth/services/app/keys {"ttl": "10s"}`, ""},
}

const annsToken = `POST /v1/auth/tokens {"user": "ann"}`

func TestEveryWaitEndsWithItsAccess(t *testing.T) {
	for name, loss := range lossesOfAccess {
		virtual.Run(t, name, func(t *testing.T) {
			s := newWaitSite(t)
			caller, expiry := s.logIn(loss.login), time.Now().Add(10*time.Second)
			for _, queue := range []string{"q", "followed"} {
				s.values[queue] = firstField(t, s.send(caller, `POST /v1/scheduling/workers {"queues": ["`+queue+`"]}`), "worker")
			}

			results, opened := s.startAll(caller), s.openDownloads(caller)
			s.changeOtherRoles()
			for name, result := range results {
				if len(result) > 0 {
					t.Errorf("%s has ended although it is permitted: %s", name, <-result)
				}
			}

			if loss.end == "" {
				time.Sleep(time.Until(expiry))
			} else {
				s.send(s.root, loss.end)
			}
			s.send(s.root, `POST /v1/mq/topics/t/messages {"messages": [{"text": "payslip"}]}`)
			s.send(s.root, "PUT /v1/warehouse/kv/dir/payslip 1")
			s.send(s.root, `POST /v1/warehouse/config/items/default/g/k/publish {"content": "payslip"}`)
			time.Sleep(time.Second)

			for name, result := range results {
				if assert.NotEmpty(t, result, "%s still waits", name) {
					response := <-result
					assert.Regexp(t, "forbidden|unauthenticated", response, name)
					assert.NotContains(t, response, "payslip", name)
				}
			}
			for name, messages := range opened {
				_, err := messages.Next(t.Context())
				assert.Regexp(t, "forbidden|unauthenticated", outcome(nil, err), name)
			}

			require.Contains(t, s.send(s.root, "POST /v1/mq/queues/q/take {}"), "payslip", "its only delivery is unused")
			require.NotContains(t, s.send(s.root, "GET /v1/warehouse/locks/l"), "second")
			require.NotContains(t, s.send(s.root, "GET /v1/scheduling/workers"), "worker for q")
		})
	}
}

func TestWaitsOnNATSEndWithTheirAccess(t *testing.T) {
	s := newWaitSite(t, withNATS)
	s.send(s.root, `PUT /v1/mq/topics/log {"kind": "log"}`)
	s.send(s.root, `PUT /v1/mq/topics/calls {"level": "at_most_once"}`)
	s.send(s.root, "PUT /v1/mq/queues/calls {}")
	s.send(s.root, `POST /v1/mq/bindings {"topic": "calls", "queue": "calls"}`)

	conn, err := nats.Connect(s.app.NATSAddr().String(), nats.UserInfo("root", "secret"), nats.Timeout(wait.Timeout))
	require.NoError(t, err)
	defer conn.Close()
	js, err := conn.JetStream()
	require.NoError(t, err)

	for name, request := range blockedOnNATS {
		ann := s.logIn(annsToken)
		asked := s.start(s.root, `POST /v1/mq/queues/calls/take {"wait": "1m", "member": "`+name+`"}`)
		wait.For(t, "a consumer waits", func() bool {
			var list mq.ConsumerList // lists a consumer a moment before it can receive
			require.NoError(t, json.Unmarshal([]byte(s.send(s.root, "GET /v1/mq/queues/calls/consumers")), &list))
			return slices.ContainsFunc(list.Consumers, func(c mq.Consumer) bool { return c.Name == name && c.Waiting > 0 })
		})

		result := s.start(ann, request)
		if name == "mq.log_read" {
			wait.For(t, "the read has a consumer", func() bool {
				info, err := js.StreamInfo("log")
				return err == nil && info.State.Consumers > 0
			})
			s.send(s.root, `POST /v1/mq/topics/calls/messages {"messages": [{}]}`)
		}
		wait.Receive(t, "the request", asked) // and never replies
		s.send(s.root, lossesOfAccess["token"].end)
		require.Contains(t, wait.Receive(t, name, result), "unauthenticated", name)
	}
}

func TestChangesOfOtherRolesDoNotDisturbAWait(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newWaitSite(t)
		s.send(s.root, `PUT /v1/auth/roles/team {"rules": ["allow * queue", "allow * lock", "allow read telemetry/web"]}`)
		ann := s.logIn(annsToken)
		take, lock := s.start(ann, blockedRequests["mq.take"]), s.start(ann, `PUT /v1/warehouse/locks/l {"holder": "second", "wait": "1m"}`)
		logs := s.start(ann, blockedRequests["logs.find"])

		s.changeOtherRoles()
		s.send(s.root, `POST /v1/mq/topics/t/messages {"messages": [{"text": "payslip"}]}`)
		require.Contains(t, <-take, "payslip")

		time.Sleep(time.Minute)
		require.Len(t, logs, 1, "the wait has not started again")
		require.Contains(t, <-logs, `"filtered":true`)
		require.Contains(t, <-lock, `"holder":"first"`)
		require.NotContains(t, s.send(s.root, "GET /v1/warehouse/locks/l"), "second", "the claim was withdrawn")
	})
}

func TestConsulQueriesEndWithTheirAccess(t *testing.T) {
	for _, name := range []string{"role", "token"} {
		virtual.Run(t, name, func(t *testing.T) {
			s := newWaitSite(t, func(cfg *configs.Config) { cfg.Consul.Listen = loopback.Addr(t) })
			ann, handler := s.logIn(annsToken), server.Find[*consul.Door](s.app)

			results := map[string]chan string{}
			for _, path := range []string{"kv/k", "health/service/web", "catalog/services", "catalog/nodes", "health/state/any"} {
				query := func(params string) *httptest.ResponseRecorder {
					r, response := httptest.NewRequestWithContext(t.Context(), "GET", "/v1/"+path+params, nil), httptest.NewRecorder()
					r.Header.Set("Authorization", ann)
					handler.ServeHTTP(response, r)
					return response
				}
				index, result := query("").Header().Get("X-Consul-Index"), make(chan string, 1)
				results[path] = result
				go func() { result <- fmt.Sprint(query("?wait=1m&index=" + index).Code) }()
			}

			s.changeOtherRoles()
			for path, result := range results {
				require.Empty(t, result, path)
			}
			s.send(s.root, lossesOfAccess[name].end)
			time.Sleep(time.Second + time.Millisecond)
			for path, result := range results {
				require.Len(t, result, 1, path)
				require.Equal(t, "403", <-result, path)
			}
		})
	}
}

// waitSite is a node after waitSetup. The user ann and the service account app have the role team.
type waitSite struct {
	t      *testing.T
	app    *server.App
	root   string
	values map[string]string
}

func newWaitSite(t *testing.T, changes ...func(*configs.Config)) *waitSite {
	s := &waitSite{t: t, app: nodes.Local(t, changes...).App, root: basic("root", "secret"), values: map[string]string{}}
	enableAuth(t, s.app)
	for _, step := range waitSetup {
		request, field, wanted := strings.Cut(step, " => ")
		response := s.send(s.root, request)
		if wanted {
			s.values[field] = firstField(t, response, field)
		}
	}
	addUser(t, s.app, "ann", "secret", "team")
	s.send(s.root, `PUT /v1/auth/services/app {"roles": ["team"]}`)
	return s
}

// logIn returns the Authorization header for the credential that a request creates. $login becomes its ID.
func (s *waitSite) logIn(request string) string {
	var made struct{ ID, Token, Key, Secret string }
	require.NoError(s.t, json.Unmarshal([]byte(s.send(s.root, request)), &made))
	s.values["login"] = made.ID + made.Key
	if made.Secret != "" {
		return basic(made.Key, made.Secret)
	}
	return "Bearer " + made.Token
}

// changeOtherRoles changes the rules more often than a request is tried.
func (s *waitSite) changeOtherRoles() {
	for i := range 7 {
		time.Sleep(500 * time.Millisecond)
		s.send(s.root, fmt.Sprintf(`PUT /v1/auth/roles/other {"rules": ["allow read key/%d"]}`, i))
	}
	time.Sleep(500 * time.Millisecond)
}

func (s *waitSite) expand(request string) string {
	return os.Expand(request, func(name string) string { return s.values[name] })
}

func (s *waitSite) serve(caller, request, accept string) *httptest.ResponseRecorder {
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	r, response := httptest.NewRequestWithContext(s.t.Context(), method, path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header = map[string][]string{"Authorization": {caller}, "Content-Type": {"application/json"}, "Accept": {accept}}
	s.app.Handler().ServeHTTP(response, r)
	return response
}

// send returns the response to a request that must succeed.
func (s *waitSite) send(caller, request string) string {
	s.t.Helper()
	response := s.serve(caller, s.expand(request), "application/json")
	require.Less(s.t, response.Code, 300, "%s: %s", request, response.Body)
	return response.Body.String()
}

// start sends a request in the background. One without a wait asks for events.
func (s *waitSite) start(caller, request string) <-chan string {
	result, accept, request := make(chan string, 1), "application/json", s.expand(request)
	if strings.HasPrefix(request, "GET") && !strings.Contains(request, "wait=") {
		accept = "text/event-stream"
	}
	go func() { result <- s.serve(caller, request, accept).Body.String() }()
	return result
}

func (s *waitSite) startAll(caller string) map[string]<-chan string {
	results := map[string]<-chan string{}
	for _, op := range s.app.Operations() {
		if request := blockedRequests[op.Name]; strings.HasPrefix(request, "{") {
			results[op.Name] = s.startAtGate(caller, op, request)
		} else if request != "" {
			results[op.Name] = s.start(caller, request)
		}
	}
	return results
}

// startAtGate reads a stream or repeats a call until it fails.
func (s *waitSite) startAtGate(caller string, op *operation.Operation, request string) <-chan string {
	req, err := op.DecodeRequest([]byte(s.expand(request)))
	require.NoError(s.t, err)
	gate, ctx := s.gate(caller)
	next := func(ctx context.Context) (any, error) { return gate.Do(ctx, op, req) }
	if op.Streams {
		next = s.open(caller, op, req).Next
	}

	result := make(chan string, 1)
	go func() {
		for {
			response, err := next(ctx)
			if err != nil {
				result <- outcome(response, err)
				return
			}
			if assignment, ok := response.(*pipelines.Assignment); ok {
				req.(*pipelines.PollRequest).Version = assignment.Version
			}
		}
	}()
	return result
}

func (s *waitSite) openDownloads(caller string) map[string]operation.Messages {
	opened := map[string]operation.Messages{}
	for _, op := range s.app.Operations() {
		if slices.Contains(downloads, op.Name) {
			opened[op.Name] = s.open(caller, op, op.NewRequest())
		}
	}
	return opened
}

func (s *waitSite) open(caller string, op *operation.Operation, req any) operation.Messages {
	gate, ctx := s.gate(caller)
	messages, err := gate.Open(ctx, op, req)
	require.NoError(s.t, err, op.Name)
	s.t.Cleanup(messages.Close)
	return messages
}

func (s *waitSite) gate(caller string) (*operation.Gate, context.Context) {
	p, err := s.app.Access().Identify(s.t.Context(), caller, "127.0.0.1:1")
	require.NoError(s.t, err)
	p.Door = "native"
	return operation.NewGate(s.app.Access(), operation.Pages{}), auth.NewContext(s.t.Context(), p)
}

func outcome(response any, err error) string { return fmt.Sprint(response, errs.CodeOf(err), err) }
