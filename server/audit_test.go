package server_test

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/audit/api"
	"nekoq/services/operation"
	"nekoq/services/testkit/virtual"
	"nekoq/services/testkit/wait"
)

// audited are requests in the order in which they are made, with the lines that each leaves:
// "action kind name (detail)".
var audited = []struct {
	operation, method, path, body string
	lines                         []string
}{
	{"areas.create", "POST", "/v1/warehouse/areas", `{"name":"eu"}`, []string{"create area eu"}},
	{"areas.create", "POST", "/v1/warehouse/areas", `{"name":"de"}`, []string{"create area de"}},
	{"areas.update", "PATCH", "/v1/warehouse/areas/de", `{"parent":"eu"}`, []string{"move area de (from default to eu)"}},
	{"areas.delete", "DELETE", "/v1/warehouse/areas/de", "", []string{"delete area de"}},

	{"warehouse.put", "PUT", "/v1/warehouse/kv/app/db", "one", []string{"create key app/db"}},
	{"warehouse.put", "PUT", "/v1/warehouse/kv/app/db", "two", []string{"change key app/db"}},
	{"warehouse.txn", "POST", "/v1/warehouse/txn", `{"then":[{"put":{"key":"app/x","text":"1"}},{"delete":{"key":"app/db"}},{"put":{"key":"b","text":"1"}}]}`, []string{"create key app/x", "delete key app/db", "create key b"}},
	{"warehouse.txn", "POST", "/v1/warehouse/txn", `{"if":[{"key":"none","target":"version","is":"greater","number":1}],"then":[{"put":{"key":"app/x","text":"1"}}]}`, nil},
	{"warehouse.copy", "POST", "/v1/warehouse/copy", `{"from":"app/","to":"new/","move":true}`, []string{"delete key app/x", "create key new/x"}},
	{"warehouse.rollback", "POST", "/v1/warehouse/rollback", `{"key":"app/x","revision":4}`, []string{"create key app/x"}},
	{"warehouse.delete", "DELETE", "/v1/warehouse/kv/b", "", []string{"delete key b"}},
	{"warehouse.delete", "DELETE", "/v1/warehouse/kv/none", "", nil},
	{"warehouse.delete_range", "DELETE", "/v1/warehouse/kv?prefix=new/", "", []string{"delete key new/x"}},
	{"warehouse.quota_set", "PUT", "/v1/warehouse/quotas", `{"prefix":"app/","max_keys":9}`, []string{"limit key app/ (everything below: bytes 0, keys 9, watches 0, writes a second 0)"}},
	{"warehouse.limit_set", "PUT", "/v1/warehouse/space", `{"limit_bytes":0}`, []string{"limit key  (0 bytes for all keys)"}},
	{"warehouse.compact", "POST", "/v1/warehouse/compact", `{"revision":2}`, []string{"compact key  (history up to revision 2)"}},
	{"warehouse.lock_acquire", "PUT", "/v1/warehouse/locks/l", `{"holder":"me","ttl":"30s"}`, nil},
	{"warehouse.lease_grant", "POST", "/v1/warehouse/leases", `{"id":"7","ttl":"30s"}`, nil},
	{"warehouse.put", "PUT", "/v1/warehouse/kv/leased?lease=7", "x", []string{"create key leased"}},
	{"warehouse.lease_revoke", "DELETE", "/v1/warehouse/leases/7", "", []string{"delete key leased"}},
	{"system.apply", "POST", "/v1/apply", `{"set":"shop","areas":[{"name":"applied"}]}`, []string{"create area applied", "change system manifest (shop)"}},
	{"system.set_forget", "DELETE", "/v1/sets?set=shop", "", []string{"delete system manifest (shop)"}},
	{"system.txn", "POST", "/v1/txn", `{"steps":[{"do":"areas.create","with":{"name":"us"}},{"do":"numgen.create","with":{"name":"both"}}]}`, []string{"create area us", "create id both"}},

	{"config.publish", "POST", "/v1/warehouse/config/items/eu/shop/prices/publish", `{"content":"a=1","comment":"first"}`, []string{"publish config eu/shop/prices (first)"}},
	{"config.publish", "POST", "/v1/warehouse/config/items/eu/shop/prices/publish", `{"content":"a=2"}`, []string{"publish config eu/shop/prices"}},
	{"config.rollback", "POST", "/v1/warehouse/config/items/eu/shop/prices/rollback", `{"number":1}`, []string{"rollback config eu/shop/prices"}},
	{"config.publish", "POST", "/v1/warehouse/config/items/eu/shop/prices/publish", `{"content":"a=9","force":true}`, []string{"publish config eu/shop/prices", "force config eu/shop/prices (forced publish: broken dependants are accepted)"}},
	{"config.rollback", "POST", "/v1/warehouse/config/items/eu/shop/prices/rollback", `{"number":1,"force":true}`, []string{"rollback config eu/shop/prices", "force config eu/shop/prices (forced rollback: broken dependants are accepted)"}},
	{"config.draft", "PUT", "/v1/warehouse/config/items/eu/shop/prices/draft", `{"content":"a=3"}`, []string{"draft config eu/shop/prices"}},
	{"config.discard", "DELETE", "/v1/warehouse/config/items/eu/shop/prices/draft", "", []string{"discard config eu/shop/prices"}},
	{"config.draft", "PUT", "/v1/warehouse/config/items/eu/shop/prices/draft", `{"content":"a=4"}`, []string{"draft config eu/shop/prices"}},
	{"config.publish", "POST", "/v1/warehouse/config/items/eu/shop/prices/publish", `{}`, []string{"publish config eu/shop/prices"}},
	{"config.publish", "POST", "/v1/warehouse/config/items/eu/shop/prices/publish", `{"content":"a=5","at":"LATER"}`, []string{"schedule config eu/shop/prices"}},
	{"config.unschedule", "DELETE", "/v1/warehouse/config/items/eu/shop/prices/schedule", "", []string{"unschedule config eu/shop/prices"}},
	{"config.gray", "PUT", "/v1/warehouse/config/items/eu/shop/prices/gray/some", `{"content":"a=6","rule":{"percent":5}}`, []string{"gray config eu/shop/prices"}},
	{"config.gray_drop", "DELETE", "/v1/warehouse/config/items/eu/shop/prices/gray/some", "", []string{"gray_drop config eu/shop/prices"}},
	{"config.settings", "PATCH", "/v1/warehouse/config/items/eu/shop/prices", `{"description":"what things cost"}`, []string{"change config eu/shop/prices"}},
	{"config.clone", "POST", "/v1/warehouse/config/clone", `{"from_area":"eu","from_group":"shop","to_area":"us"}`, []string{"publish config us/shop/prices"}},
	{"config.draft_deletion", "PUT", "/v1/warehouse/config/items/eu/shop/prices/draft/deletion", `{}`, []string{"draft_deletion config eu/shop/prices"}},
	{"config.delete", "DELETE", "/v1/warehouse/config/items/eu/shop/prices", "", []string{"delete config eu/shop/prices"}},
	{"config.delete", "DELETE", "/v1/warehouse/config/items/us/shop/prices?force=true", "", []string{"delete config us/shop/prices", "force config us/shop/prices (forced delete: broken dependants are accepted)"}},
	{"config.group_put", "PUT", "/v1/warehouse/config/groups/shop", `{"description":"x"}`, []string{"change config shop (settings of the group)"}},
	{"config.group_delete", "DELETE", "/v1/warehouse/config/groups/shop", "", []string{"delete config shop (settings of the group)"}},
	{"config.group_put", "PUT", "/v1/warehouse/config/groups/shop", `{"review":true}`, []string{"change config shop (settings of the group)", "review_on config shop (the group requires review)"}},
	{"config.group_put", "PUT", "/v1/warehouse/config/groups/shop", `{"review":false}`, []string{"change config shop (settings of the group)", "review_off config shop (the group no longer requires review)"}},
	{"config.group_put", "PUT", "/v1/warehouse/config/groups/shop", `{"review":true}`, []string{"change config shop (settings of the group)", "review_on config shop (the group requires review)"}},
	{"config.group_delete", "DELETE", "/v1/warehouse/config/groups/shop", "", []string{"delete config shop (settings of the group)", "review_off config shop (the group no longer requires review)"}},
	{"config.scope_put", "PUT", "/v1/warehouse/config/scopes/test", `{"area":"eu","rule":{"percent":5}}`, []string{"change config test (scope)"}},
	{"config.scope_delete", "DELETE", "/v1/warehouse/config/scopes/test", "", []string{"delete config test (scope)"}},

	{"numgen.create", "POST", "/v1/numgen/generators", `{"name":"orders","kind":"sequence"}`, []string{"create id orders"}},
	{"numgen.update", "PATCH", "/v1/numgen/generators/orders", `{"description":"x"}`, []string{"change id orders"}},
	{"numgen.set", "PUT", "/v1/numgen/generators/orders/counter", `{"next":"735"}`, []string{"change id orders (next number 735, was 1)"}},
	{"numgen.ids", "GET", "/v1/numgen/orders/1", "", nil},
	{"numgen.delete", "DELETE", "/v1/numgen/generators/orders", "", []string{"delete id orders"}},

	{"naming.service_set", "PUT", "/v1/naming/services/web", `{"owner":"me"}`, []string{"create service default/web (definition)"}},
	{"naming.register", "POST", "/v1/naming/instances", `{"instances":[{"service":"web","id":"i","addresses":["10.0.0.1"],"port":80,"persistent":true}]}`, []string{"create service default/web/i (persistent instance)"}},
	{"naming.edit", "PUT", "/v1/naming/services/web/instances/i/edit", `{"weight":0,"reason":"broken"}`, []string{"decide service default/web/i (broken)"}},
	{"naming.unedit", "DELETE", "/v1/naming/services/web/instances/i/edit", "", []string{"undecide service default/web/i"}},
	{"naming.deregister", "DELETE", "/v1/naming/services/web/instances/i", "", []string{"delete service default/web/i (persistent instance)"}},
	{"naming.service_delete", "DELETE", "/v1/naming/services/web", "", []string{"delete service default/web (definition)"}},

	{"mq.topic_set", "PUT", "/v1/mq/topics/events", `{}`, []string{"create topic events"}},
	{"mq.queue_set", "PUT", "/v1/mq/queues/work", `{}`, []string{"create queue work"}},
	{"mq.bind", "POST", "/v1/mq/bindings", `{"topic":"events","queue":"work"}`, []string{"create topic events → work (binding)"}},
	{"mq.publish", "POST", "/v1/mq/topics/events/messages", `{"messages":[{"text":"hello"}]}`, nil},
	{"mq.group_set", "PUT", "/v1/mq/queues/work/groups/mail", `{}`, []string{"create queue work/mail (group)"}},
	{"mq.webhook_set", "PUT", "/v1/mq/queues/work/webhook", `{"url":"http://127.0.0.1:1/","group":"mail"}`, []string{"create queue work/mail (webhook)"}},
	{"mq.webhook_delete", "DELETE", "/v1/mq/queues/work/webhook?group=mail", "", []string{"delete queue work/mail (webhook)"}},
	{"mq.purge", "POST", "/v1/mq/queues/work/purge", `{}`, []string{"purge queue work (1 messages)"}},
	{"mq.group_delete", "DELETE", "/v1/mq/queues/work/groups/mail", "", []string{"delete queue work/mail (group)"}},
	{"mq.unbind", "DELETE", "/v1/mq/bindings?topic=events&queue=work", "", []string{"delete topic events → work (binding)"}},
	{"mq.queue_set", "PUT", "/v1/mq/queues/paced", `{"rate":600}`, []string{"create queue paced (rate 600, max_unacked 0)"}},
	{"mq.queue_pause", "POST", "/v1/mq/queues/work/pause", ``, []string{"pause queue work"}},
	{"mq.queue_resume", "POST", "/v1/mq/queues/work/resume", ``, []string{"resume queue work"}},
	{"mq.queue_configure", "PUT", "/v1/mq/queues/work/settings", `{"settings":{"max-length":9}}`, []string{"change queue work"}},
	{"mq.policy_set", "PUT", "/v1/mq/policies/cap", `{"pattern":"w","definition":{"max-length":5}}`, []string{"create vhost / (policy cap)"}},
	{"mq.policy_delete", "DELETE", "/v1/mq/policies/cap", "", []string{"delete vhost / (policy cap)"}},
	{"mq.vhost_set", "PUT", "/v1/mq/vhosts/shop", `{}`, []string{
		"create vhost shop", "create topic amq.vhost/shop/amq.topic", "create topic amq.vhost/shop/amq.direct",
		"create topic amq.vhost/shop/amq.fanout", "create topic amq.vhost/shop/amq.headers", "create topic amq.vhost/shop/amq.match",
	}},
	{"mq.definitions_import", "POST", "/v1/mq/definitions", `{"vhost":"shop","file":"eyJxdWV1ZXMiOlt7Im5hbWUiOiJxIn1dfQ=="}`, []string{"create queue amq.vhost/shop/q"}},
	{"mq.vhost_delete", "DELETE", "/v1/mq/vhosts/shop", "", []string{"delete vhost shop"}},
	{"mq.queue_delete", "DELETE", "/v1/mq/queues/work", "", []string{"delete queue work"}},
	{"mq.topic_delete", "DELETE", "/v1/mq/topics/events", "", []string{"delete topic events"}},

	{"scheduling.calendar_set", "PUT", "/v1/scheduling/calendars/free", `{"days":["2026-12-25"]}`, []string{"create system scheduling/calendar/free"}},
	{"scheduling.calendar_delete", "DELETE", "/v1/scheduling/calendars/free", "", []string{"delete system scheduling/calendar/free"}},
	{"scheduling.limit_set", "PUT", "/v1/scheduling/limits/db", `{"most":2}`, []string{"create system scheduling/limit/db"}},
	{"scheduling.limit_delete", "DELETE", "/v1/scheduling/limits/db", "", []string{"delete system scheduling/limit/db"}},
	{"scheduling.alarm_set", "PUT", "/v1/scheduling/alarms/a", `{"url":"http://127.0.0.1:1/"}`, []string{"create system scheduling/alarm/a"}},
	{"scheduling.alarm_delete", "DELETE", "/v1/scheduling/alarms/a", "", []string{"delete system scheduling/alarm/a"}},
	{"scheduling.job_set", "PUT", "/v1/scheduling/jobs/night", `{"target":{"worker":{"queue":"w"}}}`, []string{"create job default/night"}},
	{"scheduling.apply", "POST", "/v1/scheduling/apply", `{"jobs":[{"name":"night","description":"x","target":{"worker":{"queue":"w"}}}]}`, []string{"change job default/night"}},
	{"scheduling.rollback", "POST", "/v1/scheduling/jobs/night/rollback", `{"version":1}`, []string{"change job default/night"}},
	{"scheduling.pause", "POST", "/v1/scheduling/pause", `{"job":"night","paused":true}`, []string{"pause job default/night"}},
	{"scheduling.pause", "POST", "/v1/scheduling/pause", `{"job":"night","paused":false}`, []string{"resume job default/night"}},
	{"scheduling.run", "POST", "/v1/scheduling/jobs/night/run", `{}`, []string{"run job default/night (run 1)"}},
	{"scheduling.job_delete", "DELETE", "/v1/scheduling/jobs/night", "", []string{"delete job default/night"}},

	{"apps.apply", "PUT", "/v1/hosts/apps/shop", `{"command":["/bin/true"]}`, []string{"create app default/shop (release 1)"}},
	{"apps.stop", "POST", "/v1/hosts/apps/shop/stop", `{}`, []string{"stop app default/shop"}},
	{"apps.delete", "DELETE", "/v1/hosts/apps/shop", "", []string{"delete app default/shop"}},

	{"pipelines.apply", "PUT", "/v1/pipelines/copy", `{"source":{"file":{"path":"in"}},"sink":{"file":{"path":"out"}}}`, []string{"create pipeline copy"}},
	{"pipelines.apply", "PUT", "/v1/pipelines/copy", `{"source":{"file":{"path":"new"}},"sink":{"file":{"path":"out"}},"reset":true}`, []string{"change pipeline copy (reset)"}},
	{"pipelines.stop", "POST", "/v1/pipelines/copy/stop", `{}`, []string{"stop pipeline copy"}},
	{"pipelines.start", "POST", "/v1/pipelines/copy/start", `{}`, []string{"start pipeline copy"}},
	{"pipelines.restart", "POST", "/v1/pipelines/copy/restart", `{}`, []string{"restart pipeline copy"}},
	{"pipelines.reset", "POST", "/v1/pipelines/copy/reset", `{}`, []string{"reset pipeline copy"}},
	{"pipelines.apply", "PUT", "/v1/pipelines/copy", `{"source":{"mysql":{"url":{"value":"mysql://db.invalid/shop"},"tables":["orders"]}},"sink":{"file":{"path":"out"}},"reset":true}`, []string{"change pipeline copy (reset)"}},
	{"pipelines.recopy", "POST", "/v1/pipelines/copy/recopy", `{"tables":["orders"]}`, []string{"recopy pipeline copy (orders)"}},
	{"pipelines.delete", "DELETE", "/v1/pipelines/copy", "", []string{"delete pipeline copy"}},

	{"traces.sampling_set", "PUT", "/v1/traces/sampling", `{"service":"shop","rate":0.5}`, []string{"set_sampling telemetry shop"}},
	{"traces.sampling_delete", "DELETE", "/v1/traces/sampling?service=shop", "", []string{"delete_sampling telemetry shop"}},

	{"mq.topic_set", "PUT", "/v1/mq/topics/alerts", `{}`, []string{"create topic alerts"}},
	{"alerts.rule_set", "PUT", "/v1/alerts/rules/hosts", `{"on":"host_offline","topic":"alerts"}`, []string{"create alert hosts (host_offline)"}},
	{"alerts.rule_set", "PUT", "/v1/alerts/rules/hosts", `{"on":"disk","topic":"alerts"}`, []string{"change alert hosts (disk)"}},
	{"alerts.silence_set", "PUT", "/v1/alerts/silences/s", `{"rule":"hosts","for":"1h"}`, []string{"create alert s (silence rule=hosts)"}},
	{"alerts.silence_delete", "DELETE", "/v1/alerts/silences/s", "", []string{"delete alert s (silence)"}},
	{"alerts.rule_delete", "DELETE", "/v1/alerts/rules/hosts", "", []string{"delete alert hosts"}},

	{"auth.user_set", "PUT", "/v1/auth/users/alice", `{"roles":["system:reader"]}`, []string{"create auth users/alice (roles system:reader)"}},
	{"auth.role_set", "PUT", "/v1/auth/roles/shop", `{"rules":["allow read key/shop/*"]}`, []string{"create auth roles/shop (allow read key/shop/*)"}},
	{"auth.group_set", "PUT", "/v1/auth/groups/team", `{"roles":["shop"]}`, []string{"create auth groups/team (roles shop)"}},
	{"auth.group_delete", "DELETE", "/v1/auth/groups/team", "", []string{"delete auth groups/team"}},
	{"auth.role_delete", "DELETE", "/v1/auth/roles/shop", "", []string{"delete auth roles/shop"}},
	{"auth.token_create", "POST", "/v1/auth/tokens", `{"user":"alice"}`, []string{"create auth tokens/… (for alice)"}},
	{"auth.user_delete", "DELETE", "/v1/auth/users/alice", "", []string{"delete auth users/alice"}},
	{"migration.begin", "PUT", "/v1/system/migrations/nats", `{"source":"a","address":"nats://a"}`, []string{"begin system migration/nats (nats://a)"}},
	{"seats.book", "POST", "/v1/seats/A/book", `{"name":"Ann"}`, []string{"book seat A/1"}},
	{"system.maintenance", "PUT", "/v1/system/cluster/members/local/maintenance", `{"on":true,"force":true,"reason":"new disk"}`, []string{"maintenance on system member/local (new disk)"}},
	{"system.maintenance", "PUT", "/v1/system/cluster/members/local/maintenance", `{"on":false}`, []string{"maintenance off system member/local"}},
}

// notAudited are operations that change something and leave no line of their own here, with the reason.
var notAudited = map[string]string{
	"auth.login": identities, "auth.oidc": identities, "auth.oidc_callback": identities, "auth.device": identities, "auth.device_session": identities, "auth.access_token": identities,
	"auth.session_end": identities, "auth.user_sessions_end": identities, "auth.key_create": identities, "auth.key_delete": identities, "auth.rotate": identities,
	"auth.account_register": identities, "auth.account_set": identities, "auth.account_delete": identities,
	"auth.logout": "only a browser forgets", "auth.password": "it is auth.user_set for oneself", "auth.token_delete": "its id is random: see services/access/accesstable",
	"auth.token_revoke": "as auth.token_delete",
	"warehouse.import":  "it needs an empty store: see TestFormats in warehouse/internal/table",
	"backup.save":       "it writes a file", "alerts.rule_test": "it sends a notification",
	"backup.upload": "as backup.save", "system.handover": "it needs a store; its command is that of system.resume",
	"auth.enable": "TestAuditLogContainsNoSecrets has it", "auth.disable": "as auth.enable", "auth.import": "it needs a migration: see services/access/accesstable",
	"auth.certificate_create": "a LocalSwitch refuses it; the gate notes it",
	"config.gray_promote":     "as config.gray", "config.publish_drafts": "as config.publish", "config.import": "its body is an archive; the applier is that of config.clone",
	"hosts.invite_create": enrolled, "hosts.invite_delete": enrolled, "hosts.agent_enrol": enrolled, "hosts.host_update": enrolled, "hosts.host_maintenance": enrolled, "hosts.host_remove": enrolled,
	"hosts.dispatch": enrolled, "hosts.command_retry": enrolled, "hosts.command_cancel": enrolled, "hosts.uplink_attach": enrolled, "hosts.uplink_detach": enrolled,
	"apps.promote": enrolled, "apps.restart": enrolled, "apps.rollback": enrolled, "packages.upload": enrolled, "packages.delete": enrolled,
	"hosts.heartbeats": beats, "hosts.agent_heartbeat": beats, "hosts.agent_result": reports, "apps.agent_report": reports, "apps.agent_log": reports, "apps.agent_hook": reports, "packages.node_replicate": "it copies a file",
	"mq.ask": messages, "mq.call": messages, "mq.cancel": messages, "mq.cancel_enqueued": messages, "mq.enqueue": messages, "mq.finish": messages, "mq.forward": messages, "mq.next": messages, "mq.prepare": messages, "mq.reply": messages, "mq.send": messages, "mq.settle": messages, "mq.take": messages,
	"mq.log_purge":        "it needs a NATS listener; TestPurgeOfAnEventLog of the CLI requires its line",
	"mq.jetstream_import": "migration.begin stands for it", "mq.jetstream_sync": "it only syncs files",
	"mq.dead_delete": "as mq.purge", "mq.redrive": "as mq.purge", "mq.retry": "as mq.purge", "mq.reject": "as mq.purge", "mq.seek": "as mq.purge",
	"mq.restore_queue": "as mq.queue_set", "mq.restore_binding": "as mq.bind", "mq.restore_messages": "it needs a backup; TestExtractDeletedQueue of the CLI has it",
	"mq.import_messages": messages, "mq.import_definitions": "it needs a migration, and notes each object as mq.queue_set does",
	"mq.mqtt_disconnect": overMQTT, "mq.mqtt_session_delete": overMQTT, "mq.mqtt_subscription_delete": overMQTT, "mq.mqtt_retained_delete": overMQTT,
	"mq.mqtt_import_skip":      "it needs an unfinished import; its applier notes the stream",
	"naming.client_deregister": beats, "naming.heartbeat": beats, "naming.report": beats,
	"numgen.acquire_worker": ids, "numgen.extend_worker": ids, "numgen.release_worker": ids, "numgen.lease_segment": ids, "numgen.return_segment": ids, "numgen.lease_terms": ids,
	"pipelines.poll": beats, "pipelines.fail": beats, "pipelines.commit": messages, "pipelines.check": probes, "pipelines.verify": probes, "pipelines.try": probes, "pipelines.probe_result": probes,
	"pipelines.verify_after": probes, "pipelines.schema": probes, "pipelines.preview": probes, "pipelines.skip": "it needs a bad record; TestFormats in its table requires its line",
	"scheduling.backfill": "as scheduling.run", "scheduling.run_complete": runs, "scheduling.run_kill": "as scheduling.run", "scheduling.worker_register": runs, "scheduling.worker_poll": runs, "scheduling.worker_leave": runs,
	"system.session_open": "clients have one", "system.session_close": "clients have one", "system.task_cancel": "it ends a request", "system.compare_hashes": "it reads",
	"system.clients_redirect": "the gate notes who asked, and the line comes a second later", "system.clients_refuse": "as system.clients_redirect",
	"system.leader_transfer": alone, "system.member_promote": alone, "system.member_remove": alone, "system.invite": alone, "system.security_change": alone,
	"migration.update": "it needs a token; TestFormats in migrationtable requires its line", "migration.delete": "as migration.update",
	"system.finalize":     "it needs an older cluster version; TestReturnToVersion3 requires its line",
	"system.resume":       "it needs a held cluster; TestSiteHeldSkipsJobsUntilItIsResumed requires its line",
	"traces.export":       "spans and logs are not audited",
	"traces.node_weights": "spans and logs are not audited",
	"warehouse.defrag":    "the state is the same", "warehouse.lease_keepalive": beats,
	"warehouse.lock_release": locks, "warehouse.election_acquire": locks, "warehouse.election_release": locks,
}

// The reasons that several have.
const (
	messages   = "single messages are not audited"
	beats      = "signs of life are not audited"
	ids        = "ids are not audited"
	runs       = "runs stand in the ledger"
	enrolled   = "it needs more than one request; TestFormats in hosts/internal/table requires its line"
	overMQTT   = "it needs an MQTT client; TestMQTTCommands of the command line requires its line"
	reports    = "a host reports on itself"
	probes     = "probes change nothing"
	locks      = "locks and elections come and go"
	identities = "those that change something have their lines in services/access/accesstable"
	alone      = "a LocalSwitch refuses it; services/peer/internal/table has its line"
)

// Each write operation leaves exactly the expected audit records, with the actor, source address and
// request, unless it is exempt for a stated reason.
func TestEveryChangeIsAudited(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		a := inProcess(t, nil, theatre)
		byName := map[string]*operation.Operation{}
		for _, o := range a.Operations() {
			byName[o.Name] = o
		}
		request := func(method, path, body, id string) *httptest.ResponseRecorder {
			req := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(strings.ReplaceAll(body, "LATER", time.Now().Add(time.Hour).Format(time.RFC3339))))
			req.Header.Set("X-Request-Id", id)
			rec := httptest.NewRecorder()
			a.Handler().ServeHTTP(rec, req)
			return rec
		}

		seen := map[string]bool{}
		for i, x := range audited {
			require.NotNil(t, byName[x.operation], x.operation)
			seen[x.operation] = true
			id := fmt.Sprintf("%s-%d", x.operation, i)
			rec := request(x.method, x.path, x.body, id)
			if !strings.HasPrefix(rec.Result().Status, "2") {
				t.Errorf("%s: %s", id, rec.Body)
				continue
			}

			rec = request(http.MethodGet, "/v1/audit?request_id="+url.QueryEscape(id), "", "look")
			require.Equal(t, http.StatusOK, rec.Code, rec.Body)
			var found api.Lines
			require.NoError(t, json.Unmarshal(rec.Body.Bytes(), &found))
			var lines []string
			for _, l := range slices.Backward(found.Lines) {
				text := l.Action + " " + l.Kind + " " + l.Name
				if strings.HasPrefix(l.Name, "tokens/") {
					text = l.Action + " " + l.Kind + " tokens/…" // a random id
				}
				if l.Detail != "" {
					text += " (" + l.Detail + ")"
				}
				lines = append(lines, text)
				if (l.Who != "anonymous" && l.Who != "lease-revoked:7") || (l.Door != "http" && l.Door != "") || l.From != "192.0.2.1" || l.Revision == 0 || l.Refused != "" {
					t.Errorf("%s: %+v", id, l)
				}
			}
			if !slices.Equal(lines, x.lines) {
				t.Errorf("%s left\n  %q\nwant\n  %q", id, lines, x.lines)
			}
		}

		for name, o := range byName {
			if o.Effect >= operation.Write && !seen[name] && notAudited[name] == "" {
				t.Errorf("%s changes something: say in this test which lines it leaves, or in notAudited why none", name)
			}
		}
	})
}

// Tokens and passwords appear in no log line, audit record or trace, even if they were sent in the query.
// Denied requests are audited.
func TestAuditLogContainsNoSecrets(t *testing.T) {
	t.Parallel()
	var log, traces lockedBuffer
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(&traces, r.Body)
	}))
	defer collector.Close()
	cfg := configs.Default()
	cfg.Node.DataDir = ""
	cfg.Telemetry.LogLevel, cfg.Telemetry.TraceEndpoint, cfg.Telemetry.TraceSampleRatio = "debug", collector.URL, 1
	a, err := server.New(cfg, server.Deps{Log: &log, InProcess: true})
	require.NoError(t, err)
	require.NoError(t, a.Start(t.Context()))

	as := func(credentials, method, path, body string) *httptest.ResponseRecorder {
		req := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		if credentials != "" {
			req.Header.Set("Authorization", credentials)
		}
		rec := httptest.NewRecorder()
		a.Handler().ServeHTTP(rec, req)
		return rec
	}
	const password = "correct-horse-battery"
	root := "Basic " + base64.StdEncoding.EncodeToString([]byte("root:"+password))
	require.Equal(t, 200, as("", "POST", "/v1/auth/enable", `{"password":"`+password+`"}`).Code)
	var token struct{ Token string }
	made := as(root, "POST", "/v1/auth/tokens", `{"name":"ci"}`)
	require.Equal(t, 201, made.Code, made.Body)
	require.NoError(t, json.Unmarshal(made.Body.Bytes(), &token))
	_, secret, _ := strings.Cut(strings.TrimPrefix(token.Token, "nqt_"), "_")
	require.NotEmpty(t, secret)

	// The token is used where it belongs, and where it does not.
	require.Equal(t, 200, as("Bearer "+token.Token, "PUT", "/v1/warehouse/kv/a", "the-value-itself").Code)
	as("", "GET", "/v1/warehouse/kv/a?token="+token.Token, "")
	as("Bearer "+token.Token+"x", "GET", "/v1/warehouse/kv/a", "")
	require.Equal(t, 401, as("", "GET", "/v1/warehouse/kv/a", "").Code)
	require.Equal(t, 401, as("", "POST", "/v1/auth/login", `{"user":"root","password":"`+password+`x"}`).Code)
	require.Equal(t, 401, as("", "POST", "/v1/auth/login", `{"user":"`+password+`","password":"x"}`).Code)
	require.Equal(t, 200, as(root, "GET", "/v1/auth/users", "").Code)

	lines := ""
	wait.For(t, "the audit log has the denied requests and the read", func() bool {
		lines = as(root, "GET", "/v1/audit/export", "").Body.String()
		return strings.Contains(lines, `"refused":"unauthenticated"`) && strings.Contains(lines, `"action":"read","kind":"auth","name":"users/*"`)
	})
	require.Contains(t, lines, `"action":"create","kind":"key","name":"a","after":"`)
	require.Contains(t, lines, `"action":"enable","kind":"auth","name":"enabled"`)

	require.NoError(t, a.Stop(wait.Context(t))) // which sends the last traces
	require.Contains(t, traces.String(), "/v1/warehouse/kv/")
	for place, text := range map[string]string{"the log": log.String(), "the audit": lines, "the traces": traces.String()} {
		for what, hidden := range map[string]string{"token": secret, "password": password, "value": "the-value-itself"} {
			require.NotContains(t, text, hidden, "%s has the %s", place, what)
		}
	}
}

// lockedBuffer is written by many.
type lockedBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}
