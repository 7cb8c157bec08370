package api

// Changed holds the key revision after a write.
type Changed struct {
	Revision uint64 `json:"revision" doc:"Revision of the key-value store."`
}

// CompactRequest discards the history before a revision.
type CompactRequest struct {
	Revision uint64 `json:"revision" minimum:"1" doc:"Oldest revision that remains readable."`
}

// Compacted is the response to a [CompactRequest].
type Compacted struct {
	CompactRevision uint64 `json:"compact_revision" doc:"Compaction revision. Reads at older revisions are rejected."`
}

// RollbackRequest restores the keys of a span to their state at a revision.
type RollbackRequest struct {
	Span
	Revision         uint64 `json:"revision"`
	StoreRevision    uint64 `json:"store_revision,omitempty"`     // instead of Revision, which is a key revision
	IfUnchangedSince uint64 `json:"if_unchanged_since,omitempty"` // reject keys that changed after this key revision
	DryRun           bool   `json:"dry_run,omitempty"`
}

// Rollback is the response to a [RollbackRequest]. The operation is [RollBack].
type Rollback struct {
	Header
	Put         uint64   `json:"put" doc:"Number of keys written."`
	Deleted     uint64   `json:"deleted" doc:"Number of keys deleted."`
	Keys        []string `json:"keys,omitzero" doc:"Dry run only: the first keys that would be written."`
	DeletedKeys []string `json:"deleted_keys,omitzero" doc:"Dry run only: the first keys that would be deleted."`
}

// DiffRequest lists the keys of a span that differ between two revisions.
type DiffRequest struct {
	Span
	From  uint64 `json:"from"`
	To    uint64 `json:"to,omitempty"`    // 0 for the latest revision
	Limit int    `json:"limit,omitempty"` // maximum number of keys; 0 for the server's default
}

// Differences is the response to a [DiffRequest], sorted by key. More is set if further keys differ.
type Differences struct {
	Header
	Differences []Difference `json:"differences"`
	More        bool         `json:"more"`
}

// Difference is a key that differs between two revisions. From or To is nil if the key did not exist at
// that revision.
type Difference struct {
	Key  []byte `json:"key"`
	From *KV    `json:"from,omitempty"`
	To   *KV    `json:"to,omitempty"`
}
