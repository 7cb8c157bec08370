package server_test

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	jobs "nekoq/scheduling/api"
	"nekoq/server"
	"nekoq/services/owner"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/test/nodes"
)

// storedWork is one way to store something that acts later. Requests are "METHOD PATH BODY".
type storedWork struct {
	operation, subject string
	setup              []string // requests before authentication is enabled
	apply, show        string
	needs              []string // permissions that the owner must keep
	// provoke makes the work act, which adds to ownerSite.effects. It is nil for work that needs an agent.
	provoke func(*ownerSite)
}

const (
	jobPath     = "/v1/scheduling/jobs/work"
	hookTarget  = `"target": {"http": {"url": "$HOOK"}}`
	setHTTPJob  = "PUT " + jobPath + " {" + hookTarget + "}"
	setWebhook  = `PUT /v1/mq/queues/in/webhook {"url": "$HOOK"}`
	forwardsOut = `PUT /v1/mq/queues/out/webhook {"url": "$HOOK"}`
)

func jobWork(operation, apply string, provoke func(*ownerSite), needs ...string) storedWork {
	return storedWork{
		operation: operation, subject: "job default/work", setup: []string{forwardsOut, setHTTPJob}, apply: apply, show: jobPath,
		needs: append(needs, "write job/default/work"), provoke: provoke,
	}
}

var storedWorks = []storedWork{
	jobWork("scheduling.job_set", setHTTPJob, (*ownerSite).runJob),
	jobWork("scheduling.job_set", "PUT "+jobPath+` {"target": {"message": {"topic": "out"}}}`, (*ownerSite).runJob, "write topic/out"),
	jobWork("scheduling.job_set", "PUT "+jobPath+` {"target": {"worker": {"queue": "q"}}}`, (*ownerSite).runJobOnWorker),
	jobWork("scheduling.job_set", "PUT "+jobPath+` {"target": {"hosts": {"all": true, "command": "df"}}}`, nil, "write command/df", "write host/*"),
	jobWork("scheduling.apply", `POST /v1/scheduling/apply {"jobs": [{"name": "work", `+hookTarget+`}]}`, (*ownerSite).runJob),
	jobWork("scheduling.rollback", "POST "+jobPath+`/rollback {"version": 1}`, (*ownerSite).runJob),
	jobWork("system.apply", `POST /v1/apply {"jobs": [{"name": "work", `+hookTarget+`}]}`, (*ownerSite).runJob),
	jobWork("system.txn", `POST /v1/txn {"steps": [{"do": "scheduling.job_set", "with": {"job": "work", `+hookTarget+`}}]}`, (*ownerSite).runJob),
	{
		operation: "system.apply", subject: "webhook in", apply: `POST /v1/apply {"webhooks": [{"queue": "in", "url": "$HOOK"}]}`,
		show: "/v1/mq/webhooks", provoke: (*ownerSite).publish,
	},
	{
		operation: "scheduling.alarm_set", subject: "job alert work", setup: []string{forwardsOut},
		apply: `PUT /v1/scheduling/alarms/work {"topic": "out"}`, show: "/v1/scheduling/alarms",
		needs: []string{"admin system/scheduling/alarm/work", "read job/*", "write topic/out"}, provoke: (*ownerSite).failJob,
	},
	{
		operation: "mq.webhook_set", subject: "webhook in", apply: setWebhook, show: "/v1/mq/webhooks",
		needs: []string{"read queue/in", "admin queue/in"}, provoke: (*ownerSite).publish,
	},
	{
		operation: "pipelines.apply", subject: "pipeline work", setup: []string{forwardsOut},
		apply: `PUT /v1/pipelines/work {"source": {"queue": "in"}, "sink": {"topic": "out"}, "on_error": {"topic": "bad"}}`, show: "/v1/pipelines/work",
		needs: []string{"write pipeline/work", "read queue/in", "write topic/out", "write topic/bad"}, provoke: (*ownerSite).publish,
	},
	{
		operation: "pipelines.apply", subject: "pipeline work",
		setup: []string{`POST /v1/warehouse/config/items/default/shop/url/publish {"content": "$HOOK", "secret": true}`},
		apply: `PUT /v1/pipelines/work {"source": {"topic": "in"}, "sink": {"http": {"url": {"secret": "default/shop/url"}}}}`, show: "/v1/pipelines/work",
		needs: []string{"read topic/in", "read config/default/shop/url", "read secret/default/shop/url"}, provoke: (*ownerSite).publish,
	},
	{
		operation: "alerts.rule_set", subject: "alert work", setup: []string{forwardsOut},
		apply: `PUT /v1/alerts/rules/work {"on": "backlog", "target": "in", "topic": "out"}`, show: "/v1/alerts/rules/work",
		needs: []string{"write alert/work", "read queue/in", "write topic/out"}, provoke: (*ownerSite).fillAndPurge,
	},
	{
		operation: "apps.apply", subject: "app default/work", show: "/v1/hosts/apps/work",
		apply: `PUT /v1/hosts/apps/work {"command": ["/bin/work"], "service": {}, "uses": ["orders"]}`,
		needs: []string{"write app/default/work", "write telemetry/work", "write service/default/work", "read service/default/orders"},
	},
}

func TestStoredWorkNeverExceedsItsOwner(t *testing.T) {
	for _, work := range storedWorks {
		virtual.Run(t, work.operation, func(t *testing.T) {
			s := newOwnerSite(t, append(slices.Clone(work.setup), work.apply)...)
			s.expect(work, "", "") // it was stored without authentication

			s.do("ann", work.apply)
			s.expect(work, "ann", "")
			for _, permission := range work.needs {
				s.setRules("allow * *", "deny "+permission)
				s.expect(work, "ann", "may not "+permission)
			}
			s.setRules("allow * *")
			s.expect(work, "ann", "")

			var token struct{ ID, Token string }
			s.decode(`POST /v1/auth/tokens {"user": "ann"}`, &token)
			s.do(token.Token, work.apply)
			s.expect(work, "ann", "")
			s.do("root", "DELETE /v1/auth/tokens/"+token.ID)
			s.expect(work, "ann", "used a token that was revoked")

			s.do("root", "DELETE /v1/auth/users/ann")
			addUser(t, s.app, "ann", "secret", "team")
			s.expect(work, "ann", "was deleted")

			s.do("root", work.apply)
			s.expect(work, "root", "")
		})
	}
}

func TestBlockedWebhookKeepsItsMessages(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newOwnerSite(t)
		s.do("ann", setWebhook)
		s.settle()

		s.setRules("allow read key")
		for range 3 {
			s.publish()
		}
		time.Sleep(time.Minute)
		require.Zero(t, s.effects.Load())

		s.setRules("allow * *")
		s.settle()
		require.EqualValues(t, 3, s.effects.Load())
	})
}

func TestMovedAreaBlocksAJobAndItsTimesAreRecorded(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newOwnerSite(t, `POST /v1/warehouse/areas {"name": "team"}`, `POST /v1/warehouse/areas {"name": "shop", "parent": "team"}`)
		s.setRules("allow * job/team/*")
		s.do("ann", "PUT "+jobPath+`?area=shop {"schedule": {"every": "1s"}, `+hookTarget+"}")
		s.settle()
		require.NotContains(t, s.do("root", "GET /v1/system/attention"), owner.Code)

		s.do("root", `PATCH /v1/warehouse/areas/shop {"parent": "default"}`)
		s.settle()
		require.Contains(t, s.do("root", "GET /v1/system/attention"), "ann may not write job/shop/work")

		var list jobs.RunList
		s.decode("GET /v1/scheduling/runs?area=shop&job=work", &list)
		require.Contains(t, list.Runs[1].Reason, "ann may not write job/shop/work")
		require.Equal(t, jobs.Succeeded, list.Runs[len(list.Runs)-1].State)
		for i, earlier := range list.Runs[1:] {
			require.Equal(t, earlier.Due.Add(time.Second), list.Runs[i].Due)
		}
	})
}

func TestTakingOverAJob(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const apply = `POST /v1/scheduling/apply {"jobs": [{"name": "work", ` + hookTarget + `}]}`
		s := newOwnerSite(t)
		s.do("ann", apply)
		s.do("root", `POST /v1/scheduling/pause {"job": "work", "paused": true}`)
		s.do("root", `POST /v1/scheduling/pause {"job": "work", "paused": false}`)
		require.Contains(t, s.do("root", "GET "+jobPath), `"owner":"ann"`)

		for _, writes := range []bool{true, false} {
			var applied jobs.Applied
			s.decode(apply, &applied)
			require.Equal(t, "unchanged", applied.Changes[0].Action)
			require.Equal(t, writes, applied.Changes[0].NewOwner == "root")
			require.EqualValues(t, 1, applied.Changes[0].Version)
			require.Equal(t, writes, applied.Revision != 0)
		}
		require.Contains(t, s.do("root", "GET /v1/audit"), "owner root")
	})
}

// Work that remains from a replaced definition does not get the permissions of the user who replaced it.
func TestReplacedWorkKeepsItsOwner(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newOwnerSite(t, `PUT /v1/scheduling/limits/all {"most": 0}`)
		s.do("ann", setHTTPJob)
		s.do("ann", `PUT /v1/alerts/rules/work {"on": "backlog", "target": "in", "url": "$HOOK"}`)
		s.runJob()
		s.publish()
		s.settle()
		require.EqualValues(t, 1, s.effects.Swap(0), "the alert fires, and the run waits")

		s.do("root", "DELETE /v1/auth/users/ann")
		s.do("root", "PUT "+jobPath+` {"target": {"message": {"topic": "out"}}}`)
		s.do("root", `PUT /v1/alerts/rules/work {"on": "backlog", "target": "in", "topic": "out"}`)
		s.do("root", "DELETE /v1/scheduling/limits/all")
		s.settle()
		require.Zero(t, s.effects.Load())
		require.Contains(t, s.do("root", "GET /v1/scheduling/runs?job=work"), "ann was deleted")
		require.Contains(t, s.do("root", "GET /metrics"), "nekoq_alert_notifications_pending 0\n")
	})
}

// ownerSite is a node in virtual time with the users root and ann, and the topics and queues "in" and "out".
type ownerSite struct {
	t       *testing.T
	app     *server.App
	hook    string       // replaces $HOOK in requests
	effects atomic.Int64 // requests to the hook, and runs that a worker received
}

func newOwnerSite(t *testing.T, setup ...string) *ownerSite {
	s := &ownerSite{t: t}
	s.hook = loopback.Server(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { s.effects.Add(1) })).URL
	s.app = nodes.Local(t, func(cfg *configs.Config) { cfg.Alerts.Interval = time.Second }).App

	for _, name := range []string{"in", "out"} {
		s.do("root", "PUT /v1/mq/topics/"+name+" {}")
		s.do("root", "PUT /v1/mq/queues/"+name+` {"max_deliveries": 1}`)
		s.do("root", `POST /v1/mq/bindings {"topic": "`+name+`", "queue": "`+name+`"}`)
	}
	for _, request := range setup {
		s.do("root", request)
	}

	s.setRules("allow * *")
	addUser(t, s.app, "ann", "secret", "team")
	enableAuth(t, s.app)
	return s
}

// do sends a request of a user or a token that must succeed, and returns the response.
func (s *ownerSite) do(user, request string) string {
	s.t.Helper()
	method, rest, _ := strings.Cut(strings.ReplaceAll(request, "$HOOK", s.hook), " ")
	path, body, _ := strings.Cut(rest, " ")
	r := httptest.NewRequestWithContext(s.t.Context(), method, path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	r.SetBasicAuth(user, "secret")
	if strings.HasPrefix(user, "nqt_") {
		r.SetBasicAuth("", user)
	}

	response := httptest.NewRecorder()
	s.app.Handler().ServeHTTP(response, r)
	require.Less(s.t, response.Code, 300, "%s: %s", request, response.Body)
	return response.Body.String()
}

func (s *ownerSite) decode(request string, response any) {
	s.t.Helper()
	require.NoError(s.t, json.Unmarshal([]byte(s.do("root", request)), response))
}

// setRules sets the rules of ann's role.
func (s *ownerSite) setRules(rules ...string) {
	s.do("root", `PUT /v1/auth/roles/team {"rules": ["`+strings.Join(rules, `", "`)+`"]}`)
}

// settle lets the node finish all that it can do.
func (s *ownerSite) settle() { time.Sleep(5 * time.Second) }

// expect checks the status, the notice and the effects of work. denial is "" if it must run.
func (s *ownerSite) expect(work storedWork, user, denial string) {
	s.t.Helper()
	s.settle()
	before := s.effects.Load()
	if work.provoke != nil {
		work.provoke(s)
		s.settle()
		require.Equal(s.t, denial == "", s.effects.Load() > before, "whether it acts while %q %s", user, cmp.Or(denial, "is permitted"))
	}

	shown, attention := s.do("root", "GET "+work.show), s.do("root", "GET /v1/system/attention")
	require.Equal(s.t, user != "", strings.Contains(shown, `"owner":"`+user), shown)
	if denial == "" {
		require.NotContains(s.t, shown, "its owner")
		require.NotContains(s.t, attention, owner.Code)
		return
	}
	require.Contains(s.t, shown, "its owner "+user+" "+denial)
	for _, text := range []string{owner.Code, strconv.Quote(work.subject), "its owner " + user + " " + denial} {
		require.Contains(s.t, attention, text)
	}
}

func (s *ownerSite) publish() { s.do("root", "POST /v1/mq/topics/in/publish {}") }

func (s *ownerSite) fillAndPurge() {
	s.publish()
	s.settle()
	s.do("root", "POST /v1/mq/queues/in/purge {}")
}

func (s *ownerSite) runJob() { s.do("root", "POST "+jobPath+"/run {}") }

func (s *ownerSite) failJob() {
	s.do("root", "PUT "+jobPath+` {"target": {"message": {"topic": "missing"}}}`)
	s.runJob()
	s.settle()
	s.do("root", "DELETE "+jobPath)
}

func (s *ownerSite) runJobOnWorker() {
	var worker jobs.Registered
	s.decode(`POST /v1/scheduling/workers {"queues": ["q"]}`, &worker)
	s.runJob()

	var polled jobs.Polled
	s.decode("POST /v1/scheduling/workers/"+worker.Worker+"/poll?wait=2s {}", &polled)
	for _, run := range polled.Runs {
		s.effects.Add(1)
		s.do("root", "POST /v1/scheduling/runs/"+run.Run+"/kill {}")
	}
	s.do("root", "DELETE /v1/scheduling/workers/"+worker.Worker)
}
