package server_test

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	hosts "nekoq/hosts/api"
	jobs "nekoq/scheduling/api"
	"nekoq/server"
	alerts "nekoq/services/alerts/api"
	backups "nekoq/services/backup/api"
	"nekoq/services/replica"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	"nekoq/test/nodes"
)

// resumesAfterClockBack uses each service while the clock is ahead, and returns the check for after its correction.
var resumesAfterClockBack = map[string]func(s *clockSite) (check func()){
	"scheduling": (*clockSite).useJobs,
	"numgen":     (*clockSite).useIDs,
	"access":     (*clockSite).useCredentials,
	"alerts":     (*clockSite).useSilence,
	"hosts":      (*clockSite).useHosts,
	"backup":     (*clockSite).useBackups,
}

// needsNoClockBack says why the other services are not in resumesAfterClockBack.
var needsNoClockBack = map[string]string{
	"audit":       "its own tests cover the order and retention of entries",
	"mq":          "its own tests cover delays and expiry",
	"warehouse":   "leases count running time, and compaction has its own test",
	"config":      "the user names the time of a scheduled release",
	"naming":      "its timers use the monotonic clock; a hook restarts the retention of overrides",
	"pipelines":   "its timers use the monotonic clock, and a stored pause is bounded",
	"traces":      "it drops data in the order of arrival",
	"areas":       "its times are only displayed",
	"maintenance": "its times are only displayed",
	"migration":   "its times are only displayed",
	"site":        "its times are only displayed",
	"console":     "it stores no time",
	"manifest":    "it stores no time",
	"txn":         "it stores no time",
	"reseal":      "it stores no time",
	"portal":      "it stores no time",
}

func TestEveryServiceResumesWhenTheClockComesBack(t *testing.T) {
	covered := slices.AppendSeq(slices.Collect(maps.Keys(resumesAfterClockBack)), maps.Keys(needsNoClockBack))
	require.ElementsMatch(t, server.ServiceNames(), covered,
		"a service that waits for a stored time needs Registry.OnClockBack and an entry in resumesAfterClockBack")

	for name, correct := range map[string]func(*clockSite){
		"running": func(s *clockSite) { s.node.SetClock(0) },
		"restart": func(s *clockSite) {
			s.node.Stop()
			s.node.SetClock(0)
			s.node.Start()
		},
		"restore": func(s *clockSite) {
			c := dial(s.t, s.node.App, s.token)
			file := takeBackup(s.t, c)
			c.Close()
			s.node.Stop()
			s.node.SetClock(0)
			s.node.Config.Node.DataDir = s.t.TempDir()
			_, err := restoreBackup(s.t, file, s.node.Config.Node.DataDir)
			require.NoError(s.t, err)
			s.restored = true
			s.node.Start()
			s.do("POST /v1/system/cluster/resume", nil)
		},
	} {
		virtual.Run(t, name, func(t *testing.T) {
			s := newClockSite(t)
			var checks []func()
			for _, service := range slices.Sorted(maps.Keys(resumesAfterClockBack)) {
				checks = append(checks, resumesAfterClockBack[service](s))
			}

			correct(s)
			wait.For(t, "the replicated time is back", func() bool {
				v, _, err := s.node.App.Replica().View(t.Context(), replica.Stale)
				require.NoError(t, err)
				defer v.Release()
				return v.Time() <= time.Now().UnixNano()
			})
			for _, check := range checks {
				check()
			}
		})
	}
}

func TestATokenOutlastsAClockThatWasBehind(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := newClockSite(t)
		var made struct{ Token string }
		s.do(`POST /v1/auth/tokens {"user": "root", "ttl": "1h"}`, &made)

		for _, offset := range []time.Duration{0, 100 * 24 * time.Hour} {
			s.node.SetClock(offset)
			time.Sleep(5 * time.Second)
			require.Equal(t, 200, s.send(made.Token, "GET /v1/auth/users").Code, offset)
		}
		s.node.SetClock(100*24*time.Hour + time.Hour)
		require.Equal(t, 401, s.send(made.Token, "GET /v1/auth/users").Code)
	})
}

func TestInvitationsAndSilencesOutlastAWrongClock(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		s := newClockSite(t)
		s.do(`POST /v1/hosts/invites {"ttl": "1h", "addresses": ["127.0.0.1:1"]}`, nil)
		s.do(`PUT /v1/alerts/silences/quiet {"rule": "*", "for": "1h"}`, nil)
		ends := s.node.Deps.Clock.Now().Add(time.Hour)
		setOffset := func(offset time.Duration) ([]hosts.Invite, alerts.Silence) {
			s.node.SetClock(100*day + offset)
			time.Sleep(5 * time.Second)
			var lists struct {
				Invites  []hosts.Invite
				Silences []alerts.Silence
			}
			s.do("GET /v1/hosts/invites", &lists)
			s.do("GET /v1/alerts/silences", &lists)
			return lists.Invites, lists.Silences[0]
		}

		for _, offset := range []time.Duration{-50 * day, -10 * time.Minute, 50 * day} {
			_, silence := setOffset(offset)
			require.Equal(t, offset < 0, silence.State == alerts.SilenceActive, offset)

			invites, silence := setOffset(0)
			require.Len(t, invites, 1, offset)
			require.WithinDuration(t, ends, invites[0].Expires, time.Second, offset)
			require.WithinDuration(t, ends, silence.Ends, time.Second, offset)
			require.Equal(t, alerts.SilenceActive, silence.State, offset)
		}

		setOffset(-50 * day)
		invites, silence := setOffset(-49 * day)
		require.Empty(t, invites, "downtime after a right step back extends nothing")
		require.Equal(t, alerts.SilenceExpired, silence.State)
	})
}

// clockSite is a node whose clock jumped 100 days ahead after it had issued the first receipt of the day.
type clockSite struct {
	t        *testing.T
	node     *nodes.Node
	token    string // of root, without expiry
	receipt  string
	restored bool
}

func newClockSite(t *testing.T) *clockSite {
	s := &clockSite{t: t}
	cfg := nodes.Config(t)
	cfg.Backup.Dir = t.TempDir()
	s.node = nodes.New(t, cfg, server.Deps{Log: testLog{t}})
	s.node.UseWallClock()
	s.node.Start()

	var root struct{ Token string }
	addUser(t, s.node.App, "root", "secret", "root")
	s.do(`POST /v1/auth/tokens {"user": "root"}`, &root)
	s.do(`POST /v1/auth/enable {}`, nil)
	s.token = root.Token

	s.do(`PUT /v1/numgen/generators/receipts {"kind": "format", "options": {"template": "{yyyyMMdd}-{n:4}", "reset": "day"}}`, nil)
	s.receipt = s.nextID("receipts")
	s.node.SetClock(100 * 24 * time.Hour)
	return s
}

// send serves a request of the form "METHOD PATH BODY".
func (s *clockSite) send(token, request string) *httptest.ResponseRecorder {
	parts := strings.SplitN(request+" ", " ", 3)
	req, rec := httptest.NewRequest(parts[0], parts[1], strings.NewReader(strings.TrimSpace(parts[2]))), httptest.NewRecorder()
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	s.node.App.Handler().ServeHTTP(rec, req)
	return rec
}

func (s *clockSite) do(request string, response any) {
	s.t.Helper()
	rec := s.send(s.token, request)
	require.Less(s.t, rec.Code, 300, "%s: %s", request, rec.Body)
	if response != nil {
		require.NoError(s.t, json.Unmarshal(rec.Body.Bytes(), response))
	}
}

func (s *clockSite) nextID(generator string) string {
	var out struct{ IDs []string }
	s.do("POST /v1/numgen/generators/"+generator+"/ids", &out)
	return out.IDs[0]
}

// awaitRun waits for a run of a job that matches.
func (s *clockSite) awaitRun(job string, matches func(jobs.Run) bool) {
	s.t.Helper()
	wait.For(s.t, "a run of "+job, func() bool {
		var list jobs.RunList
		s.do("GET /v1/scheduling/runs?job="+job, &list)
		return slices.ContainsFunc(list.Runs, matches)
	})
}

func (s *clockSite) useJobs() func() {
	s.do(`PUT /v1/mq/topics/out {"keep_messages": 1}`, nil)
	schedules := map[string]string{"cron": `"*/2 * * * * *"`, "every": `"2s"`, "after_end": `"2s"`}
	for kind, value := range schedules {
		s.do(fmt.Sprintf(`PUT /v1/scheduling/jobs/%s {"schedule": {%q: %s}, "target": {"message": {"topic": "out"}}}`, kind, kind, value), nil)
	}
	for kind := range schedules {
		s.awaitRun(kind, func(r jobs.Run) bool { return r.State == "succeeded" })
	}

	s.do(`PUT /v1/scheduling/jobs/retry {"retry": {"most": 1, "wait": "5s"}, "target": {"message": {"topic": "gone"}}}`, nil)
	s.do("POST /v1/scheduling/jobs/retry/run", nil)
	s.awaitRun("retry", func(r jobs.Run) bool { return r.State == "waiting" && r.Attempt == 1 })

	return func() {
		for kind := range schedules {
			s.awaitRun(kind, func(r jobs.Run) bool { return r.State == "succeeded" && !r.Due.After(time.Now()) })
		}
		s.awaitRun("retry", func(r jobs.Run) bool { return r.Attempt == 2 || (s.restored && r.State == "lost") })
	}
}

func (s *clockSite) useIDs() func() {
	s.do(`PUT /v1/numgen/generators/flakes {"kind": "snowflake"}`, nil)
	flake, receipt := s.nextID("flakes"), s.nextID("receipts")
	require.Greater(s.t, receipt[:8], s.receipt[:8])

	return func() {
		require.Less(s.t, s.nextID("flakes"), flake, "it has the present time")
		next := s.nextID("receipts")
		require.Equal(s.t, s.receipt[:8], next[:8], "it has the present date")
		require.Greater(s.t, next, s.receipt)
	}
}

func (s *clockSite) useCredentials() func() {
	var token, session struct{ Token string }
	s.do(`POST /v1/auth/tokens {"user": "root", "ttl": "1h"}`, &token)
	s.do(`POST /v1/auth/login {"user": "root", "password": "secret"}`, &session)
	status := func(token string) int { return s.send(token, "GET /v1/auth/users").Code }
	require.Equal(s.t, http.StatusOK, status(session.Token))

	byPassword := dial(s.t, s.node.App, "Basic "+base64.StdEncoding.EncodeToString([]byte("root:secret")))
	call(s.t, byPassword, &backups.List, &backups.ListRequest{})
	app := s.node.App

	return func() {
		if s.node.App == app {
			call(s.t, byPassword, &backups.List, &backups.ListRequest{}) // a connection has no expiry, and goes on
		}
		require.Equal(s.t, http.StatusUnauthorized, status(session.Token))
		s.do(`POST /v1/auth/login {"user": "root", "password": "secret"}`, &session)
		require.Equal(s.t, http.StatusOK, status(session.Token))

		require.Equal(s.t, http.StatusOK, status(token.Token))
		var list struct{ Tokens []struct{ Expires time.Time } }
		s.do("GET /v1/auth/tokens", &list)
		require.Len(s.t, list.Tokens, 2)
		for _, t := range list.Tokens {
			require.LessOrEqual(s.t, time.Until(t.Expires), time.Hour)
		}
	}
}

func (s *clockSite) useSilence() func() {
	s.do(`PUT /v1/alerts/silences/quiet {"rule": "*", "for": "1h"}`, nil)
	return func() {
		var list struct{ Silences []alerts.Silence }
		s.do("GET /v1/alerts/silences", &list)
		require.WithinDuration(s.t, time.Now().Add(time.Hour), list.Silences[0].Ends, 2*time.Minute)
	}
}

func (s *clockSite) useHosts() func() {
	var invite struct{ Token string }
	s.do(`POST /v1/hosts/invites {"uses": 2, "ttl": "1h", "addresses": ["127.0.0.1:1"]}`, &invite)
	c, hash := dial(s.t, s.node.App, ""), sha256.Sum256([]byte("key"))
	call(s.t, c, &hosts.Enrol, &hosts.EnrolRequest{HostRequest: hosts.HostRequest{Host: "web"}, Token: invite.Token, KeyHash: hash[:], Hardware: "web"})
	c.Close()

	var command hosts.Command
	s.do(`POST /v1/hosts/commands {"all": true, "command": "df", "expire": "10s"}`, &command)
	require.Zero(s.t, command.Finished)

	return func() {
		var list hosts.InviteList
		s.do("GET /v1/hosts/invites", &list)
		for _, invite := range list.Invites {
			require.WithinDuration(s.t, time.Now().Add(time.Hour), invite.Expires, 2*time.Minute)
		}
		wait.Within(s.t, 2*time.Minute, "the command for an offline host expires", func() error {
			s.do(fmt.Sprint("GET /v1/hosts/commands/", command.ID), &command)
			if command.Finished.IsZero() {
				return fmt.Errorf("outcomes: %v", command.Outcomes)
			}
			return nil
		})
	}
}

func (s *clockSite) useBackups() func() {
	awaitCurrent := func() {
		wait.For(s.t, "the newest backup is a current one", func() bool {
			var list backups.Backups
			s.do(backups.List.Route, &list)
			return len(list.Files) > 0 && s.node.Deps.Clock.Now().Sub(list.Files[0].Manifest.Taken).Abs() < time.Hour
		})
	}
	awaitCurrent()
	return awaitCurrent
}
