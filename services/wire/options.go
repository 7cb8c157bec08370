package wire

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net"
	"time"

	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/internal/link"
	"nekoq/services/limits"
	"nekoq/services/memory"
)

// Limits holds the limits and timeouts of connections. Zero values select the defaults.
type Limits struct {
	MaxFrameBytes int64         `koanf:"max_frame_bytes" doc:"Maximum frame size in bytes, which limits one request, response or stream message."`
	MaxRequests   int           `koanf:"max_requests" doc:"Maximum number of concurrent requests and streams on one connection."`
	MaxStreams    int           `koanf:"max_streams" doc:"Maximum number of open streams (watches) on one connection."`
	MaxConns      int           `koanf:"max_connections" doc:"Maximum number of open connections. At the limit, users with few connections are still admitted."`
	WindowBytes   int64         `koanf:"stream_window_bytes" doc:"Flow-control window of a stream: the bytes of messages that may be sent ahead of the reader."`
	WriteTimeout  time.Duration `koanf:"write_timeout" doc:"How long a peer may read nothing before it is disconnected."`
	Handshake     time.Duration `koanf:"handshake_timeout" doc:"Timeout for the handshake of a new connection."`
	PingInterval  time.Duration `koanf:"ping_interval" doc:"Idle time after which the peer is pinged."`
	PingTimeout   time.Duration `koanf:"ping_timeout" doc:"How long to wait for a ping response before closing the connection."`
}

// LargeFrameBytes is a frame size with room for the largest message of a queue, also in base64.
const LargeFrameBytes = 32 << 20

// DefaultLimits returns the default limits.
func DefaultLimits() Limits {
	return Limits{
		MaxFrameBytes: 16 << 20, MaxRequests: 16384, MaxStreams: 8192, MaxConns: 16384,
		WindowBytes: 256 << 10, WriteTimeout: 10 * time.Second, Handshake: 5 * time.Second,
		PingInterval: 5 * time.Second, PingTimeout: 5 * time.Second,
	}
}

func (l Limits) withDefaults() Limits {
	d := DefaultLimits()
	l.MaxFrameBytes = cmp.Or(l.MaxFrameBytes, d.MaxFrameBytes)
	l.MaxRequests = cmp.Or(l.MaxRequests, d.MaxRequests)
	l.MaxStreams = cmp.Or(l.MaxStreams, d.MaxStreams)
	l.MaxConns = cmp.Or(l.MaxConns, d.MaxConns)
	l.WindowBytes = cmp.Or(l.WindowBytes, d.WindowBytes)
	l.WriteTimeout = cmp.Or(l.WriteTimeout, d.WriteTimeout)
	l.Handshake = cmp.Or(l.Handshake, d.Handshake)
	l.PingInterval = cmp.Or(l.PingInterval, d.PingInterval)
	l.PingTimeout = cmp.Or(l.PingTimeout, d.PingTimeout)
	return l
}

// Validate returns an error for each invalid field.
func (l Limits) Validate() []error {
	var bad errs.Limits
	bad.Number("max_frame_bytes", l.MaxFrameBytes, 64<<10, 256<<20, "bytes")
	bad.Number("max_requests", int64(l.MaxRequests), 1, 1<<20, "requests")
	bad.Number("max_streams", int64(l.MaxStreams), 1, 1<<20, "streams")
	bad.Number("max_connections", int64(l.MaxConns), 1, 1<<20, "connections")
	bad.Number("stream_window_bytes", l.WindowBytes, 4<<10, 64<<20, "bytes")
	bad.Time("write_timeout", l.WriteTimeout, 100*time.Millisecond, 10*time.Minute)
	bad.Time("handshake_timeout", l.Handshake, 100*time.Millisecond, 10*time.Minute)
	bad.Time("ping_interval", l.PingInterval, 100*time.Millisecond, time.Hour)
	bad.Time("ping_timeout", l.PingTimeout, 100*time.Millisecond, time.Hour)
	return bad
}

// ServerInfo describes a server. It is sent to the client in the handshake.
type ServerInfo struct {
	NodeID    string   `json:"node_id,omitempty"`
	ClusterID string   `json:"cluster_id,omitempty"`
	Version   string   `json:"version,omitempty"`
	Endpoints []string `json:"endpoints,omitempty"` // addresses of the cluster's client ports
	// Leader is the leader's node ID as known to this node, and LeaderEndpoint is the address of its
	// client port. Each is empty if unknown.
	Leader         string `json:"leader,omitempty"`
	LeaderEndpoint string `json:"leader_endpoint,omitempty"`
	// A read replica lists only read replicas in Endpoints, and the other nodes in Voters.
	ReadReplica bool     `json:"read_replica,omitempty"`
	Voters      []string `json:"voters,omitempty"`
}

// Info describes one request to the hooks of a server.
type Info struct {
	Method    Method
	Name      string // as registered
	Stream    bool
	Principal auth.Principal
	Request   []byte // valid until the hook returns
}

// Result describes a finished request to ServerOptions.After.
type Result struct {
	Name          string
	Stream        bool
	Code          errs.Code // empty on success
	Duration      time.Duration
	RequestBytes  int
	ResponseBytes int  // for a stream, the total of all messages
	Waited        bool // the request waited on purpose, so Duration is not latency
}

// ServerOptions configures a Server. The zero value accepts all clients.
type ServerOptions struct {
	// Door is the listener's name in principals and logs. The default is "native".
	Door   string
	Limits Limits
	// Hello returns the ServerInfo for the handshake. It is called once per connection.
	Hello func() ServerInfo
	// Restrict, if set, clears the fields of Hello's result that the principal in ctx may not see.
	Restrict func(ctx context.Context, info *ServerInfo)
	// Authenticate returns the principal for a connection's token, which may be empty, or rejects the
	// connection. conn provides the TLS state. If Authenticate is nil, every client is "anonymous".
	Authenticate func(ctx context.Context, conn net.Conn, token []byte) (auth.Principal, error)
	// Admit, if set, accepts or rejects each authenticated connection, in place of Limits.MaxConns. agent is the
	// client's Options.Agent.
	Admit func(conn net.Conn, p *auth.Principal, agent string) (Admission, error)
	// Divert, if set, may take over a connection that speaks another protocol, and reports whether it did.
	// head holds the bytes that were read from conn.
	Divert func(conn net.Conn, head []byte) bool
	// Room is this listener's share of the memory for buffered requests and unsent responses. Nil means no limit.
	Room *link.Share
	// KeepStalled keeps the connection of a client that has stopped sending or reading, even if others need its memory.
	KeepStalled bool
	// Requests is the memory for decoded requests and for responses; nil has no limit.
	Requests *memory.Budget
	// Rates limits each client's request rate. The server pauses reading from a client that exceeds its
	// rate. Nil means no limit.
	Rates *limits.Limiter
	// Before runs before each handler, on the handler's goroutine. An error rejects the request.
	Before func(ctx context.Context, in Info) error
	// After runs once a request has completed.
	After  func(Result)
	Logger *slog.Logger
	// Behind is the status that clients see as Conn.Behind. Call Server.AnnounceStatus when it changes. It may be nil.
	Behind func() bool
}

// Admission is the result of ServerOptions.Admit.
type Admission struct {
	Release      func() // called when the connection has ended; may be nil
	IgnoresRates bool   // ServerOptions.Rates does not apply
}

// Options configures a Conn.
type Options struct {
	// Token is passed to the server's Authenticate.
	Token []byte
	// Agent identifies the client program to the server.
	Agent string
	// Limits.MaxFrameBytes limits the frames that the client sends and accepts, and WindowBytes is the
	// initial credit of each stream. MaxRequests, MaxStreams and MaxConns apply only to servers.
	Limits Limits
	// OnGoaway is called when the server starts to drain the connection. It must not block.
	OnGoaway func()
	// OnBehind is called when Conn.Behind becomes true after the handshake. It must not block.
	OnBehind func()
}

// clientHello and serverHello are exchanged as JSON in the handshake. Unknown fields are ignored, so
// fields can be added.
type clientHello struct {
	Token    []byte `json:"token,omitempty"`
	Agent    string `json:"agent,omitempty"`
	MaxFrame int    `json:"max_frame"`
	Window   int64  `json:"window"`
	// Messages is the client's messagesVersion, or 0 if the client predates this field.
	Messages int `json:"messages,omitempty"`
	// Status asks for status frames.
	Status bool `json:"status,omitempty"`
}

// messagesVersion is the version of the methods' payload formats. Raise it when an object gets a field that an
// older client would erase by reading the object and writing it back.
const messagesVersion = 3

// The oldest client that may update objects; see RequireSupportedClient.
const (
	oldestSupportedMessages = 3
	oldestSupportedRelease  = "0.7.0"
)

type serverHello struct {
	MaxFrame    int        `json:"max_frame"`
	MaxRequests int        `json:"max_requests"`
	MaxStreams  int        `json:"max_streams"`
	Info        ServerInfo `json:"info"`
	Behind      bool       `json:"behind,omitempty"`
}

func appendHello(b []byte, v any) ([]byte, error) {
	body, err := json.Marshal(v)
	if err != nil {
		return nil, err
	}
	if len(body) > maxHelloBytes-minLength {
		return nil, tooLarge("hello", len(body), maxHelloBytes)
	}
	return appendFrame(b, frameHello, 0, body), nil
}

func parseHello(body []byte, v any) error {
	if err := json.Unmarshal(body, v); err != nil {
		return violation("the handshake is malformed: %s", err)
	}
	return nil
}
