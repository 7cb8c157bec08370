// Package settings declares the settings of package broker. It stands apart so that a program that only
// reads settings does not link nats-server.
package settings

import (
	"net"
	"net/url"
	"time"

	"nekoq/mq/mqtt"
	"nekoq/services/errs"
)

// Config is the section [mq.nats].
type Config struct {
	Listen         string        `koanf:"listen" doc:"Address (host:port) of the NATS listener. Empty disables it, along with MQTT, WebSocket, request-reply and at_most_once topics."`
	MaxConnections int           `koanf:"max_connections" doc:"Maximum concurrent NATS connections, including those over WebSocket. At the limit, users with few connections are still admitted."`
	StreamBytes    int64         `koanf:"stream_bytes" doc:"Maximum disk space for JetStream streams that clients create, in bytes. Queues do not count towards it."`
	MemoryBytes    int64         `koanf:"memory_bytes" doc:"Maximum memory for in-memory JetStream streams that clients create, in bytes."`
	SyncInterval   time.Duration `koanf:"sync_interval" doc:"How often JetStream streams and event logs are synced to disk. 0 syncs each message before it is acknowledged. Anything else is faster, but a power failure can lose the acknowledged messages of that period."`
	DrainTimeout   time.Duration `koanf:"drain_timeout" doc:"Maximum time that shutdown waits to store the messages of NATS clients before it disconnects them."`
	URL            string        `koanf:"url" secret:"true" doc:"External NATS cluster that stores the event logs instead of the embedded server: comma-separated URLs such as nats://host:4222 or nats://user:password@host:4222."`
	Credentials    string        `koanf:"credentials" doc:"Credentials file (.creds) for the external NATS cluster."`
	Routes         Routes        `koanf:"routes" doc:"Routes between the NATS listeners of a cluster's nodes. Used only in cluster mode."`
}

// Routes is the section [mq.nats.routes].
type Routes struct {
	Listen string `koanf:"listen" doc:"Address (host:port) for NATS routes from the other nodes. They connect to the host in cluster.advertise."`
}

// Port is the section [mq.mqtt].
type Port mqtt.Config

// Validate returns an error for each invalid setting.
func (p Port) Validate() []error { return mqtt.Config(p).Validate() }

// WebSocket is the section [mq.websocket].
type WebSocket struct {
	Listen  string   `koanf:"listen" doc:"Address (host:port) of the WebSocket listener, for NATS and MQTT. Empty disables it. Requires mq.nats.listen."`
	Origins []string `koanf:"origins" doc:"Allowed browser origins, such as https://shop.example.com. If empty, the origin must match the host and port of the connection, as it does behind a shared proxy."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		Listen: "127.0.0.1:4222", MaxConnections: 10_000, StreamBytes: 10 << 30, MemoryBytes: 64 << 20, DrainTimeout: 5 * time.Second,
		Routes: Routes{Listen: "127.0.0.1:9312"},
	}
}

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	problems.Want(c.Listen == "" || isAddress(c.Listen), "listen", c.Listen,
		"host:port, such as 127.0.0.1:4222, or empty to disable the listener")
	problems.Want(isAddress(c.Routes.Listen), "routes.listen", c.Routes.Listen, "host:port, such as 127.0.0.1:9312")
	problems.Want(c.URL == "" || isURLList(c.URL), "url", WithoutPasswords(c.URL),
		"comma-separated URLs such as nats://10.0.0.7:4222, or empty for the embedded server")
	problems.Want(c.Credentials == "" || c.URL != "", "credentials", c.Credentials, "empty, unless url names an external cluster")
	problems.Number("max_connections", int64(c.MaxConnections), 10, 1_000_000, "")
	problems.Number("stream_bytes", c.StreamBytes, 1<<20, 1<<50, "")
	problems.Number("memory_bytes", c.MemoryBytes, 1<<20, 1<<40, "")
	problems.Want(c.SyncInterval == 0 || (c.SyncInterval >= 10*time.Millisecond && c.SyncInterval <= time.Hour),
		"sync_interval", c.SyncInterval, "0, or 10ms to 1h")
	problems.Time("drain_timeout", c.DrainTimeout, 0, time.Minute)
	return problems
}

// Validate returns an error for each invalid setting.
func (w WebSocket) Validate() []error {
	problems := errs.Limits(Port{Listen: w.Listen}.Validate())
	for _, origin := range w.Origins {
		u, err := url.ParseRequestURI(origin)
		problems.Want(err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https"), "origins", origin,
			"http:// or https:// and a host, such as https://shop.example.com")
	}
	return problems
}

func isAddress(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	return err == nil && port != ""
}
