package workloads_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"nekoq/client"
	mq "nekoq/mq/api"
	"nekoq/pipelines"
	"nekoq/pipelines/api"
	"nekoq/server"
	"nekoq/services/errs"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	config "nekoq/warehouse/config/api"
)

const withSecret = `"source":{"file":{"path":"in"}},"sink":{"http":{"url":{"secret":"default/shop/url"}}}`

func (s *site) storedPipeline(name string) string {
	view := s.node.App.Machine().View()
	defer view.Release()
	row, found := view.Get(pipelinesTable, []byte(name))
	require.True(s.t, found, name)
	return string(row)
}

func TestLiteralCredentialsAreEncryptedAndHidden(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		r := s.runtime("r", func(f *fakeRuntime) { f.Plugins = []string{"x"} })
		const file = `"source":{"file":{"path":"in"}},`

		for name, c := range map[string]struct{ members, from, to string }{
			"postgres": {database, "db.invalid", "evil.invalid"},
			"query":    {file + `"sink":{"mysql":{"url":{"value":"mysql://db.invalid/d?password=hunter2"}}}`, "db.invalid", "evil.invalid"},
			"unclear":  {file + `"sink":{"mysql":{"url":{"value":"mysql://ann:a/hunter2@db.invalid/d"}}}`, "mysql", "postgres"},
			"header":   {file + `"sink":{"http":{"url":{"value":"https://a.invalid"},"headers":{"X-A":{"value":"hunter2"}}}}`, "a.invalid", "b.invalid"},
			"routing":  {file + `"sink":{"http":{"url":{"value":"https://a.invalid"},"secret":{"value":"hunter2"}}}`, `"secret"`, `"headers":{"Host":{"value":"b"}},"secret"`},
			"kafka":    {file + `"sink":{"kafka":{"brokers":["a.invalid:1"],"topic":"t","tls":true,"sasl":{"mechanism":"plain","user":"u","password":{"value":"hunter2"}}}}`, `"tls":true`, `"tls":false`},
			"plugin":   {fileCopy + `,"steps":[{"plugin":{"name":"x","config":{"host":"a.invalid"},"secrets":{"k":{"value":"hunter2"}}}}]`, "a.invalid", "b.invalid"},
		} {
			text, err := json.Marshal(s.apply(name, c.members).Pipeline.Spec)
			require.NoError(t, err)
			shown := string(text[1 : len(text)-1])
			dryRun, err := json.Marshal(s.apply(name, c.members, `"dry_run":true`))
			require.NoError(t, err)
			require.NotContains(t, shown+string(dryRun)+s.storedPipeline(name), "hunter2", name)
			require.Equal(t, definition(t, name, c.members).Spec, r.task(name).Spec)

			require.Equal(t, api.Unchanged, s.apply(name, c.members).Outcome, name)
			require.Equal(t, api.Unchanged, s.apply(name, shown).Outcome, name)
			failWith(t, errs.InvalidArgument, "send the secret again", s.root, &api.Apply, definition(t, name, strings.Replace(shown, c.from, c.to, 1)))
			failWith(t, errs.InvalidArgument, "send the secret again", s.root, &api.Apply, definition(t, "other", shown))
		}

		_, audit := s.http("GET", "/v1/audit", "")
		require.Contains(t, audit, "kafka")
		require.NotContains(t, audit, "hunter2")
	})
}

func TestCredentialsAreEncryptedWithANewKey(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.apply("p", database)
		before := s.storedPipeline("p")

		server.Find[*seal.Keyring](s.node.App).Add(seal.NewKey())
		wait.For(t, "the row has changed", func() bool { return s.storedPipeline("p") != before })

		view := s.node.App.Machine().View()
		defer view.Release()
		require.NoError(t, server.Find[*pipelines.Service](s.node.App).Reseal(view, func(state.TableID, []byte, []byte) bool {
			t.Error("the old key is still in use")
			return false
		}))
		require.Equal(t, api.Unchanged, s.apply("p", database).Outcome)
	})
}

func TestTasksFollowTheirSecrets(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.publishSecret("url", "https://one.invalid\n")
		require.Equal(t, api.Credential{Secret: "default/shop/url"}, s.apply("p", withSecret).Pipeline.Spec.Sink.HTTP.URL)
		r := s.runtime("r")
		first := r.task("p")
		require.Equal(t, api.Credential{Value: "https://one.invalid"}, first.Spec.Sink.HTTP.URL)

		idle := s.runtime("idle")
		s.publishSecret("url", "https://two.invalid")
		second := r.task("p", func(t api.Task) bool { return t.Spec.Sink.HTTP.URL.Value == "https://two.invalid" })
		require.Greater(t, second.Token, first.Token)
		require.Empty(t, idle.poll().Tasks)
		idle.leave()

		succeed(t, s.root, &config.DeleteItem, &config.ChangeRequest{Address: secretAddress("url")})
		s.await("p", api.Pending, "sink.http.url.secret: configuration item shop/url is not published")
		r.awaitIdle()

		s.publishSecret("url", "https://two.invalid")
		r.task("p", after(second))
	})
}

func TestPipelinePermissions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		s.declare("in")
		s.declare("out")
		s.publishSecret("url", "https://one.invalid")
		s.enableAuthentication()

		const own = "allow read,write pipeline/p*"
		for _, c := range []struct {
			members string
			rules   []string
		}{
			{withSecret, []string{"allow read config/default/shop/url", "allow read secret/default/shop/url"}},
			{`"source":{"queue":"in"},"sink":{"topic":"out"}`, []string{"allow read queue/in", "allow consume queue/in", "allow write topic/out"}},
			{`"source":{"topic":"in"},"sink":{"topic":"out"},"on_error":{"topic":"bad"}`, []string{"allow read topic/in", "allow write topic/out", "allow write topic/bad"}},
		} {
			// An earlier apply by root grants the next user no permissions.
			s.apply("p", c.members, `"reset":true`)
			for _, missing := range c.rules {
				deny := strings.Replace(missing, "allow", "deny", 1)
				failWith(t, errs.Forbidden, "may not", s.grant("ann", append([]string{own, deny}, c.rules...)...), &api.Apply, definition(t, "p", c.members))
			}
			succeed(t, s.grant("ann", append(c.rules, own)...), &api.Apply, definition(t, "p", c.members))
		}

		// A user who may not create topics does not create them through a pipeline.
		bob := s.grant("bob", own, "allow write topic")
		succeed(t, bob, &api.Apply, definition(t, "p2", `"source":{"file":{"path":"in"}},"sink":{"topic":"new"}`))
		failWith(t, errs.NotFound, "new", s.root, &mq.GetTopic, &mq.GetTopicRequest{Topic: "new"})

		// The role of runtimes is enough for a task, and for little else.
		worker := s.user("worker", "system:runtime")
		r := s.runtime("r", func(f *fakeRuntime) { f.client = worker })
		task := r.task("p")
		r.resume(task)
		succeed(t, worker, &mq.Take, &mq.TakeRequest{Queue: "pipeline-p"})
		_, err := worker.Transact(t.Context(), client.PublishStep("out", client.NewMessageOf("", nil)), client.NewStep(&api.Commit, r.batch(task, 1, "")))
		require.NoError(t, err)
		failWith(t, errs.Forbidden, "pipeline", worker, &api.Stop, &api.Ref{Name: "p"})
		_, err = worker.Conf().Get(t.Context(), "default", "shop", "url")
		require.True(t, errs.Has(err, errs.Forbidden), err)

		// Another runtime can neither commit for it nor pass for it with its instance.
		other := s.grant("other", "allow write runtime/other")
		failWith(t, errs.Forbidden, "runtime/r", other, &api.Commit, r.batch(task, 2, ""))
		stolen := r.batch(task, 2, "")
		stolen.Runtime = "other"
		failWith(t, errs.StaleToken, "does not hold", other, &api.Commit, stolen)
		require.Empty(t, s.runtime("other", func(f *fakeRuntime) { f.client, f.Instance = other, r.Instance }).poll().Tasks)
	})
}

func TestItemThatBecomesSecretNeedsAnotherApply(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		s := startPipelines(t)
		succeed(t, s.root, &config.Publish, &config.PublishRequest{Address: secretAddress("url"), Type: "text", Bytes: []byte("https://one.invalid")})
		s.enableAuthentication()
		succeed(t, s.grant("ann", "allow write pipeline", "allow read config"), &api.Apply, definition(t, "p", withSecret))
		r := s.runtime("r")
		r.task("p")

		s.publishSecret("token", "hunter2")
		succeed(t, s.root, &config.Publish, &config.PublishRequest{Address: secretAddress("url"), Bytes: []byte("https://one.invalid/${shop/token}")})
		s.await("p", api.Pending, "apply the pipeline again")

		require.Equal(t, api.Updated, s.apply("p", withSecret).Outcome)
		require.Equal(t, "https://one.invalid/hunter2", r.task("p").Spec.Sink.HTTP.URL.Value)
	})
}
