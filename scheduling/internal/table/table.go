// Package table is the replicated part of jobs: their definitions, the ledger of their due
// times, the runs that are open, and who does them.
//
// # The ledger
//
// A job's Plan has a cursor: all due times up to it are decided. Only KindFire moves it. It says
// which cursor it goes on from, and what is not the job's cursor any more is left out. So no due
// time is lost or decided twice, however many leaders there were, and an outage is one command
// more. What a due time became is a row with a number of its own (Seq), which grows with each
// decision: an open run in Runs, and at its end an entry of a block in History.
//
// When a definition changes or a job is paused, due times before that may be undecided. Plan.Past
// keeps what was in force until when, so they are decided as they would have been.
//
// # Who does a run
//
// A holder is a process that does runs: a node, which sends requests, or a worker. It has one
// lease. The leader's loop chooses holders and carries the choice in its commands. The store
// revision of the command that gives a run out is its fencing token, and a result counts only
// with the present token.
//
// # Where a run waits
//
// Waiting has a row for each run that can be given out from some time on, grouped by lane: who
// could take it. A run that waits for the one before it (concurrency queue) has none.
//
// Appliers are pure: they read the transaction, the command and constants, check first and write
// last. Only package scheduling imports it.
package table

import (
	"nekoq/services/command"
	"nekoq/services/lease/leasetable"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables. Numbers are big-endian: a job and an hour 4 bytes, times (Unix milliseconds),
// runs and holders 8, a part of a run 2.
const (
	Jobs      state.TableID = 0x100 // area, 0, name → job
	Heads     state.TableID = 0x101 // job → Head
	Versions  state.TableID = 0x102 // job, version → Version
	Plans     state.TableID = 0x103 // job → Plan
	Due       state.TableID = 0x104 // hour of the next due time, job → nothing
	Runs      state.TableID = 0x105 // job, run, part → Run: those that have not ended
	Waiting   state.TableID = 0x106 // lane, 0, time, job, run, part → nothing
	Held      state.TableID = 0x107 // holder, job, run, part → nothing
	Holders   state.TableID = 0x108 // holder → Holder
	History   state.TableID = 0x109 // job, run / 64 → entries one after the other
	Parts     state.TableID = 0x10a // job, run → the parts of a run that has ended
	Edges     state.TableID = 0x10b // job, job that runs after it → nothing
	Calendars state.TableID = 0x10c // name → Calendar
	Uses      state.TableID = 0x10d // calendar, 0, job → nothing
	Limits    state.TableID = 0x10e // name → Limit
	Alarms    state.TableID = 0x10f // name → Alarm
	Notices   state.TableID = 0x110 // number → Notice: what alarms have to send
	Numbers   state.TableID = 0x111 // "job", "notice" → the last number
)

// The commands.
const (
	KindSet            command.Kind = 0x4000 // jobs are created, changed and deleted
	KindPause          command.Kind = 0x4001
	KindFire           command.Kind = 0x4002 // the leader decides due times
	KindStart          command.Kind = 0x4003 // runs that somebody asks for
	KindGive           command.Kind = 0x4004 // runs that waited are given out
	KindEnd            command.Kind = 0x4005 // results
	KindCancel         command.Kind = 0x4006
	KindJoin           command.Kind = 0x4007 // a holder is there
	KindLose           command.Kind = 0x4008 // runs whose holder is gone
	KindRetire         command.Kind = 0x4009 // a holder gets no new runs
	KindSetCalendar    command.Kind = 0x4010
	KindDeleteCalendar command.Kind = 0x4011
	KindSetLimit       command.Kind = 0x4012
	KindDeleteLimit    command.Kind = 0x4013
	KindSetAlarm       command.Kind = 0x4014
	KindDeleteAlarm    command.Kind = 0x4015
	KindSent           command.Kind = 0x4016 // notices that were sent
	KindMissing        command.Kind = 0x4017 // jobs without success for too long
	KindStartTraced    command.Kind = 0x4018 // KindStart with a trace
)

// The topics of events.
const (
	TopicJobs watch.Topic = watch.Topic(Jobs)    // key: area/name; data: JobEvent
	TopicDue  watch.Topic = watch.Topic(Due)     // key: job; data: its next due time, uint64
	TopicWork watch.Topic = watch.Topic(Waiting) // something may be given out
	TopicHeld watch.Topic = watch.Topic(Held)    // key: holder; data: *Given
	TopicRuns watch.Topic = watch.Topic(Runs)    // key: area/name; a run of the job has ended
)

// Limits that decide outcomes, so they are the same on every node and not configurable.
const (
	MaxFire     = 2_000     // due times of one command
	MaxGive     = 2_000     // runs of one command
	MaxEnd      = 2_000     // results of one command
	MaxSet      = 1_000     // jobs of one command
	MaxOpen     = 1_000     // runs of one job that have not ended
	MaxShards   = 1_000     // parts of one run
	MaxLost     = 10        // tries of a run that may get lost
	MaxVersions = 20        // of a job that are kept
	MaxPast     = 32        // changes of a job between two decisions
	MaxOutput   = 256       // bytes of output in a row
	MaxGraph    = 10_000    // jobs that one may depend on, over all steps
	maxSetRows  = 400_000   // rows of runs and history that one command deletes with several jobs
	maxSetEdges = 2_000_000 // dependencies that one command follows in search of cycles
	chunk       = 1_000     // rows that one command of the leader's loop handles
	blockRuns   = 64        // rows of the ledger in one block of History
	hour        = 3_600_000
)

// Areas is what jobs need to know of areas.
type Areas interface {
	// Exists tells whether there is such an area.
	Exists(r state.Reader, area string) bool
	// AddUser keeps areas from being deleted while uses says that something stands in them.
	AddUser(name string, uses func(r state.Reader, area string) bool)
}

// tables holds what the appliers of jobs need beside the transaction.
type tables struct{ areas Areas }

// Register declares the tables, the index and the appliers.
func Register(reg *state.Registry, areas Areas, leases *leasetable.Owners) {
	for _, t := range []state.Name[state.TableID]{
		{ID: Jobs, Name: "jobs_names"},
		{ID: Heads, Name: "jobs_heads"},
		{ID: Versions, Name: "jobs_versions"},
		{ID: Plans, Name: "jobs_plans"},
		{ID: Due, Name: "jobs_due"},
		{ID: Runs, Name: "jobs_runs"},
		{ID: Waiting, Name: "jobs_waiting"},
		{ID: Held, Name: "jobs_held"},
		{ID: Holders, Name: "jobs_holders"},
		{ID: History, Name: "jobs_history"},
		{ID: Parts, Name: "jobs_parts"},
		{ID: Edges, Name: "jobs_edges"},
		{ID: Calendars, Name: "jobs_calendars"},
		{ID: Uses, Name: "jobs_uses"},
		{ID: Limits, Name: "jobs_limits"},
		{ID: Alarms, Name: "jobs_alarms"},
		{ID: Notices, Name: "jobs_notices"},
		{ID: Numbers, Name: "jobs_numbers"},
	} {
		reg.Table(t.ID, t.Name)
	}
	reg.AddIndex(IndexHolders, []state.TableID{Holders}, newHolders)

	t := &tables{areas}
	for _, k := range []struct {
		kind  command.Kind
		name  string
		apply state.Applier
	}{
		{KindSet, "jobs_set", t.applySet},
		{KindPause, "jobs_pause", applyPause},
		{KindFire, "jobs_fire", applyFire},
		{KindStart, "jobs_start", applyStart},
		{KindGive, "jobs_give", applyGive},
		{KindEnd, "jobs_end", applyEnd},
		{KindCancel, "jobs_cancel", applyCancel},
		{KindJoin, "jobs_join", t.applyJoin},
		{KindLose, "jobs_lose", applyLose},
		{KindRetire, "jobs_retire", applyRetire},
		{KindSetCalendar, "jobs_set_calendar", applySetCalendar},
		{KindDeleteCalendar, "jobs_delete_calendar", applyDeleteCalendar},
		{KindSetLimit, "jobs_set_limit", applySetLimit},
		{KindDeleteLimit, "jobs_delete_limit", applyDeleteLimit},
		{KindSetAlarm, "jobs_set_alarm", applySetAlarm},
		{KindDeleteAlarm, "jobs_delete_alarm", applyDeleteAlarm},
		{KindSent, "jobs_sent", applySent},
		{KindMissing, "jobs_missing", applyMissing},
	} {
		reg.Handle(k.kind, k.name, 1, k.apply)
	}
	reg.Handle(KindStartTraced, "jobs_start_traced", TracedSince, applyStartTraced)
	state.Payload[Set](reg, KindSet)
	state.Payload[Alarm](reg, KindSetAlarm)

	reg.Audited(KindSet, KindPause, KindStart, KindStartTraced, KindCancel, KindSetCalendar, KindDeleteCalendar, KindSetLimit, KindDeleteLimit, KindSetAlarm, KindDeleteAlarm)
	reg.Unaudited("runs are recorded in the history of their job", KindFire, KindGive, KindEnd, KindLose, KindSent, KindMissing)
	reg.Unaudited("workers come and go", KindJoin, KindRetire)

	leases.OnRevoke(leasetable.OwnerScheduling, loseHolders)
	reg.OnRestored(closePast)
	areas.AddUser("jobs", func(r state.Reader, area string) (used bool) {
		r.Scan(Jobs, areaStart(area), areaEnd(area), func(_, _ []byte) bool {
			used = true
			return false
		})
		return used
	})
}
