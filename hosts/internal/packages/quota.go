package packages

import (
	"nekoq/services/disk"
	"nekoq/services/errs"
)

// Unfinished uploads count by the bytes that they hold. One user gets half of a node's limits. When
// the node reaches a limit or its disk is full, the user who holds the most gives way to the others.

const (
	// maxUploads bounds the unfinished uploads of a node.
	maxUploads = 256
	// copyOwner stands for copies from other nodes. No user has this name.
	copyOwner = "\x00copy"
)

func byCount(u *upload) int64 { return min(u.held, 1) }
func byBytes(u *upload) int64 { return u.held }

// usage sums up the uploads for each owner, and for all. The caller holds mu.
func (all *uploads) usage(weight func(*upload) int64) (byOwner map[string]int64, total int64) {
	byOwner = map[string]int64{}
	for _, u := range all.byName {
		byOwner[u.owner] += weight(u)
		total += weight(u)
	}
	return byOwner, total
}

// grow admits more bytes for an acquired upload. They count until release has measured the file.
func (all *uploads) grow(u *upload, owner string, bytes, maxBytes int64) error {
	all.mu.Lock()
	defer all.mu.Unlock()
	u.owner, u.held = owner, u.file.size+bytes

	counts, _ := all.usage(byCount)
	sizes, _ := all.usage(byBytes)
	if count, size := counts[owner], sizes[owner]; count > maxUploads/2 || (count > 1 && size > maxBytes/2) {
		return errs.New(errs.QuotaExceeded,
			"user %q would have %d unfinished uploads with %d bytes on this node, and the limits are %d and %d (half of hosts.max_package_total_bytes); abandoned ones are removed after hosts.package_grace",
			owner, count, size, maxUploads/2, maxBytes/2)
	}

	for {
		_, count := all.usage(byCount)
		_, size := all.usage(byBytes)
		switch {
		case count <= maxUploads && size <= maxBytes:
			return nil
		case count > maxUploads && all.evict(owner, byCount), size > maxBytes && all.evict(owner, byBytes):
		default:
			return errs.New(errs.QuotaExceeded,
				"this node would have %d unfinished uploads with %d bytes, and the limits are %d and hosts.max_package_total_bytes = %d; abandoned ones are removed after hosts.package_grace",
				count, size, maxUploads, maxBytes)
		}
	}
}

// evict removes the stalest upload of the user who holds the most, if that is more than owner holds.
// The caller holds mu.
func (all *uploads) evict(owner string, weight func(*upload) int64) bool {
	held, _ := all.usage(weight)

	var victim *upload
	var victimName string
	for name, u := range all.byName {
		if u.users > 0 || held[u.owner] <= held[owner] {
			continue
		}
		if victim == nil || held[u.owner] > held[victim.owner] || (u.owner == victim.owner && u.touched.Before(victim.touched)) {
			victim, victimName = u, name
		}
	}
	if victim == nil {
		return false
	}

	victim.file.discard()
	delete(all.byName, victimName)
	return true
}

// checkRoom fails if bytes would not fit on the disk even in place of the uploads of other users.
func (s *Service) checkRoom(owner string, bytes int64) error {
	s.uploads.mu.Lock()
	held, total := s.uploads.usage(byBytes)
	s.uploads.mu.Unlock()

	if s.opts.Room(bytes-(total-held[owner])) == nil {
		return nil
	}
	return s.opts.Room(bytes) // for an error that names the real size
}

// write appends to a file within the disk account. After an error the file is gone.
func (s *Service) write(owner string, file *partial, data []byte) error {
	for {
		release, err := s.Disk.Claim("packages", disk.Durable, int64(len(data)))
		if err == nil {
			_, err = file.Write(data)
			release()
			return s.store.fileError(err)
		}

		s.uploads.mu.Lock()
		evicted := s.uploads.evict(owner, byBytes)
		s.uploads.mu.Unlock()
		if !evicted {
			file.discard()
			return err
		}
	}
}
