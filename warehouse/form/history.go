package form

import "nekoq/warehouse/api"

// RollbackRequest restores keys to their values at a revision.
type RollbackRequest struct {
	Span
	Revision         uint64 `json:"revision,omitempty" doc:"Key revision to restore the keys to."`
	StoreRevision    uint64 `json:"store_revision,omitempty" doc:"Store revision to restore the keys to, instead of revision."`
	IfUnchangedSince uint64 `json:"if_unchanged_since,omitempty" doc:"Fail if one of the keys changed after this key revision, such as that of a dry run."`
	DryRun           bool   `json:"dry_run,omitempty" doc:"Return the number of keys that would change, and the first of them, without changing anything."`
}

// DiffRequest asks for the keys that differ between two revisions.
type DiffRequest struct {
	Span
	From  uint64 `json:"from" required:"true" minimum:"1" doc:"Older revision to compare."`
	To    uint64 `json:"to,omitempty" doc:"Newer revision to compare. Defaults to the latest."`
	Limit int    `json:"limit,omitempty" minimum:"0" doc:"Maximum number of keys to return."`
}

// Difference is a key that differs between two revisions. From or To is nil if the key did not exist then.
type Difference struct {
	Key  string `json:"key" doc:"Name of the key."`
	From *Key   `json:"from,omitempty" doc:"The key at the older revision. Absent if it did not exist."`
	To   *Key   `json:"to,omitempty" doc:"The key at the newer revision. Absent if it did not exist."`
}

// Differences is the response to a DiffRequest.
type Differences struct {
	Differences []Difference `json:"differences" doc:"Keys that differ, in byte order."`
	More        bool         `json:"more" doc:"Whether more differences exist. To continue, set start to just after the last key."`
	Revision    uint64       `json:"revision" doc:"Revision of the key-value store."`
}

// DifferencesOf converts resp to its JSON form.
func DifferencesOf(resp *api.Differences) *Differences {
	out := &Differences{More: resp.More, Revision: resp.Revision, Differences: make([]Difference, len(resp.Differences))}
	for i := range resp.Differences {
		d := &resp.Differences[i]
		out.Differences[i] = Difference{Key: string(d.Key), From: KeyOf(d.From), To: KeyOf(d.To)}
	}
	return out
}
