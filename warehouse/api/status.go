package api

// StatusRequest reads the [Status] of the key-value store.
type StatusRequest struct {
	Stale bool `json:"stale,omitempty" doc:"Allow a stale read from this node's local state."`
}

// Status holds the revisions and the size of the key-value store.
type Status struct {
	Header
	CompactRevision uint64 `json:"compact_revision" doc:"Compaction revision. Reads at older revisions are rejected. 0 if the store was never compacted."`
	Keys            uint64 `json:"keys" doc:"Number of keys in the store."`
	Bytes           uint64 `json:"bytes" doc:"Total size of the keys and their current values, in bytes."`
}
