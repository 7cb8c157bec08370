package access

import (
	"crypto/sha256"
	"sync"
	"time"
)

// basicAuthCache caches successful password checks for basicAuthTTL. Applications send their password
// with each request, and a check costs 75 ms.
type basicAuthCache struct {
	mu      sync.Mutex
	entries map[basicAuthKey]time.Time // when each expires
}

const (
	basicAuthTTL        = time.Minute
	maxBasicAuthEntries = 10_000
)

// basicAuthKey identifies a password check. It covers the stored hash, so a password change invalidates the entry.
type basicAuthKey [sha256.Size]byte

func newBasicAuthKey(user string, hash []byte, password string) basicAuthKey {
	return sha256.Sum256([]byte(user + "\x00" + string(hash) + "\x00" + password))
}

func (c *basicAuthCache) has(key basicAuthKey, now time.Time) bool {
	c.mu.Lock()
	expires, cached := c.entries[key]
	c.mu.Unlock()
	return cached && now.Before(expires)
}

// add records a successful check. It empties a full cache first.
func (c *basicAuthCache) add(key basicAuthKey, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || len(c.entries) >= maxBasicAuthEntries {
		c.entries = map[basicAuthKey]time.Time{}
	}
	c.entries[key] = now.Add(basicAuthTTL)
}
