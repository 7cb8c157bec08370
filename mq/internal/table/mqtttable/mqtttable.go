// Package mqtttable holds the state of MQTT: sessions, subscriptions, backlogs, retained messages and wills.
// mq/mqtt/DESIGN.md follows a message through it. Comments cite the statements of MQTT 5.0, unless they name 3.1.1.
//
// Times are Unix milliseconds, and numbers in keys are big-endian. Backlogs, bodies, wills and fan-outs are
// numbered from one sequence, and no number is reused. So is each publish and each SUBSCRIBE, whose number is its
// position. What was stored before clusterversion.MQTTOrder has the position 0.
package mqtttable

import (
	"encoding/binary"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/services/watch"
)

// The tables, each with its key and value.
const (
	Sessions      state.TableID = 0x170 // client ID → Session
	Online        state.TableID = 0x171 // lease, connection → client ID
	Wills         state.TableID = 0x172 // client ID, 0, number → Will
	DueWills      state.TableID = 0x173 // time, key of a will → nothing
	Timers        state.TableID = 0x174 // time, timer kind, key of its object → nothing
	Backlogs      state.TableID = 0x175 // backlog → Backlog
	Entries       state.TableID = 0x176 // backlog, sequence → Entry
	Bodies        state.TableID = 0x177 // body → Message
	Refs          state.TableID = 0x178 // body → ref
	Unreleased    state.TableID = 0x179 // backlog, packet ID of a QoS 2 publish without its PUBREL → see unreleased.go
	Subscriptions state.TableID = 0x17a // backlog, filter → Subscription
	Retained      state.TableID = 0x17b // topic → RetainedMessage
	Feeds         state.TableID = 0x17c // backlog, filter → the next retained topic, for a subscription without a position
	Meta          state.TableID = 0x17d // totalsKey → Totals; importKey → Progress; other files describe their own rows
	Groups        state.TableID = 0x161 // filter of a shared subscription → its backlog
	Ready         state.TableID = 0x162 // backlog of a group, backlog of a member that may have room → Subscription
	Fanouts       state.TableID = 0x163 // number → fanout
	Gaps          state.TableID = 0x15f // backlog, end of the gap → Gap
	Cursors       state.TableID = 0x16c // backlog, filter → cursor
)

// The commands.
const (
	KindBatch    command.Kind = 0x5070 // the requests of a node's clients
	KindMaintain command.Kind = 0x5071 // fires timers, and continues a fan-out
	KindRemove   command.Kind = 0x5072 // an operator's disconnect or deletion
	KindImport   command.Kind = 0x5073
	KindSkip     command.Kind = 0x5074 // an operator skips a stream of the import
)

// The watch topics, whose events have no key.
const (
	TopicChanges = watch.Topic(Backlogs) // data: *Changes
	TopicDue     = watch.Topic(Timers)   // the result of NextDue may have changed
)

// These limits affect the results of appliers, so they are not configurable.
const (
	MaxSessions      = 1_000_000
	MaxSubscriptions = 10_000 // of one session
	MaxOps           = 1_000  // of one batch
	MaxRemoved       = 1_000  // retained messages that one command deletes
	MaxWindow        = 256    // entries of a session that may have been sent
	MaxPrefetch      = 64     // messages of shared subscriptions and queues that one client holds

	maxOpenBytes = 16 << 20 // limits the window too
	maxRows      = 1_000    // that a command handles before it leaves the rest to the next
)

// Register declares the tables, the index and the appliers.
func Register(reg *state.Registry) {
	reg.Table(Sessions, "mqtt_sessions")
	reg.Table(Online, "mqtt_online")
	reg.Table(Wills, "mqtt_wills")
	reg.Table(DueWills, "mqtt_due_wills")
	reg.Table(Timers, "mqtt_timers")
	reg.Table(Backlogs, "mqtt_backlogs")
	reg.Table(Entries, "mqtt_entries")
	reg.Table(Bodies, "mqtt_bodies")
	reg.Table(Refs, "mqtt_refs")
	reg.Table(Unreleased, "mqtt_unreleased")
	reg.Table(Subscriptions, "mqtt_subscriptions")
	reg.Table(Retained, "mqtt_retained")
	reg.Table(Feeds, "mqtt_feeds")
	reg.Table(Meta, "mqtt_meta")
	reg.Table(Groups, "mqtt_groups")
	reg.Table(Ready, "mqtt_ready")
	reg.Table(Fanouts, "mqtt_fanouts")
	reg.Table(Gaps, "mqtt_gaps")
	reg.Table(Cursors, "mqtt_cursors")
	reg.AddIndex(IndexFilters, []state.TableID{Subscriptions, Groups, Sessions}, func() state.Index { return new(Filters) })
	reg.Current(IndexFilters)
	reg.OnClockBack(onClockBack)
	reg.OnUpgrade(clusterversion.RetainedLimit, onRetainedLimit)
	reg.OnUpgrade(clusterversion.MQTTExpiry, onExpiryTimers)
	reg.OnUpgrade(clusterversion.MQTTOrder, onWillIndex)
	reg.OnUpgrade(clusterversion.MQTTNames, scheduleCertificateRemoval)
	reg.OnUpgrade(clusterversion.MQTTNames, keepLegacySubjects)

	reg.Handle(KindBatch, "mqtt_batch", clusterversion.MQTT, statetable.Decoded(applyBatch))
	reg.Handle(KindMaintain, "mqtt_maintain", clusterversion.MQTT, statetable.Decoded(applyMaintain))
	reg.Handle(KindRemove, "mqtt_remove", clusterversion.MQTT, statetable.Decoded(applyRemove))
	reg.Handle(KindImport, "mqtt_import", clusterversion.MQTT, statetable.Decoded(applyImport))
	reg.Handle(KindSkip, "mqtt_skip_import", clusterversion.MQTT, statetable.Decoded(applySkip))
	state.Payload[Batch](reg, KindBatch)
	state.Payload[Maintain](reg, KindMaintain)
	state.Payload[Remove](reg, KindRemove)
	reg.Feature("managing MQTT", KindBatch, KindMaintain, KindRemove, KindImport, KindSkip)

	reg.Audited(KindRemove, KindSkip)
	reg.Unaudited("sessions and messages are data traffic", KindBatch, KindMaintain, KindImport)
	reg.Quiet(KindImport)
	declareSpaceUse(reg)
}

func numberKey(n uint64) []byte { return binary.BigEndian.AppendUint64(make([]byte, 0, 16), n) }

func pairKey(a, b uint64) []byte { return binary.BigEndian.AppendUint64(numberKey(a), b) }

func namedKey(n uint64, name string) []byte { return append(numberKey(n), name...) }

func numberIn(key []byte) uint64 { return binary.BigEndian.Uint64(key) }

// IndexFilters names the index of the subscriptions.
const IndexFilters = "mqtt_filters"

// Filters is the index of the subscriptions by their filters.
type Filters struct {
	sessions mqtttopic.Tree[target]
	groups   mqtttopic.Tree[uint64] // backlogs of shared subscriptions
	members  mqtttopic.Tree[uint64] // backlogs of their sessions, by the filter with $share/NAME/

	subscribers subscribers
}

// target is a subscription with the backlog of its session.
type target struct {
	backlog uint64
	Subscription
}

// IsShared reports whether a shared subscription matches a topic.
func (f *Filters) IsShared(topic string) (found bool) {
	f.groups.Match(topic, func(uint64) { found = true })
	return found
}

// Rebuild implements state.Index.
func (f *Filters) Rebuild(r state.Reader) {
	*f = Filters{}
	state.FeedIndex(f, r, Subscriptions, Groups, Sessions)
}

// Change implements state.Index.
func (f *Filters) Change(t state.TableID, key, value []byte) {
	if t == Sessions {
		f.subscribers.change(string(key), value)
		return
	}
	if t == Groups {
		filter, _ := mqtttopic.CutShare(string(key))
		if value == nil {
			f.groups.Delete(filter, string(key))
		} else {
			f.groups.Set(filter, string(key), numberIn(value))
		}
		return
	}

	filter := string(key[8:])
	switch _, isShared := mqtttopic.CutShare(filter); {
	case isShared && value == nil:
		f.members.Delete(filter, string(key[:8]))
	case isShared:
		f.members.Set(filter, string(key[:8]), numberIn(key))
	case mqtttopic.IsDivided(filter):
	case value == nil:
		f.sessions.Delete(filter, string(key[:8]))
	default:
		f.sessions.Set(filter, string(key[:8]), target{numberIn(key), stored.Intact(record.Decode[Subscription](value))})
	}
}

// Freeze implements state.Index.
func (f *Filters) Freeze() any {
	return &Filters{sessions: f.sessions.Copy(), groups: f.groups.Copy(), members: f.members.Copy(), subscribers: f.subscribers.copy()}
}

// Save implements state.Index.
func (f *Filters) Save() (restore func()) {
	saved := f.Freeze().(*Filters)
	return func() { *f = *saved }
}
