package server_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/configs"
	hostsapi "nekoq/hosts/api"
	"nekoq/manifest/api"
	"nekoq/manifest/manifestfile"
	mqapi "nekoq/mq/api"
	namingapi "nekoq/naming/api"
	numgenapi "nekoq/numgen/api"
	pipelinesapi "nekoq/pipelines/api"
	jobsapi "nekoq/scheduling/api"
	"nekoq/server"
	accessapi "nekoq/services/access/api"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	configapi "nekoq/warehouse/config/api"
)

type applyOptions = api.ApplyManifestRequest

// manifests applies texts as the file shop.yaml.
type manifests struct {
	t *testing.T
	*client.Client
}

func newManifests(t *testing.T) manifests {
	return manifests{t, connectInProcess(t, inProcess(t, nil), client.Config{Timeout: wait.Timeout})}
}

func (m manifests) try(text string, options applyOptions) (*api.AppliedManifest, error) {
	files := manifestfile.Files{Source: options.Source}
	if err := files.Parse("shop.yaml", []byte(text)); err != nil {
		return nil, err
	}
	return files.Apply(m.t.Context(), m.Client, options)
}

// apply returns a line for each change.
func (m manifests) apply(text string, options applyOptions) (lines []string) {
	m.t.Helper()
	applied, err := m.try(text, options)
	require.NoError(m.t, err)
	for _, c := range applied.Changes {
		line := c.Action + " " + c.ID()
		for _, f := range c.Fields {
			line += " " + f.Path
		}
		lines = append(lines, line)
	}
	return lines
}

// rejects checks that nothing has changed, too.
func (m manifests) rejects(text string, options applyOptions, message string) {
	m.t.Helper()
	before := m.export()
	_, err := m.try(text, options)
	assert.ErrorContains(m.t, err, message)
	assert.Equal(m.t, before, m.export())
}

func (m manifests) export() string {
	m.t.Helper()
	text, err := manifestfile.YAML(&call(m.t, m.Client, &api.Export, &api.ExportManifestRequest{}).Manifest)
	require.NoError(m.t, err)
	return text
}

func everything(t *testing.T) string {
	text, err := os.ReadFile("testdata/everything.yaml")
	require.NoError(t, err)
	return string(text)
}

func TestManifestRoundTrip(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m, text := newManifests(t), everything(t)
		planned := m.apply(text, applyOptions{DryRun: true})
		require.Equal(t, "{}\n", m.export())
		require.Equal(t, planned, m.apply(text, applyOptions{}))

		exported := m.export()
		for list := range new(api.Manifest).Lists() {
			assert.Contains(t, "\n"+exported, "\n"+list+":\n", "everything.yaml has every list")
		}
		assert.Contains(t, exported, "9007199254740993")
		for _, same := range []string{text, exported} {
			again, err := m.try(same, applyOptions{})
			require.NoError(t, err)
			assert.Empty(t, again.Changes)
			assert.Zero(t, again.Revision, "nothing is written")
		}

		other := newManifests(t)
		other.apply(exported, applyOptions{})
		assert.Equal(t, exported, other.export())

		changed := strings.NewReplacer("[1s, 1m]", "[1s, 2m]", `"n"`, `"m"`, "example.com", "example.org", ", settings: {max-length: 5}", "",
			"parent: eu}", "parent: eu, description: x}").Replace(text)
		assert.Equal(t, []string{
			"changed areas/eu-west description", "changed config/default/shop/host content", "changed config/eu/shop/limits.json content schema",
			"changed queues/work back_off[1]", "changed queues/short settings.max-length", "changed apps/eu-west/web release",
		}, m.apply(changed, applyOptions{}))

		m.apply("set: shop", applyOptions{Prune: true, Force: true})
		assert.Equal(t, "{}\n", m.export())
	})
}

func TestAnExportOfGeneratorsThatEndAppliesAnywhere(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		nearlyOver := time.Now().Add(time.Second - 1<<32*time.Millisecond).Format(time.RFC3339Nano)
		ended := numgenapi.CreateRequest{Name: "ended", Kind: "snowflake", Options: numgenapi.Options{Epoch: nearlyOver, TimeBits: 32}}
		sony := numgenapi.CreateRequest{Name: "sony", Kind: "snowflake", Options: numgenapi.Options{Epoch: nearlyOver, TimeBits: 39, WorkerBits: 16, SequenceBits: 8}}
		assert.Contains(t, call(t, m.Client, &numgenapi.Create, &ended).Warning, "its time bits end on")
		assert.Contains(t, call(t, m.Client, &numgenapi.Create, &sony).Warning, "Sonyflake")
		assert.Contains(t, call(t, m.Client, &numgenapi.Decode, &numgenapi.DecodeRequest{ID: "1", Kind: sony.Kind, Options: sony.Options}).Warning, "Sonyflake")
		time.Sleep(2 * time.Second)

		exported := m.export()
		for _, target := range []manifests{m, newManifests(t)} {
			applied, err := target.try(exported, applyOptions{})
			require.NoError(t, err)
			assert.Equal(t, exported, target.export())
			require.Len(t, applied.Notes, 2)
			assert.Contains(t, applied.Notes[0], "generators/ended has a warning")
		}

		ended.Name = "useless"
		_, err := client.Call(t.Context(), m.Client, &numgenapi.Create, &ended)
		assert.ErrorContains(t, err, "have run out")
	})
}

func TestAnExportOfAJobThatHasEndedAppliesAnywhere(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		end := time.Now().Add(time.Minute).Format(time.RFC3339)
		m.apply("jobs: [{name: j, schedule: {every: 1h, end: '"+end+"'}, target: {worker: {queue: w}}}]", applyOptions{})
		time.Sleep(2 * time.Minute)

		exported := m.export()
		assert.Empty(t, m.apply(exported, applyOptions{}))

		other := newManifests(t)
		other.apply(exported, applyOptions{})
		time.Sleep(time.Minute)
		assert.Equal(t, exported, other.export())
		state := call(t, other.Client, &jobsapi.GetJob, &jobsapi.JobRequest{Job: "j"}).State
		assert.Zero(t, state.Running, "it must not run after its end")
	})
}

func TestAnExportWithADependantThatIsInvalidInOneAreaAppliesAnywhere(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		m.apply(`config: [{name: default/g/port, content: "80"}, {name: default/g/a.json, content: '{"port": ${g/port}}'}]`, applyOptions{})
		m.rejects("{areas: [{name: eu}], config: [{name: eu/g/port, content: abc}]}", applyOptions{}, "invalid in area eu")

		m.apply("areas: [{name: eu}]", applyOptions{})
		override := configapi.Address{Area: "eu", Group: "g", Key: "port"}
		call(t, m.Client, &configapi.Publish, &configapi.PublishRequest{Address: override, Bytes: []byte("abc"), Force: true})

		exported, other := m.export(), newManifests(t)
		applied, err := other.try(exported, applyOptions{})
		require.NoError(t, err)
		assert.Contains(t, strings.Join(applied.Notes, "\n"), "default/g/a.json invalid in area eu")
		assert.Equal(t, exported, other.export())
	})
}

func TestManifestErrorsNameTheLineAndChangeNothing(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		for text, message := range map[string]string{
			"queus: []":                                                          `shop.yaml: line 2: queus: unknown list; did you mean "queues"?`,
			"queues:\n- name: q\n  ttl: soon":                                    "shop.yaml: line 4: ttl:",
			"queues:\n- name: q\n  ttl:":                                         "shop.yaml: line 4: ttl: empty",
			"queues:\n- name: q\n- name: q":                                      `shop.yaml: line 4: queues "q": defined twice, first in shop.yaml, line 3`,
			"topics:\n- name: t\n  level: all":                                   "shop.yaml: line 4: ",
			"topics: [{name: t}]\nbindings:\n- topic: t\n  queue: q":             `shop.yaml: line 5: bindings "t -> q": `,
			"alerts:\n- name: a\n  owner: root":                                  `shop.yaml: line 4: alerts "a": owner: not part of a definition`,
			"services:\n- name: s\n  area: nowhere":                              `shop.yaml: line 4: services "nowhere/s": area:`,
			"calendars:\n- name: c\n  days: [02-30]":                             `line 4: calendars "c": days[0]`,
			"policies:\n- name: p\n  definition: {max-length: 1}\n  pattern: (":  `line 5: policies`,
			"policies:\n- name: p\n  pattern: a\n  definition: {max-length: x}":  `line 5: policies`,
			"config: [{name: default/g/k}]":                                      "content: missing",
			"jobs: [{name: a, after: [{job: b}], target: {worker: {queue: q}}}]": `shop.yaml: line 2: jobs "default/a": `,
		} {
			m.rejects("areas: [{name: eu}]\n"+text, applyOptions{}, message)
		}
		m.rejects("# nothing", applyOptions{}, "shop.yaml is empty")
	})
}

// The cache of schedules is keyed by job and version, which a dry run uses too.
func TestManifestDryRunLeavesNoSchedule(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const job = "{name: j, schedule: {cron: '0 %d * * *'}, target: {worker: {queue: q}}}"
		m := newManifests(t)
		m.apply(fmt.Sprintf(job, 3), applyOptions{DryRun: true})
		m.apply(fmt.Sprintf(job, 7), applyOptions{})
		assert.Equal(t, 7, call(t, m.Client, &jobsapi.GetJob, &jobsapi.JobRequest{Job: "j"}).State.Next.UTC().Hour())
	})
}

func TestManifestPrunesOnlyItsSet(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m, prune := newManifests(t), applyOptions{Prune: true}
		m.apply("{set: a, queues: [{name: mine}, {name: shared}, {name: full}, {name: bound}], virtual_hosts: [{name: v}]}", applyOptions{})
		m.apply("{set: b, queues: [{name: shared}]}", applyOptions{})
		m.apply("{topics: [{name: t}], queues: [{name: amq.vhost/v/q}], bindings: [{topic: t, queue: bound}]}", applyOptions{})
		call(t, m.Client, &mqapi.Enqueue, &mqapi.EnqueueRequest{Queue: "full", Messages: []mqapi.NewMessage{{}}})

		const rest = "{set: a, virtual_hosts: [{name: v}], %s}"
		m.rejects("set: a", applyOptions{Prune: true, Force: true}, `it still has the queue "q"`)
		m.rejects(fmt.Sprintf(rest, "queues: [{name: bound}]"), prune, `queues "full": it holds messages (1)`)
		m.rejects(fmt.Sprintf(rest, "queues: [{name: full}]"), prune, `bindings "t -> bound": it is not in the set`)
		m.rejects(fmt.Sprintf(rest, "bindings: [{topic: t, queue: mine}]"), prune, "it refers to an item that would be pruned")

		kept := fmt.Sprintf(rest, "queues: [{name: full}, {name: bound}]")
		m.rejects(kept, applyOptions{Prune: true, Source: "/other/a.yaml"}, "under the same name of the set")
		assert.Equal(t, []string{"deleted queues/mine"}, m.apply(kept, prune))
		assert.Equal(t, []string{"deleted queues/shared"}, m.apply("set: b", prune))
		assert.Equal(t, []string{"deleted queues/full"},
			m.apply(fmt.Sprintf(rest, "queues: [{name: bound}]"), applyOptions{Prune: true, Confirmed: []string{"queues/full"}}))
	})
}

func TestManifestIgnoresPredeclaredExchanges(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		m.apply("{set: a, virtual_hosts: [{name: v}]}", applyOptions{})
		assert.Empty(t, call(t, m.Client, &api.Export, &api.ExportManifestRequest{}).Notes)
		assert.Equal(t, []string{"deleted virtual_hosts/v"}, m.apply("set: a", applyOptions{Prune: true}))
	})
}

func TestManifestKeepsWhatItsItemsNeed(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const pipeline = "set: a\npipelines: [{name: p, source: {topic: in}, sink: {topic: out}}]"
		m, prune := newManifests(t), applyOptions{Prune: true}
		m.apply("topics: [{name: in}]", applyOptions{})
		m.apply(pipeline+"\ntopics: [{name: out}]", applyOptions{})
		m.rejects(pipeline, prune, `line 2: pipelines "p": it refers to an item (topics/out) that would be pruned`)
		m.apply("{set: b, jobs: [{name: j, target: {message: {topic: out}}}], config: [{name: default/g/k, content: x}]}", applyOptions{})
		m.rejects("set: a", prune, `topics "out": jobs/default/j uses it`)
		m.rejects("{set: b, apps: [{name: a, command: [/bin/true], env: {K: '${g/k}'}}]}", prune, "it would be invalid after pruning")

		call(t, m.Client, &mqapi.DeleteQueue, &mqapi.DeleteQueueRequest{Queue: "pipeline-p"})
		assert.Equal(t, []string{"changed pipelines/p topology"}, m.apply(pipeline, applyOptions{}))
		assert.Contains(t, m.export(), "name: pipeline-p")
	})
}

func TestManifestKeepsTheLimitsOfJobs(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const job = "set: a\njobs: [{name: j, limits: [db], target: {worker: {queue: w}}}]"
		m, prune := newManifests(t), applyOptions{Prune: true}
		m.rejects(job, applyOptions{}, `concurrency limit "db", which does not exist`)
		m.apply(job+"\nlimits: [{name: db, most: 1}]", applyOptions{})
		newManifests(t).apply(m.export(), applyOptions{})

		m.rejects(job, prune, `cannot prune limits "db": limit: 1 jobs use "db", including default/j`)
		assert.ElementsMatch(t, []string{"changed jobs/default/j limits", "deleted limits/db"},
			m.apply("set: a\njobs: [{name: j, target: {worker: {queue: w}}}]", prune))
	})
}

func TestPruningWarnsOfTheRulesThatWatchAnItem(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const kept = `
set: a
topics: [{name: in}, {name: out}]
alerts:
  - {name: backlog, "on": backlog, target: mail, topic: out}
  - {name: all, "on": backlog, topic: out}
  - {name: crashes, "on": crash_loop, target: web, topic: out}
`
		m := newManifests(t)
		m.apply(kept+"queues: [{name: mail}]\napps: [{name: web, command: [/bin/true]}]\npipelines: [{name: p, source: {topic: in}, sink: {topic: out}}]",
			applyOptions{})
		m.apply(`{set: b, alerts: [{name: other, "on": pipeline_failed, target: p, topic: out}]}`, applyOptions{})

		applied, err := m.try(kept, applyOptions{Prune: true})
		require.NoError(t, err, "a warning needs no confirmation")
		const wayOut = " watches it; change or delete that rule, or it will never fire"
		assert.ElementsMatch(t, []string{
			"warning: queues/mail is deleted, although alerts/backlog" + wayOut,
			"warning: apps/default/web is deleted, although alerts/crashes" + wayOut,
			"warning: pipelines/p is deleted, although alerts/other" + wayOut,
		}, applied.Notes)
	})
}

func TestPruningKeepsTheQueueAndBindingOfAPipeline(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const text = "set: a\ntopics: [{name: in}, {name: out}]\npipelines: [{name: p, source: {topic: in}, sink: {topic: out}}]"
		m, prune := newManifests(t), applyOptions{Prune: true}
		m.apply(text, applyOptions{})
		m.apply("set: a\n"+m.export(), applyOptions{})
		assert.Empty(t, m.apply(text, prune))

		m.apply("{set: b, bindings: [{topic: in, queue: pipeline-p}]}", applyOptions{})
		m.rejects("set: b", prune, "pipelines/p uses it")
	})
}

// interrupter calls a function at the first check of a permission to delete, which is in the middle of a draft.
type interrupter struct {
	once sync.Once
	do   func()
}

func (i *interrupter) Allow(_ context.Context, _ auth.Principal, a auth.Action, r auth.Resource) error {
	if a == auth.Delete && r.Kind == "area" {
		i.once.Do(i.do)
	}
	return nil
}

func TestManifestKeepsAMessageThatArrivesWhileItPrunes(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var meanwhile interrupter
		m := manifests{t, dial(t, inProcess(t, &meanwhile), "")}
		meanwhile.do = func() {
			call(t, m.Client, &mqapi.Enqueue, &mqapi.EnqueueRequest{Queue: "q", Messages: []mqapi.NewMessage{{}}})
		}
		m.apply("{set: a, areas: [{name: eu}], queues: [{name: q}]}", applyOptions{})
		m.rejects("{set: a, topics: [{name: t}]}", applyOptions{Prune: true}, "it holds messages (1)")
	})
}

func TestUnansweredManifestMayHaveTakenEffect(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		slow := interrupter{do: func() { time.Sleep(2 * time.Second) }}
		m := manifests{t, connectInProcess(t, inProcess(t, &slow), client.Config{Timeout: time.Second})}
		m.apply("{set: a, areas: [{name: eu}]}", applyOptions{})

		_, err := m.try("set: a", applyOptions{Prune: true})
		assert.True(t, client.IsUnconfirmed(err), "%v", err)
		_, err = m.try("areas: [{name: /}]", applyOptions{})
		assert.False(t, client.IsUnconfirmed(err), "%v", err)
		time.Sleep(2 * time.Second)
	})
}

const withSecrets = `
users: [{name: ann, password: VALUE}]
config: [{name: default/g/k, secret: true, content: VALUE}]
queues: [{name: q}]
webhooks: [{queue: q, url: "http://127.0.0.1:1/", secret: VALUE-of-the-webhook, headers: {authorization: VALUE}}]
pipelines: [{name: p, source: {queue: q}, sink: {http: {url: "http://u:VALUE@127.0.0.1:1/"}}}]
services: [{name: s, check: {type: http, target: /, headers: {Authorization: [VALUE]}}}]
instances: [{service: i, addresses: [127.0.0.1], port: 1, checks: [{type: http, target: /, headers: {Authorization: [VALUE]}}]}]
jobs: [{name: j, target: {http: {url: "http://127.0.0.1:1/", secret: VALUE}}}]
alerts: [{name: a, on: host_offline, url: "http://127.0.0.1:1/", secret: VALUE}]`

func TestManifestSecrets(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const text = withSecrets
		a := inProcess(t, nil)
		enableAuth(t, a)
		addUser(t, a, "eve", "secret", "root")
		m, guesser := manifests{t, dial(t, a, basic("root", "secret"))}, manifests{t, dial(t, a, basic("eve", "secret"))}
		m.apply(text, applyOptions{})
		again, err := m.try(text, applyOptions{})
		require.NoError(t, err)
		assert.Equal(t, api.AppliedManifest{Changes: []api.ItemChange{}, Unchanged: 9}, *again)
		assert.NotContains(t, m.export(), "VALUE")
		assert.Empty(t, m.apply(m.export(), applyOptions{}))
		assert.Contains(t, guesser.apply(text, applyOptions{DryRun: true}), "changed users/ann password", "a right guess is not confirmed")

		rotated := strings.ReplaceAll(text, "VALUE", "VALUE2")
		applied, err := m.try(rotated, applyOptions{})
		require.NoError(t, err)
		assert.Equal(t, 1, applied.Unchanged, "%v", applied.Changes)
		assert.NotContains(t, fielddiff.Text(applied), "VALUE")

		// Secrets that were replaced by other means are drift.
		call(t, m.Client, &accessapi.SetUser, &accessapi.SetUserRequest{User: "ann", Password: new("")})
		call(t, m.Client, &jobsapi.SetJob, &jobsapi.SetJobRequest{
			Job: "j", JobSpec: jobsapi.JobSpec{Target: jobsapi.Target{HTTP: &jobsapi.HTTPTarget{URL: "http://127.0.0.1:1/", Secret: "other"}}},
		})
		assert.Equal(t, []string{"changed users/ann password", "changed jobs/default/j target.http.secret"}, m.apply(rotated, applyOptions{}))
	})
}

func TestExportWithHiddenSecretsAppliesToAnEmptyCluster(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		original, m := newManifests(t), newManifests(t)
		original.apply(withSecrets, applyOptions{})
		exported := original.export()

		m.rejects("set: s\n"+exported, applyOptions{Prune: true}, "apply without pruning")
		m.rejects("{name: j, description: (hidden), target: {http: {url: 'http://127.0.0.1:1', secret: (hidden)}}}", applyOptions{}, "send the secret again")
		applied, err := m.try(exported, applyOptions{})
		require.NoError(t, err)
		assert.Len(t, applied.Notes, 7)
		assert.Equal(t, exported, m.export())
		assert.Empty(t, m.apply(exported, applyOptions{}))

		const reason = "a secret has no value yet"
		_, err = client.Call(t.Context(), m.Client, &alertsapi.TestRule, &alertsapi.Ref{Name: "a"})
		assert.ErrorContains(t, err, reason)
		run := call(t, m.Client, &jobsapi.RunJob, &jobsapi.RunJobRequest{Job: "j"})
		call(t, m.Client, &mqapi.Enqueue, &mqapi.EnqueueRequest{Queue: "q", Messages: make([]mqapi.NewMessage, 3)})
		call(t, m.Client, &namingapi.Register, &namingapi.RegisterRequest{Instances: []namingapi.Registration{
			{Service: "s", InstanceSpec: namingapi.InstanceSpec{Addresses: []string{"127.0.0.1"}, Port: 1, Persistent: true}},
		}})
		m.apply("alerts: [{name: b, on: backlog, target: q, above: 1, url: 'http://127.0.0.1:1/?token=(hidden)'}]", applyOptions{})
		time.Sleep(5 * time.Minute)
		assert.Empty(t, call(t, m.Client, &alertsapi.List, &operation.Empty{}).Alerts, "its notifications could never be delivered")

		result, err := m.Jobs().GetRun(t.Context(), run.ID)
		require.NoError(t, err)
		for _, status := range []any{
			result,
			call(t, m.Client, &mqapi.ListWebhooks, &mqapi.ListWebhooksRequest{}),
			call(t, m.Client, &pipelinesapi.Get, &pipelinesapi.Ref{Name: "p"}),
			call(t, m.Client, &namingapi.Query, &namingapi.QueryRequest{Service: "s"}),
			call(t, m.Client, &namingapi.Query, &namingapi.QueryRequest{Service: "i"}),
		} {
			assert.Contains(t, fielddiff.Text(status), reason)
		}
		assert.Len(t, m.apply(withSecrets, applyOptions{DryRun: true}), 8)
	})
}

func TestExportThatNeedsPackagesAndSecretConfigurationAppliesToAnEmptyCluster(t *testing.T) {
	program := filepath.Join(t.TempDir(), "run")
	require.NoError(t, os.WriteFile(program, []byte("#!/bin/sh\n"), 0o700))
	text := `
set: s
config:
  - {name: default/g/token, secret: true, content: VALUE}
  - {name: default/global/token, content: inherited}
  - {name: default/g/url, content: "http://u:${g/token}@127.0.0.1:1/"}
queues: [{name: q}, {name: r}]
pipelines:
  - {name: direct, source: {queue: q}, sink: {http: {url: "http://127.0.0.1:1/", headers: {token: {secret: default/g/token}}}}}
  - {name: nested, source: {queue: r}, sink: {http: {url: {secret: default/g/url}}}}
apps:
  - {name: configured, command: [/bin/true], env: {TOKEN: "${g/token}"}}
  - {name: packaged, command: [./run], package: "` + program + `"}`

	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		enableAuth(t, a)
		original, m := newManifests(t), manifests{t, dial(t, a, basic("root", "secret"))}
		original.apply(text, applyOptions{})
		exported := original.export()
		requireBlocked := func(want bool) {
			time.Sleep(time.Minute)
			for _, name := range []string{"direct", "nested"} {
				p := call(t, m.Client, &pipelinesapi.Get, &pipelinesapi.Ref{Name: name})
				require.Equal(t, want, strings.HasPrefix(p.Reason, "sink."), p.Reason)
			}
			for _, name := range []string{"configured", "packaged"} {
				app := call(t, m.Client, &hostsapi.GetApp, &hostsapi.AppRef{Name: name})
				require.Equal(t, []bool{want, want}, []bool{app.Blocked != "", app.Current == 0}, name)
			}
		}

		empty := newManifests(t)
		empty.apply(exported, applyOptions{})
		assert.Equal(t, exported, empty.export())

		// Only a release ends the wait.
		token := configapi.Address{Area: "default", Group: "g", Key: "token"}
		call(t, empty.Client, &configapi.WriteDraft, &configapi.WriteRequest{Address: token, Bytes: []byte("VALUE")})
		_, err := client.Call(t.Context(), empty.Client, &configapi.DiscardDraft, &configapi.ChangeRequest{Address: token})
		require.ErrorContains(t, err, "has no value yet")
		assert.Empty(t, empty.apply(exported, applyOptions{}))

		m.apply(exported, applyOptions{})
		assert.Empty(t, m.apply(exported, applyOptions{}))
		_, err = client.Call(t.Context(), m.Client, &configapi.Publish, &configapi.PublishRequest{Address: token})
		require.ErrorContains(t, err, "has no value yet")
		call(t, m.Client, &hostsapi.StopApp, &hostsapi.AppRef{Name: "packaged"})
		assert.Len(t, m.apply(strings.ReplaceAll(exported, "//127.0.0.1:1", "//127.0.0.1:2"), applyOptions{}), 2)
		requireBlocked(true)

		m.apply(text, applyOptions{})
		_, err = client.Call(t.Context(), m.Client, &configapi.Publish, &configapi.PublishRequest{Address: token})
		require.ErrorContains(t, err, "has no draft")
		requireBlocked(false)

		// Nothing incomplete takes the place of what works, and a mistyped name is still an error.
		m.rejects("set: s\n"+strings.ReplaceAll(exported, "packaged", "renamed"), applyOptions{Prune: true}, "upload it")
		m.rejects("set: s\n"+strings.ReplaceAll(exported, "g/token", "g/renamed"), applyOptions{Prune: true}, "apply without pruning")
		m.rejects(strings.ReplaceAll(exported, "g/token", "g/renamed"), applyOptions{}, "not published")
		m.rejects(`apps: [{name: new, command: [/bin/true], env: {A: "${g/typo}"}}]`, applyOptions{}, "not published")
	})
}

func TestManifestPermissions(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		enableAuth(t, a)
		root := manifests{t, dial(t, a, basic("root", "secret"))}
		root.apply(`
set: all
areas: [{name: prod}]
topics: [{name: unreadable}]
queues: [{name: private}]
webhooks: [{queue: private, url: "http://127.0.0.1:1/"}]
services: [{name: private}]
jobs: [{name: j, area: prod, target: {worker: {queue: q}}}]
roles:
  - name: team
    rules: ["allow read,write,delete,admin queue/team-*", "allow read,write area/*", "allow read,write job/*", "deny write job/prod/*", "allow admin topic/*"]`, applyOptions{})
		addUser(t, a, "ann", "secret", "team")
		m := manifests{t, dial(t, a, basic("ann", "secret"))}

		m.apply("{queues: [{name: team-a}], webhooks: [{queue: team-a, url: 'http://127.0.0.1:1/'}]}", applyOptions{})
		assert.NotContains(t, m.export(), "private")
		assert.Contains(t, call(t, m.Client, &api.Export, &api.ExportManifestRequest{}).Notes, "queues: left out what you may not read")
		_, err := client.Call(t.Context(), m.Client, &mqapi.ListPolicies, &mqapi.ListPoliciesRequest{})
		require.ErrorContains(t, err, "covers only part of it")

		before := root.export()
		for _, text := range []string{
			"queues: [{name: team-b}, {name: private}]",
			"users: [{name: ann, roles: [root]}]",
			"{areas: [{name: below, parent: prod}], jobs: [{name: j, area: below, target: {worker: {queue: q}}}]}",
			"topics: [{name: unreadable}]",
			"set: all",
		} {
			for _, dryRun := range []bool{true, false} {
				_, err := m.try(text, applyOptions{DryRun: dryRun, Prune: text == "set: all", Force: true})
				assert.Equal(t, errs.Forbidden, errs.CodeOf(err), "%s: %v", text, err)
			}
		}
		assert.Equal(t, before, root.export())
	})
}

func TestManifestBeyondTheStepsOfATransaction(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		var text strings.Builder
		for i := range 1200 {
			fmt.Fprintf(&text, "\n- name: q%d", i)
		}
		m := newManifests(t)
		assert.Len(t, m.apply("queues:"+text.String(), applyOptions{}), 1200)
		assert.Equal(t, 1200, strings.Count(m.export(), "- name: q"))
	})
}

func TestManifestUploadsPackagesAndSetsUpEventLogs(t *testing.T) {
	a, ctx := startInProcess(t, server.Deps{}, withNATS), wait.Context(t)
	c, dir := connectInProcess(t, a, client.Config{Timeout: time.Minute}), t.TempDir()
	for name, text := range map[string]string{
		"run":       "#!/bin/sh\n",
		"app.yaml":  "{name: web, area: eu, package: run, command: [./run]}",
		"rest.toml": "[[areas]]\nname = 'eu'\n[[topics]]\nname = 'history'\nkind = 'log'\n",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700))
	}
	files, err := manifestfile.Read([]string{dir}, nil, os.Getenv)
	require.NoError(t, err)
	assert.Equal(t, filepath.Base(dir), files.Set)

	for i, changes := range []int{3, 3, 0} {
		applied, err := files.Apply(ctx, c, applyOptions{DryRun: i == 0})
		require.NoError(t, err)
		assert.Len(t, applied.Changes, changes)
	}
	m := manifests{t, c}
	assert.Empty(t, m.apply(m.export(), applyOptions{}))

	call(t, c, &mqapi.Publish, &mqapi.PublishRequest{Topic: "history", Messages: []mqapi.NewMessage{{Key: "k"}}})
	assert.Len(t, m.apply("set: '"+files.Set+"'", applyOptions{Prune: true, DryRun: true}), 3)
	assert.Len(t, call(t, c, &mqapi.ReadLog, &mqapi.LogRequest{Topic: "history"}).Messages, 1, "a dry run deletes no stream")
}

func TestManifestWithAnEventLogThatJetStreamRejects(t *testing.T) {
	sw, _ := startSwitch(t, t.TempDir(), func(cfg *configs.Config) { cfg.NATS.StreamBytes = 10_000_000 })
	js, disconnect := jetStream(t, sw)
	defer disconnect()
	for _, config := range []jetstream.StreamConfig{{Name: "OTHER", Subjects: []string{"taken.a"}}, {Name: "memory", Storage: jetstream.MemoryStorage}} {
		_, err := js.CreateStream(wait.Context(t), config)
		require.NoError(t, err)
	}
	m := manifests{t, connectInProcess(t, sw.App(), client.Config{Timeout: wait.Timeout})}
	m.apply("topics: [{name: a, kind: log, keep_bytes: 4000000}]", applyOptions{})

	const two = "{queues: [{name: q}], topics: [{name: a, kind: log, keep_bytes: %d}, {name: %s, kind: log, keep_bytes: 4000000}]}"
	for _, options := range []applyOptions{{DryRun: true}, {}} {
		m.rejects(fmt.Sprintf(two, 10_000_001, "b"), options, `line 1: topics "a": keep_bytes`)
		m.rejects(fmt.Sprintf(two, 7_000_000, "b"), options, "at most 3000000,")
		m.rejects(fmt.Sprintf(two, 5_000_000, "taken"), options, "already stores messages of taken.>")
		m.rejects(fmt.Sprintf(two, 5_000_000, "memory"), options, `its stream has storage = "memory"`)
		m.rejects("topics: [{name: b, kind: log, keep_age: 50ms}]", options, "keep_age")
		m.rejects("topics: [{name: b, kind: log, dedupe_window: 1ms}]", options, "dedupe_window")
	}
	assert.Len(t, m.apply(fmt.Sprintf(two, 6_000_000, "b"), applyOptions{}), 3)

	// Another stream takes what a missing one needs.
	require.NoError(t, js.DeleteStream(wait.Context(t), "b"))
	for message, config := range map[string]jetstream.StreamConfig{
		"already stores messages of b": {Name: "OTHER", Subjects: []string{"b"}},
		"at most 3000000,":             {Name: "OTHER", MaxBytes: 1_000_000},
	} {
		_, err := js.UpdateStream(wait.Context(t), config)
		require.NoError(t, err)
		m.rejects(fmt.Sprintf(two, 6_000_000, "b"), applyOptions{DryRun: true}, message)
	}
}

func TestTheDeepestPipelineCanBeExportedAndApplied(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		m.apply("topics: [{name: in}, {name: out}]", applyOptions{})
		apply := func(depth int) error {
			depth -= 3 // the definition, its steps and the step
			_, err := client.Call(t.Context(), m.Client, &pipelinesapi.Apply, &pipelinesapi.ApplyRequest{Ref: pipelinesapi.Ref{Name: "p"}, Spec: pipelinesapi.Spec{
				Source: pipelinesapi.Source{Topic: "in"}, Sink: pipelinesapi.Sink{Topic: "out"},
				Steps: []pipelinesapi.Step{{Constant: []byte(strings.Repeat("[", depth) + "1" + strings.Repeat("]", depth))}},
			}})
			return err
		}
		require.ErrorContains(t, apply(pipelinesapi.MaxDepth+1), "nested more than 64 levels")
		require.NoError(t, apply(pipelinesapi.MaxDepth))
		assert.Empty(t, m.apply(m.export(), applyOptions{}))
	})
}

func TestManifestRejectsOptionsThatItCannotHonour(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		const instance = "instances: [{service: s, addresses: [%s], port: 1, persistent: %t}]"
		m.rejects(fmt.Sprintf(instance, "10.0.0.1", false), applyOptions{}, "an ephemeral instance ends with its client")
		m.rejects(fmt.Sprintf(instance, "0.0.0.0", true), applyOptions{}, "no wildcard")
		m.rejects("quotas: [{prefix: a}]", applyOptions{}, "it has no limit")
		m.rejects("set: s", applyOptions{Repository: "shop/billing"}, "none without source")

		m.apply(fmt.Sprintf(instance, "10.0.0.1", true), applyOptions{})
		assert.Empty(t, m.apply(m.export(), applyOptions{}))
	})
}

func TestAppWithMainFirstAppliesOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		const app = "apps:\n  - name: tasks\n    command: [/usr/bin/celery, worker]\n    stop: {main_first: true}\n"
		require.NotEmpty(t, m.apply(app, applyOptions{}))
		require.Empty(t, m.apply(app, applyOptions{}))
	})
}
