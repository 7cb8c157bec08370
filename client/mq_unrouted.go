package client

import (
	"sync"
	"time"
)

const (
	unroutedLogInterval = time.Minute // between the warnings for one topic
	maxUnroutedTopics   = 1024        // topics whose last warning is remembered
)

// newUnroutedLog returns the default of Config.OnUnrouted.
func (c *Config) newUnroutedLog() func(topic, key string) {
	var mu sync.Mutex
	logged := map[string]time.Time{}

	return func(topic, key string) {
		mu.Lock()
		due := time.Since(logged[topic]) >= unroutedLogInterval
		if due {
			if len(logged) >= maxUnroutedTopics {
				clear(logged)
			}
			logged[topic] = time.Now()
		}
		mu.Unlock()

		if due {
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
