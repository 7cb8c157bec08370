package archtest

// This file lists everything that counts in the replicated state. counters_test.go explains the names.
//
// The store revision itself resumes in recovery.MakeNew. These numbers are derived from it: fencing tokens, Consul's
// indexes, the IDs of leases, sessions, messages and commands, the tokens of receipts and of ID leases, and the
// steps of rollouts. Time-based IDs and the serial numbers of certificates follow the clock.

// jumpingCounters resume on a line of internal/resume. hook is the restore hook that puts them there.
var jumpingCounters = []struct {
	hook  string
	names []string
}{
	{"warehouse/internal/table.skipRevisions", []string{
		"warehouse/internal/table.Meta.Revision", "warehouse/internal/table.revisionGap.to",
	}},
	{"warehouse/config/internal/table.resumeReleases", []string{"warehouse/config/internal/table.Row.LastRelease"}},
	{"numgen/internal/table.skipAfterRestore", []string{
		"numgen/internal/table.counter.next", "numgen/internal/table.elementCounts.last", "numgen/internal/table.Generator.Element",
		"numgen/internal/table.applyCreate",
	}},
	{"scheduling/internal/table.resetAfterRestore", []string{
		"scheduling/internal/table.Plan.Seq", "scheduling/internal/table.Started.First", "scheduling/internal/table.nextNumber",
	}},
	{"hosts/internal/table.skipReleases", []string{"hosts/internal/table.App.Latest"}},
	{"services/access/accesstable.resumeRevision", []string{
		"services/access/accesstable.AuthMeta.Revision", "services/access/accesstable.AuthMeta.TimedFrom",
		"services/access/accesstable.User.TokensFrom",
	}},
	{"services/audit/internal/table.skipLines", []string{"services/audit/internal/table.tail.next"}},
}

// otherCounters need no restore hook, each for a reason.
var otherCounters = []struct {
	reason string
	names  []string
}{
	// Numbers that follow another one.
	{"the next reset passes the revisions that a restore has skipped", []string{"pipelines/internal/table.Pipeline.Epoch"}},
	{"it is a store revision, or counts within one", []string{
		"mq/internal/table/stored.ID.Revision", "services/alerts/internal/table.Sequence.Index",
		"services/audit/internal/table.blockCodec.revision",
	}},
	{"it counts within a run, and a restore ends all runs that are open", []string{
		"scheduling/internal/table.Run.Attempt", "scheduling/internal/table.Run.Losses",
	}},
	{"it counts within a command, and a restore ends all commands that are open", []string{
		"hosts/internal/table.Command.Done", "hosts/internal/table.Command.ExtraFailures", "hosts/internal/table.Command.Weight",
	}},

	// Numbers that others see, and that return to their restored values. docs/reference/backup.md names them.
	{"etcd defines it as the number of writes of a key; the key's revision identifies a value", []string{
		"warehouse/internal/table.Record.Version",
	}},
	{"it labels a definition in the history that is restored with it, and no write is conditional on it", []string{
		"scheduling/internal/table.Head.Version",
	}},
	{"it counts the lost deliveries of one message, which are repeated after a restore", []string{
		"mq/internal/table/queuetable.Hold.SharedLosses",
	}},
	{"it numbers the deliveries to a consumer, which are repeated after a restore; acknowledgements name the message", []string{
		"mq/internal/table/queuetable.Count.Taken", "mq/internal/table/queuetable.Hold.Delivery", "mq/internal/table/queuetable.Position.Undone",
	}},
	{"it is a position in an MQTT session, whose packet IDs have 16 bits and repeat anyway", []string{
		"mq/internal/table/mqtttable.Backlog.Head", "mq/internal/table/mqtttable.Backlog.Next", "mq/internal/table/mqtttable.Backlog.Opened",
		"mq/internal/table/mqtttable.Entry.ID", "mq/internal/table/mqtttable.Gap.End", "mq/internal/table/mqtttable.Gap.Next",
		"mq/internal/table/mqtttable.cursor.sequence",
	}},
	{"it is a statistic, and identifies nothing", []string{
		"mq/internal/table/mqtttable.Backlog.Dropped", "mq/internal/table/mqtttable.Totals.Dropped",
		"mq/internal/table/queuetable.Count.Acked", "mq/internal/table/queuetable.Count.Dropped", "mq/internal/table/queuetable.Count.Expired",
		"mq/internal/table/queuetable.Count.Forwarded", "mq/internal/table/queuetable.Count.Published",
		"mq/internal/table/queuetable.CountV2.DeadDropped", "mq/internal/table/queuetable.PreparedMessage.CheckBacks",
		"mq/internal/table/queuetable.UnroutedStats.Messages", "pipelines/internal/table.Counts.Errors",
		"pipelines/internal/table.Counts.Filtered", "pipelines/internal/table.Counts.Read", "pipelines/internal/table.Counts.Written",
		"pipelines/internal/table.Counts.Looped",
		"scheduling/internal/table.OpenAlert.Sent", "scheduling/internal/table.Plan.Failures", "services/alerts/internal/table.Alert.Reminders",
	}},

	// Numbers that stay inside the cluster.
	{"it links rows that are restored together", []string{
		"mq/internal/table/mqtttable.Totals.Number", "mq/internal/table/queuetable.forwardTotals.next", "mq/internal/table/mqtttable.Backlog.Returns",
		"services/audit/internal/table.tail.earlierBytes", "warehouse/config/internal/table.Counters.NextID",
		"warehouse/config/internal/table.Row.ID",
	}},
	{"it links rows; a receipt has it too, but only together with a message ID and a token, which are revisions", []string{
		"mq/internal/table/topology.NextNumber", "mq/internal/table/queuetable.NextCyclicNumber",
	}},
	{"it guards the leader's proposals, and none of those survives a restore", []string{
		"scheduling/internal/table.Plan.Generation", "services/lease/leasetable.clockRow.step",
	}},
	{"it exists only in the memory of a node", []string{
		"mq/internal/table/queuetable.timer.preceding", "mq/internal/table/queuetable.workIndex.visited",
		"mq/internal/table/queuetable.workIndex.writes", "warehouse/internal/table.countIndex.epoch",
	}},

	// Traces that are no counters.
	{"it is a time", []string{
		"hosts/internal/table.Invite.Expires", "mq/internal/table/queuetable.timer.leaseDeadline", "services/lease/leasetable.clockRow.now",
		"services/peer/internal/table.Invitation.Expires", "mq/internal/table/queuetable.Pace.UsedUntil",
	}},
	{"it is the size of what exists", []string{
		"mq/internal/table/mqtttable.RetainedUsage.Bytes", "mq/internal/table/mqtttable.byteCount.bytes",
		"mq/internal/table/queuetable.StreamState.Subjects", "numgen/internal/table.elementCounts.count",
		"services/access/accesstable.applySessionAdd",
	}},
	{"it counts within one command or response", []string{
		"hosts/internal/table.putHost", "mq/internal/table/amqptable.Waiter.Served", "mq/internal/table/queuetable.BatchResult.Count",
		"mq/internal/table/queuetable.SeekResult.Count", "mq/internal/table/queuetable.backfill", "mq/internal/table/queuetable.dropOldest",
		"mq/internal/table/streamtable.Progress.AckPending", "mq/internal/table/streamtable.Progress.Redelivered",
		"naming/internal/table.Changed.Count", "scheduling/internal/table.applyRewind", "services/access/accesstable.Recovered.Have",
		"services/peer/internal/table.applyInvite", "warehouse/internal/table.Reverted.Deleted", "warehouse/internal/table.Reverted.Put",
		"mq/internal/table/mqtttable.Next", "mq/internal/table/mqtttable.backlog.scanned",
	}},
	{"it is the bound of a scan", []string{
		"scheduling/internal/table.Candidate.ID", "scheduling/internal/table.RunKey.Run", "scheduling/internal/table.putEntry",
	}},
}
