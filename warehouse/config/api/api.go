// Package api declares the operations of the configuration centre and their request and response types.
// The server and the Go SDK share it. It also implements canary rules ([Rule]), the syntax of references
// between items ([Reference]) and the archive format ([WriteArchive]).
//
// An [Item] is identified by area, group and key. Besides its published [Release] it can have a [Draft],
// a [Scheduled] release and canary releases ([Gray]). Applications read the [Effective] configuration of
// a group, which adds values inherited from ancestor areas and from included ("quoted") groups.
//
// Package client has methods for the common operations, and client.Call invokes any unary operation. The
// doc tag of a field describes it.
package api

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"nekoq/internal/ascii"
	"nekoq/services/errs"
	"nekoq/services/operation"
	areas "nekoq/warehouse/areas/api"
)

// Limits that are the same on every node.
const (
	MaxGroup       = 128       // bytes in a group name
	MaxKey         = 256       // bytes in a key
	MaxGray        = 10        // canary releases per item
	MaxContent     = 10 << 20  // bytes of content; config.max_content_bytes may be lower
	MaxSchema      = 256 << 10 // bytes in a JSON Schema
	MaxText        = 256       // bytes in a comment or description
	MaxQuotes      = 32        // included groups per group
	MaxScopes      = 1000      // scopes in total
	MaxRefDepth    = 8         // nesting depth of references
	MaxIntake      = 10_000    // items per import or clone
	MaxTogether    = 1000      // drafts per PublishDraftsRequest
	MaxRuleEntries = 256       // addresses plus label values per rule
)

// The content types.
const (
	Text       = "text"
	JSON       = "json"
	YAML       = "yaml"
	TOML       = "toml"
	Properties = "properties"
)

// Types returns the supported content types.
func Types() []string { return []string{Text, JSON, YAML, TOML, Properties} }

// GlobalGroup is the group whose keys all groups inherit. A group's own keys and those of its included
// groups take precedence.
const GlobalGroup = "global"

func checkName(field, name string, maxLen int, rule string) error {
	if name == "" || len(name) > maxLen || name == "." || name == ".." || !ascii.IsAlnumOr(name, "_-.") {
		return errs.Invalid(field, name, rule)
	}
	return nil
}

// CheckGroup validates a group name. field names the request field in the error.
func CheckGroup(field, name string) error {
	return checkName(field, name, MaxGroup, "1 to 128 bytes of letters, digits, _, - and ., other than . and ..")
}

// CheckKey validates an item's key. field names the request field in the error.
func CheckKey(field, name string) error {
	return checkName(field, name, MaxKey, "1 to 256 bytes of letters, digits, _, - and ., other than . and ..")
}

// Hidden reports whether key is hidden from clients, because it begins with an underscore. Hidden items
// exist to be referenced by other items.
func Hidden(key string) bool { return key != "" && key[0] == '_' }

// Address identifies an item.
type Address struct {
	Area  string `json:"area" maxBytes:"128" doc:"Name of the area."`
	Group string `json:"group" maxBytes:"128" doc:"Configuration group, such as an application name."`
	Key   string `json:"key" maxBytes:"256" doc:"Key of the item. Keys that begin with _ are hidden from clients."`
}

// Check validates the area name, the group name and the key.
func (a Address) Check() error {
	if err := areas.CheckName("area", a.Area); err != nil {
		return err
	}
	if err := CheckGroup("group", a.Group); err != nil {
		return err
	}
	return CheckKey("key", a.Key)
}

// Path returns the address as area/group/key.
func (a Address) Path() string { return a.Area + "/" + a.Group + "/" + a.Key }

// Content is the metadata of a piece of content. The bytes are stored separately.
type Content struct {
	Type string `json:"type" doc:"Content type: text, json, yaml, toml or properties."`
	Size int    `json:"size" doc:"Size of the content, in bytes."`
	Hash string `json:"hash" doc:"SHA-256 of the content type and content, in hex. Empty for a plain release that precedes a secret one."`
	Refs bool   `json:"references,omitempty" doc:"Whether the content references other items."`
	// An older release did not check the permission to read ${group/key|json}, so in its contents that is text.
	Filters bool `json:"filters,omitempty" doc:"Whether the content has references that end in |json. In a content without this flag, they are text."`
	Escapes bool `json:"escapes,omitempty" doc:"Whether the content has references in double-quoted strings, which are escaped as with |json. In a content without this flag, they are inserted as they are."`
	// If Secret is set, Size and Hash describe the encrypted bytes.
	Secret bool `json:"secret,omitempty" doc:"Whether the content is secret: stored encrypted and returned only to callers with permission to read secrets."`
}

// Stamp records the revision, time, author and reason of a change.
type Stamp struct {
	Revision uint64    `json:"revision" doc:"Store revision of the change."`
	Time     time.Time `json:"time" doc:"Time of the change (RFC 3339)."`
	Actor    string    `json:"actor" maxBytes:"512" doc:"Author of the change, as listener:principal."`
	Comment  string    `json:"comment,omitempty" maxBytes:"256" doc:"Reason for the change."`
}

// Values of Release.By, the action that created a release.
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
	Number uint64 `json:"number" doc:"Release number, starting at 1 for each item."`
	Content
	Stamp
	By       string `json:"by" enum:"publish,schedule,rollback,promote,import,clone,delete" doc:"Action that created the release."`
	From     uint64 `json:"from,omitempty" doc:"For a rollback: the number of the restored release."`
	Gray     string `json:"gray,omitempty" doc:"For a promotion: the name of the promoted canary release."`
	Imported bool   `json:"imported,omitempty" doc:"Whether the release was imported. If so, its author, time and comment come from the archive."`
}

// Draft is unpublished content, which clients do not receive.
type Draft struct {
	Content
	Stamp
	Base uint64 `json:"base" doc:"Release that the draft is based on. 0 if there was none."`
}

// PlaceholderComment marks the draft that a manifest stores for a secret without a value.
const PlaceholderComment = "placeholder for the value that a manifest has hidden"

// IsPlaceholder reports whether d, which may be nil, is such a draft. It cannot be published, and a release removes it.
func (d *Draft) IsPlaceholder() bool { return d != nil && d.Secret && d.Comment == PlaceholderComment }

// Scheduled is content that will be published at a set time.
type Scheduled struct {
	Content
	Stamp
	At time.Time `json:"at" doc:"Time at which the content will be published."`
}

// Gray is a canary release: content that only the clients matching its rule receive.
type Gray struct {
	Name     string `json:"name" doc:"Name of the canary (gray) release, unique within the item."`
	Priority int    `json:"priority" doc:"Evaluation order: highest priority first, then by name."`
	Rule     Rule   `json:"rule" doc:"Rule that selects the clients of the canary release."`
	Content
	Stamp
}

// Item is the metadata of a configuration item. [ItemContent] adds the content.
type Item struct {
	Address
	Description string     `json:"description,omitempty" doc:"Free-text description."`
	ReadOnly    bool       `json:"read_only,omitempty" doc:"Whether changes to the item's content are rejected."`
	Schema      *Content   `json:"schema,omitempty" doc:"JSON Schema that the content must match."`
	Deleted     bool       `json:"deleted,omitempty" doc:"Whether the item is deleted. Its history remains readable, and a rollback restores it."`
	Revision    uint64     `json:"revision" doc:"Store revision of the last change."`
	Created     Stamp      `json:"created" doc:"Revision, time and author of the item's creation."`
	Release     *Release   `json:"release,omitempty" doc:"Currently published release."`
	Draft       *Draft     `json:"draft,omitempty" doc:"Unpublished draft."`
	Scheduled   *Scheduled `json:"scheduled,omitempty" doc:"Release scheduled for a later time."`
	Gray        []Gray     `json:"gray,omitempty" doc:"Canary (gray) releases in evaluation order."`
	Deletion    *Stamp     `json:"deletion,omitempty" doc:"Drafted deletion, which takes the place of a draft. Clients receive the item until it is deleted."`

	Review   string         `json:"review,omitempty" doc:"Set if only a second user can publish a change of the item: the group that requires review, and has or uses the item."`
	Warnings []StaleWarning `json:"warnings,omitempty" doc:"Stale contents, which were prepared from an older release and need force to be published. Lists omit the diffs."`
	Problems []string       `json:"problems,omitempty" doc:"In the response to a change: warnings about another user's draft, and about references in this item or in those that refer to it."`
}

// StaleWarning says that a content was prepared from an older release, and what publishing it undoes.
type StaleWarning struct {
	Which   string `json:"which" doc:"The stale content: draft, scheduled or gray:NAME, or release if this request has published it."`
	Base    uint64 `json:"base" doc:"Release that the content was prepared from. 0 if there was none, or if it is no longer known."`
	Latest  uint64 `json:"latest" doc:"Last of the releases that the content undoes."`
	Message string `json:"message" doc:"The warning as a sentence."`
	Diff    string `json:"diff,omitempty" doc:"Changes from base to latest, in unified diff format. Omitted if they are secret, exceed 16 KiB, or the caller may not read the item."`
}

// AwaitsValue reports whether the item was created with a placeholder, and has had no release since.
func (i *Item) AwaitsValue() bool { return i.Release == nil && i.Created.Comment == PlaceholderComment }

// Version returns the item's ETag.
func (i *Item) Version() string { return strconv.FormatUint(i.Revision, 10) }

// ItemRequest reads an item and one version of its content.
type ItemRequest struct {
	Address
	Which  string `json:"which,omitempty" maxBytes:"256" doc:"Content to return: release (default), draft, scheduled, schema, gray:NAME or a release number."`
	Reveal bool   `json:"reveal,omitempty" doc:"Return the content even if it is secret. Requires read permission on secret/AREA/GROUP/KEY."`
	Stale  bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// ChangeRequest is the request of [DiscardDraft], [DraftDeletion], [Unschedule] and [DeleteItem].
type ChangeRequest struct {
	Address
	Comment    string  `json:"comment,omitempty" maxBytes:"256" doc:"Reason for the change. Maximum 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the item is at this revision. 0 requires that the item does not exist."`
	Force      bool    `json:"force,omitempty" in:"query" doc:"Go ahead even if that deletes another user's draft or the content of a scheduled release, or breaks an item that refers to this one. This is audited. Not allowed for discarding a draft, or in a transaction."`
}

// ItemContent is an item with one version of its content.
type ItemContent struct {
	Item
	Which string `json:"which,omitempty" doc:"Selector of the returned content, such as release or draft."`
	Type  string `json:"content_type,omitempty" doc:"Type of the content."`
	Bytes Bytes  `json:"content,omitzero" doc:"The selected content."`
	// Secret applies only to the returned version. Other versions of the item may differ.
	Secret bool `json:"secret,omitempty" doc:"Whether the content is secret. Secret content is returned only with reveal."`
}

// WriteRequest saves a draft, and creates the item if it does not exist.
type WriteRequest struct {
	Address
	Type       string  `json:"content_type,omitempty" enum:"text,json,yaml,toml,properties" doc:"Content type. Defaults to the item's current type, or else to the type that the key's extension implies."`
	Bytes      Bytes   `json:"content" maxBytes:"10485760" setting:"config.max_content_bytes" doc:"Content of the draft."`
	Force      bool    `json:"force,omitempty" doc:"Replace the draft even if it is another user's. This is audited. Not allowed in a transaction."`
	Secret     *bool   `json:"secret,omitempty" doc:"Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret."`
	Comment    string  `json:"comment,omitempty" maxBytes:"256" doc:"Reason for the change. Maximum 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the item is at this revision. 0 requires that the item does not exist."`
}

// PublishRequest publishes the given content, or the draft if none is given, immediately or at a set time.
type PublishRequest struct {
	Address
	Type       string     `json:"content_type,omitempty" enum:"text,json,yaml,toml,properties" doc:"Content type. Defaults to the item's current type, or else to the type that the key's extension implies."`
	Bytes      Bytes      `json:"content,omitzero" maxBytes:"10485760" setting:"config.max_content_bytes" doc:"Content to publish instead of the draft."`
	Secret     *bool      `json:"secret,omitempty" doc:"Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret."`
	At         *time.Time `json:"at,omitempty" doc:"Schedule the release for this time (RFC 3339) instead of publishing immediately."`
	Force      bool       `json:"force,omitempty" doc:"Publish even if that undoes a later release or breaks a reference. With at: schedule even a stale draft, and replace a scheduled release. This is audited. Not allowed in a transaction."`
	Comment    string     `json:"comment,omitempty" maxBytes:"256" doc:"Reason for the change. Maximum 256 bytes."`
	IfRevision *uint64    `json:"if_revision,omitempty" in:"query" doc:"Apply only if the item is at this revision. 0 requires that the item does not exist."`
}

// PublishDraftsRequest publishes the drafts of several items together, immediately or at a set time.
type PublishDraftsRequest struct {
	Items   []DraftOf  `json:"items" minItems:"1" maxCount:"1000" doc:"Items whose drafts to publish."`
	At      *time.Time `json:"at,omitempty" doc:"Schedule the release for this time (RFC 3339) instead of publishing immediately."`
	Comment string     `json:"comment,omitempty" maxBytes:"256" doc:"Reason for the change. Maximum 256 bytes. Defaults to each draft's comment."`
	Force   bool       `json:"force,omitempty" doc:"Publish even if that undoes later releases or breaks references. With at: schedule even stale drafts, and replace scheduled releases. This is audited."`
	AsSeen  bool       `json:"as_seen,omitempty" doc:"If the caller has looked at one of the drafts that need review, fail unless it has looked at all of them as they are now. Also fail if a draft that it has seen in their groups is gone."`
}

// DraftOf identifies a draft to publish, by its item and the revision at which the caller reviewed it.
type DraftOf struct {
	Address
	Revision uint64 `json:"revision" doc:"Expected revision of the item. A mismatch is rejected, so that unreviewed changes are never published."`
}

// RollbackRequest publishes the content of an earlier release as a new release.
type RollbackRequest struct {
	Address
	Number     uint64  `json:"number" minimum:"1" doc:"Number of the release to restore."`
	Force      bool    `json:"force,omitempty" doc:"Publish even if that breaks a reference, or an item that refers to this one. This is audited. Not allowed in a transaction."`
	Comment    string  `json:"comment,omitempty" maxBytes:"256" doc:"Reason for the change. Maximum 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the item is at this revision. 0 requires that the item does not exist."`
}

// SettingsRequest changes an item's settings. Nil fields are left unchanged.
type SettingsRequest struct {
	Address
	Description *string `json:"description,omitempty" maxBytes:"256" doc:"Free-text description. Maximum 256 bytes."`
	ReadOnly    *bool   `json:"read_only,omitempty" doc:"Reject all changes to the item's content."`
	Schema      *string `json:"schema,omitempty" maxBytes:"262144" doc:"JSON Schema, as text, that the content must match. An empty string removes the schema."`
	IfRevision  *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the item is at this revision. 0 requires that the item does not exist."`
}

// GrayRequest creates or updates a canary release. Nil fields are left unchanged.
type GrayRequest struct {
	Address
	Name       string  `json:"name" maxBytes:"128" doc:"Name of the canary (gray) release."`
	Priority   *int    `json:"priority,omitempty" doc:"Evaluation order: highest priority first. Defaults to 0 for a new canary release."`
	Rule       *Rule   `json:"rule,omitempty" doc:"Rule that selects the clients. Required for a new canary release."`
	Type       string  `json:"content_type,omitempty" enum:"text,json,yaml,toml,properties" doc:"Content type. Defaults to the item's current type, or else to the type that the key's extension implies."`
	Bytes      Bytes   `json:"content,omitzero" maxBytes:"10485760" setting:"config.max_content_bytes" doc:"Content of the canary release. Required for a new one."`
	Draft      bool    `json:"draft,omitempty" doc:"Move the item's draft into the canary release, instead of sending content."`
	Force      bool    `json:"force,omitempty" doc:"Start or widen the canary release even if its content is stale, or if it breaks a reference. This is audited. Not allowed in a transaction."`
	Secret     *bool   `json:"secret,omitempty" doc:"Encrypt the content and return it only to callers with permission to read secrets. Defaults to true if the item is secret, was secret when it was deleted, or overrides a secret."`
	Comment    string  `json:"comment,omitempty" maxBytes:"256" doc:"Reason for the change. Maximum 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the item is at this revision. 0 requires that the item does not exist."`
}

// GrayEndRequest deletes a canary release ([DropGray]) or promotes it to all clients ([PromoteGray]).
type GrayEndRequest struct {
	Address
	Name       string  `json:"name" maxBytes:"128" doc:"Name of the canary (gray) release."`
	Force      bool    `json:"force,omitempty" in:"query" doc:"End the canary release even if that undoes a later release or breaks a reference. This is audited. Not allowed in a transaction."`
	Comment    string  `json:"comment,omitempty" in:"query" maxBytes:"256" doc:"Reason for the change. Maximum 256 bytes."`
	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" doc:"Apply only if the item is at this revision. 0 requires that the item does not exist."`
}

// ItemsRequest lists items, sorted by area, group and key.
type ItemsRequest struct {
	operation.Page
	Area    string   `json:"area,omitempty" maxBytes:"128" doc:"Filter by area."`
	Group   string   `json:"group,omitempty" maxBytes:"128" doc:"Filter by group. Without area, the group is matched in all areas."`
	Prefix  string   `json:"prefix,omitempty" maxBytes:"1024" doc:"Filter by key prefix. Requires group."`
	Has     []string `json:"has,omitempty" maxCount:"32" maxBytes:"64" doc:"Return only items in one of these states: draft, scheduled, gray or deleted."`
	Deleted bool     `json:"deleted,omitempty" doc:"Include deleted items whose history is still retained."`
	Latest  int      `json:"latest,omitempty" doc:"Return only this many of the most recently changed items, newest first. Maximum 100."`
	Stale   bool     `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// MaxLatest is the maximum value of ItemsRequest.Latest.
const MaxLatest = 100

// The item states that ItemsRequest.Has can filter by.
const (
	HasDraft     = "draft"
	HasScheduled = "scheduled"
	HasGray      = "gray"
	IsDeleted    = "deleted"
)

// Check validates the filters of the request.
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
		return errs.Invalid("group", "", "a group, which prefix requires")
	}
	if r.Prefix != "" && r.Prefix != "." && r.Prefix != ".." { // "." and ".." are valid prefixes but invalid keys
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

// Fits reports whether i matches the Group, Prefix, Has and Deleted filters. It does not check Area.
func (r *ItemsRequest) Fits(i *Item) bool {
	if (r.Group != "" && i.Group != r.Group) || !strings.HasPrefix(i.Key, r.Prefix) {
		return false
	}
	if i.Deleted {
		return (r.Deleted && len(r.Has) == 0) || slices.Contains(r.Has, IsDeleted)
	}
	if len(r.Has) == 0 {
		return true
	}

	matchesDraft := i.Draft != nil && slices.Contains(r.Has, HasDraft)
	matchesScheduled := i.Scheduled != nil && slices.Contains(r.Has, HasScheduled)
	matchesCanary := len(i.Gray) > 0 && slices.Contains(r.Has, HasGray)
	return matchesDraft || matchesScheduled || matchesCanary
}

// ItemList is a page of items.
type ItemList struct {
	Items []Item `json:"items" doc:"Items, sorted by area, group and key."`
	operation.Next
}

// HistoryRequest lists the releases of an item, newest first.
type HistoryRequest struct {
	operation.Page
	Address
	Stale bool `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// HistoryList is a page of releases.
type HistoryList struct {
	Releases []Release `json:"releases" doc:"Releases, newest first."`
	operation.Next
}

// OverviewRequest requests a page of the [Overview].
type OverviewRequest struct {
	operation.Page
	Stale bool `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// Overview counts the items, in total and by group.
type Overview struct {
	Counts
	Groups []GroupCount `json:"groups" doc:"Groups that have items or settings, sorted by name."`
	operation.Next
}

// Counts holds numbers of items, excluding deleted ones.
type Counts struct {
	Items     int `json:"items" doc:"Number of items."`
	Drafts    int `json:"drafts" doc:"Number of items with a draft."`
	Scheduled int `json:"scheduled" doc:"Number of items with a scheduled release."`
	Gray      int `json:"gray" doc:"Number of items with canary releases."`
}

// GroupCount summarizes one group across all areas.
type GroupCount struct {
	Name        string   `json:"name" doc:"Name of the group."`
	Description string   `json:"description,omitempty" doc:"Free-text description."`
	Quotes      []string `json:"quotes,omitempty" doc:"Groups that this group includes."`
	Review      bool     `json:"review,omitempty" doc:"Whether a change must be published by a user other than its author."`
	Areas       []string `json:"areas" doc:"Areas in which the group has items."`
	Counts
}

// DiffRequest compares two versions of an item's content, which are selected as in ItemRequest.Which.
type DiffRequest struct {
	Address
	From  string `json:"from" required:"true" maxBytes:"256" doc:"Old side of the diff: release, draft, scheduled, schema, gray:NAME or a release number."`
	To    string `json:"to" required:"true" maxBytes:"256" doc:"New side of the diff, in the same form as from."`
	Stale bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// Diff is the response to a [DiffRequest]. Unified is empty if there is no difference.
type Diff struct {
	From    string `json:"from" doc:"Old side of the diff."`
	To      string `json:"to" doc:"New side of the diff."`
	Equal   bool   `json:"equal" doc:"Whether both sides are known to have the same type and content. Secrets are compared only for a caller who may read them."`
	Unified string `json:"unified" doc:"Differences in unified diff format."`
}

// Values of IfExists in a clone or import: the action for an item that already exists.
const (
	IfExistsFail      = "fail"
	IfExistsSkip      = "skip"
	IfExistsOverwrite = "overwrite"
)

// CloneRequest copies the published items of a group, or some of them, to another group or area.
type CloneRequest struct {
	FromArea  string   `json:"from_area" maxBytes:"128" doc:"Area to copy from."`
	FromGroup string   `json:"from_group" maxBytes:"128" doc:"Group to copy from."`
	ToArea    string   `json:"to_area" maxBytes:"128" doc:"Area to copy to."`
	ToGroup   string   `json:"to_group,omitempty" maxBytes:"128" doc:"Group to copy to. Defaults to from_group."`
	Keys      []string `json:"keys,omitempty" maxCount:"10000" maxBytes:"256" doc:"Copy only these keys. Omit the field to copy all; an empty list is rejected."`
	IfExists  string   `json:"if_exists,omitempty" enum:"fail,skip,overwrite" doc:"Action for items that already exist: fail (default), skip or overwrite."`
	Draft     bool     `json:"draft,omitempty" doc:"Save the items as drafts instead of publishing them."`
	Force     bool     `json:"force,omitempty" doc:"Copy even if that replaces another user's draft or breaks a reference. This is audited."`
	DryRun    bool     `json:"dry_run,omitempty" doc:"Report the changes without applying them."`
	Comment   string   `json:"comment,omitempty" maxBytes:"256" doc:"Reason for the change."`
}

// CheckKeys rejects an empty list of keys. It is usually a computed selection that found nothing, and would copy all keys.
func (r *CloneRequest) CheckKeys() error {
	if r.Keys != nil && len(r.Keys) == 0 {
		return errs.Invalid("keys", "[]", "at least one key, or no list to copy all keys")
	}
	return nil
}

// ImportRequest imports an archive. Area and Group, if set, override those parts of the archive's paths.
// IfExists, Draft, Force, DryRun and Comment work as in [CloneRequest].
type ImportRequest struct {
	Archive  []byte `json:"archive" maxBytes:"16777216" setting:"config.max_import_bytes"` // a zip file
	Area     string `json:"area,omitempty" maxBytes:"128"`
	Group    string `json:"group,omitempty" maxBytes:"128"`
	IfExists string `json:"if_exists,omitempty" maxBytes:"64"`
	Draft    bool   `json:"draft,omitempty"`
	Force    bool   `json:"force,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
	Comment  string `json:"comment,omitempty" maxBytes:"256"`
}

// Step is the action that was taken for one item or, in a dry run, would be taken.
type Step struct {
	Address
	Did     string `json:"did" enum:"create,change,skip,same" doc:"Action for the item: create, change, skip (it already exists) or same (it already has this content)."`
	Warning string `json:"warning,omitempty" doc:"What an import omitted from the item, what it does to another user's draft, or which releases a stale content undoes."`
	Diff    string `json:"diff,omitempty" doc:"For a stale draft, import or clone: the changes that it undoes, as in an item's warnings. Only the first 64 have one."`
}

// Outcome is the result of an atomic change to several items: [Clone], [Import] or [PublishDrafts].
type Outcome struct {
	Revision uint64 `json:"revision" doc:"Store revision of the change. 0 if nothing was written."`
	Steps    []Step `json:"steps" doc:"Outcome for each item."`

	Problems []string `json:"problems,omitempty" doc:"Warnings about references, in these items or in those that refer to them."`
}

// CompareRequest compares two groups key by key.
type CompareRequest struct {
	LeftArea   string `json:"left_area" required:"true" maxBytes:"128" doc:"Area of the left side."`
	LeftGroup  string `json:"left_group" required:"true" maxBytes:"128" doc:"Group of the left side."`
	RightArea  string `json:"right_area" required:"true" maxBytes:"128" doc:"Area of the right side."`
	RightGroup string `json:"right_group,omitempty" maxBytes:"128" doc:"Group of the right side. Defaults to left_group."`
	Effective  bool   `json:"effective,omitempty" doc:"Compare the effective configuration, including inherited values, instead of only the items stored in the two groups."`
	Diff       bool   `json:"diff,omitempty" doc:"Include the differences in unified diff format."`
	Stale      bool   `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// Compared is the result of comparing one key in two groups.
type Compared struct {
	Key       string `json:"key" doc:"Configuration key."`
	Status    string `json:"status" enum:"same,differs,left,right" doc:"Result of the comparison: same, differs, left (only on the left) or right (only on the right)."`
	LeftHash  string `json:"left_hash,omitempty" doc:"Hash of the left content."`
	RightHash string `json:"right_hash,omitempty" doc:"Hash of the right content."`
	Unified   string `json:"unified,omitempty" doc:"Differences in unified diff format."`
}

// Comparison is the response to a [CompareRequest]. It covers the keys of both groups.
type Comparison struct {
	Same bool       `json:"same" doc:"Whether the two sides are identical."`
	Keys []Compared `json:"keys" doc:"Result for each key."`
}

// Group holds the settings of a group, which apply in every area.
type Group struct {
	Name        string   `json:"name" maxBytes:"128" doc:"Name of the group."`
	Description string   `json:"description,omitempty" maxBytes:"256" doc:"Free-text description."`
	Quotes      []string `json:"quotes,omitempty" maxCount:"32" maxBytes:"512" doc:"Groups to include. A key that this group lacks is taken from the first included group that has it."`
	Review      *bool    `json:"review,omitempty" doc:"Require that a change is published by a user other than its last author. If omitted, the group keeps its setting."`
	Stamp       Stamp    `json:"changed" required:"false" doc:"Revision, time and author of the last change."`
	New         bool     `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the group already has settings."`
	IfRevision  *uint64  `json:"if_revision,omitempty" in:"query" writeOnly:"true" doc:"Apply only if the group's settings are at this revision. 0 requires that there are none."`
	Warnings    []string `json:"warnings,omitempty" readOnly:"true" maxCount:"128" maxBytes:"1024" doc:"In the response to a change: what keeps the group's changes from being published."`
}

// RequiresReview reports whether only a second user can publish the group's changes.
func (g *Group) RequiresReview() bool { return g.Review != nil && *g.Review }

// Scope assigns an area to the clients that match its rule and specify no area themselves.
type Scope struct {
	Name     string `json:"name" maxBytes:"128" doc:"Name of the scope."`
	Priority int    `json:"priority" required:"false" doc:"Evaluation order: highest priority first, then by name."`
	Rule     Rule   `json:"rule" doc:"Rule that selects the clients of the scope."`
	Area     string `json:"area" maxBytes:"128" doc:"Area assigned to matching clients."`
	Stamp    Stamp  `json:"changed" required:"false" doc:"Revision, time and author of the last change."`
	New      bool   `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the scope already exists."`

	IfRevision *uint64 `json:"if_revision,omitempty" in:"query" writeOnly:"true" doc:"Apply only if the scope is at this revision. 0 requires that it does not exist."`
}

// NameRequest names a group or scope.
type NameRequest struct {
	Name string `json:"name" maxBytes:"128" doc:"Name of the group or scope."`
}

// Done is the response to the deletion of a scope or of a group's settings.
type Done struct {
	Revision uint64 `json:"revision" doc:"Store revision of the change."`
}

// ListRequest lists all groups or all scopes.
type ListRequest struct {
	Stale bool `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// GroupList holds all groups that have settings.
type GroupList struct {
	Groups []Group `json:"groups" doc:"Groups that have settings."`
}

// ScopeList holds all scopes, in evaluation order.
type ScopeList struct {
	Scopes []Scope `json:"scopes" doc:"Scopes in evaluation order."`
}
