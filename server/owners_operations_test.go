package server_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"nekoq/server"
	"nekoq/services/operation"
)

// withoutScenario lists the operations that change something and are not in storedWorks, by the reason.
// Each line is a service and its operations.
var withoutScenario = map[string]string{
	"it takes effect within the request, and what it stores does not act": `
		alerts: rule_delete silence_set silence_delete
		apps: delete
		areas: create update delete
		auth: account_set account_delete account_register key_create key_delete access_token rotate certificate_create
		auth: group_set group_delete user_set user_delete role_set role_delete token_create token_delete token_revoke enable disable
		auth: session_end user_sessions_end oidc oidc_callback device device_session login logout password import
		backup: save upload
		config: draft discard unschedule rollback delete settings gray gray_drop gray_promote clone
		config: draft_deletion group_put group_delete scope_put scope_delete
		hosts: uplink_detach command_cancel invite_create invite_delete host_update host_maintenance host_remove
		migration: begin update delete
		mq: call ask reply topic_delete queue_delete queue_pause queue_resume group_set group_delete unbind take next settle purge seek redrive retry reject
		mq: dead_delete cancel cancel_enqueued finish webhook_delete jetstream_sync log_purge
		mq: mqtt_disconnect mqtt_session_delete mqtt_subscription_delete mqtt_retained_delete mqtt_import_skip
		naming: heartbeat deregister client_deregister report service_delete edit unedit
		numgen: ids create update set delete acquire_worker extend_worker release_worker lease_segment return_segment lease_terms
		packages: upload delete
		pipelines: delete try preview
		scheduling: job_delete run_kill calendar_set calendar_delete limit_set limit_delete alarm_delete
		system: session_open session_close member_remove member_promote leader_transfer finalize resume handover compare_hashes invite
		system: security_change clients_redirect clients_refuse maintenance task_cancel set_forget
		traces: export node_weights sampling_set sampling_delete
		warehouse: put delete delete_range copy txn lease_grant lease_keepalive lease_revoke compact rollback quota_set limit_set defrag
		warehouse: lock_acquire lock_release election_acquire election_release import`,

	"it controls stored work, which stays within the permissions of its owner": `
		alerts: rule_test
		apps: promote rollback restart stop
		pipelines: start stop restart reset check verify verify_after recopy schema skip
		scheduling: pause run backfill`,

	"a worker, runtime, agent or node reports on work under its own credentials": `
		apps: agent_report agent_log agent_hook
		hosts: heartbeats agent_enrol agent_heartbeat agent_result
		packages: node_replicate
		pipelines: poll commit probe_result fail
		scheduling: run_complete worker_register worker_poll worker_leave`,

	"it is one acknowledged write of fixed content, though it may become visible later; producers poll for check-backs": `
		config: publish publish_drafts import
		mq: publish send enqueue forward prepare import_messages restore_messages`,

	"it routes messages within the cluster, where each reader is authorised; a blocked route would lose the messages of others": `
		mq: policy_set policy_delete queue_configure vhost_set vhost_delete definitions_import
		mq: topic_set queue_set bind import_definitions jetstream_import restore_queue restore_binding`,

	"a health check reads nothing from the cluster, and a blocked one would misroute the clients of others": `
		naming: register service_set`,

	"each command of a parent cluster is authorised as the parent's user when it arrives": `
		hosts: uplink_attach`,

	"a command has an owner but runs once, so there is nothing to apply again": `
		hosts: dispatch command_retry`,
}

// A new operation that stores work cannot be added without an owner.
func TestEveryWriteSaysWhetherItStoresWork(t *testing.T) {
	var listed, declared []string
	for _, work := range storedWorks {
		listed = append(listed, work.operation)
	}
	listed = slices.Compact(listed)
	for _, lines := range withoutScenario {
		for line := range strings.Lines(lines) {
			service, names, _ := strings.Cut(strings.TrimSpace(line), ":")
			for name := range strings.FieldsSeq(names) {
				listed = append(listed, service+"."+name)
			}
		}
	}

	for _, o := range startInProcess(t, server.Deps{}, withNATS).Operations() {
		if o.Effect >= operation.Write {
			declared = append(declared, o.Name)
			assert.True(t, slices.Contains(listed, o.Name), "if %s stores something that acts later, give that an owner "+
				"(services/owner) and add it to storedWorks; otherwise add it to withoutScenario", o.Name)
		}
	}
	for _, name := range listed {
		assert.True(t, slices.Contains(declared, name), "%s is listed, but is no operation that changes something", name)
	}
}
