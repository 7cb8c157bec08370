package site

import (
	"slices"

	"nekoq/services/errs"
	"nekoq/services/operation"
)

// admitWhileHeld rejects what would make a held copy act on other systems, where it would repeat the original's work.
func admitWhileHeld(o *operation.Operation) error {
	switch o.Name {
	// Workers, runtimes and agents keep trying. An agent would stop the apps that the restored state lacks.
	case "scheduling.worker_register", "pipelines.poll", "hosts.agent_watch", "hosts.agent_confirm", "apps.agent_confirm":
		return errs.New(errs.Unavailable, heldText)

	// These reads need a leader loop that is held.
	case "pipelines.runtimes", "pipelines.history", "pipelines.demand":
		return errs.New(errs.FailedPrecond, heldText)
	}

	isRead := o.Effect == operation.Read || o.Effect == operation.ReadMuch
	if isRead || slices.Contains(writesWhileHeld, o.Name) {
		return nil
	}
	return errs.New(errs.FailedPrecond, heldText)
}

// writesWhileHeld are the writes that a held copy allows. Each changes only the copy itself, or leaves its effect
// on other systems to a leader loop that is held.
var writesWhileHeld = []string{
	"alerts.rule_delete", "alerts.rule_set", "alerts.silence_delete", "alerts.silence_set",

	"apps.agent_hook", "apps.agent_log", "apps.agent_report", "apps.apply", "apps.delete", "apps.promote", "apps.restart",
	"apps.rollback", "apps.stop",

	"areas.create", "areas.delete", "areas.update",

	"auth.access_token", "auth.account_delete", "auth.account_register", "auth.account_set", "auth.certificate_create",
	"auth.device", "auth.device_session", "auth.disable", "auth.enable", "auth.group_delete", "auth.group_set", "auth.import",
	"auth.key_create", "auth.key_delete", "auth.login", "auth.logout", "auth.oidc", "auth.oidc_callback", "auth.password",
	"auth.role_delete", "auth.role_set", "auth.rotate", "auth.session_end", "auth.token_create", "auth.token_delete",
	"auth.token_revoke", "auth.user_delete", "auth.user_sessions_end", "auth.user_set",

	"backup.save", "backup.upload",

	"config.clone", "config.delete", "config.discard", "config.draft", "config.draft_deletion", "config.gray",
	"config.gray_drop", "config.gray_promote", "config.group_delete", "config.group_put", "config.import", "config.publish",
	"config.publish_drafts", "config.rollback", "config.scope_delete", "config.scope_put", "config.settings",
	"config.unschedule",

	"hosts.agent_enrol", "hosts.agent_heartbeat", "hosts.agent_result", "hosts.command_cancel", "hosts.heartbeats",
	"hosts.host_maintenance", "hosts.host_remove", "hosts.host_update", "hosts.invite_create", "hosts.invite_delete",
	"hosts.uplink_detach",

	"migration.begin", "migration.delete", "migration.update",

	"mq.ask", "mq.bind", "mq.call", "mq.cancel", "mq.cancel_enqueued", "mq.dead_delete", "mq.definitions_import", "mq.enqueue", "mq.finish",
	"mq.forward", "mq.group_delete", "mq.group_set", "mq.import_definitions", "mq.import_messages", "mq.jetstream_import",
	"mq.jetstream_sync", "mq.log_purge", "mq.mqtt_disconnect", "mq.mqtt_import_skip", "mq.mqtt_retained_delete", "mq.mqtt_session_delete",
	"mq.mqtt_subscription_delete", "mq.next", "mq.policy_delete", "mq.policy_set", "mq.prepare", "mq.publish", "mq.purge",
	"mq.queue_configure", "mq.queue_delete", "mq.queue_pause", "mq.queue_resume", "mq.queue_set", "mq.redrive", "mq.reject",
	"mq.reply", "mq.restore_binding", "mq.restore_messages", "mq.restore_queue", "mq.retry", "mq.seek", "mq.send", "mq.settle", "mq.take",
	"mq.topic_delete", "mq.topic_set", "mq.unbind", "mq.vhost_delete", "mq.vhost_set", "mq.webhook_delete", "mq.webhook_set",

	"naming.client_deregister", "naming.deregister", "naming.edit", "naming.heartbeat", "naming.register", "naming.report",
	"naming.service_delete", "naming.service_set", "naming.unedit",

	"numgen.acquire_worker", "numgen.create", "numgen.delete", "numgen.extend_worker", "numgen.ids", "numgen.lease_segment",
	"numgen.lease_terms", "numgen.release_worker", "numgen.return_segment", "numgen.set", "numgen.update",

	"packages.delete", "packages.node_replicate", "packages.upload",

	"pipelines.apply", "pipelines.commit", "pipelines.delete", "pipelines.fail", "pipelines.preview", "pipelines.probe_result",
	"pipelines.recopy", "pipelines.reset", "pipelines.restart", "pipelines.skip", "pipelines.start", "pipelines.stop",
	"pipelines.try",

	"scheduling.alarm_delete", "scheduling.alarm_set", "scheduling.apply", "scheduling.calendar_delete",
	"scheduling.calendar_set", "scheduling.job_delete", "scheduling.job_set", "scheduling.limit_delete", "scheduling.limit_set",
	"scheduling.pause", "scheduling.rollback", "scheduling.run_complete", "scheduling.run_kill", "scheduling.worker_leave",
	"scheduling.worker_poll",

	"system.apply", "system.clients_redirect", "system.clients_refuse", "system.compare_hashes", "system.finalize",
	"system.handover", "system.invite", "system.leader_transfer", "system.maintenance", "system.member_promote",
	"system.member_remove", "system.resume", "system.security_change", "system.session_close", "system.session_open",
	"system.set_forget", "system.task_cancel", "system.txn",

	"traces.export", "traces.node_weights", "traces.sampling_delete", "traces.sampling_set",

	"warehouse.compact", "warehouse.copy", "warehouse.defrag", "warehouse.delete", "warehouse.delete_range",
	"warehouse.election_acquire", "warehouse.election_release", "warehouse.import", "warehouse.lease_grant",
	"warehouse.lease_keepalive", "warehouse.lease_revoke", "warehouse.limit_set", "warehouse.lock_acquire",
	"warehouse.lock_release", "warehouse.put", "warehouse.quota_set", "warehouse.rollback", "warehouse.txn",
}
