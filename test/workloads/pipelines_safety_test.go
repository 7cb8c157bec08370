package workloads_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	mq "nekoq/mq/api"
	"nekoq/pipelines"
	"nekoq/pipelines/api"
	"nekoq/server"
	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
	"nekoq/services/testkit/loopback"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	config "nekoq/warehouse/config/api"
)

const withHeader = `"source":{"file":{"path":"in"}},"sink":{"http":{"url":{"secret":"default/shop/url"},"headers":{"X-Key":{"secret":"default/shop/key"}}}}`

// publishItem sets default/shop/KEY, which is no secret.
func (s *site) publishItem(key, value string) {
	succeed(s.t, s.root, &config.Publish, &config.PublishRequest{Address: secretAddress(key), Type: "text", Bytes: []byte(value)})
}

func TestPipelineChangesWithItsQueueOrNotAtAll(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.declare("a")
		s.declare("b")
		service, log := server.Find[*pipelines.Service](s.node.App), s.node.App.Replica()
		opened, err := log.Propose(t.Context(), state.OpenSession(0))
		require.NoError(t, err)
		session, err := state.SessionID(opened.Data)
		require.NoError(t, err)

		apply := func(topic string) func(command.RequestID) (any, error) {
			return func(id command.RequestID) (any, error) {
				members := fmt.Sprintf(`"source":{"topic":%q},"sink":{"topic":"out"},"on_error":{"topic":"bad"},"reset":true`, topic)
				applied, err := service.Apply(command.NewContext(t.Context(), id), definition(t, "p", members))
				if err != nil {
					return nil, err
				}
				return applied.Outcome, nil
			}
		}
		remove := func(id command.RequestID) (any, error) {
			return service.Delete(command.NewContext(t.Context(), id), &api.Ref{Name: "p"})
		}
		position := func() (revision, index uint64) {
			view := s.node.App.Machine().View()
			defer view.Release()
			return view.Revision(), view.Index()
		}

		for i, request := range []func(command.RequestID) (any, error){apply("a"), apply("b"), remove} {
			before, _ := position()
			_, err := request(command.RequestID{Session: session + 1, Seq: 1})
			require.True(t, errs.Has(err, errs.SessionExpired), err)
			revision, index := position()
			require.Equal(t, before, revision, "a rejected request changes nothing")

			id := command.RequestID{Session: session, Seq: uint64(i + 1)}
			first, err := request(id)
			require.NoError(t, err)
			_, next := position()
			require.Equal(t, index+1, next, "a crash cannot split one log entry")

			retried, err := request(id)
			require.NoError(t, err)
			require.Equal(t, first, retried)
		}
	})
}

func TestConcurrentPipelinesShareANewTopic(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		var results []func() (*api.Applied, error)
		for i := range 16 {
			results = append(results, begin(t, s.root, &api.Apply, definition(t, fmt.Sprint("p", i), fileCopy, `"on_error":{"topic":"bad"}`)))
		}
		for _, result := range results {
			_, err := result()
			require.NoError(t, err)
		}
	})
}

func TestSecretStaysWithItsDestination(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		original := map[string]string{"host": "one.invalid", "path": "hook", "key": "plain"}
		for key, value := range original {
			s.publishItem(key, value)
		}
		s.publishSecret("password", "hunter2")
		s.publishItem("url", "https://ann:${shop/password}@${shop/host}/${shop/path}")
		members := strings.Replace(withHeader, `"headers"`, `"secret":{"value":"signing"},"headers"`, 1)
		hidden := strings.Replace(members, "signing", "(hidden)", 1)
		s.apply("p", members)
		r := s.runtime("r")
		task := r.task("p")
		r.commit(task, 1, "here")

		s.publishSecret("password", "hunter3")
		require.Contains(t, r.task("p", after(task)).Spec.Sink.HTTP.URL.Value, "hunter3")
		require.Equal(t, api.Unchanged, s.apply("p", hidden).Outcome)

		for key, value := range map[string]string{"host": "two.invalid", "path": "other", "key": "${shop/password}"} {
			s.publishItem(key, value)
			s.await("p", api.Pending, "would send a secret to a new destination")
			require.Empty(t, r.poll().Tasks)
			_, attention := s.http("GET", "/v1/system/attention", "")
			require.Contains(t, attention, "new destination")
			failWith(t, errs.FailedPrecond, "new destination", s.root, &api.Check, &api.Ref{Name: "p"})

			s.publishItem(key, original[key])
			r.task("p")
		}

		s.publishItem("host", "two.invalid")
		r.awaitIdle()
		failWith(t, errs.InvalidArgument, "send the secret again", s.root, &api.Apply, definition(t, "p", hidden))
		require.Equal(t, api.Updated, s.apply("p", members).Outcome)
		require.Equal(t, "here", string(r.resume(r.task("p")).Position))
	})
}

func TestSlotOfABlockedPipelineIsDroppedOnlyWithItsOldSecret(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.publishSecret("db", "postgres://ann:hunter2@db.invalid/shop")
		s.enableAuthentication()
		ann, r := s.grant("ann", "allow * *"), s.runtime("r")
		for _, name := range []string{"p", "q"} {
			succeed(t, ann, &api.Apply, definition(t, name, `"source":{"postgres":{"url":{"secret":"default/shop/db"},"tables":["t"]}},"sink":{"file":{"path":"out"}}`))
			r.task(name)
		}
		s.grant("ann", "allow read key")
		r.awaitIdle()

		deleted := begin(t, s.root, &api.Delete, &api.Ref{Name: "p"})
		succeed(t, s.root, &api.ReportProbe, &api.ProbeResult{Runtime: "r", ID: r.probe(api.ProbeCleanup).ID, Deleted: &api.Deleted{}})
		_, err := deleted()
		require.NoError(t, err)

		s.publishSecret("db", "postgres://ann:hunter3@db.invalid/shop")
		require.Contains(t, succeed(t, s.root, &api.Delete, &api.Ref{Name: "q"}).Leftovers[0], "its owner ann")
	})
}

// releasedApply is the command that applies a pipeline at cluster version 2.
type releasedApply struct {
	name, spec string
	grants     []string
}

func (a *releasedApply) Fields(c *record.Codec) {
	c.String(&a.name)
	c.String(new("0123456789ab"))
	c.Uint(new(uint64))
	c.String(&a.spec)
	record.List(c, &a.grants, (*record.Codec).String)
	c.Uint(new(uint64(1)))
	for range 3 {
		c.Bool(new(false))
	}
}

func TestPipelineOfTheReleaseIsAdopted(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.publishItem("url", "https://one.invalid")
		s.publishItem("key", "hunter2")
		stored := &releasedApply{"p", "{" + withHeader + "}", []string{config.Resource("default", "shop", "key").String(), config.Resource("default", "shop", "url").String()}}
		_, err := replica.Submit(auth.NewContext(t.Context(), auth.Principal{Name: "ann", Door: "http"}), s.node.App.Replica(), 0x7000, record.Encode(stored))
		require.NoError(t, err)

		s.runtime("r").task("p")
		require.Equal(t, "ann", s.do(&api.Get, "p").Owner)
		require.Equal(t, api.Unchanged, s.apply("p", withHeader).Outcome)
		s.publishItem("url", "https://two.invalid")
		s.await("p", api.Pending, "new destination")
	})
}

func TestServerRedactsWhatARuntimeReports(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const leak, clean = "ann cannot log in to one.invalid with hunter2", "(hidden) cannot log in to (hidden) with (hidden)"
		s := startPipelines(t)
		s.publishSecret("url", "https://ann:hunter2@one.invalid")
		s.apply("p", withSecret)
		r := s.runtime("r")
		r.report(r.task("p"), api.Status{State: api.Failed, Reason: leak, LastError: leak})
		require.Equal(t, clean, s.await("p", api.Failed, clean).LastError)

		checked := begin(t, s.root, &api.Check, &api.Ref{Name: "p"})
		found := &api.Checked{Problems: []api.Problem{{Message: leak, Fix: leak}}}
		succeed(t, s.root, &api.ReportProbe, &api.ProbeResult{Runtime: "r", ID: r.probe(api.ProbeCheck).ID, Checked: found})
		result, err := checked()
		require.NoError(t, err)
		require.Equal(t, api.Problem{Message: clean, Fix: clean}, result.Problems[0])

		s.publishSecret("url", "https://ann:a${hunter2/b}@one.invalid")
		require.NotContains(t, s.await("p", api.Pending, "unresolved").Reason, "hunter2")
	})
}

func TestBadRecordHasNoSecret(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		endpoint := loopback.Server(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) }))
		s.declare("in")
		s.publishSecret("url", endpoint.URL+"/hunter2")
		s.apply("p", `"source":{"queue":"in"},"sink":{"http":{"url":{"secret":"default/shop/url"}}},"on_error":{"topic":"bad"}`)
		s.publish("in", "{}")

		wait.For(t, "the record is bad", func() bool { return s.do(&api.Get, "p").Counts.Errors == 1 })
		bad := succeed(t, s.root, &mq.Take, &mq.TakeRequest{Queue: "bad"}).Messages[0]
		require.Contains(t, bad.Headers, mq.Header{Name: "nekoq-error", Value: "http://(hidden)/(hidden) responded with 400 Bad Request"})
	})
}
