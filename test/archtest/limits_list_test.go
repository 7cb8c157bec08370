package archtest

// This file lists all limits and budgets of a node. limits_test.go explains the names.

// sharedLimits leave room for a small holder. pkg is the package that applies the rule.
var sharedLimits = []struct {
	holder, pkg string
	names       []string
}{
	// The platform.
	{"the class of a command, and the size of its queue", "services/replica/raftnode", []string{
		"cluster.disk_reserve_bytes", "state.max_file_bytes", "services/replica/internal/space.admit",
		"services/replica/internal/space.fullError", "mq/mqtt.errDiskFull",
	}},
	{"user or address", "services/doors", []string{
		"doors.spare_files", "native.max_connections", "mq.nats.max_connections", "mq.mqtt.max_connections",
		"services/doors.reached", "services/doors.exhausted",
	}},
	{"connection", "services/internal/link", []string{
		"doors.memory_bytes", "services/internal/link.ErrEvicted", "services/internal/link.ErrMemoryLimit",
	}},
	{"user or address", "services/httpapi", []string{"http.max_concurrent_requests", "http.max_waiting", "services/httpapi.tooMany"}},
	{"user", "services/memory", []string{"services/memory.AddWaiter"}},
	{"user", "internal/idempotency", []string{"internal/idempotency.errStoreFull"}},
	{"user", "services/access/accesstable", []string{"services/access/accesstable.checkTokenLimit"}},
	{"key", "services/access/credentials", []string{"services/access/credentials.Use"}},
	{"user", "services/console", []string{"services/console.begin"}},
	{"user", "services/alerts/internal/table", []string{
		"services/alerts/internal/table.checkRuleRoom", "services/alerts/internal/table.checkReceiverRoom",
		"services/alerts/internal/table.checkSilenceRoom",
	}},

	// Keys and configuration.
	{"prefix with a quota", "warehouse/internal/table", []string{
		"warehouse/internal/table.checkLimits", "warehouse/internal/table.shareError",
	}},
	{"user", "warehouse", []string{"warehouse.max_watchers", "warehouse.newWatcher", "warehouse.max_answer_bytes", "warehouse.reserve"}},
	{"area", "warehouse/areas", []string{"areas.max_areas", "warehouse/areas.admitArea"}},
	{"user", "warehouse/areas", []string{"areas.max_watchers", "warehouse/areas.Watch"}},
	{"area", "warehouse/config", []string{"config.max_items", "warehouse/config.admit"}},
	{"user", "warehouse/config", []string{"config.max_listeners", "warehouse/config.register"}},

	// IDs and discovery.
	{"user", "numgen/internal/table", []string{
		"numgen.max_generators", "numgen/internal/table.CheckGeneratorLimit", "numgen/internal/table.admit",
		"numgen/internal/table.errWorkersExhausted",
	}},
	{"area", "naming", []string{"naming.max_instances", "naming.check_workers"}},
	{"user", "naming", []string{"naming.max_watchers"}},
	{"address", "naming/dns", []string{"naming.dns.max_forwards", "naming/dns.exchange"}},
	{"address", "naming/push", []string{"naming.push.max_subscribers"}},

	// Messaging.
	{"virtual host", "mq/internal/table/topology", []string{
		"mq/internal/table/topology.CheckMaxQueues", "mq/internal/definitions.checkQueueCounts",
	}},
	{"user", "mq", []string{"mq.publish_rate", "mq.publish_bytes_rate", "mq.throttle"}},
	{"user", "mq/mqtt", []string{"mq.mqtt.total_backlog_bytes"}},
	{"first level of the topic", "mq/internal/table/mqtttable", []string{"mq.mqtt.total_retained_bytes", "mq/mqtt.errRetainedFull"}},

	// Jobs, hosts, pipelines and traces.
	{"area", "scheduling", []string{"scheduling.slots", "scheduling.newRenderer"}},
	{"area", "hosts/internal/table", []string{
		"hosts.max_package_total_bytes", "hosts/internal/table.CheckPackageQuota", "hosts/internal/table.appToApply",
		"hosts/internal/table.applyInviteCreate", "hosts/internal/table.checkHostLimit",
	}},
	{"user", "hosts/internal/table", []string{"hosts/internal/table.checkLoad"}},
	{"owner", "pipelines/internal/table", []string{"pipelines/internal/table.CheckRoom"}},
	{"owner or user", "pipelines", []string{"pipelines.choose", "pipelines.errTooManyProbes"}},
	{"user", "traces", []string{
		"traces.max_records_per_second", "traces.max_concurrent_requests", "traces.checkRate", "traces.enter",
		"traces.newThrottle",
	}},
	{"user", "traces/internal/query", []string{"traces/internal/query.acquire", "traces/internal/query.newLimiter"}},
	{"user", "traces/internal/forward", []string{"traces.forward_queue_bytes", "traces/internal/forward.Add"}},
	{"user", "traces/internal/table", []string{"traces/internal/table.checkRoom"}},
}

// unsharedLimits do not follow the rule of internal/share, each for a reason.
var unsharedLimits = []struct {
	reason string
	names  []string
}{
	// Limits with a share of their own kind.
	{"a service with less than a sixteenth is still served", []string{
		"cluster.max_pending_commands", "cluster.max_pending_bytes", "localswitch.max_pending_commands",
		"localswitch.max_pending_bytes", "services/replica/internal/group.addLocked",
	}},
	{"the address and user with the most logins give way, and root goes first", []string{
		"auth.logins_waiting", "services/access/credentials.dropLargest",
	}},
	{"a user gets half, and idle uploads give way", []string{"hosts/internal/packages.grow"}},
	{"the largest services lose their data first", []string{"traces.max_disk_bytes"}},
	{"a request holds its memory only while it runs, a small one always fits, and stalled responses are evicted", []string{
		"services/memory.ErrBusy",
	}},
	{"one virtual host may have only a tenth of the policies", []string{"mq/internal/table/amqptable.applySetPolicy"}},

	// Limits that reach only the one who exceeds them.
	{"it bounds one request, response or object", []string{
		"http.max_body_bytes", "http.max_header_bytes", "http.default_page_size", "http.max_page_size", "native.max_frame_bytes",
		"consul.max_body_bytes", "txn.max_steps", "numgen.max_batch", "numgen.segment_min_step", "numgen.segment_max_step",
		"warehouse.max_key_bytes", "warehouse.max_value_bytes", "warehouse.default_list_limit", "warehouse.max_list_limit",
		"warehouse.max_page_bytes", "warehouse.max_txn_ops", "warehouse.etcd.max_request_bytes", "warehouse.etcd.max_txn_ops",
		"config.max_content_bytes", "config.max_import_bytes", "config.history_count",
		"warehouse/config/internal/table.errTooManyCanaries", "naming.max_metadata_bytes", "naming.dns.max_udp_bytes",
		"mq.max_message_bytes", "mq.max_publish_bytes", "scheduling.max_answer_bytes",
	}},
	{"it applies to one connection, session or watch", []string{
		"native.max_requests", "native.max_streams", "native.stream_window_bytes", "services/wire.register",
		"services/grpcserver.errTooManyPings", "services/state.beginRequest", "warehouse.watch_buffer",
		"warehouse.etcd.max_concurrent_streams", "mq.mqtt.backlog_messages", "mq.mqtt.backlog_bytes", "mq/internal/requests.Open",
	}},
	{"it applies to one user, or to the guesses from one address", []string{
		"services/limits.Refused", "services/limits.Banned", "services/access.limitOwnToken", "services/access/accesstable.applyAccountKeyAdd",
		"services/access/credentials.errPaused",
	}},
	{"it is the quota of one prefix", []string{
		"warehouse.acquireQuotas", "warehouse/internal/table.takeTokens", "warehouse/internal/table.quotaError",
	}},
	{"it applies to one virtual host", []string{
		"mq.AdmitConnection", "mq/internal/table/queuetable.checkHostRoom", "mq/internal/table/topology.CheckQueues",
		"mq/internal/table/amqptable.CheckPatternCost",
	}},
	{"it applies to one queue, topic or webhook", []string{
		"mq/internal/table/queuetable.admitToExchanges", "mq/internal/table/queuetable.checkCapacity",
		"mq/internal/table/queuetable.queueFull", "mq/internal/table/queuetable.admitUnrouted", "mq/internal/table/queuetable.checkDeadBudget",
		"mq/internal/table/queuetable.checkFits", "mq/internal/table/queuetable.AppendRouted", "mq/internal/table/amqptable.check",
		"mq/mqtt.errNotTaken", "mq.newSender", "mq.explainOutcome",
	}},
	{"it applies to one generator, job or pipeline", []string{
		"numgen.snowflake_workers", "numgen/idgen.appendChunk", "numgen/idgen.scaleOrWait", "numgen/internal/table.applyAllocate",
		"numgen/internal/table.applyLeaseSegment", "numgen/internal/table.checkNotWaiting", "scheduling/internal/table.CheckOpenLimit",
		"pipelines/internal/table.applyRecopy",
	}},

	// Limits that no team can use up.
	{"only administrators create these", []string{
		"warehouse/internal/table.applyQuota", "warehouse/config/internal/table.applyScopePut",
		"mq/internal/table/amqptable.applySetVirtualHost", "mq/internal/definitions.checkFits",
		"services/access/accesstable.checkTokens", "services/peer/internal/table.addMember",
		"services/peer/internal/table.applyInvite", "pipelines.heartbeat", "services/access/rabbitmq.reserveRoom",
	}},
	{"an event log catches up only until its share of the buffers is full, and one that keeps up needs no turn", []string{
		"mq/broker/internal/eventlog.Follow",
	}},
	{"only administrators take backups and snapshots", []string{
		"backup.keep", "backup.bytes_per_second", "services/backup.New", "services/backup.take", "warehouse/etcd.New",
	}},
	{"it limits the connections of nodes, and makes room for members", []string{
		"cluster.max_peer_connections", "cluster.max_peer_strangers", "mq/broker/internal/proxy.InitPools",
	}},
	{"the client port admits by user before this applies", []string{"services/wire.admit"}},
	{"four billion generators would have to be created", []string{"numgen/internal/table.applyCreate"}},

	// Limits that refuse nothing.
	{"it is a cache, or bounds a report", []string{
		"cluster.log_cache_bytes", "naming.answer_cache_bytes", "naming.dns.kept_bytes", "naming.changes_kept",
		"config.max_reported", "mq.metrics_series",
	}},
	{"beyond it, the work takes a place under a limit that has shares", []string{"scheduling.deferRecipient"}},
	{"the oldest records are dropped, and no request fails", []string{
		"audit.max_bytes", "naming.history", "scheduling.log_bytes", "hosts.output_bytes",
	}},
	{"it sizes a batch, a file or a threshold", []string{
		"http.gzip_min_bytes", "cluster.catch_up_entries", "cluster.max_append_entries", "cluster.max_append_bytes",
		"cluster.max_inflight_entries", "cluster.wal_segment_bytes", "cluster.snapshot_log_bytes", "cluster.trailing_log_bytes",
		"state.flush_bytes", "state.max_lag_bytes", "state.mmap_bytes", "state.defrag_min_bytes", "lease.expire_batch",
		"lease.expire_parallel", "warehouse.watch_batch_bytes", "warehouse.sweep_rows", "warehouse.compact_revisions",
		"warehouse.etcd.bcrypt_cost", "pipelines.retained_alert_bytes",
	}},

	// Limits of what stays common to all teams (docs/run/sharing.md).
	{"it bounds the use of processors or of a disk: work takes turns in order, and holds its place only briefly", []string{
		"tls.handshakes", "services/doors/tlsdoor.New", "manifest.New", "services/console.NewSearch",
		"warehouse/config/internal/schema.Validate", "mq/broker/internal/bridge.wirePublishing",
		"mq/broker/internal/bridge.wireAPI", "mq/broker/internal/filter.newLoginGate", "scheduling.newMailer",
		"traces/internal/store.add",
	}},
	{"reads of event logs take turns in order, and each holds its place for one round trip", []string{
		"mq/broker/internal/eventlog.newPullBudget",
	}},
	{"all email goes to the operator's one server, and jobs take turns before this", []string{"services/email.New"}},
	{"NATS streams are one pool, which stops above the disk reserve", []string{
		"mq.nats.stream_bytes", "mq.nats.memory_bytes", "mq/broker/internal/embedded.StreamError", "mq/broker.ready",
		"services/disk.fullError", "mq/mqtt.parseResponse",
	}},
	{"it is the last guard of the process's memory, behind the shares", []string{"services/memory.checkHeap", "mq/amqp.errLowMemory"}},
	{"it reports a disk that is full, behind the levels that stop messages first", []string{
		"services/replica/raftnode.waitForState", "services/replica/raftnode.errStorageFull",
		"services/replica/raftnode.explainSealed", "services/state.writeBatch", "services/state.defragError",
		"services/state.checkDisk", "services/state.writeError", "internal/backup/recovery.withStateFile",
		"internal/backup/recovery.checkRoomFor",
	}},
}
