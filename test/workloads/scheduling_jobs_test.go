package workloads_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	mqapi "nekoq/mq/api"
	names "nekoq/naming/api"
	"nekoq/scheduling/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// jobSite is a node with a client and an HTTP target.
type jobSite struct {
	*site
	target *target
}

// target responds to HTTP requests and records them.
type target struct {
	*httptest.Server
	mu     sync.Mutex
	asked  []*http.Request
	bodies []string
}

func startJobs(t testing.TB, changes ...func(*configs.Config)) *jobSite {
	w := &jobSite{target: &target{}}
	w.target.Server = loopback.Server(t, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.target.mu.Lock()
		defer w.target.mu.Unlock()
		w.target.asked, w.target.bodies = append(w.target.asked, r), append(w.target.bodies, string(body))
		_, _ = io.WriteString(out, "closed 3 orders")
	}))

	w.site = startSite(t, slices.Insert(changes, 0, func(c *configs.Config) {
		c.Scheduling.WorkerLease, c.Scheduling.KillGrace = 2*time.Second, 500*time.Millisecond
		c.Scheduling.Commands = []string{"/bin/sh"}
	})...)
	return w
}

// longLeases keeps nodes and workers from losing their runs.
func longLeases(c *configs.Config) {
	c.Scheduling.NodeLease, c.Scheduling.WorkerLease = time.Hour, time.Hour
}

// ended waits for the end of a run.
func (w *jobSite) ended(run string) *api.Run {
	w.t.Helper()
	return w.awaits(run, func(r *api.Run) bool { return !r.Ended.IsZero() || r.State == api.Skipped })
}

func (w *jobSite) awaits(run string, is func(*api.Run) bool) (r *api.Run) {
	w.t.Helper()
	wait.NoError(w.t, "run "+run, func() error {
		if r = call(w, &api.GetRun, &api.RunRequest{Run: run}); !is(r) {
			return fmt.Errorf("it is still %+v", r)
		}
		return nil
	})
	return r
}

func (w *jobSite) withTarget(spec api.JobSpec) api.JobSpec {
	spec.Target.HTTP = &api.HTTPTarget{URL: w.target.URL + "/{{.Job}}"}
	return spec
}

func TestJobs(t *testing.T) {
	for name, part := range map[string]func(w *jobSite){
		"request": runOverHTTP, "service": callService, "bad targets": badTargets, "message": jobMessage, "calendar": jobCalendar,
		"after end": afterEnd, "bad input": badInput,
	} {
		virtual.Run(t, name, func(t *testing.T) { part(startJobs(t)) })
	}

	// These start processes, and so need the real clock. Each has jobs of its own.
	w := startJobs(t, longLeases, func(c *configs.Config) { c.Scheduling.KillGrace = time.Hour })
	for name, part := range map[string]func(w *jobSite){
		"retries": jobRetries, "timeout": jobTimeout, "command": jobCommand, "order": jobDependencies, "concurrency": jobConcurrency, "kill": jobKill,
		"versions": jobVersions, "backfill": jobBackfill, "alarm": jobAlert, "limits": jobLimits, "transaction": jobTransaction,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			part(&jobSite{site: siteOf(t, w.node)})
		})
	}
}

func (w *jobSite) run(job string) *api.Run {
	w.t.Helper()
	return w.ended(call(w, &api.RunJob, &api.RunJobRequest{Job: job}).ID)
}

func (w *jobSite) set(job string, spec api.JobSpec) *api.Job {
	w.t.Helper()
	return call(w, &api.SetJob, &api.SetJobRequest{Job: job, JobSpec: spec})
}

// shell is a job that runs a script of /bin/sh.
func shell(script string) api.JobSpec {
	return api.JobSpec{Target: api.Target{Command: &api.CommandTarget{Program: "/bin/sh", Args: []string{"-c", script}}}}
}

func jobRetries(w *jobSite) {
	spec := shell(`test "$TRY" = 3`)
	spec.Target.Command.Env = map[string]string{"TRY": "{{.Attempt}}"}
	spec.Retry = api.Retry{Most: 2, Wait: operation.Duration(time.Millisecond)}
	w.set("third", spec)
	run := w.run("third")
	require.Equal(w.t, api.Succeeded, run.State)
	require.EqualValues(w.t, 3, run.Attempt)

	spec.Retry.Most = 1
	w.set("third", spec)
	run = w.run("third")
	require.Equal(w.t, api.Failed, run.State)
	require.Equal(w.t, 1, run.Status)
	require.EqualValues(w.t, 1, call(w, &api.GetJob, &api.JobRequest{Job: "third"}).State.Failures)
	require.Equal(w.t, "third", call(w, &api.ListJobs, &api.ListJobsRequest{Only: "failing", Choice: api.Choice{Prefix: "third"}}).Jobs[0].Name)
	requireRejected(w, &api.ListJobs, &api.ListJobsRequest{Only: "failed"}, errs.InvalidArgument)
}

func jobTimeout(w *jobSite) {
	spec := shell("sleep 600 & sleep 600")
	spec.Timeout = operation.Duration(100 * time.Millisecond)
	w.set("slow", spec)
	require.Equal(w.t, api.TimedOut, w.run("slow").State)
}

func jobCommand(w *jobSite) {
	spec := shell("echo $0; cat; echo wrong >&2; exit 4")
	spec.Target.Command.Args = append(spec.Target.Command.Args, "{{.Params.a}}; rm -rf x")
	spec.Target.Command.Stdin, spec.Params = "in\n", map[string]string{"a": "$(id)"}
	w.set("print", spec)
	run := w.run("print")
	require.Equal(w.t, 4, run.Status)
	require.Equal(w.t, "$(id); rm -rf x\nin\nwrong", run.Output)

	lines, err := client.Watch(w.t.Context(), w.root, &api.FollowLog, func() *api.LogRequest { return &api.LogRequest{Run: run.ID} })
	require.NoError(w.t, err)
	defer lines.Close()
	text := ""
	for {
		line, err := lines.Next(wait.Context(w.t))
		if err != nil {
			require.ErrorIs(w.t, err, io.EOF)
			break
		}
		text += line.Text
	}
	require.Equal(w.t, "$(id); rm -rf x\nin\nwrong\n", text)

	w.set("secret", api.JobSpec{Target: api.Target{Command: &api.CommandTarget{Program: "/bin/cat"}}})
	require.Contains(w.t, w.run("secret").Reason, "scheduling.commands")
}

func jobMessage(w *jobSite) {
	call(w, &mqapi.SetTopic, &mqapi.SetTopicRequest{Topic: "reports"})
	call(w, &mqapi.SetQueue, &mqapi.SetQueueRequest{Queue: "reports"})
	call(w, &mqapi.Bind, &mqapi.Binding{Topic: "reports", Queue: "reports"})
	w.set("publish", api.JobSpec{Target: api.Target{Message: &api.MessageTarget{Topic: "reports", Key: "report.{{.Job}}", Content: "due {{.Due.Year}}"}}})
	require.Equal(w.t, api.Succeeded, w.run("publish").State)
	taken := call(w, &mqapi.Take, &mqapi.TakeRequest{Queue: "reports", Wait: operation.Duration(20 * time.Second)}).Messages
	require.Equal(w.t, "report.publish", taken[0].Key)
	require.Equal(w.t, "due "+time.Now().UTC().Format("2006"), string(taken[0].Bytes()))
}

// A job runs when all its dependencies have ended with the required outcome. A paused graph resumes where it stopped.
func jobDependencies(w *jobSite) {
	after := func(script string, jobs ...api.Dependency) api.JobSpec {
		spec := shell(script)
		spec.After, spec.Labels = jobs, map[string]string{"graph": "order"}
		return spec
	}
	requireRejected(w, &api.Apply, &api.ApplyRequest{Jobs: []api.NamedSpec{
		{Name: "a", JobSpec: after("true", api.Dependency{Job: "c"})}, {Name: "b", JobSpec: after("true", api.Dependency{Job: "a"})}, {Name: "c", JobSpec: after("true", api.Dependency{Job: "b"})},
	}}, errs.InvalidArgument)
	requireRejected(w, &api.SetJob, &api.SetJobRequest{Job: "a", JobSpec: after("true", api.Dependency{Job: "unknown"})}, errs.NotFound)

	file := w.t.TempDir() + "/ready"
	all := &api.ApplyRequest{Prune: &api.Choice{Labels: []string{"graph=order"}}, Jobs: []api.NamedSpec{
		{Name: "join", JobSpec: after("true", api.Dependency{Job: "left"}, api.Dependency{Job: "right"})},
		{Name: "mourn", JobSpec: after("true", api.Dependency{Job: "right", On: "failure"})},
		{Name: "left", JobSpec: after("true", api.Dependency{Job: "first"})},
		{Name: "right", JobSpec: after("test -e "+file, api.Dependency{Job: "first"})},
		{Name: "first", JobSpec: after("true")},
	}}
	call(w, &api.Apply, all)
	for _, change := range call(w, &api.Apply, all).Changes {
		require.Equal(w.t, "unchanged", change.Action)
	}

	lastOf := func(job string, state string) *api.Run {
		w.t.Helper()
		var last *api.Run
		wait.For(w.t, job, func() bool {
			runs := call(w, &api.ListRuns, &api.ListRunsRequest{Job: job}).Runs
			if len(runs) == 0 || runs[0].State != state {
				return false
			}
			last = &runs[0]
			return true
		})
		return last
	}
	w.run("first")
	lastOf("left", api.Succeeded)
	lastOf("right", api.Failed)
	require.Equal(w.t, "dependency", lastOf("mourn", api.Succeeded).Cause)
	require.Equal(w.t, []string{"default/right"}, call(w, &api.GetJob, &api.JobRequest{Job: "join"}).State.Unmet)
	graph := call(w, &api.GetGraph, &api.GraphRequest{Job: "left"})
	require.Equal(w.t, "first", graph.Jobs[0].Name)
	require.Len(w.t, graph.Edges, 5)

	// The remaining jobs wait while the graph is paused.
	require.Len(w.t, call(w, &api.Pause, &api.PauseRequest{Job: "right", Below: true, Paused: true}).Jobs, 3)
	require.NoError(w.t, os.WriteFile(file, nil, 0o600))
	w.run("right")
	require.Empty(w.t, call(w, &api.ListRuns, &api.ListRunsRequest{Job: "join"}).Runs)
	call(w, &api.Pause, &api.PauseRequest{Choice: api.Choice{Labels: []string{"graph=order"}}})
	lastOf("join", api.Succeeded)

	requireRejected(w, &api.DeleteJob, &api.DeleteJobRequest{Job: "first"}, errs.Conflict)
}

func jobConcurrency(w *jobSite) {
	spec := shell("exec sleep 600")
	spec.Concurrency = api.Forbid
	w.set("one", spec)
	first := call(w, &api.RunJob, &api.RunJobRequest{Job: "one"}).ID
	w.awaits(first, func(r *api.Run) bool { return r.State == api.Running })
	requireRejected(w, &api.RunJob, &api.RunJobRequest{Job: "one"}, errs.Conflict)

	spec.Concurrency = api.Queue
	w.set("one", spec)
	second := call(w, &api.RunJob, &api.RunJobRequest{Job: "one"})
	require.Equal(w.t, api.Waiting, second.State)
	requireRejected(w, &api.RunJob, &api.RunJobRequest{Job: "one"}, errs.Conflict)
	_, err := w.connectWith(client.Config{}).Transact(w.t.Context(), client.RunJobStep("", "one", nil))
	require.Equal(w.t, errs.Conflict, errs.CodeOf(err), "a run that a transaction requests")

	spec.Concurrency = api.Replace
	w.set("one", spec)
	last := call(w, &api.RunJob, &api.RunJobRequest{Job: "one"})
	require.Equal(w.t, api.Killed, w.ended(first).State)
	require.Equal(w.t, api.Killed, w.ended(second.ID).State)
	w.awaits(last.ID, func(r *api.Run) bool { return r.State == api.Running })
	call(w, &api.DeleteJob, &api.DeleteJobRequest{Job: "one"})
	requireRejected(w, &api.GetRun, &api.RunRequest{Run: last.ID}, errs.NotFound)
}

func jobKill(w *jobSite) {
	w.set("endless", shell("exec sleep 600"))
	run := call(w, &api.RunJob, &api.RunJobRequest{Job: "endless"}).ID
	w.awaits(run, func(r *api.Run) bool { return r.State == api.Running })
	call(w, &api.KillRun, &api.KillRequest{Run: run})
	require.Equal(w.t, api.Killed, w.ended(run).State)
}

func jobVersions(w *jobSite) {
	w.set("v", shell("true"))
	w.set("v", shell("false"))
	require.EqualValues(w.t, 2, w.set("v", shell("false")).Version)
	require.Equal(w.t, api.Failed, w.run("v").State)
	require.EqualValues(w.t, 3, call(w, &api.Rollback, &api.RollbackRequest{Job: "v", Version: 1}).Version)
	require.Equal(w.t, api.Succeeded, w.run("v").State)

	list := call(w, &api.ListVersions, &api.VersionsRequest{Job: "v"}).Versions
	require.Len(w.t, list, 3)
	changed := ""
	for _, line := range list[0].Diff {
		if line.Sign != "same" {
			changed += line.Sign + line.Text
		}
	}
	require.Equal(w.t, `removed        "false"added        "true"`, changed)
}

// A service target is resolved through discovery. Runs call either all its instances, or each in turn.
func callService(w *jobSite) {
	host, portText, err := net.SplitHostPort(w.target.Listener.Addr().String())
	require.NoError(w.t, err)
	port, err := strconv.Atoi(portText)
	require.NoError(w.t, err)
	call(w, &names.Register, &names.RegisterRequest{Instances: []names.Registration{
		{Service: "shop", InstanceSpec: names.InstanceSpec{ID: "gone", Addresses: []string{"127.0.0.1"}, Port: 1}},
		{Service: "shop", InstanceSpec: names.InstanceSpec{ID: "there", Addresses: []string{host}, Port: port}},
	}})
	spec := api.JobSpec{Target: api.Target{HTTP: &api.HTTPTarget{URL: "http://shop/close", Service: "shop"}}}
	w.set("close-shop", spec)
	require.Equal(w.t, api.Succeeded, w.run("close-shop").State)

	spec.Routing.Mode = "all"
	w.set("close-shop", spec)
	all := w.run("close-shop")
	require.Equal(w.t, api.Failed, all.State)
	require.Contains(w.t, all.Reason, "1 of 2: 127.0.0.1:1")

	spec.Target.HTTP.Service = "nobody"
	w.set("close-shop", spec)
	require.Contains(w.t, w.run("close-shop").Reason, "service nobody has no healthy instance")
}

// A target that redirects to itself, never finishes or sends garbage affects only its own run.
func badTargets(w *jobSite) {
	var server *httptest.Server
	server = loopback.Server(w.t, http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // else the context does not end with the client
		switch r.URL.Path {
		case "/loop":
			http.Redirect(out, r, server.URL+"/loop", http.StatusFound)
		case "/endless":
			for r.Context().Err() == nil {
				_, _ = io.WriteString(out, strings.Repeat("x", 1<<10))
				out.(http.Flusher).Flush()
				time.Sleep(time.Millisecond)
			}
		case "/silent":
			<-r.Context().Done()
		case "/garbage":
			conn, _, err := out.(http.Hijacker).Hijack()
			if err == nil {
				_, _ = io.WriteString(conn, "\x00garbage\r\n\r\n")
				_ = conn.Close()
			}
		}
	}))
	for path, want := range map[string][2]string{
		"/loop": {api.Failed, "302 Found to " + server.URL}, "/endless": {api.TimedOut, "timed out after"}, "/silent": {api.TimedOut, "timed out after"}, "/garbage": {api.Failed, "malformed"},
	} {
		spec := api.JobSpec{Target: api.Target{HTTP: &api.HTTPTarget{URL: server.URL + path, Redirects: 3, Contains: "end"}}}
		if want[0] == api.TimedOut {
			spec.Timeout = operation.Duration(time.Second)
		}
		w.set("bad-target", spec)
		run := w.run("bad-target")
		require.Equal(w.t, want[0], run.State, path)
		require.Contains(w.t, run.Reason, want[1])
	}
}

func jobBackfill(w *jobSite) {
	spec := shell("true")
	spec.Schedule = &api.Schedule{Cron: "0 0 * * *", Zone: "Europe/Berlin"}
	w.set("nightly", spec)
	month := &api.BackfillRequest{Job: "nightly", From: time.Date(2026, 10, 1, 0, 0, 0, 0, time.UTC), Until: time.Date(2026, 11, 1, 0, 0, 0, 0, time.UTC), DryRun: true}
	require.Len(w.t, call(w, &api.BackfillJob, month).Times, 31)
	month.DryRun = false
	runs := call(w, &api.BackfillJob, month).Runs
	require.Len(w.t, runs, 31)
	last := w.ended(runs[30])
	require.Equal(w.t, api.Succeeded, last.State)
	require.Equal(w.t, time.Date(2026, 10, 31, 23, 0, 0, 0, time.UTC), last.Due)
}

func jobAlert(w *jobSite) {
	notices := make(chan api.Notice, 10)
	receiver := loopback.Server(w.t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var n api.Notice
		if json.NewDecoder(r.Body).Decode(&n) == nil {
			notices <- n
		}
	}))
	call(w, &api.SetAlarm, &api.Alarm{Alarm: "ops", URL: receiver.URL, Labels: []string{"alarm=yes"}, Failures: 2})
	spec := shell("test {{.Params.ok}} = yes")
	spec.Labels, spec.Params = map[string]string{"alarm": "yes"}, map[string]string{"ok": "no"}
	w.set("shaky", spec)
	for range 3 {
		w.run("shaky")
	}
	call(w, &api.RunJob, &api.RunJobRequest{Job: "shaky", Params: map[string]string{"ok": "yes"}})
	codes := []string{wait.Receive(w.t, "a notice", notices).Code, wait.Receive(w.t, "a notice", notices).Code}
	slices.Sort(codes) // they are sent concurrently
	require.Equal(w.t, []string{"failed", "well"}, codes)
	call(w, &api.DeleteAlarm, &api.AlarmRequest{Alarm: "ops"})
}

// A transaction creates a key, a job and a run of the job atomically.
func jobTransaction(w *jobSite) {
	steps := []client.Step{
		client.NewStep(&api.SetJob, &api.SetJobRequest{Job: "together", JobSpec: shell("true")}),
		client.NewStep(&api.RunJob, &api.RunJobRequest{Job: "together"}),
		w.root.KV().Txn().If(client.IfExists("together")).Then(client.OpPut("together", []byte("2"))).Step(),
	}
	_, err := w.root.Transact(w.t.Context(), steps...)
	require.Equal(w.t, errs.FailedPrecond, errs.CodeOf(err))
	requireRejected(w, &api.GetJob, &api.JobRequest{Job: "together"}, errs.NotFound)

	_, err = w.root.KV().Put(w.t.Context(), "together", []byte("1"))
	require.NoError(w.t, err)
	_, err = w.root.Transact(w.t.Context(), steps...)
	require.NoError(w.t, err)
	run := call(w, &api.ListRuns, &api.ListRunsRequest{Job: "together"}).Runs[0].ID
	require.Equal(w.t, api.Succeeded, w.ended(run).State)
}

func jobLimits(w *jobSite) {
	call(w, &api.SetLimit, &api.Limit{Limit: "database", Most: 1})
	spec := shell("exec sleep 600")
	spec.Limits, spec.Concurrency = []string{"database"}, api.Allow
	w.set("heavy", spec)
	one := call(w, &api.RunJob, &api.RunJobRequest{Job: "heavy"}).ID
	w.awaits(one, func(r *api.Run) bool { return r.State == api.Running })
	two := call(w, &api.RunJob, &api.RunJobRequest{Job: "heavy"})
	require.Equal(w.t, api.Waiting, two.State)
	call(w, &api.KillRun, &api.KillRequest{Run: one})
	w.awaits(two.ID, func(r *api.Run) bool { return r.State == api.Running })
	require.Equal(w.t, 1, call(w, &api.ListLimits, &operation.Empty{}).Limits[0].Running)
	call(w, &api.DeleteJob, &api.DeleteJobRequest{Job: "heavy"})
}

func jobCalendar(w *jobSite) {
	call(w, &api.SetCalendar, &api.Calendar{Calendar: "feasts", Days: []string{"12-25"}})
	preview := &api.PreviewRequest{From: time.Date(2027, 12, 24, 12, 0, 0, 0, time.UTC), Count: 1, Schedule: &api.Schedule{Cron: "@daily", Exclude: []string{"feasts"}}}
	require.Equal(w.t, 26, call(w, &api.GetPreview, preview).Times[0].At.Day())
	spec := shell("true")
	spec.Schedule = preview.Schedule
	w.set("daily", spec)
	requireRejected(w, &api.DeleteCalendar, &api.CalendarRequest{Calendar: "feasts"}, errs.Conflict)
}

func afterEnd(w *jobSite) {
	spec := w.withTarget(api.JobSpec{})
	spec.Schedule = &api.Schedule{AfterEnd: operation.Duration(time.Second)}
	w.set("again", spec)
	wait.For(w.t, "a run is due a second after the previous one ended", func() bool {
		runs := call(w, &api.ListRuns, &api.ListRunsRequest{Job: "again", States: []string{api.Succeeded}}).Runs
		return len(runs) >= 2 && runs[0].Due.Equal(runs[1].Ended.Add(time.Second))
	})
	call(w, &api.DeleteJob, &api.DeleteJobRequest{Job: "again"})
}

func badInput(w *jobSite) {
	for want, change := range map[string]func(s *api.JobSpec){
		"cron":    func(s *api.JobSpec) { s.Schedule = &api.Schedule{Cron: "61 * * * *"} },
		"never":   func(s *api.JobSpec) { s.Schedule = &api.Schedule{Cron: "0 0 30 2 *"} },
		"zone":    func(s *api.JobSpec) { s.Schedule = &api.Schedule{Cron: "@daily", Zone: "Europe/Nowhere"} },
		"Unknown": func(s *api.JobSpec) { s.Target.Command.Args = []string{"{{.Unknown}}"} },
		"args:1":  func(s *api.JobSpec) { s.Target.Command.Args = []string{"{{.Job"} },
		"range":   func(s *api.JobSpec) { s.Target.Command.Stdin = "{{range 1000000000}}x{{end}}" },
		"target":  func(s *api.JobSpec) { s.Target.Worker = &api.WorkerTarget{Queue: "q"} },
		"URL":     func(s *api.JobSpec) { s.Target = api.Target{HTTP: &api.HTTPTarget{URL: "shop"}} },
	} {
		spec := shell("true")
		change(&spec)
		_, err := client.Call(w.t.Context(), w.root, &api.SetJob, &api.SetJobRequest{Job: "bad", JobSpec: spec})
		require.Equal(w.t, errs.InvalidArgument, errs.CodeOf(err), want)
		require.Contains(w.t, strings.ToLower(err.Error()), strings.ToLower(want))
	}
	requireRejected(w, &api.SetJob, &api.SetJobRequest{Area: "nowhere", Job: "bad", JobSpec: shell("true")}, errs.NotFound)
}

func runOverHTTP(w *jobSite) {
	t := w.t
	spec := w.withTarget(api.JobSpec{Params: map[string]string{"shop": "1"}})
	spec.Target.HTTP.Secret = "s"
	spec.Target.HTTP.Headers = map[string]string{"Shop": "{{.Params.shop}}"}
	made := call(w, &api.SetJob, &api.SetJobRequest{Job: "close", JobSpec: spec})
	require.Equal(t, "(hidden)", made.Target.HTTP.Secret)

	run := w.ended(call(w, &api.RunJob, &api.RunJobRequest{Job: "close", Params: map[string]string{"shop": "2"}}).ID)
	require.Equal(t, api.Succeeded, run.State, "%+v", run)
	require.Equal(t, "closed 3 orders", run.Output)
	require.Equal(t, 200, run.Status)
	at := slices.IndexFunc(w.target.asked, func(r *http.Request) bool { return r.Header.Get("Nekoq-Run") == run.ID })
	require.Equal(t, "/close", w.target.asked[at].URL.Path)
	require.Equal(t, "2", w.target.asked[at].Header.Get("Shop"))
	require.NotEmpty(t, w.target.asked[at].Header.Get("Webhook-Signature"))
	require.JSONEq(t, `{"shop":"2"}`, w.target.bodies[at])

	log := call(w, &api.GetLog, &api.LogRequest{Run: run.ID})
	require.True(t, log.Ended)
	require.Contains(t, log.Lines[0].Text, "closed 3 orders")
}
