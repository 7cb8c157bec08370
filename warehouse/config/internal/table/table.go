// Package table is the replicated part of the configuration centre: its tables, their appliers, and an
// in-memory index of items, groups and scopes.
//
// # Layout
//
//	conf_items      area 0 group 0 key     → Row
//	conf_contents   item ID, slot, number  → bytes
//	conf_history    item ID, number        → Release
//	conf_schedule   time, item ID          → item's key in conf_items
//	conf_groups     name                   → Group
//	conf_scopes     name                   → Scope
//	conf_meta       "m"                    → Counters
//	                "r" or "w", Bucket     → mark
//	conf_listeners  node                   → Report
//
// A deleted item keeps its ID and release numbers until retention removes its row. Content types, schemas
// and rules are validated before a command is proposed; appliers check only conditions on the state.
//
// Appliers are pure: they depend only on the transaction, the command and constants, and they finish all
// checks before they write. Only package config imports this package.
package table

import (
	"bytes"
	"encoding/binary"
	"iter"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
	"nekoq/services/state"
	"nekoq/warehouse/config/api"
)

// The tables.
const (
	Items     state.TableID = 0x98
	Contents  state.TableID = 0x99
	History   state.TableID = 0x9a
	Schedule  state.TableID = 0x9b
	Groups    state.TableID = 0x9c
	Scopes    state.TableID = 0x9d
	Meta      state.TableID = 0x9e
	Listeners state.TableID = 0x9f
)

// The command kinds, each with its payload and result.
const (
	KindWrite       command.Kind = 0x2050 // Write → WriteResult
	KindPrune       command.Kind = 0x2051 // Prune → nothing
	KindGroupPut    command.Kind = 0x2052 // Group → Group
	KindGroupDelete command.Kind = 0x2053 // Name → nothing
	KindScopePut    command.Kind = 0x2054 // Scope → Scope
	KindScopeDelete command.Kind = 0x2055 // Name → nothing
	KindReport      command.Kind = 0x2056 // Report → nothing
	KindForget      command.Kind = 0x2057 // DeleteReports → nothing
	KindLook        command.Kind = 0x2058 // Look → nothing
)

// Areas is the part of the area tree that this package needs. AddUser registers a check that keeps an
// area from being deleted while it is in use.
type Areas interface {
	Exists(r state.Reader, area string) bool
	AddUser(name string, uses func(r state.Reader, area string) bool)
	OnCreateOrDelete(f func(tx *state.Tx, area string))
}

// Register declares the tables, the appliers and the index.
func Register(reg *state.Registry, areas Areas) {
	reg.Table(Items, "conf_items")
	reg.Table(Contents, "conf_contents")
	reg.Table(History, "conf_history")
	reg.Table(Schedule, "conf_schedule")
	reg.Table(Groups, "conf_groups")
	statetable.Versioned(reg, Groups, func(x *Group) any { return x.Stamp.Revision })
	reg.Table(Scopes, "conf_scopes")
	statetable.Versioned(reg, Scopes, func(x *Scope) any { return x.Stamp.Revision })
	reg.Table(Meta, "conf_meta")
	reg.Table(Listeners, "conf_listeners")

	reg.Handle(KindWrite, "conf_write", 1, func(tx *state.Tx, cmd *command.Command) ([]byte, error) {
		return applyWrite(tx, cmd, areas)
	})
	state.Payload[Write](reg, KindWrite)
	reg.Handle(KindPrune, "conf_prune", 1, statetable.Decoded(applyPrune))
	reg.Handle(KindGroupPut, "conf_group_put", 1, statetable.WithCommand(applyGroupPut))
	state.Payload[Group](reg, KindGroupPut)
	reg.Handle(KindGroupDelete, "conf_group_delete", 1, statetable.Decoded(applyGroupDelete))
	reg.Handle(KindScopePut, "conf_scope_put", 1, statetable.WithCommand(func(tx *state.Tx, cmd *command.Command, s Scope) ([]byte, error) {
		return applyScopePut(tx, cmd, s, areas)
	}))
	reg.Handle(KindScopeDelete, "conf_scope_delete", 1, statetable.Decoded(applyScopeDelete))
	reg.Handle(KindReport, "conf_report", 1, statetable.Decoded(applyReport))
	reg.Handle(KindForget, "conf_forget", 1, statetable.Decoded(applyDeleteReports))
	reg.Handle(KindLook, "conf_look", clusterversion.ConfigReview, statetable.Decoded(applyLook))

	reg.Audited(KindWrite, KindGroupPut, KindGroupDelete, KindScopePut, KindScopeDelete)
	reg.Essential(KindPrune, KindGroupDelete, KindScopeDelete, KindForget, KindLook)
	state.EssentialIf(reg, KindWrite, func(_ *state.View, w *Write) bool { return w.Ops.onlyDeletes() })
	reg.Unaudited("listener reports and retention are housekeeping", KindPrune, KindReport, KindForget)
	reg.Unaudited("looking at a draft is a read", KindLook)
	reg.OnRestored(resumeReleases)

	reg.AddIndex(IndexName, []state.TableID{Items, Groups, Scopes, Meta}, NewIndex)
	areas.AddUser("config items", usesArea)
	areas.AddUser("configuration scopes", scopeUsesArea)
	areas.OnCreateOrDelete(markArea)
}

// Event signals a change that may affect listening clients. Its key is an ItemKey, groupEvent or scopeEvent.
type Event struct{}

// The event keys for changes of group settings and of scopes.
var (
	groupEvent = []byte{0, 'g'}
	scopeEvent = []byte{0, 's'}
)

// Row is a row of Items. ID identifies the item in Contents, History and Schedule.
type Row struct {
	api.Item
	ID          uint64
	LastRelease uint64 // highest release number so far, issued or skipped by a restore

	// Bases holds the bases that stamps no longer tell; see BaseOf.
	Bases map[string]uint64

	// Authors holds the authors that stamps no longer tell, by the same keys; see AuthorOf.
	Authors map[string]string
	// Seen holds for each user the revision of the draft that the user has last looked at; see Look.
	Seen map[string]uint64
	// ServedImport is the number of the imported release that clients have received before the current one.
	ServedImport uint64
	// ReviewedFrom is the number of the first release that was replaced under review, as were all later ones, or 0.
	ReviewedFrom uint64
	// DraftOnly is set if the draft was saved by a user who may not publish it.
	DraftOnly bool
	// WasSecret is set if the item has no content left, and its last ones included a secret. Its history cannot tell
	// that if the secret was never released.
	WasSecret bool
}

// SchemaHash returns the hash of the item's schema, or "" if it has none.
func (r *Row) SchemaHash() string {
	if r.Schema == nil {
		return ""
	}
	return r.Schema.Hash
}

// IsSecret reports whether any of the item's current contents is secret.
func (r *Row) IsSecret() bool {
	for c := range r.CurrentContents {
		if c.Secret {
			return true
		}
	}
	return false
}

// isEmpty reports whether the item has no current content, as after its deletion.
func (r *Row) isEmpty() bool {
	return r.Release == nil && r.Draft == nil && r.Scheduled == nil && len(r.Gray) == 0
}

// CurrentContents iterates over the item's current contents with their keys in Contents: the release, the draft,
// the scheduled release and the canary releases, in that order.
func (r *Row) CurrentContents(yield func(c *api.Content, key []byte) bool) {
	if r.Release != nil && !yield(&r.Release.Content, ReleaseKey(r.ID, r.Release.Number)) {
		return
	}
	if r.Draft != nil && !yield(&r.Draft.Content, SlotKey(r.ID, SlotDraft)) {
		return
	}
	if r.Scheduled != nil && !yield(&r.Scheduled.Content, SlotKey(r.ID, SlotScheduled)) {
		return
	}
	for i := range r.Gray {
		if !yield(&r.Gray[i].Content, GrayKey(r.ID, r.Gray[i].Name)) {
			return
		}
	}
}

// ServedContents iterates over the contents that clients may get, with their keys in Contents: the release and
// the canary releases.
func (r *Row) ServedContents(yield func(c *api.Content, key []byte) bool) {
	if r.Release != nil && !yield(&r.Release.Content, ReleaseKey(r.ID, r.Release.Number)) {
		return
	}
	for i := range r.Gray {
		if !yield(&r.Gray[i].Content, GrayKey(r.ID, r.Gray[i].Name)) {
			return
		}
	}
}

// HasReferences reports whether any current content of a row, which may be nil, has references.
func (r *Row) HasReferences() bool {
	if r == nil {
		return false
	}
	for c := range r.CurrentContents {
		if c.Refs {
			return true
		}
	}
	return false
}

// IsReferrer reports whether a content that clients may get has references.
func (r *Row) IsReferrer() bool {
	for c := range r.ServedContents {
		if c.Refs {
			return true
		}
	}
	return false
}

// ItemKey returns an item's key in Items. Zero bytes can separate the parts, because names contain none.
func ItemKey(a api.Address) []byte {
	k := make([]byte, 0, len(a.Area)+len(a.Group)+len(a.Key)+2)
	k = append(append(k, a.Area...), 0)
	k = append(append(k, a.Group...), 0)
	return append(k, a.Key...)
}

// A slot is the byte after the item ID in a key of Contents. It selects one of the item's contents.
const (
	SlotRelease   = 'r' // followed by the release number
	SlotDraft     = 'd'
	SlotScheduled = 't'
	SlotGray      = 'g' // followed by the canary release's name
	SlotSchema    = 's'
)

func idKey(id uint64) []byte { return binary.BigEndian.AppendUint64(nil, id) }

func contentKey(id uint64, slot byte, rest ...byte) []byte {
	return append(append(idKey(id), slot), rest...)
}

// ReleaseKey returns the key of a release in Contents.
func ReleaseKey(id, number uint64) []byte { return contentKey(id, SlotRelease, idKey(number)...) }

// GrayKey returns the key of a canary release in Contents.
func GrayKey(id uint64, name string) []byte { return contentKey(id, SlotGray, []byte(name)...) }

// SlotKey returns the key of an item's draft, scheduled release or schema in Contents.
func SlotKey(id uint64, slot byte) []byte { return contentKey(id, slot) }

func historyKey(id, number uint64) []byte { return binary.BigEndian.AppendUint64(idKey(id), number) }

func scheduleKey(at time.Time, id uint64) []byte {
	return binary.BigEndian.AppendUint64(idKey(uint64(at.UnixNano())), id)
}

// Content returns the stored bytes of a content. The slice belongs to the state and must not be modified.
func Content(r state.Reader, key []byte) ([]byte, bool) { return r.Get(Contents, key) }

// GetRow reads an item, deleted or not.
func GetRow(r state.Reader, a api.Address) (row Row, ok bool, err error) { return RowAt(r, ItemKey(a)) }

// GetRelease reads one entry of an item's history.
func GetRelease(r state.Reader, id, number uint64) (api.Release, bool, error) {
	rel, ok, err := statetable.Read[Release](r, History, historyKey(id, number))
	return api.Release(rel), ok, err
}

// Releases calls fn for an item's releases, newest first, until fn returns false. Unless before is 0, it
// visits only release numbers below it.
func Releases(r state.Reader, id, before uint64, fn func(api.Release) bool) error {
	end := idKey(id + 1)
	if before != 0 {
		end = historyKey(id, before)
	}

	var err error
	r.ScanReverse(History, idKey(id), end, func(_, v []byte) bool {
		var rel Release
		if rel, err = record.Decode[Release](v); err != nil {
			return false
		}
		return fn(api.Release(rel))
	})
	return err
}

// Oldest returns the number of an item's oldest retained release, or 0 if there is none.
func Oldest(r state.Reader, id uint64) (number uint64) {
	r.Scan(History, idKey(id), idKey(id+1), func(k, _ []byte) bool {
		number = binary.BigEndian.Uint64(k[8:])
		return false
	})
	return number
}

// Due is an entry of Schedule: an item and the time of its scheduled release.
type Due struct {
	At  time.Time
	Key []byte // the item's key in Items
}

// AllDue iterates over the scheduled releases, earliest first.
func AllDue(r state.Reader) iter.Seq[Due] {
	return func(yield func(Due) bool) {
		r.Scan(Schedule, nil, nil, func(k, v []byte) bool {
			if len(k) != 16 {
				return false
			}
			return yield(Due{At: time.Unix(0, int64(binary.BigEndian.Uint64(k))).UTC(), Key: bytes.Clone(v)})
		})
	}
}

// RowAt reads an item by its key.
func RowAt(r state.Reader, key []byte) (row Row, ok bool, err error) {
	return statetable.Read[Row](r, Items, key)
}

var metaKey = []byte("m")

// Counters are the counts and the revision of the configuration centre.
type Counters struct {
	NextID   uint64
	Items    uint64 // excludes deleted items
	Revision uint64 // revision of the last change that may affect a listening client
}

// ReadCounters returns the counters, which are zero before the first write.
func ReadCounters(r state.Reader) (c Counters, err error) {
	c, _, err = statetable.Read[Counters](r, Meta, metaKey)
	return c, err
}

// putCounters stores c with the revision of the current command.
func putCounters(tx *state.Tx, c Counters) {
	c.Revision = tx.Next()
	tx.Put(Meta, metaKey, record.Encode(&c))
}

func newStamp(tx *state.Tx, cmd *command.Command, comment string) api.Stamp {
	return api.Stamp{Revision: tx.Next(), Time: time.Unix(0, tx.Time()).UTC(), Actor: cmd.Actor, Comment: comment}
}

// NotFound returns the error for an unknown item.
func NotFound(a api.Address) error {
	return errs.New(errs.NotFound, "item %q not found", a.Path()).With(errs.Detail{Field: "key", Value: a.Path()})
}

// usesArea reports whether an area has an item that is not deleted. An unreadable row counts as such an item.
func usesArea(r state.Reader, area string) bool {
	used := false
	r.Scan(Items, append([]byte(area), 0), append([]byte(area), 1), func(_, v []byte) bool {
		row, err := record.Decode[Row](v)
		used = err != nil || !row.Deleted
		return !used
	})
	return used
}

// scopeUsesArea reports whether a scope assigns clients to an area. An unreadable row counts as such a scope.
func scopeUsesArea(r state.Reader, area string) bool {
	used := false
	r.Scan(Scopes, nil, nil, func(_, v []byte) bool {
		s, err := record.Decode[Scope](v)
		used = err != nil || s.Area == area
		return !used
	})
	return used
}
