package server_test

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"

	"nekoq/manifest/api"
	mqapi "nekoq/mq/api"
	namingapi "nekoq/naming/api"
	pipelinesapi "nekoq/pipelines/api"
	jobsapi "nekoq/scheduling/api"
	accessapi "nekoq/services/access/api"
	alertsapi "nekoq/services/alerts/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	kvapi "nekoq/warehouse/api"
	configapi "nekoq/warehouse/config/api"
)

func TestAnExportNamesAllThatItLeavesOut(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil)
		enableAuth(t, a)
		m := manifests{t, dial(t, a, basic("root", "secret"))}
		m.apply(everything(t), applyOptions{})

		host := configapi.Address{Area: "default", Group: "shop", Key: "host"}
		call(t, m.Client, &accessapi.CreateKey, &accessapi.CreateKeyRequest{Service: "checkout"})
		call(t, m.Client, &accessapi.CreateToken, &accessapi.CreateTokenRequest{})
		call(t, m.Client, &configapi.WriteDraft, &configapi.WriteRequest{Address: host, Bytes: []byte("draft")})
		call(t, m.Client, &mqapi.SetGroup, &mqapi.SetGroupRequest{Queue: "work", Group: "pack", Paused: new(true)})
		call(t, m.Client, &mqapi.PauseQueue, &mqapi.PauseQueueRequest{Queue: "short"})
		enqueue("short", 2)(m)
		call(t, m.Client, &jobsapi.Pause, &jobsapi.PauseRequest{Choice: jobsapi.Choice{Area: "eu-west"}, Job: "first", Paused: true})
		call(t, m.Client, &jobsapi.SetAlarm, &jobsapi.Alarm{Alarm: "a", Topic: "orders"})
		call(t, m.Client, &pipelinesapi.Stop, &pipelinesapi.Ref{Name: "large"})
		call(t, m.Client, &alertsapi.SetSilence, &alertsapi.Silence{SilenceRef: alertsapi.SilenceRef{Name: "s"}, Rule: "backlog", For: operation.Duration(time.Hour)})
		call(t, m.Client, &namingapi.SetEdit, &namingapi.EditRequest{Service: "db", ID: "main", EditSpec: namingapi.EditSpec{Offline: new(true)}})
		call(t, m.Client, &kvapi.SetSpaceLimit, &kvapi.SpaceLimit{LimitBytes: 1 << 20})
		_, err := m.KV().Put(t.Context(), "a", []byte("b"))
		assert.NoError(t, err)

		assert.Equal(t, []string{
			"users: left out passwords (1), the user root (1)",
			"service_accounts: left out keys (1)",
			"generators: left out counters (1)",
			"config: left out drafts (1)",
			"queues: left out messages (2), pauses (1), pauses of consumer groups (1)",
			"pipelines: left out stops (1)",
			"jobs: left out pauses (1)",
			"left out keys of the key-value store (1)",
			"left out the size limit of the key-value store (1)",
			"left out the setting that enables authentication (1)",
			"left out API tokens (1)",
			"left out overrides of instances (1)",
			"left out alert rules for jobs (1)",
			"left out silences of alerts (1)",
		}, call(t, m.Client, &api.Export, &api.ExportManifestRequest{}).Notes)

		kept := m.kept(everything(t), applyOptions{Check: true})
		assert.Contains(t, kept, "queues/short: it stays paused")
		for _, want := range []string{"queues/work: a consumer group stays paused", "jobs/eu-west/first: it stays paused", "pipelines/large: it stays stopped", "db/main: its override stays"} {
			assert.Contains(t, kept, want)
		}
	})
}

// exportedAs says for each operation that stores something under a name whether an export has it, or names it.
var exportedAs = map[string]string{
	"a list": `areas.create areas.update auth.role_set auth.user_set auth.account_set auth.account_register auth.group_set warehouse.quota_set
		numgen.create numgen.update mq.vhost_set mq.topic_set mq.queue_set mq.queue_configure mq.group_set mq.bind mq.webhook_set mq.policy_set
		config.group_put config.settings config.scope_put naming.service_set naming.register scheduling.calendar_set
		scheduling.limit_set scheduling.job_set scheduling.apply pipelines.apply apps.apply alerts.rule_set traces.sampling_set system.apply`,
	"a note": `auth.token_create auth.key_create warehouse.put warehouse.limit_set config.draft config.gray naming.edit
		config.draft_deletion numgen.set
		scheduling.alarm_set alerts.silence_set hosts.host_update hosts.host_maintenance packages.upload`,
	"nothing, because it lasts only for a time": `warehouse.lock_acquire warehouse.election_acquire hosts.invite_create auth.certificate_create
		scheduling.worker_register system.maintenance migration.begin migration.update`,
}

func TestAnExportAccountsForEveryOperationThatDefinesSomething(t *testing.T) {
	known := map[string]bool{}
	for _, names := range exportedAs {
		for name := range strings.FieldsSeq(names) {
			known[name] = true
		}
	}

	defines := regexp.MustCompile(`[._](set|put|create|update|register|apply)$`)
	for _, o := range inProcess(t, nil).Operations() {
		isPut := slices.ContainsFunc(o.Routes, func(r operation.Route) bool { return r.Method == http.MethodPut })
		if o.Effect >= operation.Write && (defines.MatchString(o.Name) || isPut) {
			assert.True(t, known[o.Name], "give %s a list or a note in package manifest, and add it to exportedAs", o.Name)
		}
	}
}

func TestAnExportNamesTheStreamsOfJetStream(t *testing.T) {
	m := newLogManifests(t)
	m.apply("topics: [{name: events, kind: log}]", applyOptions{})
	_, err := m.js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
	assert.NoError(t, err)

	assert.Equal(t, []string{"topics: left out the streams of event logs (1)", "left out JetStream streams and buckets (1)"},
		call(t, m.Client, &api.Export, &api.ExportManifestRequest{}).Notes)
}
