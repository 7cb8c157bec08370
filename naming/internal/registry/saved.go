package registry

// An instance without heartbeats, such as one from a Consul client, is never registered again. It is
// saved to disk with its check results, so that it survives a restart of all nodes. Its tombstone is
// saved too, because a node that was down during the removal would otherwise restore it.

// shouldSave reports whether e must be written to disk. wasSaved is the flag of the entry that e replaces.
func (r *Registry) shouldSave(s *set, e *entry, wasSaved bool) bool {
	switch {
	case e.dead:
		return wasSaved
	case e.kind == kindInstance:
		return r.heads.list[e.head].timeouts.Remove == 0
	}
	// Results are saved if their instance is. An instance that is not in the registry is a persistent one
	// in the replicated state.
	owner := s.findEntry(e.id(), kindInstance)
	return owner == nil || owner.saved
}

// syncResultsSaved copies an instance's saved flag to its check results, which may have arrived first.
func (s *set) syncResultsSaved(owner *entry) {
	if e := s.findEntry(owner.id(), kindResults); e != nil {
		e.saved = owner.saved
	}
}

// needsClient reports whether only a client can restore a live entry after a restart of all nodes.
func needsClient(s *set, e *entry) bool {
	return e.kind == kindInstance && !e.saved && s.name.lower != "nekoq" // the nodes register themselves
}

// UnsavedSum identifies the set of instances that only their clients can restore. It is 0 for none.
func (r *Registry) UnsavedSum() uint64 { return r.unsavedSum.Load() }

// SavedChanges returns a counter that increases when the saved entries need to be written again.
func (r *Registry) SavedChanges() uint64 { return r.savedChanges.Load() }

// CopySaved is Copy for the entries that are written to disk. Merge restores them.
func (r *Registry) CopySaved(c *Cursor, limit int) []byte {
	return r.copyWhere(c, limit, func(_ *set, e *entry) bool { return e.saved })
}
