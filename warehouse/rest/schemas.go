package rest

import (
	"nekoq/services/operation"
	"nekoq/warehouse/api"
	"nekoq/warehouse/form"
)

// These types describe the hand-encoded responses (json.go) in the OpenAPI document. Their names become
// the names of its schemas.

// written is the response to a put.
type written struct {
	Key            string `json:"key" doc:"Name of the key."`
	Revision       uint64 `json:"revision" doc:"Revision of this write, which is the key's new mod revision."`
	CreateRevision uint64 `json:"create_revision" doc:"Revision at which the key was created."`
	ModRevision    uint64 `json:"mod_revision" doc:"Revision at which the key was last changed."`
	Version        uint64 `json:"version" doc:"Number of puts since the key was created, starting at 1."`
	PrevRevision   uint64 `json:"prev_revision" doc:"Mod revision of the replaced version. 0 if the key is new."`
	Lease          string `json:"lease,omitempty" doc:"ID of the lease that the key is attached to, if any."`
	StoreRevision  uint64 `json:"store_revision" doc:"Global store revision, usable as a fencing token."`
}

// keyAnswer is the response to a get.
type keyAnswer struct {
	form.Key
	Revision uint64   `json:"revision" doc:"Mod revision of the key, for use in if_revision and long polls."`
	Changed  *bool    `json:"changed,omitempty" doc:"For a long poll: whether the key changed."`
	Stale    *api.Lag `json:"stale,omitempty" doc:"For a stale read: how far this node may lag behind the leader."`
}

// deletedKey is the response to a single-key delete.
type deletedKey struct {
	Key           string `json:"key" doc:"Name of the key."`
	Deleted       bool   `json:"deleted" doc:"Whether the key existed."`
	Revision      uint64 `json:"revision" doc:"Revision of the key-value store."`
	PrevRevision  uint64 `json:"prev_revision" doc:"Mod revision of the deleted version. 0 if the key did not exist."`
	StoreRevision uint64 `json:"store_revision" doc:"Global store revision, shared by all services."`
}

// deletedKeys is the response to a range delete.
type deletedKeys struct {
	Deleted       uint64            `json:"deleted" doc:"Number of keys deleted, or matched in a dry run."`
	Keys          []form.KeyVersion `json:"keys,omitempty" doc:"Dry run only: the first 20 matching keys."`
	Revision      uint64            `json:"revision" doc:"Revision of the key-value store."`
	StoreRevision uint64            `json:"store_revision" doc:"Global store revision, shared by all services."`
}

type keyList struct {
	Items         []form.KeyVersion `json:"items" doc:"Matching keys. Empty with brief."`
	BriefItems    []briefKey        `json:"brief_items,omitzero" doc:"Matching keys, with brief."`
	Revision      uint64            `json:"revision" doc:"Revision at which all pages are read."`
	Count         uint64            `json:"count,omitempty" doc:"Number of keys in the whole range, if requested."`
	NextPageToken string            `json:"next_page_token" doc:"Token for the next page. Empty on the last page."`
	Stale         *api.Lag          `json:"stale,omitempty" doc:"For a stale read: how far this node may lag behind the leader."`
	operation.Part
}

// briefKey is a key without its history and its lease.
type briefKey struct {
	Key         string `json:"key" doc:"Name of the key."`
	KeyBytes    []byte `json:"key_base64,omitempty" doc:"Key in base64, if it is not valid UTF-8."`
	Value       []byte `json:"value,omitzero" doc:"Value in base64. Omitted with keys_only."`
	ModRevision uint64 `json:"mod_revision" doc:"Revision at which the key was last changed."`
}

type keyHistory struct {
	Versions        []form.KeyVersion `json:"versions" doc:"Versions of the key, newest first, including deletions."`
	More            bool              `json:"more" doc:"Whether older versions exist. Use before to continue."`
	Revision        uint64            `json:"revision" doc:"Revision of the key-value store."`
	CompactRevision uint64            `json:"compact_revision" doc:"Compaction revision. Older versions have been discarded."`
	Stale           *api.Lag          `json:"stale,omitempty" doc:"For a stale read: how far this node may lag behind the leader."`
}

type keyEvent struct {
	Type string `json:"type" enum:"put,delete,created,modified,deleted" doc:"Type of the change."`
	form.KeyVersion
	PrevRevision uint64           `json:"prev_revision,omitempty" doc:"Mod revision of the previous version."`
	Prev         *form.KeyVersion `json:"prev,omitempty" doc:"Previous version of the key, if requested."`
}

type keyEvents struct {
	Revision uint64     `json:"revision" doc:"Revision to pass in the next request."`
	Events   []keyEvent `json:"events" doc:"Changes after the requested revision."`
}

type folderStep struct {
	Revision uint64            `json:"revision" doc:"Revision to pass in the next request."`
	Existing []form.KeyVersion `json:"existing,omitempty" doc:"Existing keys, if the request had no revision."`
	Events   []keyEvent        `json:"events,omitempty" doc:"Changes after the requested revision."`
}
