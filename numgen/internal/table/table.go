// Package table is numgen's part of the replicated state: its tables, commands and appliers.
//
// It defines the encoding of rows, payloads and results. Adding a field requires a new command kind with
// a newer cluster version (see services/state/DESIGN.md). Appliers are pure: they read only the
// transaction and the command, and finish all checks before they write. Only numgen and its tests import
// the package.
package table

import (
	"encoding/binary"
	"strings"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables, with their keys and values. An element is a generator's unique number, and a holder is the
// node or client that owns a lease.
const (
	Generators     state.TableID = 0x40 // name → Generator
	Counters       state.TableID = 0x41 // element → counter
	Workers        state.TableID = 0x42 // worker number → Worker
	Holders        state.TableID = 0x43 // holder → high-water time of a number it lost, Unix ms
	FreeBlocks     state.TableID = 0x44 // element, lo → hi of a returned block
	SegmentHolders state.TableID = 0x45 // element, holder → segmentHolder
	Meta           state.TableID = 0x46 // "elements" → elementCounts, "restored" → restoreRecord, "skipped/" element → skippedNumbers, "waiting/" element → Wait
	Periods        state.TableID = 0x47 // element, reset period that the counter has left → its next number
	Creators       state.TableID = 0x48 // user → number of generators that it has created
)

// The commands, with their payloads and results.
const (
	KindCreate        command.Kind = 0x1000 // Create → Generator
	KindUpdate        command.Kind = 0x1001 // Update → Generator
	KindDelete        command.Kind = 0x1002 // Delete → Generator
	KindAcquireWorker command.Kind = 0x1003 // AcquireWorker → Grant
	KindExtendWorker  command.Kind = 0x1004 // ExtendWorker → Grant
	KindReleaseWorker command.Kind = 0x1005 // ReleaseWorker → nothing
	KindLeaseSegment  command.Kind = 0x1006 // LeaseSegment → Block
	KindReturnSegment command.Kind = 0x1007 // ReturnSegment → nothing
	KindAllocate      command.Kind = 0x1008 // Allocation → AllocationResult
	KindSet           command.Kind = 0x1009 // Set → SetResult
)

// OwnerSeparator precedes the user in the holder name of an authenticated client, so that no user can name
// another's lease. A client cannot put it into a name.
const OwnerSeparator = "@"

// unowned returns the name that a holder had before the upgrade, or while authentication was off.
func unowned(holder string) string {
	name, _, _ := strings.Cut(holder, OwnerSeparator)
	return name
}

// Register declares the tables and appliers. Every node calls it, even if it does not serve IDs.
func Register(reg *state.Registry) {
	reg.Table(Generators, "numgen_generators")
	reg.Table(Counters, "numgen_counters")
	reg.Table(Workers, "numgen_workers")
	reg.Table(Holders, "numgen_holders")
	reg.Table(FreeBlocks, "numgen_free_blocks")
	reg.Table(SegmentHolders, "numgen_segment_holders")
	reg.Table(Meta, "numgen_meta")
	reg.Table(Periods, "numgen_periods")
	reg.Table(Creators, "numgen_creators")

	reg.Handle(KindCreate, "numgen_create", 1, statetable.Decoded(applyCreate))
	reg.Handle(KindUpdate, "numgen_update", 1, statetable.Decoded(applyUpdate))
	reg.Handle(KindDelete, "numgen_delete", 1, statetable.Decoded(applyDelete))
	reg.Handle(KindAcquireWorker, "numgen_acquire_worker", 1, statetable.Decoded(applyAcquireWorker))
	reg.Handle(KindExtendWorker, "numgen_extend_worker", 1, statetable.Decoded(applyExtendWorker))
	reg.Handle(KindReleaseWorker, "numgen_release_worker", 1, statetable.Decoded(applyReleaseWorker))
	reg.Handle(KindLeaseSegment, "numgen_lease_segment", 1, statetable.Decoded(applyLeaseSegment))
	reg.Handle(KindReturnSegment, "numgen_return_segment", 1, statetable.Decoded(applyReturnSegment))
	reg.Handle(KindAllocate, "numgen_allocate", 1, applyAllocate)
	reg.Handle(KindSet, "numgen_set", clusterversion.SetCounters, statetable.Decoded(applySet))
	reg.Feature("setting a counter", KindSet)
	state.Payload[Create](reg, KindCreate)
	state.Payload[Update](reg, KindUpdate)
	state.Payload[Set](reg, KindSet)

	reg.Audited(KindCreate, KindUpdate, KindDelete, KindSet)
	reg.Essential(KindDelete, KindExtendWorker, KindReleaseWorker, KindReturnSegment)
	reg.Unaudited("allocating IDs and leasing worker numbers is routine traffic",
		KindAcquireWorker, KindExtendWorker, KindReleaseWorker, KindLeaseSegment, KindReturnSegment, KindAllocate)

	reg.Periodic(KindExtendWorker, KindReleaseWorker)
	reg.OnRestored(skipAfterRestore)
	reg.OnClockBack(rewindCounters)
	statetable.OnClockBack(reg, Workers, func(w *Worker, from, now int64) { w.Expires = max(w.Expires-(from-now)/1e6, 0) })
}

// Event describes a change of a generator to watchers. Its key is the generator's name.
type Event struct {
	Generator Generator
	Deleted   bool
	Floor     uint64 // the number to which a segment was set, or 0
}

// emit reports a change of g to watchers and to the audit log.
func emit(tx *state.Tx, g Generator, deleted bool) {
	tx.Emit(watch.TopicNumgen, []byte(g.Name), Event{Generator: g, Deleted: deleted})

	action := state.SetAction(g.CreatedRevision != tx.Next())
	if deleted {
		action = state.Deleted
	}
	tx.Note(state.Note{Kind: "id", Name: []byte(g.Name), Action: action})
}

func elementKey(element uint32) []byte { return binary.BigEndian.AppendUint32(nil, element) }
