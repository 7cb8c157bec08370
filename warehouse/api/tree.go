package api

import (
	"bytes"

	"nekoq/services/operation"
)

// TreeRequest lists the direct children of Prefix, treating keys as paths separated by Delimiter.
type TreeRequest struct {
	Prefix    []byte `json:"prefix,omitempty" maxBytes:"8192"`
	Delimiter []byte `json:"delimiter,omitempty" maxBytes:"16384"` // defaults to "/"
	After     []byte `json:"after,omitempty" maxBytes:"16384"`     // list only the children that sort after this name
	Limit     int    `json:"limit,omitempty"`                      // 0 for the server's default
	Stale     bool   `json:"stale,omitempty"`
}

// TreeLevel is the response to a [TreeRequest]. More is set if there are further children.
type TreeLevel struct {
	Header
	Children []TreeChild `json:"children"`
	More     bool        `json:"more"`
	operation.Part
}

// TreeChild is a key or a folder in a [TreeLevel]. Name is relative to the prefix, and ends with the
// delimiter for a folder.
type TreeChild struct {
	Name        []byte `json:"name"`
	Folder      bool   `json:"folder,omitempty"`
	Keys        uint64 `json:"keys,omitempty"` // number of keys in a folder, counted up to 1,000
	More        bool   `json:"more,omitempty"` // the folder has more keys than were counted
	ModRevision uint64 `json:"mod_revision,omitempty"`
	Size        int    `json:"size,omitempty"` // size of the value, in bytes
	Lease       uint64 `json:"lease,omitempty"`
}

// CopyRequest copies or moves a key, or a folder with all keys below it. For a folder, both From and To
// must end with a slash; for a key, neither may.
type CopyRequest struct {
	From             []byte   `json:"from" maxBytes:"8192"`
	To               []byte   `json:"to" maxBytes:"8192"`
	Move             bool     `json:"move,omitempty"`
	IfExists         IfExists `json:"if_exists,omitempty" maxBytes:"64"`
	IfUnchangedSince uint64   `json:"if_unchanged_since,omitempty"` // reject keys that changed after this revision
	DryRun           bool     `json:"dry_run,omitempty"`
}

// Spans returns the spans of the source and destination keys.
func (r *CopyRequest) Spans() (from, to Span) {
	span := func(name []byte) Span {
		if bytes.HasSuffix(name, []byte("/")) {
			return Prefix(name)
		}
		return One(name)
	}
	return span(r.From), span(r.To)
}

// IfExists is the policy of a [CopyRequest] for destination keys that already exist.
type IfExists string

// The policies for existing keys: reject the whole copy, keep the keys, or overwrite them.
const (
	RefuseExisting  IfExists = "refuse"
	SkipExisting    IfExists = "skip"
	ReplaceExisting IfExists = "replace"
)

// Copied is the response to a [CopyRequest].
type Copied struct {
	Header
	Copied       uint64   `json:"copied" doc:"Number of keys written."`
	Existing     uint64   `json:"existing" doc:"Number of destination keys that already existed and were skipped or replaced."`
	Keys         []string `json:"keys,omitzero" doc:"Dry run only: the first destination keys."`
	ExistingKeys []string `json:"existing_keys,omitzero" doc:"Dry run only: the first destination keys that already exist."`
}
