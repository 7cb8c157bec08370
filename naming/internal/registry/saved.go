package registry

// Nobody registers an instance again that lives without heartbeats, such as those of Consul's
// clients. When all nodes restart, such instances come from the nodes' disks, with the results of
// their checks. So do their ends: one node may have stood still when an instance ended.

// isSaved tells whether an entry that is put goes to the disk. was is that the one before
// it did.
func (r *Registry) isSaved(s *set, e *entry, was bool) bool {
	switch {
	case e.dead:
		return was
	case e.kind == instance:
		return r.parts.list[e.part].times.Remove == 0
	}
	// Results go with their instance. One that is not here is in the replicated state.
	owner := s.findEntry(e.id(), instance)
	return owner == nil || owner.saved
}

// saveResultsLike has results that came before their instance go where it goes.
func (s *set) saveResultsLike(owner *entry) {
	if e := s.findEntry(owner.id(), results); e != nil {
		e.saved = owner.saved
	}
}

// ToSave moves when CopySaved would give something else.
func (r *Registry) ToSave() uint64 { return r.toSave.Load() }

// CopySaved is Copy for what goes to the disk. Merge takes it back.
func (r *Registry) CopySaved(c *Cursor, limit int) []byte {
	return r.copy(c, limit, func(_ *set, e *entry) bool { return e.saved })
}
