package credentials

import "sync"

// maxFormerHashes limits the users whose former hash a node keeps.
const maxFormerHashes = 10_000

// FormerHashes keeps, in memory only, the hash that each user had before it was deleted or its password was
// changed. The zero value is ready for concurrent use.
type FormerHashes struct {
	mu     sync.Mutex
	byUser map[string][]byte
}

// Put records a user's former hash.
func (f *FormerHashes) Put(user string, hash []byte) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.byUser == nil {
		f.byUser = map[string][]byte{}
	}
	dropAnyAt(maxFormerHashes, f.byUser)
	f.byUser[user] = hash
}

// Get returns a user's former hash, or nil.
func (f *FormerHashes) Get(user string) []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.byUser[user]
}

// dropAnyAt deletes an arbitrary entry of a map that has reached its limit.
func dropAnyAt[K comparable, V any](limit int, m map[K]V) {
	for key := range m {
		if len(m) < limit {
			return
		}
		delete(m, key)
	}
}
