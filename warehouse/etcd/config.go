package etcd

import (
	"net"
	"time"

	"golang.org/x/crypto/bcrypt"

	"nekoq/services/errs"
)

// Config is the section [warehouse.etcd].
type Config struct {
	Listen                string        `koanf:"listen" doc:"Address (host:port) of the etcd v3 listener. Empty disables it."`
	MaxRequestBytes       int64         `koanf:"max_request_bytes" doc:"Maximum size of a write request, in bytes."`
	MaxTxnOps             int           `koanf:"max_txn_ops" doc:"Maximum operations per transaction, including nested ones. warehouse.max_txn_ops also applies."`
	MaxConcurrentStreams  int64         `koanf:"max_concurrent_streams" doc:"Maximum concurrent requests and streams per connection."`
	KeepaliveMinTime      time.Duration `koanf:"keepalive_min_time" doc:"Minimum interval between a client's keepalive pings. A client that pings more often is disconnected."`
	KeepaliveInterval     time.Duration `koanf:"keepalive_interval" doc:"Idle time after which the server pings a client."`
	KeepaliveTimeout      time.Duration `koanf:"keepalive_timeout" doc:"Time to wait for a ping response before closing the connection."`
	RequestTimeout        time.Duration `koanf:"request_timeout" doc:"Timeout of key and lease requests that have no client deadline. They then fail with \"etcdserver: request timed out\"."`
	WatchProgressInterval time.Duration `koanf:"watch_progress_interval" doc:"Interval of progress notifications for idle watches that request them."`
	AuthTokenTTL          time.Duration `koanf:"auth_token_ttl" doc:"Time after its last use at which an etcd authentication token expires."`
	BcryptCost            int           `koanf:"bcrypt_cost" doc:"bcrypt cost of passwords set through the etcd API. 0 selects the default. Other passwords use argon2id."`
	OpenMemberList        bool          `koanf:"open_member_list" doc:"Allow unauthenticated clients to list the cluster members while authentication is enabled. Patroni (such as Debian's 3.0.2) lists them before it authenticates."`
	GRPCGo                bool          `koanf:"grpc_go" doc:"Serve gRPC with the grpc-go server instead of NekoQ's, as a fallback. It uses more CPU, and doors.memory_bytes does not limit its requests."`
	DrainTimeout          time.Duration `koanf:"drain_timeout" doc:"Maximum time that shutdown waits for running etcd requests."`
}

// DefaultConfig returns the default settings. The limits are the same as etcd's.
func DefaultConfig() Config {
	return Config{
		Listen:                "127.0.0.1:2379",
		MaxRequestBytes:       1536 << 10,
		MaxTxnOps:             128,
		MaxConcurrentStreams:  1 << 20,
		KeepaliveMinTime:      5 * time.Second,
		KeepaliveInterval:     2 * time.Hour,
		KeepaliveTimeout:      20 * time.Second,
		RequestTimeout:        15 * time.Second,
		WatchProgressInterval: 10 * time.Minute,
		AuthTokenTTL:          time.Hour,
		BcryptCost:            bcrypt.DefaultCost,
		DrainTimeout:          5 * time.Second,
	}
}

// Validate returns an error for each invalid setting, with the setting's path relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	_, port, err := net.SplitHostPort(c.Listen)
	problems.Want(c.Listen == "" || (err == nil && port != ""), "listen", c.Listen,
		"host:port, such as 127.0.0.1:2379, or empty to disable the listener")
	problems.Number("max_request_bytes", c.MaxRequestBytes, 1<<10, 64<<20, "")
	problems.Number("max_txn_ops", int64(c.MaxTxnOps), 1, 100_000, "")
	problems.Number("max_concurrent_streams", c.MaxConcurrentStreams, 1, 1<<32-1, "")
	problems.Time("keepalive_min_time", c.KeepaliveMinTime, 0, time.Hour)
	problems.Time("keepalive_interval", c.KeepaliveInterval, time.Second, 24*time.Hour)
	problems.Time("keepalive_timeout", c.KeepaliveTimeout, time.Second, time.Hour)
	problems.Time("request_timeout", c.RequestTimeout, 100*time.Millisecond, time.Hour)
	problems.Time("watch_progress_interval", c.WatchProgressInterval, 100*time.Millisecond, 24*time.Hour)
	problems.Time("auth_token_ttl", c.AuthTokenTTL, time.Second, 30*24*time.Hour)
	problems.Want(c.BcryptCost == 0 || (c.BcryptCost >= bcrypt.MinCost && c.BcryptCost <= 20), "bcrypt_cost", c.BcryptCost, "4 to 20")
	problems.Time("drain_timeout", c.DrainTimeout, 0, time.Minute)
	return problems
}
