package server_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"nekoq/client"
	"nekoq/manifest/api"
	mqapi "nekoq/mq/api"
	jobsapi "nekoq/scheduling/api"
	accessapi "nekoq/services/access/api"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
	configapi "nekoq/warehouse/config/api"
)

// lossCase is a manifest, what happens to its objects, and a second manifest that is applied with pruning.
type lossCase struct {
	name          string
	first, second string
	use           func(m manifests)
	id, warning   string // the change that needs a confirmation
}

func enqueue(queue string, n int) func(manifests) {
	return func(m manifests) {
		call(m.t, m.Client, &mqapi.Enqueue, &mqapi.EnqueueRequest{Queue: queue, Messages: messagesOf10Bytes(n)})
	}
}

func publishThree(m manifests) {
	call(m.t, m.Client, &mqapi.Publish, &mqapi.PublishRequest{Topic: "t", Messages: messagesOf10Bytes(3)})
}

func messagesOf10Bytes(n int) []mqapi.NewMessage {
	messages := make([]mqapi.NewMessage, n)
	for i := range messages {
		messages[i].Data = []byte("0123456789")
	}
	return messages
}

// rejectThree leaves three dead letters in the queue q, a minute old.
func rejectThree(m manifests) {
	enqueue("q", 3)(m)
	var receipts []string
	for _, message := range call(m.t, m.Client, &mqapi.Take, &mqapi.TakeRequest{Queue: "q", Max: 3}).Messages {
		receipts = append(receipts, message.Receipt)
	}
	call(m.t, m.Client, &mqapi.Settle, &mqapi.SettleRequest{Queue: "q", Action: "reject", Receipts: receipts})
	time.Sleep(time.Minute)
}

func runThrice(m manifests) {
	for range 3 {
		run := call(m.t, m.Client, &jobsapi.RunJob, &jobsapi.RunJobRequest{Job: "j"})
		call(m.t, m.Client, &jobsapi.KillRun, &jobsapi.KillRequest{Run: run.ID})
	}
}

// byHand applies a text outside the set, and as another request would.
func byHand(text string) func(manifests) {
	return func(m manifests) { m.apply(text, applyOptions{}) }
}

func setPassword(m manifests) {
	call(m.t, m.Client, &accessapi.SetUser, &accessapi.SetUserRequest{User: "u", Password: new("set-by-hand")})
}

func signWebhook(m manifests) {
	call(m.t, m.Client, &mqapi.SetWebhook, &mqapi.Webhook{Queue: "q", URL: "http://127.0.0.1:1/", Secret: "set-by-hand", Disabled: true})
}

const (
	aQueue    = "queues: [{name: q}]\n"
	aWebhook  = aQueue + "webhooks: [{queue: q, url: 'http://127.0.0.1:1/', disabled: true}]"
	aJob      = "jobs: [{name: j, keep_runs: %d, target: {worker: {queue: w}}}]"
	aPipeline = "topics: [{name: t}, {name: out}]\npipelines: [{name: p, source: {topic: t}, sink: {topic: out}}]"
	amqpQueue = "queues: [{name: q, settings: {message-ttl: 86400000}}]\n"
	twoCaps   = amqpQueue + "policies: [{name: low, pattern: q, definition: {max-length: 1}}, {name: high, priority: 1, pattern: q, definition: {max-length: 9}}]"
)

var shopURL = configapi.Address{Area: "default", Group: "shop", Key: "url"}

var lossCases = []lossCase{
	{
		name: "a password", first: "users: [{name: u, password: from-the-file}]", use: setPassword,
		id: "users/u", warning: "it has a password that may be in no manifest",
	},
	{
		name: "a removed password", first: "users: [{name: u}]", use: setPassword, second: "users: [{name: u, password: ''}]",
		id: "users/u", warning: "it has a password that may be in no manifest",
	},
	{
		name: "tokens", first: "users: [{name: u}]",
		use: func(m manifests) {
			call(m.t, m.Client, &accessapi.CreateToken, &accessapi.CreateTokenRequest{User: "u"})
		},
		id: "users/u", warning: "it has API tokens (1)",
	},
	{
		name: "keys", first: "service_accounts: [{name: a}]",
		use: func(m manifests) {
			call(m.t, m.Client, &accessapi.CreateKey, &accessapi.CreateKeyRequest{Service: "a"})
		},
		id: "service_accounts/a", warning: "it has keys (1)",
	},
	{
		name: "a counter", first: "generators: [{name: g, kind: sequence, options: {start: 70}}]",
		id: "generators/g", warning: "it holds a counter (at 70), so a new generator would repeat its numbers",
	},
	{
		name: "a draft and a canary", first: "config: [{name: default/shop/url, content: a}]",
		use: func(m manifests) {
			call(m.t, m.Client, &configapi.WriteDraft, &configapi.WriteRequest{Address: shopURL, Bytes: []byte("draft")})
			call(m.t, m.Client, &configapi.WriteGray, &configapi.GrayRequest{Address: shopURL, Name: "c", Bytes: []byte("b"), Rule: &configapi.Rule{Percent: 5}})
		},
		id: "config/default/shop/url", warning: "it has an unpublished draft (5 bytes); it has canary releases (1)",
	},
	{
		name: "a secret", first: "config: [{name: default/shop/url, secret: true, content: a}]",
		use: func(m manifests) {
			call(m.t, m.Client, &configapi.Publish, &configapi.PublishRequest{Address: shopURL, Bytes: []byte("rotated")})
		},
		id: "config/default/shop/url", warning: "it has secrets that may be in no manifest (content)",
	},
	{
		name: "retained messages", first: "topics: [{name: t, keep_messages: 9}]", use: publishThree,
		id: "topics/t", warning: "it holds messages (3)",
	},
	{
		name: "fewer retained messages", first: "topics: [{name: t, keep_messages: 9}]", use: publishThree, second: "topics: [{name: t, keep_messages: 1}]",
		id: "topics/t", warning: "its new limit drops retained messages (2)",
	},
	{
		name: "a shorter retention", first: "topics: [{name: t, keep_age: 24h}]", second: "topics: [{name: t, keep_age: 30s}]",
		use: func(m manifests) {
			publishThree(m)
			time.Sleep(time.Minute)
			publishThree(m)
		},
		id: "topics/t", warning: "its new retention period drops retained messages (3)",
	},
	{name: "messages", first: aQueue, use: enqueue("q", 3), id: "queues/q", warning: "it holds messages (3)"},
	{
		name: "a limit that drops", first: aQueue, use: enqueue("q", 3), second: "queues: [{name: q, max_messages: 1, when_full: drop_oldest}]",
		id: "queues/q", warning: "its new limit drops messages (2)",
	},
	{
		name: "a limit that dead letters inherit", first: aQueue, use: rejectThree, second: "queues: [{name: q, max_messages: 2, when_full: drop_oldest}]",
		id: "queues/q", warning: "its new limit drops dead letters (1)",
	},
	{
		name: "the retention of dead letters", first: aQueue, use: rejectThree, second: "queues: [{name: q, dead_retention: 30s}]",
		id: "queues/q", warning: "its new retention period drops dead letters (3)",
	},
	{
		name: "the setting max-length-bytes", first: amqpQueue, use: enqueue("q", 3), second: "queues: [{name: q, settings: {max-length-bytes: 10}}]",
		id: "queues/q", warning: "its new size limit drops messages (20 bytes)",
	},
	{
		name: "the setting expires", first: aQueue, use: enqueue("q", 3), second: "queues: [{name: q, settings: {expires: 60000}}]",
		id: "queues/q", warning: "it will be deleted with its messages (3) once it is unused for 1m0s",
	},
	{
		name: "a new policy", first: amqpQueue, use: enqueue("q", 3), second: amqpQueue + "policies: [{name: low, pattern: q, definition: {max-length: 1}}]",
		id: "policies/low in /", warning: `it affects queue "q": its new limit drops messages (2)`,
	},
	{
		name: "a policy that hid another", first: twoCaps, use: enqueue("q", 3), second: amqpQueue + "policies: [{name: low, pattern: q, definition: {max-length: 1}}]",
		id: "policies/high in /", warning: `it affects queue "q": its new limit drops messages (2)`,
	},
	{
		name: "a signing key", first: aWebhook, use: signWebhook, second: aQueue,
		id: "webhooks/q", warning: "it has secrets that may be in no manifest (secret)",
	},
	{
		name: "a signing key that the item lacks", first: aWebhook, use: signWebhook, second: aWebhook,
		id: "webhooks/q", warning: "it has secrets that may be in no manifest (secret)",
	},
	{
		name: "a signing key beside a new secret", first: aWebhook, use: signWebhook,
		second: strings.Replace(aWebhook, "disabled:", "headers: {authorization: new}, disabled:", 1),
		id:     "webhooks/q", warning: "it has secrets that may be in no manifest (secret)",
	},
	{
		name: "a previous signing key", first: aWebhook, second: strings.Replace(aWebhook, "disabled:", "secret: the-new-key, disabled:", 1),
		use: func(m manifests) {
			hook := &mqapi.Webhook{Queue: "q", URL: "http://127.0.0.1:1/", Secret: "the-new-key", PreviousSecret: "the-old-key", Disabled: true}
			call(m.t, m.Client, &mqapi.SetWebhook, hook)
		},
		id: "webhooks/q", warning: "it has a previous_secret that may be in no manifest",
	},
	{
		name: "the webhook of a queue that expires", first: amqpQueue, use: signWebhook,
		second: amqpQueue + "policies: [{name: e, pattern: q, definition: {expires: 1h}}]",
		id:     "policies/e in /", warning: `it affects queue "q": it will be deleted with its webhooks (1) once it is unused for 1h0m0s`,
	},
	{
		name: "the queue of a pipeline", first: aPipeline, use: publishThree, second: "topics: [{name: t}, {name: out}]",
		id: "pipelines/p", warning: "its queue holds messages (3)",
	},
}

// losesNoData names the lists without a case, and why they need none.
var losesNoData = map[string]string{
	"areas":         "an area in use cannot be deleted",
	"virtual_hosts": "one with topics or queues cannot be pruned",
	"roles":         "only etcd's clients can give one more than its rules",
	"services":      "its instances stay, and the secrets of its check are like those of a webhook",
	"instances":     "it has only the secrets of its checks",
	"jobs":          "see TestJobsAndAppsNeedNoConfirmation",
	"apps":          "see TestJobsAndAppsNeedNoConfirmation",
	"alerts":        "it has only its secret",
	"user_groups":   "only a definition",
	"quotas":        "a lower one only rejects writes",
	"bindings":      "only a definition",
	"config_groups": "its items stay",
	"scopes":        "only a definition",
	"calendars":     "only a definition",
	"limits":        "only a definition",
	"sampling":      "only a definition",
}

func TestEveryListHasACaseOfItsLosses(t *testing.T) {
	hasCase := map[string]bool{}
	for _, c := range lossCases {
		list, _, _ := strings.Cut(c.id, "/")
		hasCase[list] = true
	}
	for list := range new(api.Manifest).Lists() {
		assert.NotEqual(t, hasCase[list], losesNoData[list] != "", "%s needs either a case, or a reason in losesNoData", list)
	}
}

// warnings returns the warnings of a dry run by ID.
func (m manifests) warnings(text string, options applyOptions) map[string]string {
	m.t.Helper()
	options.DryRun = true
	planned, err := m.try(text, options)
	require.NoError(m.t, err)

	warnings := map[string]string{}
	for _, c := range planned.Changes {
		if c.Warning != "" {
			warnings[c.ID()] = c.Warning
		}
	}
	return warnings
}

// theChecker is the user with which the manual checks pull requests.
const theChecker = `
roles: [{name: checker, rules: ["allow read *", "deny * secret"]}]
users: [{name: checker, password: its-password, roles: [checker]}]`

func TestManifestLosses(t *testing.T) {
	for _, c := range lossCases {
		t.Run(c.name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				a := inProcess(t, nil)
				enableAuth(t, a)
				m := manifests{t, dial(t, a, basic("root", "secret"))}
				m.apply(theChecker, applyOptions{})
				checker := manifests{t, dial(t, a, basic("checker", "its-password"))}

				m.apply("set: s\n"+c.first, applyOptions{})
				if c.use != nil {
					c.use(m)
				}

				second := "set: s\n" + c.second
				options := applyOptions{Prune: true}
				warnings := m.warnings(second, options)
				require.Equal(t, c.warning, warnings[c.id], "%v", warnings)
				assert.Equal(t, warnings, checker.warnings(second, applyOptions{Prune: true, Check: true}), "a check must foresee the question")
				m.rejects(second, options, "needs a confirmation")

				for id := range warnings {
					options.Confirmed = append(options.Confirmed, id)
				}
				assert.NotEmpty(t, m.apply(second, options))
				assert.Empty(t, m.warnings(second, options))
			})
		})
	}
}

func TestManifestAsksOnlyIfSomethingIsLost(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m, prune := newManifests(t), applyOptions{Prune: true}
		m.apply("set: secrets\n"+withSecrets, applyOptions{})
		assert.Empty(t, m.warnings("set: secrets", prune), "the file has all these secrets")
		m.apply("set: secrets", prune)

		m.apply(everything(t), applyOptions{})
		assert.Equal(t, []string{"config_groups/payroll", "generators/numbers"}, slices.Sorted(maps.Keys(m.warnings("set: shop", prune))))

		m.apply(aQueue, applyOptions{})
		enqueue("q", 3)(m)
		for _, harmless := range []string{"max_messages: 1", "max_messages: 3, when_full: drop_oldest", "ttl: 1ms", "settings: {max-length: 1, overflow: reject-publish}"} {
			assert.Empty(t, m.warnings("queues: [{name: q, "+harmless+"}]", applyOptions{}), harmless)
		}
		m.rejects("queues: [{name: q, settings: {max-length: 1}}]", applyOptions{}, "applying needs a confirmation")
	})
}

func TestJobsAndAppsNeedNoConfirmation(t *testing.T) {
	runAndWait := func(m manifests) {
		call(m.t, m.Client, &jobsapi.RunJob, &jobsapi.RunJobRequest{Job: "j"})
		time.Sleep(2 * time.Second)
	}
	job := fmt.Sprintf(aJob, 9)
	const withHeader = "jobs: [{name: j, target: {http: {url: 'http://127.0.0.1:1/', headers: {Authorization: %s}}}}]"

	for _, c := range []lossCase{
		{name: "history", first: job, use: runThrice},
		{name: "fewer runs", first: job, use: runThrice, second: fmt.Sprintf(aJob, 1)},
		{name: "releases", first: "apps: [{name: a, command: [/bin/true]}]", use: byHand("apps: [{name: a, command: [/bin/false]}]")},
		{name: "unfinished runs", first: job, use: runAndWait, warning: "jobs/default/j is deleted, although it has unfinished runs (1)"},
		{
			name: "runs that wait", first: job, use: runAndWait, second: strings.Replace(job, "keep_runs", "start_within: 1s, keep_runs", 1),
			warning: "jobs/default/j is changed, although its new start_within or misfire may drop the runs that wait (1)",
		},
		{
			name: "a secret", first: fmt.Sprintf(withHeader, "one"),
			use: func(m manifests) {
				spec := call(m.t, m.Client, &jobsapi.GetJob, &jobsapi.JobRequest{Job: "j"}).JobSpec
				spec.Target.HTTP.Headers["Authorization"] = "rotated"
				call(m.t, m.Client, &jobsapi.SetJob, &jobsapi.SetJobRequest{Job: "j", JobSpec: spec})
			},
			warning: "jobs/default/j is deleted, although it has secrets that may be in no manifest (target.http.headers.Authorization)",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				m := newManifests(t)
				m.apply("set: s\n"+c.first, applyOptions{})
				c.use(m)

				var notes []string
				if c.warning != "" {
					notes = []string{"warning: " + c.warning}
				}
				confirmed := []string{"jobs/default/j"} // as scripts for 0.6.0 do
				for _, options := range []applyOptions{{DryRun: true}, {DryRun: true, Confirmed: confirmed}, {}} {
					options.Prune = true
					applied, err := m.try("set: s\n"+c.second, options)
					require.NoError(t, err)
					require.Len(t, applied.Changes, 1)
					assert.Empty(t, applied.Changes[0].Warning, "clients ask about such a change")
					assert.Equal(t, notes, applied.Notes)
				}
			})
		})
	}
}

func TestPruningTheOwnerOfStoredWorkNeedsAConfirmation(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		enableAuth(t, a)
		root := manifests{t, dial(t, a, basic("root", "secret"))}
		root.apply("{set: s, users: [{name: ann, password: her-password, roles: [root]}]}", applyOptions{})
		ann := manifests{t, dial(t, a, basic("ann", "her-password"))}
		ann.apply(fmt.Sprintf(aJob, 1), applyOptions{})

		const owns = "it owns jobs, webhooks, pipelines, apps or alert rules, which stop (1)"
		assert.Equal(t, map[string]string{"users/ann": owns}, root.warnings("set: s", applyOptions{Prune: true}))
		assert.Equal(t, map[string]string{"users/ann": "it is your own user; " + owns}, ann.warnings("set: s", applyOptions{Prune: true}))
	})
}

func TestManifestNamesWhatAnEventLogLoses(t *testing.T) {
	m := newLogManifests(t)
	const log = "{set: s, topics: [{name: t, kind: log, %s}]}"
	m.apply(fmt.Sprintf(log, "keep_age: 1h"), applyOptions{})
	publishThree(m.manifests)

	warning := func(text string) string { return m.warnings(text, applyOptions{Prune: true})["topics/t"] }
	assert.Empty(t, warning(fmt.Sprintf(log, "keep_age: 30m, keep_messages: 3")))
	assert.Equal(t, "its new limit drops messages (2)", warning(fmt.Sprintf(log, "keep_messages: 1")))
	assert.Contains(t, warning(fmt.Sprintf(log, "keep_bytes: 20")), "its new size limit drops messages")
	assert.Equal(t, "it is an event log, which may hold messages; its stream has messages (3)", warning("set: s"))
	wait.NoError(t, "the messages to age", func() error {
		if got := warning(fmt.Sprintf(log, "keep_age: 100ms")); got != "its new retention period drops messages (3)" {
			return errs.New(errs.Unavailable, "the warning is %q", got)
		}
		return nil
	})
}

func TestANewGroupReplacesOnlyAnUnusedDefaultGroup(t *testing.T) {
	ways := map[string]func(m manifests){
		"manifest": byHand("queues: [{name: q, groups: [g, h]}]"),
		"request": func(m manifests) {
			for _, group := range []string{"g", "h"} {
				call(m.t, m.Client, &mqapi.SetGroup, &mqapi.SetGroupRequest{Queue: "q", Group: group})
			}
		},
	}
	uses := map[string]func(m manifests){
		"unused":  func(manifests) {},
		"message": enqueue("q", 1),
		"webhook": signWebhook,
		"consumer": func(m manifests) {
			wait := &mqapi.TakeRequest{Queue: "q", Wait: operation.Duration(time.Minute)}
			go func() { _, _ = client.Call(m.t.Context(), m.Client, &mqapi.Take, wait) }()
			time.Sleep(time.Second)
		},
	}

	for way, addGroups := range ways {
		for name, use := range uses {
			t.Run(way+"/"+name, func(t *testing.T) {
				virtual.Test(t, func(t *testing.T) {
					m := newManifests(t)
					m.apply(aQueue, applyOptions{})
					use(m)
					addGroups(m)

					want := []string{"", "g", "h"}
					if name == "unused" {
						want = want[1:]
					}
					assert.Equal(t, want, m.groupsOf("q"))
				})
			})
		}
	}
}

func TestAManifestKeepsTheDefaultGroupThatItUses(t *testing.T) {
	for name, text := range map[string]string{
		"listed":   "queues: [{name: q, groups: ['', g]}]",
		"webhook":  "queues: [{name: q, groups: [g]}]\nwebhooks: [{queue: q, url: 'http://127.0.0.1:1/', disabled: true}]",
		"pipeline": "queues: [{name: q, groups: [g]}]\npipelines: [{name: p, source: {queue: q}, sink: {topic: out}}]",
	} {
		t.Run(name, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				m := newManifests(t)
				m.apply(aQueue, applyOptions{})
				call(t, m.Client, &mqapi.SetGroup, &mqapi.SetGroupRequest{Queue: "q", Paused: new(true)})

				m.apply(text, applyOptions{})
				require.Equal(t, []string{"", "g"}, m.groupsOf("q"))
				assert.True(t, call(t, m.Client, &mqapi.GetQueue, &mqapi.GetQueueRequest{Queue: "q"}).Groups[0].Paused)
				assert.Empty(t, m.apply(text, applyOptions{}))
			})
		})
	}
}

func TestAManifestKeepsTheDefaultGroupOfAnotherPipeline(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		m.apply(aQueue, applyOptions{})
		m.apply("set: other\npipelines: [{name: p, source: {queue: q}, sink: {topic: out}, labels: {runs: nowhere}}]", applyOptions{})

		m.apply("queues: [{name: q, groups: [g]}]", applyOptions{})
		require.Equal(t, []string{"", "g"}, m.groupsOf("q"))
	})
}

func TestAnItemThatAForcedChangeHasBrokenStopsNoApply(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		m := newManifests(t)
		const dependant = `config: [{name: default/app/c.json, content: '{"port": ${db/port}}'}]`
		m.apply("set: db\nconfig: [{name: default/db/port, content: '5432'}]", applyOptions{})
		m.apply(dependant, applyOptions{})
		call(t, m.Client, &configapi.DeleteItem, &configapi.ChangeRequest{Address: itemAt("db/port"), Force: true})

		require.Contains(t, m.notes(dependant, applyOptions{}), "default/app/c.json is unchanged, but invalid")
		_, err := m.try(strings.Replace(dependant, `"port"`, `"other"`, 1), applyOptions{})
		require.ErrorContains(t, err, "not valid json")
	})
}

func (m manifests) groupsOf(queue string) (names []string) {
	for _, g := range call(m.t, m.Client, &mqapi.GetQueue, &mqapi.GetQueueRequest{Queue: queue}).Groups {
		names = append(names, g.Name)
	}
	return names
}
