// Package api declares the operations of the configuration centre and the messages that
// travel. Server and Go client share it.
//
// It owns the rules of names, gray rules and references, and holds no state. The
// domain, its doors and the client import it; it imports only floors 0 to 2 and
// the words of areas.
package api

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/services/errs"
	"nekoq/services/operation"
	areas "nekoq/warehouse/areas/api"
)

// Limits that are the same on every node.
const (
	MaxGroup       = 128       // bytes of a group's name
	MaxKey         = 256       // bytes of a key
	MaxGray        = 10        // gray releases of one item
	MaxContent     = 10 << 20  // bytes of one content; conf.max_content_bytes may be less
	MaxSchema      = 256 << 10 // bytes of a JSON Schema
	MaxText        = 256       // bytes of a comment or description
	MaxQuotes      = 32        // groups that one group quotes
	MaxScopes      = 1000      // scopes
	MaxRefDepth    = 8         // references within references
	MaxIntake      = 10_000    // items of one import or clone
	MaxTogether    = 1000      // drafts that are published together
	MaxRuleEntries = 256       // addresses, or values of all labels, of one rule
)

// The content types.
const (
	Text       = "text"
	JSON       = "json"
	YAML       = "yaml"
	TOML       = "toml"
	Properties = "properties"
)

// Types lists the content types.
func Types() []string { return []string{Text, JSON, YAML, TOML, Properties} }

// GlobalGroup is the group whose keys every group has, below its own and those
// that it quotes.
const GlobalGroup = "global"

func checkName(field, name string, most int, rule string) error {
	ok := name != "" && len(name) <= most && name != "." && name != ".."
	for i := 0; ok && i < len(name); i++ {
		c := name[i]
		ok = 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '_' || c == '-' || c == '.'
	}
	if !ok {
		return errs.Invalid(field, name, rule)
	}
	return nil
}

// CheckGroup refuses what is not the name of a group.
func CheckGroup(field, name string) error {
	return checkName(field, name, MaxGroup, "1 to 128 bytes of letters, digits, _, - and ., other than . and ..")
}

// CheckKey refuses what is not a key.
func CheckKey(field, name string) error {
	return checkName(field, name, MaxKey, "1 to 256 bytes of letters, digits, _, - and ., other than . and ..")
}

// Hidden tells whether clients do not see a key: it is for references only.
func Hidden(key string) bool { return key != "" && key[0] == '_' }

// Address names an item.
type Address struct {
	Area  string `json:"area" doc:"Area."`
	Group string `json:"group" doc:"Group, such as the name of an application."`
	Key   string `json:"key" doc:"Key; one that begins with _ is not given to clients."`
}

// Check refuses an address that cannot be one.
func (a Address) Check() error {
	if err := areas.CheckName("area", a.Area); err != nil {
		return err
	}
	if err := CheckGroup("group", a.Group); err != nil {
		return err
	}
	return CheckKey("key", a.Key)
}

// Path is the address as one name, area/group/key.
func (a Address) Path() string { return a.Area + "/" + a.Group + "/" + a.Key }

// Content describes bytes that are stored elsewhere.
type Content struct {
	Type string `json:"type" doc:"Content type: text, json, yaml, toml or properties."`
	Size int    `json:"size" doc:"Bytes."`
	Hash string `json:"hash" doc:"SHA-256 over type and bytes, in hex."`
	Refs bool   `json:"references,omitempty" doc:"It holds references to other items."`
	// Secret contents are sealed: size and hash are those of the sealed bytes.
	Secret bool `json:"secret,omitempty" doc:"It is secret: stored sealed, and given only to those who may read secrets."`
}

// Stamp says who, when, through which door.
type Stamp struct {
	Revision uint64    `json:"revision" doc:"Store revision."`
	Time     time.Time `json:"time" doc:"When, RFC 3339."`
	Actor    string    `json:"actor" doc:"Who, as door:name."`
	Comment  string    `json:"comment,omitempty" doc:"Why."`
}

// The ways in which a release came about.
const (
	ByPublish  = "publish"
	BySchedule = "schedule"
	ByRollback = "rollback"
	ByPromote  = "promote"
	ByImport   = "import"
	ByClone    = "clone"
	ByDelete   = "delete"
)

// Release is one published version of an item.
type Release struct {
	Number uint64 `json:"number" doc:"Counts the releases of the item from 1."`
	Content
	Stamp
	By       string `json:"by" enum:"publish,schedule,rollback,promote,import,clone,delete" doc:"How it came about."`
	From     uint64 `json:"from,omitempty" doc:"rollback: the release whose content came back."`
	Gray     string `json:"gray,omitempty" doc:"promote: the gray release that it was."`
	Imported bool   `json:"imported,omitempty" doc:"It came with an import: who, when and why are what the archive says."`
}

// Draft is a content that nobody sees before it is published.
type Draft struct {
	Content
	Stamp
	Base uint64 `json:"base" doc:"The release on which the draft was begun; 0 for none."`
}

// Scheduled is a content that is published at a time.
type Scheduled struct {
	Content
	Stamp
	At time.Time `json:"at" doc:"When it is published."`
}

// Gray is a content for those clients only that its rule picks.
type Gray struct {
	Name     string `json:"name" doc:"Name, unique for the item."`
	Priority int    `json:"priority" doc:"The greater is asked first; equal ones in the order of names."`
	Rule     Rule   `json:"rule" doc:"Who gets it."`
	Content
	Stamp
}

// Item is one configuration item without its bytes.
type Item struct {
	Address
	Description string     `json:"description,omitempty" doc:"Free text."`
	ReadOnly    bool       `json:"read_only,omitempty" doc:"Contents cannot be changed until this is taken back."`
	Schema      *Content   `json:"schema,omitempty" doc:"JSON Schema that contents must fit."`
	Deleted     bool       `json:"deleted,omitempty" doc:"It was deleted; its history can be read, and a rollback brings it back."`
	Revision    uint64     `json:"revision" doc:"Store revision of the last change."`
	Created     Stamp      `json:"created" doc:"Its creation."`
	Release     *Release   `json:"release,omitempty" doc:"What is published."`
	Draft       *Draft     `json:"draft,omitempty" doc:"What is not published yet."`
	Scheduled   *Scheduled `json:"scheduled,omitempty" doc:"What will be published."`
	Gray        []Gray     `json:"gray,omitempty" doc:"Gray releases, first asked first."`
}

// Version is the ETag.
func (i *Item) Version() string { return strconv.FormatUint(i.Revision, 10) }

// ItemRequest names an item and one of its contents.
type ItemRequest struct {
	Address
	Which  string `json:"which,omitempty" doc:"Which content: release (the default), draft, scheduled, schema, gray:NAME, or the number of a release."`
	Reveal bool   `json:"reveal,omitempty" doc:"With the content even if it is secret. That takes the right to read secret/AREA/GROUP/KEY."`
	Stale  bool   `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// ChangeRequest changes an item in a way that needs no more words.
type ChangeRequest struct {
	Address
	Comment    string  `json:"comment,omitempty" doc:"Why; up to 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Only if the item is at this revision; 0 means that it must not exist."`
}

// ItemContent is an item with one of its contents.
type ItemContent struct {
	Item
	Which string `json:"which,omitempty" doc:"Which content this is."`
	Type  string `json:"content_type,omitempty" doc:"Type of the content."`
	Bytes Bytes  `json:"content,omitzero" doc:"The content."`
	// Secret says so of this content. Others of the item may not be.
	Secret bool `json:"secret,omitempty" doc:"It is secret, and comes only with reveal."`
}

// WriteRequest is a content for an item, which is created when it is not there.
type WriteRequest struct {
	Address
	Type       string  `json:"content_type,omitempty" enum:"text,json,yaml,toml,properties" doc:"Content type; without it that of the item, else what the key's ending says."`
	Bytes      Bytes   `json:"content" doc:"The content."`
	Secret     *bool   `json:"secret,omitempty" doc:"Seal the content, and give it only to those who may read secrets. Without it, contents of an item that has a secret one are secret too."`
	Comment    string  `json:"comment,omitempty" doc:"Why; up to 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Only if the item is at this revision; 0 means that it must not exist."`
}

// PublishRequest publishes a content, or the draft when there is none, now or at a time.
type PublishRequest struct {
	Address
	Type       string     `json:"content_type,omitempty" enum:"text,json,yaml,toml,properties" doc:"Content type; without it that of the item, else what the key's ending says."`
	Bytes      Bytes      `json:"content,omitzero" doc:"Publish this, not the draft."`
	Secret     *bool      `json:"secret,omitempty" doc:"Seal the content, and give it only to those who may read secrets. Without it, contents of an item that has a secret one are secret too."`
	At         *time.Time `json:"at,omitempty" doc:"Publish at this time, RFC 3339, instead of now."`
	Comment    string     `json:"comment,omitempty" doc:"Why; up to 256 bytes."`
	IfRevision *uint64    `json:"if_revision,omitempty" in:"query" doc:"Only if the item is at this revision; 0 means that it must not exist."`
}

// PublishDraftsRequest publishes the drafts of several items together, now or at a time.
type PublishDraftsRequest struct {
	Items   []DraftOf  `json:"items" minItems:"1" maxItems:"1000" doc:"The items whose drafts are published."`
	At      *time.Time `json:"at,omitempty" doc:"Publish at this time, RFC 3339, instead of now."`
	Comment string     `json:"comment,omitempty" doc:"Why; up to 256 bytes. Without it each draft's own."`
}

// DraftOf is an item as somebody has looked at its draft.
type DraftOf struct {
	Address
	Revision uint64 `json:"revision" doc:"Revision of the item: another one is refused, so nobody publishes what they have not seen."`
}

// RollbackRequest publishes the content of an older release once more.
type RollbackRequest struct {
	Address
	Number     uint64  `json:"number" minimum:"1" doc:"The release whose content comes back."`
	Comment    string  `json:"comment,omitempty" doc:"Why; up to 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Only if the item is at this revision; 0 means that it must not exist."`
}

// SettingsRequest changes an item's settings. Nil leaves a member as it is.
type SettingsRequest struct {
	Address
	Description *string `json:"description,omitempty" doc:"Free text of up to 256 bytes."`
	ReadOnly    *bool   `json:"read_only,omitempty" doc:"Refuse every change of contents."`
	Schema      *string `json:"schema,omitempty" doc:"JSON Schema, as text, that contents must fit; empty takes it away."`
	IfRevision  *uint64 `json:"if_revision,omitempty" in:"query" doc:"Only if the item is at this revision; 0 means that it must not exist."`
}

// GrayRequest makes or changes a gray release. What is nil stays as it is.
type GrayRequest struct {
	Address
	Name       string  `json:"name" doc:"Gray release."`
	Priority   *int    `json:"priority,omitempty" doc:"The greater is asked first; 0 of a new one without it."`
	Rule       *Rule   `json:"rule,omitempty" doc:"Who gets it; a new gray release needs one."`
	Type       string  `json:"content_type,omitempty" enum:"text,json,yaml,toml,properties" doc:"Content type; without it that of the item, else what the key's ending says."`
	Bytes      Bytes   `json:"content,omitzero" doc:"The content; a new gray release needs one."`
	Secret     *bool   `json:"secret,omitempty" doc:"Seal the content, and give it only to those who may read secrets. Without it, contents of an item that has a secret one are secret too."`
	Comment    string  `json:"comment,omitempty" doc:"Why; up to 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Only if the item is at this revision; 0 means that it must not exist."`
}

// GrayEndRequest drops a gray release, or gives it to everybody.
type GrayEndRequest struct {
	Address
	Name       string  `json:"name" doc:"Gray release."`
	Comment    string  `json:"comment,omitempty" in:"query" doc:"Why; up to 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Only if the item is at this revision; 0 means that it must not exist."`
}

// ItemsRequest lists items in the order of area, group and key.
type ItemsRequest struct {
	operation.Page
	Area    string   `json:"area,omitempty" doc:"Only this area."`
	Group   string   `json:"group,omitempty" doc:"Only this group; without area, in every area."`
	Prefix  string   `json:"prefix,omitempty" doc:"Only keys that begin so; needs group."`
	Has     []string `json:"has,omitempty" doc:"Only items that have one of these, draft, scheduled, gray, or that are deleted."`
	Deleted bool     `json:"deleted,omitempty" doc:"Deleted items too, while their history is kept."`
	Latest  int      `json:"latest,omitempty" doc:"Only so many, those that were changed last, the newest first; at most 100."`
	Stale   bool     `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// MaxLatest is the most that Latest may ask for.
const MaxLatest = 100

// What items can be listed by.
const (
	HasDraft     = "draft"
	HasScheduled = "scheduled"
	HasGray      = "gray"
	IsDeleted    = "deleted"
)

// Check refuses what nothing can have.
func (r *ItemsRequest) Check() error {
	if r.Area != "" {
		if err := areas.CheckName("area", r.Area); err != nil {
			return err
		}
	}
	if r.Group != "" {
		if err := CheckGroup("group", r.Group); err != nil {
			return err
		}
	}

	if r.Latest < 0 || r.Latest > MaxLatest {
		return errs.Invalid("latest", r.Latest, "0 to "+strconv.Itoa(MaxLatest))
	}
	if r.Prefix != "" && r.Group == "" {
		return errs.Invalid("group", "", "a group, since a prefix is named")
	}
	if r.Prefix != "" && r.Prefix != "." && r.Prefix != ".." { // those begin keys, and are none
		if err := CheckKey("prefix", r.Prefix); err != nil {
			return err
		}
	}

	for _, h := range r.Has {
		if h != HasDraft && h != HasScheduled && h != HasGray && h != IsDeleted {
			return errs.Invalid("has", h, "draft, scheduled, gray or deleted")
		}
	}
	return nil
}

// Fits tells whether the list has an item.
func (r *ItemsRequest) Fits(i *Item) bool {
	if r.Group != "" && i.Group != r.Group || !strings.HasPrefix(i.Key, r.Prefix) {
		return false
	}
	if i.Deleted {
		return r.Deleted && len(r.Has) == 0 || slices.Contains(r.Has, IsDeleted)
	}
	return len(r.Has) == 0 ||
		i.Draft != nil && slices.Contains(r.Has, HasDraft) ||
		i.Scheduled != nil && slices.Contains(r.Has, HasScheduled) ||
		len(i.Gray) > 0 && slices.Contains(r.Has, HasGray)
}

// ItemList is one page.
type ItemList struct {
	Items []Item `json:"items" doc:"Items in the order of area, group and key."`
	operation.Next
}

// HistoryRequest lists the releases of an item, newest first.
type HistoryRequest struct {
	operation.Page
	Address
	Stale bool `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// HistoryList is one page.
type HistoryList struct {
	Releases []Release `json:"releases" doc:"Releases, newest first."`
	operation.Next
}

// OverviewRequest asks what there is.
type OverviewRequest struct {
	operation.Page
	Stale bool `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// Overview counts the items, all together and by group.
type Overview struct {
	Counts
	Groups []GroupCount `json:"groups" doc:"Groups that have items or settings, in the order of their names."`
	operation.Next
}

// Counts are what there is, deleted items left out.
type Counts struct {
	Items     int `json:"items" doc:"Items."`
	Drafts    int `json:"drafts" doc:"Items with a draft."`
	Scheduled int `json:"scheduled" doc:"Items with a publication to come."`
	Gray      int `json:"gray" doc:"Items with gray releases."`
}

// GroupCount is what there is of one group in all areas.
type GroupCount struct {
	Name        string   `json:"name" doc:"Group."`
	Description string   `json:"description,omitempty" doc:"Free text."`
	Quotes      []string `json:"quotes,omitempty" doc:"Groups whose keys this one has too."`
	Areas       []string `json:"areas" doc:"Areas in which it has items."`
	Counts
}

// DiffRequest compares two contents of an item, named as in ItemRequest.Which.
type DiffRequest struct {
	Address
	From  string `json:"from" required:"true" doc:"One side: release, draft, scheduled, schema, gray:NAME, or the number of a release."`
	To    string `json:"to" required:"true" doc:"The other side."`
	Stale bool   `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// Diff is the difference as unified text; empty when there is none.
type Diff struct {
	From    string `json:"from" doc:"The one side."`
	To      string `json:"to" doc:"The other side."`
	Equal   bool   `json:"equal" doc:"The same type and bytes."`
	Unified string `json:"unified" doc:"The difference, as a unified diff."`
}

// What to do with an item that is there already.
const (
	IfExistsFail      = "fail"
	IfExistsSkip      = "skip"
	IfExistsOverwrite = "overwrite"
)

// CloneRequest copies the released contents of a group, or of some keys of it.
type CloneRequest struct {
	FromArea  string   `json:"from_area" doc:"Area to copy from."`
	FromGroup string   `json:"from_group" doc:"Group to copy from."`
	ToArea    string   `json:"to_area" doc:"Area to copy to."`
	ToGroup   string   `json:"to_group,omitempty" doc:"Group to copy to; from_group without."`
	Keys      []string `json:"keys,omitempty" doc:"Only these keys."`
	IfExists  string   `json:"if_exists,omitempty" enum:"fail,skip,overwrite" doc:"What to do with items that are there: fail (the default), skip or overwrite."`
	Draft     bool     `json:"draft,omitempty" doc:"Make drafts instead of publishing."`
	DryRun    bool     `json:"dry_run,omitempty" doc:"Only tell what would be done."`
	Comment   string   `json:"comment,omitempty" doc:"Why."`
}

// ImportRequest takes an archive in.
type ImportRequest struct {
	Archive  []byte `json:"archive"` // zip
	Area     string `json:"area,omitempty"`
	Group    string `json:"group,omitempty"`
	IfExists string `json:"if_exists,omitempty"`
	Draft    bool   `json:"draft,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	Comment  string `json:"comment,omitempty"`
}

// Step is what was done, or would be, with one item.
type Step struct {
	Address
	Did string `json:"did" enum:"create,change,skip,same" doc:"create, change, skip (it exists), or same (it has this content)."`
}

// Outcome of a clone or an import, which is done as a whole or not at all.
type Outcome struct {
	Revision uint64 `json:"revision" doc:"Store revision; 0 when nothing was written."`
	Steps    []Step `json:"steps" doc:"Item by item."`
}

// CompareRequest compares two groups key by key.
type CompareRequest struct {
	LeftArea   string `json:"left_area" required:"true" doc:"Area of the left side."`
	LeftGroup  string `json:"left_group" required:"true" doc:"Group of the left side."`
	RightArea  string `json:"right_area" required:"true" doc:"Area of the right side."`
	RightGroup string `json:"right_group,omitempty" doc:"Group of the right side; left_group without."`
	Effective  bool   `json:"effective,omitempty" doc:"Compare what clients get, with what is inherited, not only what stands in the two."`
	Diff       bool   `json:"diff,omitempty" doc:"With the differences as unified diffs."`
	Stale      bool   `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// Compared is one key of two groups.
type Compared struct {
	Key       string `json:"key" doc:"Key."`
	Status    string `json:"status" enum:"same,differs,left,right" doc:"same, differs, or only left or right."`
	LeftHash  string `json:"left_hash,omitempty" doc:"Hash of the left content."`
	RightHash string `json:"right_hash,omitempty" doc:"Hash of the right content."`
	Unified   string `json:"unified,omitempty" doc:"The difference, as a unified diff."`
}

// Comparison is all keys of both.
type Comparison struct {
	Same bool       `json:"same" doc:"Whether there is no difference."`
	Keys []Compared `json:"keys" doc:"Key by key."`
}

// EffectiveRequest asks for what a client gets: all keys of a group, or one.
type EffectiveRequest struct {
	Area    string            `json:"area,omitempty" doc:"Area; without it that of the first scope that fits the client, else default."`
	Group   string            `json:"group" doc:"Group."`
	Key     string            `json:"key,omitempty" doc:"Key."`
	Client  string            `json:"client,omitempty" doc:"What the client calls itself; gray releases by percentage go by it."`
	IP      string            `json:"ip,omitempty" doc:"The client's address, where it is not that of the connection."`
	Labels  map[string]string `json:"labels,omitempty" doc:"The client's labels."`
	Hash    string            `json:"hash,omitempty" doc:"The version that the client has: values come only when they differ."`
	Explain bool              `json:"explain,omitempty" doc:"With what every area says of each key, and with the keys that the client does not get."`
	// Revision is that of what the client has: a listener is given nothing older by a node
	// that lags.
	Revision uint64 `json:"revision,omitempty"`
	Stale    bool   `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
	// InParts takes a large update of a stream in several messages.
	InParts bool `json:"in_parts,omitempty"`
}

// Origin says where an effective value comes from.
type Origin struct {
	Address
	Release uint64 `json:"release,omitempty" doc:"Number of the release."`
	Gray    string `json:"gray,omitempty" doc:"The gray release that the client was picked for."`
	Via     string `json:"via" enum:"own,quoted,global" doc:"own: the group itself; quoted: a group that it quotes; global: the global group."`
}

// Value is one effective value.
type Value struct {
	Key      string   `json:"key" doc:"Key."`
	Type     string   `json:"content_type" doc:"Content type."`
	Bytes    Bytes    `json:"content" doc:"The content, references resolved."`
	Secret   bool     `json:"secret,omitempty" doc:"It is secret, or has a secret by a reference. An explanation leaves its content out."`
	Hash     string   `json:"hash" doc:"Hash of type and content."`
	Revision uint64   `json:"revision" doc:"Store revision of the release."`
	Origin   Origin   `json:"origin" doc:"Where it comes from."`
	Problems []string `json:"problems,omitempty" doc:"References that could not be resolved; they stand as they are."`
	Levels   []Level  `json:"levels,omitempty" doc:"With explain: every item that could give the value, the first asked first."`
}

// Level is one item that could give a client's value, with what it would give.
type Level struct {
	ItemContent
	Via    string `json:"via" enum:"own,quoted,global" doc:"own: of the group itself; quoted: of a group that it quotes; global: of the global group."`
	Counts bool   `json:"counts" doc:"This is the one that gives the value."`
	Cut    bool   `json:"cut,omitempty" doc:"The content is longer than what is shown of it."`
}

// Unseen is a key that a client does not get.
type Unseen struct {
	Key    string  `json:"key" doc:"Key."`
	Levels []Level `json:"levels" doc:"The items of that key, the first asked first."`
}

// Effective is what a client gets.
type Effective struct {
	Area     string   `json:"area" doc:"Area: the one asked for, or that of the scope."`
	Group    string   `json:"group" doc:"Group."`
	Hash     string   `json:"hash" doc:"The version: it changes exactly when a value does."`
	Revision uint64   `json:"revision" doc:"Store revision of the last change of items, groups, scopes or areas, whether it concerned this client or not."`
	Changed  bool     `json:"changed" doc:"False when the client has this version; there are no values then."`
	Values   []Value  `json:"values,omitempty" doc:"Values in the order of their keys."`
	Withheld []string `json:"withheld,omitempty" doc:"Keys whose values are secret, and not for this caller."`
	Unseen   []Unseen `json:"unseen,omitempty" doc:"With explain: keys that the client does not get, since they are not published for it, or hidden."`
	Part     int      `json:"part,omitempty" doc:"Of a stream in parts: the number of this message of one update, from 1."`
	Parts    int      `json:"parts,omitempty" doc:"Of a stream in parts: how many messages the update has."`
}

// ListenersRequest lists who listens. Empty members are no filter.
type ListenersRequest struct {
	operation.Page
	Area    string `json:"area,omitempty" doc:"Only this area."`
	Group   string `json:"group,omitempty" doc:"Only this group."`
	Key     string `json:"key,omitempty" doc:"Only this key."`
	Explain bool   `json:"explain,omitempty" doc:"With whether each has the newest version for it, and which gray releases it gets."`
}

// Check refuses names that nothing can have.
func (r ListenersRequest) Check() error {
	if r.Area != "" {
		if err := areas.CheckName("area", r.Area); err != nil {
			return err
		}
	}
	if r.Group != "" {
		if err := CheckGroup("group", r.Group); err != nil {
			return err
		}
	}
	if r.Key != "" {
		return CheckKey("key", r.Key)
	}
	return nil
}

// Listener is one client that waits for changes.
type Listener struct {
	Client string            `json:"client" doc:"What the client calls itself."`
	Addr   string            `json:"addr,omitempty" doc:"Its address."`
	Labels map[string]string `json:"labels,omitempty" doc:"Its labels."`
	Door   string            `json:"door" doc:"The door it came through."`
	Node   string            `json:"node" doc:"The node that it listens at."`
	Area   string            `json:"area" doc:"Area."`
	Group  string            `json:"group" doc:"Group."`
	Key    string            `json:"key,omitempty" doc:"Key; none is all keys of the group."`
	Hash   string            `json:"hash" doc:"The version that it has."`
	Since  time.Time         `json:"since" doc:"When it began to listen, or last came back."`
	Behind bool              `json:"behind,omitempty" doc:"With explain: there is another version for it than it has."`
	Gray   []string          `json:"gray,omitempty" doc:"With explain: the gray releases that it gets, as area/group/key/name."`
}

// ListenerList is who listens on all nodes.
type ListenerList struct {
	Listeners []Listener `json:"listeners" doc:"The listeners."`
	Total     int        `json:"total" doc:"How many there are on all pages."`
	Behind    int        `json:"behind,omitempty" doc:"With explain: how many of them have another version than there is for them."`
	Left      int        `json:"left_off,omitempty" doc:"Listeners that the reports of other nodes left off for lack of room."`
	operation.Next
}

// Group is what belongs to a group as a whole, in every area.
type Group struct {
	Name        string   `json:"name" doc:"Name."`
	Description string   `json:"description,omitempty" doc:"Free text."`
	Quotes      []string `json:"quotes,omitempty" doc:"Groups whose keys this one has too, where it has none of its own; the first that has a key gives it."`
	Stamp       Stamp    `json:"changed" required:"false" doc:"Last change."`
}

// Scope puts clients into an area by rule.
type Scope struct {
	Name     string `json:"name" doc:"Name."`
	Priority int    `json:"priority" required:"false" doc:"The greater is asked first; equal ones in the order of names."`
	Rule     Rule   `json:"rule" doc:"Whom it fits."`
	Area     string `json:"area" doc:"The area that they get."`
	Stamp    Stamp  `json:"changed" required:"false" doc:"Last change."`
}

// NameRequest names a group or scope.
type NameRequest struct {
	Name string `json:"name" doc:"Name."`
}

// Done is the answer without content.
type Done struct {
	Revision uint64 `json:"revision" doc:"Store revision."`
}

// ListRequest asks for all groups or scopes.
type ListRequest struct {
	Stale bool `json:"stale,omitempty" doc:"Answer at once from this node's own state."`
}

// GroupList is all groups that were described.
type GroupList struct {
	Groups []Group `json:"groups"`
}

// ScopeList is all scopes, in the order in which they are asked.
type ScopeList struct {
	Scopes []Scope `json:"scopes"`
}
