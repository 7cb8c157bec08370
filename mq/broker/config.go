package broker

import (
	"net"
	"net/url"
	"time"

	"nekoq/services/errs"
)

// Config is the section [mq.nats].
type Config struct {
	Listen         string        `koanf:"listen" doc:"Address (host:port) of the NATS door. Empty is off, and with it MQTT, WebSocket, request-reply and topics of the level at_most_once."`
	MaxConnections int           `koanf:"max_connections" doc:"Connections open at once, MQTT and WebSocket included. They are fewer where that would be more than half of the file descriptors that all doors may use."`
	StreamBytes    int64         `koanf:"stream_bytes" doc:"Disk space for JetStream streams that clients make themselves. Queues are not stored there."`
	MemoryBytes    int64         `koanf:"memory_bytes" doc:"The same for streams that are kept in memory."`
	DrainTimeout   time.Duration `koanf:"drain_timeout" doc:"How long a stop waits for requests that run."`
	URL            string        `koanf:"url" secret:"true" doc:"An outside NATS cluster that keeps the event logs, in place of the server inside: nats://host:4222, more of them with commas between, with user:password@ before the host if it wants that."`
	Credentials    string        `koanf:"credentials" doc:"File with the credentials (.creds) that the outside cluster wants."`
	Routes         Routes        `koanf:"routes" doc:"How the NATS doors of a cluster's nodes reach each other. Used in cluster mode only."`
}

// Routes is the section [mq.nats.routes].
type Routes struct {
	Listen string `koanf:"listen" doc:"Address (host:port) for the other nodes' NATS doors. They connect to the host of cluster.advertise."`
}

// Port is the section of a further protocol.
type Port struct {
	Listen string `koanf:"listen" doc:"Address (host:port) to listen on. Empty is off. Needs mq.nats.listen."`
}

// WebSocket is the section [mq.websocket].
type WebSocket struct {
	Listen  string   `koanf:"listen" doc:"Address (host:port) to listen on. Empty is off. Needs mq.nats.listen."`
	Origins []string `koanf:"origins" doc:"Web pages that may connect, such as https://shop.example.com. Without any, a page must have the host and port that it connects to, as behind one proxy."`
}

// DefaultConfig gives the values that are used where nothing is set.
func DefaultConfig() Config {
	return Config{
		Listen: "127.0.0.1:4222", MaxConnections: 10_000, StreamBytes: 10 << 30, MemoryBytes: 64 << 20, DrainTimeout: 5 * time.Second,
		Routes: Routes{Listen: "127.0.0.1:9312"},
	}
}

// Validate gives every mistake, each with the path of the field relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Want(c.Listen == "" || isAddress(c.Listen), "listen", c.Listen, "host:port, such as 127.0.0.1:4222, or empty for off")
	bad.Want(isAddress(c.Routes.Listen), "routes.listen", c.Routes.Listen, "host:port, such as 127.0.0.1:9312")
	bad.Want(c.URL == "" || isURLs(c.URL), "url", withoutPasswords(c.URL), "addresses such as nats://10.0.0.7:4222, with commas between, or empty for the server inside")
	bad.Want(c.Credentials == "" || c.URL != "", "credentials", c.Credentials, "empty, unless url names an outside cluster")
	bad.Number("max_connections", int64(c.MaxConnections), 10, 1_000_000, "")
	bad.Number("stream_bytes", c.StreamBytes, 1<<20, 1<<50, "")
	bad.Number("memory_bytes", c.MemoryBytes, 1<<20, 1<<40, "")
	bad.Time("drain_timeout", c.DrainTimeout, 0, time.Minute)
	return bad
}

// Validate gives every mistake.
func (p Port) Validate() []error {
	var bad errs.Limits
	bad.Want(p.Listen == "" || isAddress(p.Listen), "listen", p.Listen, "host:port, or empty for off")
	return bad
}

// Validate gives every mistake.
func (w WebSocket) Validate() []error {
	bad := errs.Limits(Port{w.Listen}.Validate())
	for _, origin := range w.Origins {
		u, err := url.ParseRequestURI(origin)
		bad.Want(err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https"), "origins", origin, "http:// or https:// and a host, such as https://shop.example.com")
	}
	return bad
}

func isAddress(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	return err == nil && port != ""
}
