package mq

import (
	"time"

	"nekoq/services/errs"
)

// Config is the section [mq].
type Config struct {
	MaxMessageBytes int64         `koanf:"max_message_bytes" doc:"Largest message with its headers."`
	MaxPublishBytes int64         `koanf:"max_publish_bytes" doc:"Largest publish of many messages."`
	PublishRate     int64         `koanf:"publish_rate" live:"true" doc:"Messages that this node stores in a second, so that a flood of them does not slow keys down. What comes above it waits for half a second, and is then refused with too_many_requests. 0 is without end."`
	PublishBytes    int64         `koanf:"publish_bytes_rate" live:"true" doc:"The same for the bytes of messages."`
	MaxWait         time.Duration `koanf:"max_wait" doc:"Longest time that a request may wait for messages."`
	Tick            time.Duration `koanf:"tick" doc:"How often the leader looks for delayed and expired messages. They come late by that much."`
	MetricsSeries   int           `koanf:"metrics_series" doc:"Groups of queues, and topics, that /metrics tells one by one, the first by name. The figures of the others are added up under the name (others)."`
}

// DefaultConfig gives the values that are used where nothing is set.
func DefaultConfig() Config {
	return Config{MaxMessageBytes: 1 << 20, MaxPublishBytes: 8 << 20, MaxWait: 10 * time.Minute, Tick: 100 * time.Millisecond, MetricsSeries: 500}
}

// Validate gives every mistake, each with the path of the field relative to the section.
func (c Config) Validate() (bad []error) {
	if c.MaxMessageBytes < 1<<10 || c.MaxMessageBytes > 8<<20 {
		bad = append(bad, errs.Invalid("max_message_bytes", c.MaxMessageBytes, "1 KiB to 8 MiB"))
	}
	if c.MaxPublishBytes < c.MaxMessageBytes || c.MaxPublishBytes > 12<<20 {
		bad = append(bad, errs.Invalid("max_publish_bytes", c.MaxPublishBytes, "max_message_bytes to 12 MiB"))
	}

	if c.PublishRate < 0 || c.PublishRate > 10_000_000 {
		bad = append(bad, errs.Invalid("publish_rate", c.PublishRate, "0 (without end) to 10000000 messages a second"))
	}
	if c.PublishBytes < 0 || c.PublishBytes > 0 && c.PublishBytes < 64<<10 || c.PublishBytes > 16<<30 {
		bad = append(bad, errs.Invalid("publish_bytes_rate", c.PublishBytes, "0 (without end), or 64 KiB to 16 GiB a second"))
	}

	if c.MaxWait < 30*time.Second { // as long as clients wait
		bad = append(bad, errs.Invalid("max_wait", c.MaxWait, "30s or more"))
	}
	if c.MetricsSeries < 0 || c.MetricsSeries > 100_000 {
		bad = append(bad, errs.Invalid("metrics_series", c.MetricsSeries, "0 to 100000"))
	}
	if c.Tick < 10*time.Millisecond || c.Tick > time.Minute {
		bad = append(bad, errs.Invalid("tick", c.Tick, "10ms to 1m"))
	}
	return bad
}
