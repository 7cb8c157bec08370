// Package table is the replicated state of the job scheduler: definitions, run history, open runs and the
// processes that execute them.
//
// # Due times and history
//
// A due time is a time at which a job's schedule fires. The leader decides each one: it either starts a
// run or is skipped. A job's Plan has a cursor, up to which all due times are decided. KindFire advances
// it with a compare-and-swap: an item with an outdated cursor is ignored. So no due time is lost or
// decided twice across leader changes, and catching up after an outage takes one command. Each run or
// skip gets the job's next run number (Plan.Seq). A run is stored in Runs while it is open (unfinished),
// and then as an entry in a block of History.
//
// When a definition changes or a job is paused, earlier due times may still be undecided. Plan.Past
// records which version and pause state applied until when, so the change does not affect them.
//
// # Holders
//
// A holder is a process that executes runs: a node, which sends requests, or an external worker. Each
// holder has one lease. The leader picks holders and puts its picks into its commands. The store revision
// of the command that dispatches a run is the attempt's fencing token, and a result is accepted only with
// the current token. A sharded or broadcast run is split into parts, which are dispatched separately.
//
// # Lanes
//
// A lane is a queue of runs that the same holders can execute. Waiting has a row for each run that is
// ready, ordered by lane and earliest dispatch time. A run that is blocked behind an earlier run of its
// job has no such row.
//
// Appliers are pure: they read only the transaction, the command and constants, check first and write
// last. Only package scheduling imports this package.
package table

import (
	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables, each described as key → value. Numbers in keys are big-endian: jobs and hours take 4
// bytes; times (Unix milliseconds), runs and holders 8; parts 2.
const (
	Jobs      state.TableID = 0x100 // area, 0, name → job
	Heads     state.TableID = 0x101 // job → Head
	Versions  state.TableID = 0x102 // job, version → Version
	Plans     state.TableID = 0x103 // job → Plan
	Due       state.TableID = 0x104 // hour of the next due time, job → nothing
	Runs      state.TableID = 0x105 // job, run, part → Run, while the run is open
	Waiting   state.TableID = 0x106 // lane, 0, time, job, run, part → nothing
	Held      state.TableID = 0x107 // holder, job, run, part → nothing
	Holders   state.TableID = 0x108 // holder → Holder
	History   state.TableID = 0x109 // job, run / 64 → a block of length-prefixed Entry records
	Parts     state.TableID = 0x10a // job, run → PartList of a finished run
	Edges     state.TableID = 0x10b // job, dependent job → nothing
	Calendars state.TableID = 0x10c // name → Calendar
	Uses      state.TableID = 0x10d // calendar, 0, job → nothing
	Limits    state.TableID = 0x10e // name → Limit
	Alarms    state.TableID = 0x10f // name → Alarm
	Notices   state.TableID = 0x110 // number → Notice that is yet to be sent
	Numbers   state.TableID = 0x111 // "job", "notice" → the last number; RewindKey

	OpenAlerts state.TableID = 0x112 // job, alarm → OpenAlert
	Emails     state.TableID = 0x113 // job, run, 0 → Email
	LimitUses  state.TableID = 0x117 // limit, 0, job → nothing, for Rules.NamedLimits
)

// The commands.
const (
	KindSet            command.Kind = 0x4000 // creates, updates and deletes jobs
	KindPause          command.Kind = 0x4001
	KindFire           command.Kind = 0x4002 // decides due times
	KindStart          command.Kind = 0x4003 // starts a manual run or a backfill
	KindGive           command.Kind = 0x4004 // dispatches waiting runs
	KindEnd            command.Kind = 0x4005 // records the results of attempts
	KindCancel         command.Kind = 0x4006
	KindJoin           command.Kind = 0x4007 // registers a holder
	KindLose           command.Kind = 0x4008 // ends the attempts of a dead holder
	KindRetire         command.Kind = 0x4009 // stops dispatching to a holder
	KindSetCalendar    command.Kind = 0x4010
	KindDeleteCalendar command.Kind = 0x4011
	KindSetLimit       command.Kind = 0x4012
	KindDeleteLimit    command.Kind = 0x4013
	KindSetAlarm       command.Kind = 0x4014
	KindDeleteAlarm    command.Kind = 0x4015
	KindSent           command.Kind = 0x4016 // deletes notices that were sent
	KindMissing        command.Kind = 0x4017 // reports jobs without a recent success
	KindStartTraced    command.Kind = 0x4018 // KindStart with a trace
	KindRemind         command.Kind = 0x4019 // repeats the notices of open alerts
	KindEmailed        command.Kind = 0x401a // deletes the Email of a RunKey
	KindRewind         command.Kind = 0x401b // follows the clock back; no payload
	KindExpire         command.Kind = 0x401c // ends waiting runs that have missed their start
	KindReclaim        command.Kind = 0x4021 // frees the slots of attempts that were ended by force
)

// The topics of events.
const (
	TopicJobs watch.Topic = watch.Topic(Jobs)    // key: area/name; data: JobEvent
	TopicDue  watch.Topic = watch.Topic(Due)     // key: job; data: its next due time, uint64
	TopicWork watch.Topic = watch.Topic(Waiting) // the leader may have runs to dispatch or notices to send
	TopicHeld watch.Topic = watch.Topic(Held)    // key: holder; data: *HolderEvent
	TopicRuns watch.Topic = watch.Topic(Runs)    // key: area/name; a run of the job has ended

	TopicEnded watch.Topic = watch.Topic(History) // key: job, run; the run or a part has ended, or was deleted

	TopicEmails watch.Topic = watch.Topic(Emails) // key: job; it has a new Email

	TopicBacklog watch.Topic = watch.Topic(Limits) // data: *BacklogEvent
)

// These limits affect the results of commands, so they are the same on every node and not configurable.
const (
	MaxFire       = 2_000     // due times per command
	MaxGive       = 2_000     // dispatched runs per command
	MaxEnd        = 2_000     // results per command
	MaxSet        = 1_000     // jobs per command
	MaxOpen       = 1_000     // open runs per job
	MaxShards     = 1_000     // parts per run
	MaxLost       = 10        // lost attempts per run
	MaxVersions   = 20        // retained versions per job
	MaxPast       = 32        // spans in Plan.Past
	MaxOutput     = 256       // bytes of output in a row
	MaxGraph      = 10_000    // direct and indirect dependencies per job
	maxSetRows    = 400_000   // run and history rows in a deletion of several jobs
	maxSetEdges   = 2_000_000 // dependencies visited by the cycle checks of one command
	maxLoseBatch  = 1_000     // runs per KindLose command
	runsPerBlock  = 64        // entries per block of History
	millisPerHour = 3_600_000
)

// Areas gives the appliers access to the areas in which jobs are defined.
type Areas interface {
	// Exists reports whether an area exists.
	Exists(r state.Reader, area string) bool
	// AddUser prevents the deletion of an area for which uses returns true.
	AddUser(name string, uses func(r state.Reader, area string) bool)
}

// appliers holds the dependencies of the appliers that need more than the transaction.
type appliers struct{ areas Areas }

// Register declares the tables, the index and the appliers.
func Register(reg *state.Registry, areas Areas, leases *leasetable.Owners) {
	reg.Table(Jobs, "jobs_names")
	reg.Table(Heads, "jobs_heads")
	reg.Table(Versions, "jobs_versions")
	reg.Table(Plans, "jobs_plans")
	reg.Table(Due, "jobs_due")
	reg.Table(Runs, "jobs_runs")
	reg.Table(Waiting, "jobs_waiting")
	reg.Table(Held, "jobs_held")
	reg.Table(Holders, "jobs_holders")
	reg.Table(History, "jobs_history")
	reg.Table(Parts, "jobs_parts")
	reg.Table(Results, "jobs_results")
	reg.Table(Edges, "jobs_edges")
	reg.Table(Calendars, "jobs_calendars")
	reg.Table(Uses, "jobs_uses")
	reg.Table(Limits, "jobs_limits")
	reg.Table(Alarms, "jobs_alarms")
	reg.Table(Notices, "jobs_notices")
	reg.Table(Numbers, "jobs_numbers")
	reg.Table(OpenAlerts, "jobs_open_alerts")
	reg.Table(Emails, "jobs_emails")
	statetable.Versioned(reg, Calendars, func(x *Calendar) any { return x.Stamp.Revision })
	statetable.Versioned(reg, Limits, func(x *Limit) any { return x.Stamp.Revision })
	statetable.Versioned(reg, Alarms, func(x *Alarm) any { return x.Stamp.Revision })
	reg.AddIndex(IndexHolders, []state.TableID{Holders}, newHolderIndex)

	t := &appliers{areas}
	reg.Handle(KindSet, "jobs_set", 1, statetable.WithCommand(t.applySet))
	reg.Handle(KindPause, "jobs_pause", 1, statetable.Decoded(applyPause))
	reg.Handle(KindFire, "jobs_fire", 1, statetable.Decoded(applyFire))
	reg.Handle(KindStart, "jobs_start", 1, statetable.Decoded(applyStart))
	reg.Handle(KindGive, "jobs_give", 1, statetable.Decoded(applyDispatch))
	reg.Handle(KindEnd, "jobs_end", 1, statetable.Decoded(applyEnd))
	reg.Handle(KindCancel, "jobs_cancel", 1, statetable.Decoded(applyCancel))
	reg.Handle(KindJoin, "jobs_join", 1, statetable.Decoded(t.applyJoin))
	reg.Handle(KindLose, "jobs_lose", 1, statetable.Decoded(applyLose))
	reg.Handle(KindRetire, "jobs_retire", 1, statetable.Decoded(applyRetire))
	reg.Handle(KindSetCalendar, "jobs_set_calendar", 1, statetable.WithCommand(applySetCalendar))
	reg.Handle(KindDeleteCalendar, "jobs_delete_calendar", 1, statetable.Decoded(applyDeleteCalendar))
	reg.Handle(KindSetLimit, "jobs_set_limit", 1, statetable.WithCommand(applySetLimit))
	reg.Handle(KindDeleteLimit, "jobs_delete_limit", 1, statetable.Decoded(applyDeleteLimit))
	reg.Handle(KindSetAlarm, "jobs_set_alarm", 1, statetable.WithCommand(applySetAlarm))
	reg.Handle(KindDeleteAlarm, "jobs_delete_alarm", 1, statetable.Decoded(applyDeleteAlarm))
	reg.Handle(KindSent, "jobs_sent", 1, statetable.Decoded(applySent))
	reg.Handle(KindMissing, "jobs_missing", 1, statetable.Decoded(applyMissing))
	reg.Handle(KindStartTraced, "jobs_start_traced", clusterversion.TracedRuns, statetable.Decoded(applyStartTraced))
	reg.Handle(KindRemind, "jobs_remind", clusterversion.AlertDelivery, statetable.Decoded(applyRemind))
	reg.Handle(KindEmailed, "jobs_emailed", clusterversion.AlertDelivery, statetable.Decoded(applyEmailed))
	reg.Handle(KindRewind, "jobs_rewind", clusterversion.ClockSteps, applyRewind)
	reg.Handle(KindExpire, "jobs_expire", clusterversion.StartDeadlines, statetable.Decoded(applyExpire))
	reg.Handle(KindReclaim, "jobs_reclaim", clusterversion.ReclaimedSlots, statetable.Decoded(applyReclaim))
	state.Payload[Sent](reg, KindSent)
	state.Payload[End](reg, KindEnd)
	state.Payload[Set](reg, KindSet)
	state.Payload[Join](reg, KindJoin)
	state.Payload[Start](reg, KindStart)
	state.Payload[StartTraced](reg, KindStartTraced)
	state.Payload[Alarm](reg, KindSetAlarm)

	reg.Audited(KindSet, KindPause, KindStart, KindStartTraced, KindCancel, KindSetCalendar,
		KindDeleteCalendar, KindSetLimit, KindDeleteLimit, KindSetAlarm, KindDeleteAlarm)
	reg.Essential(KindPause, KindEnd, KindCancel, KindLose, KindRetire, KindSent, KindEmailed, KindRewind, KindExpire, KindReclaim)
	reg.Essential(KindDeleteCalendar, KindDeleteLimit, KindDeleteAlarm)
	state.EssentialIf(reg, KindSet, func(_ *state.View, s *Set) bool { return len(s.Jobs) == 0 })
	reg.Unaudited("runs are recorded in the history of their job", KindFire, KindGive, KindEnd, KindLose, KindSent, KindMissing, KindExpire)
	reg.Unaudited("the leader only carries out a definition", KindRemind, KindEmailed, KindRewind)
	reg.Unaudited("worker registrations are routine and temporary", KindJoin, KindRetire, KindReclaim)

	registerLimitUses(reg)
	registerLateResults(reg)
	registerDeferredEmails(reg)
	leases.OnRevoke(leasetable.OwnerScheduling, onLeasesEnded)
	reg.OnRestored(resetAfterRestore)
	reg.OnResumed(skipAfterHold)
	reg.OnClockBack(beginRewind)
	areas.AddUser("jobs", func(r state.Reader, area string) bool {
		return statetable.Any(r, Jobs, prefixStart(area), prefixEnd(area))
	})
}
