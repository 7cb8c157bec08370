package client

import (
	"sync"
	"time"
)

// logLimit allows one warning a minute for each subject. The zero value is ready for use.
type logLimit struct {
	mu     sync.Mutex
	logged map[string]time.Time
}

func (l *logLimit) due(subject string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.logged[subject]) < time.Minute {
		return false
	}

	const maxSubjects = 1024
	if l.logged == nil || len(l.logged) >= maxSubjects {
		l.logged = map[string]time.Time{}
	}
	l.logged[subject] = time.Now()
	return true
}

// newUnroutedLog returns the default of Config.OnUnrouted.
func (c *Config) newUnroutedLog() func(topic, key string) {
	var limit logLimit
	return func(topic, key string) {
		if limit.due(topic) {
			c.faultLogger().Warn("a published message reached no queue; check the bindings of its topic", "topic", topic, "key", key)
		}
	}
}

// reportUnrouted calls Config.OnUnrouted for each message that reached no queue. A commit passes no messages.
func (c *Client) reportUnrouted(topic string, messages []NewMessage, p *Published) {
	for i := range int(p.Unrouted) {
		key := ""
		if i < len(p.UnroutedAt) && p.UnroutedAt[i] < len(messages) {
			key = messages[p.UnroutedAt[i]].Key
		}
		c.cfg.OnUnrouted(topic, key)
	}
}

// reportDenial calls Config.OnDenied if err is a denial. The caller holds no lock.
func (c *Client) reportDenial(err error) {
	switch {
	case !IsDenied(err):
	case c.cfg.OnDenied != nil:
		c.cfg.OnDenied(err)
	case c.denialLog.due(err.Error()):
		c.cfg.faultLogger().Warn("the server denies background work; check the credentials and their permissions", "error", err)
	}
}
