package api

// Quota limits the keys with a prefix. A limit of 0 means unlimited.
type Quota struct {
	Prefix     string    `json:"prefix" maxBytes:"8192" doc:"Key prefix that the quota applies to. Empty means all keys."`
	MaxBytes   uint64    `json:"max_bytes,omitempty" doc:"Maximum total size of the keys and their current values, in bytes."`
	MaxKeys    uint64    `json:"max_keys,omitempty" doc:"Maximum number of keys."`
	MaxWatches uint64    `json:"max_watches,omitempty" doc:"Maximum open watches per node."`
	WriteRate  uint64    `json:"write_rate,omitempty" doc:"Maximum puts per second."`
	New        bool      `json:"new,omitempty" in:"query" writeOnly:"true" doc:"Fail if the prefix already has a quota."`
	IfLimits   *[]uint64 `json:"if_limits,omitempty" maxCount:"4" writeOnly:"true" doc:"Apply only if the quota has these max_bytes, max_keys, max_watches and write_rate, with 0 for no limit."`
}

// QuotaUse is a quota with its current usage.
type QuotaUse struct {
	Quota
	Bytes   uint64 `json:"bytes" doc:"Size of the keys and their current values, in bytes."`
	Keys    uint64 `json:"keys" doc:"Number of keys with the prefix."`
	Watches uint64 `json:"watches" doc:"Number of watches open on this node."`

	HistoryBytes uint64 `json:"history_bytes" doc:"Size of the history that the keys have written since the quota was set, in bytes. It counts towards the store's size limit, not towards max_bytes, and compaction frees it."`
}

// QuotaList holds all quotas, sorted by prefix.
type QuotaList struct {
	Quotas []QuotaUse `json:"quotas" doc:"Quotas, sorted by prefix."`
}

// SpaceLimit is the size limit of the whole key-value store.
type SpaceLimit struct {
	LimitBytes uint64 `json:"limit_bytes" doc:"Size limit of the store in bytes: at least 65536, or 0 for the default."`
}

// Space reports the storage usage of the key-value store.
type Space struct {
	Limit  int64    `json:"limit_bytes" doc:"Size limit of the store, in bytes."`
	Used   int64    `json:"used_bytes" doc:"Size of keys, values and history, in bytes."`
	Alarms []string `json:"alarms" doc:"Active space alerts: space_80, space_95 or no_space."`
	File   int64    `json:"file_bytes" doc:"Size of this node's state file, in bytes."`
	InUse  int64    `json:"file_in_use_bytes" doc:"Bytes of the state file in use. The rest is reused, or reclaimed by defragmentation."`
}
