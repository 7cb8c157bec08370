package mq

import (
	"time"

	"nekoq/services/errs"
)

// maxSettingBytes has room for a body of 16 MiB, which is RabbitMQ's limit, and its headers.
const maxSettingBytes = 17 << 20

// LargeMessageBytes is the size above which messages need longer timeouts and larger frames.
const LargeMessageBytes = 8 << 20

// Config holds the settings of the [mq] section.
type Config struct {
	MaxMessageBytes int64         `koanf:"max_message_bytes" doc:"Maximum size of a message including its headers, in bytes, up to 17 MiB. A value above 8 MiB raises the defaults of mq.max_publish_bytes and native.max_frame_bytes."`
	MaxPublishBytes int64         `koanf:"max_publish_bytes" doc:"Maximum total size of the messages in one publish request, in bytes."`
	PublishRate     int64         `koanf:"publish_rate" live:"true" doc:"Maximum messages per second that this node stores, so that a flood of messages cannot slow down key writes. Excess publishes wait up to half a second and are then rejected with too_many_requests; AMQP publishes keep waiting. A user below a sixteenth of it is still served. 0 means no limit."`
	PublishBytes    int64         `koanf:"publish_bytes_rate" live:"true" doc:"Maximum message bytes per second that this node stores. Excess publishes wait up to half a second and are then rejected with too_many_requests; AMQP publishes keep waiting. A user below a sixteenth of it is still served. 0 means no limit."`
	MaxWait         time.Duration `koanf:"max_wait" doc:"Maximum time that a request may wait for messages."`
	Tick            time.Duration `koanf:"tick" doc:"Interval at which the leader checks for new delays and TTLs. A delay or TTL shorter than this may be handled late by the difference."`
	MetricsSeries   int           `koanf:"metrics_series" doc:"Maximum consumer groups, and maximum topics, that have their own series in /metrics, in name order. The rest are summed under the name (others)."`
	DefinitionsFile string        `koanf:"definitions_file" doc:"A definitions.json of RabbitMQ that the node imports at start, if its content is new."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		MaxMessageBytes: 1 << 20,
		MaxPublishBytes: 8 << 20,
		MaxWait:         10 * time.Minute,
		Tick:            100 * time.Millisecond,
		MetricsSeries:   500,
	}
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Want(c.MaxMessageBytes >= 1<<10 && c.MaxMessageBytes <= maxSettingBytes, "max_message_bytes", c.MaxMessageBytes, "1 KiB to 17 MiB")
	problems.Want(c.MaxPublishBytes >= c.MaxMessageBytes && c.MaxPublishBytes <= maxSettingBytes,
		"max_publish_bytes", c.MaxPublishBytes, "max_message_bytes to 17 MiB")

	problems.Want(c.PublishRate >= 0 && c.PublishRate <= 10_000_000,
		"publish_rate", c.PublishRate, "0 (no limit) to 10000000 messages per second")
	problems.Want(c.PublishBytes == 0 || (c.PublishBytes >= 64<<10 && c.PublishBytes <= 16<<30),
		"publish_bytes_rate", c.PublishBytes, "0 (no limit), or 64 KiB to 16 GiB per second")

	problems.Want(c.MaxWait >= 30*time.Second, "max_wait", c.MaxWait, "30s or more") // clients request waits of this length
	problems.Number("metrics_series", int64(c.MetricsSeries), 0, 100_000, "")
	problems.Want(c.Tick >= 10*time.Millisecond && c.Tick <= time.Minute, "tick", c.Tick, "10ms to 1m")
	return problems
}
