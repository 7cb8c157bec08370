// Package configs defines, loads and validates the settings of a NekoQ server.
//
// [Config] has one field for each section of the configuration file. [Load] builds it from four layers,
// each of which overrides the previous ones:
//   - the defaults, which [Default] returns
//   - a TOML file
//   - environment variables, such as NEKOQ_HTTP__LISTEN for http.listen
//   - the command line: --set key=value, then shorthand flags
//
// Load reports all problems at once, and records the origin of each value. A loaded configuration is not
// modified afterwards, so it is safe to share. A program that embeds a server can instead start from
// Default and set fields directly.
//
// This package defines the key names and the rules that span sections. The package that owns a section
// documents its fields in doc tags, and checks them in its Validate method.
package configs

import (
	"reflect"
	"time"

	"nekoq/hosts"
	"nekoq/mq"
	"nekoq/mq/amqp"
	"nekoq/mq/amqp/management"
	brokersettings "nekoq/mq/broker/settings"
	"nekoq/mq/grpcapi"
	"nekoq/mq/mqtt"
	"nekoq/naming"
	"nekoq/naming/dns"
	"nekoq/naming/push"
	"nekoq/numgen"
	"nekoq/pipelines"
	"nekoq/portal"
	"nekoq/scheduling"
	"nekoq/server/consul"
	"nekoq/services/access"
	"nekoq/services/access/oidc"
	"nekoq/services/alerts"
	"nekoq/services/audit"
	"nekoq/services/backup"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/email"
	"nekoq/services/httpapi"
	"nekoq/services/lease"
	"nekoq/services/limits"
	"nekoq/services/outgoing"
	"nekoq/services/peer"
	"nekoq/services/replica/local"
	"nekoq/services/replica/raftnode"
	"nekoq/services/seal"
	"nekoq/services/state"
	"nekoq/services/telemetry"
	"nekoq/services/txn"
	"nekoq/services/wire"
	"nekoq/traces"
	"nekoq/warehouse"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config"
	"nekoq/warehouse/etcd"
)

// Values of Config.Mode.
const (
	ModeLocalSwitch = "localswitch"
	ModeCluster     = "cluster"
)

// Config holds all settings of a server. The koanf tags are the key names, and the doc tags their documentation.
type Config struct {
	Mode     string `koanf:"mode" doc:"Server mode: localswitch (a single process without peers, on loopback only) or cluster."`
	Insecure bool   `koanf:"insecure" doc:"Start a cluster without certificates, for tests only: anyone who can reach a node's ports has full access. A cluster created with nekoq cluster init does not need this."`

	Node        Node                     `koanf:"node" doc:"Identity, data directory and address of this node."`
	Services    Services                 `koanf:"services" doc:"Services that this node runs."`
	Doors       doors.Config             `koanf:"doors" doc:"Settings shared by all listeners."`
	TLS         tlsdoor.Config           `koanf:"tls" doc:"TLS for client listeners. Nodes use separate certificates with each other."`
	Limits      limits.Config            `koanf:"limits" doc:"Request rate limits."`
	HTTP        httpapi.Config           `koanf:"http" doc:"The HTTP listener: REST API, OpenAPI document, metrics and health checks."`
	Native      Native                   `koanf:"native" doc:"The client port, which serves the native protocol of the Go client and the command line."`
	Cluster     Cluster                  `koanf:"cluster" doc:"Node-to-node port, membership and Raft. Used only in cluster mode, but validated in both modes."`
	LocalSwitch local.Config             `koanf:"localswitch" doc:"The write queue of LocalSwitch. Not used in cluster mode, but validated in both modes."`
	State       state.Config             `koanf:"state" doc:"The state file, which stores the data of all services. A size or duration of 0 selects its default."`
	Lease       lease.Config             `koanf:"lease" doc:"Lease expiry on the leader."`
	Numgen      numgen.Config            `koanf:"numgen" doc:"ID generators."`
	Warehouse   warehouse.Config         `koanf:"warehouse" doc:"The key-value store."`
	Etcd        etcd.Config              `koanf:"warehouse.etcd" doc:"The etcd v3 listener of the key-value store."`
	Txn         txn.Config               `koanf:"txn" doc:"Cross-service transactions."`
	Areas       areas.Config             `koanf:"areas" doc:"The area tree. Enabled by services.warehouse."`
	Config      config.Config            `koanf:"config" doc:"The configuration centre. Enabled by services.warehouse."`
	Naming      naming.Config            `koanf:"naming" doc:"Service discovery."`
	DNS         dns.Config               `koanf:"naming.dns" doc:"The DNS listener of service discovery."`
	Consul      consul.Config            `koanf:"consul" doc:"The Consul-compatible listener for discovery and the key-value store."`
	Push        push.Config              `koanf:"naming.push" doc:"UDP push of instance lists."`
	MQ          mq.Config                `koanf:"mq" doc:"Messaging: topics and queues."`
	NATS        brokersettings.Config    `koanf:"mq.nats" doc:"The NATS listener."`
	MQTT        brokersettings.Port      `koanf:"mq.mqtt" doc:"The listener for MQTT 3.1.1 and 5. Requires the NATS listener."`
	WebSocket   brokersettings.WebSocket `koanf:"mq.websocket" doc:"NATS and MQTT over WebSocket. Requires the NATS listener."`
	GRPC        grpcapi.Config           `koanf:"mq.grpc" doc:"The gRPC listener for CloudEvents."`
	AMQP        amqp.Config              `koanf:"mq.amqp" doc:"The AMQP 0-9-1 listener, for RabbitMQ clients."`
	Management  management.Config        `koanf:"mq.amqp.management" doc:"The RabbitMQ management API."`
	Scheduling  scheduling.Config        `koanf:"scheduling" doc:"Scheduled jobs."`
	Hosts       hosts.Config             `koanf:"hosts" doc:"Hosts, commands and apps."`
	Pipelines   pipelines.Config         `koanf:"pipelines" doc:"Pipelines and the built-in runtime."`
	Traces      traces.Config            `koanf:"traces" doc:"Traces, span metrics and logs that services send by OTLP."`
	Alerts      alerts.Config            `koanf:"alerts" doc:"Alert rules and their notifications."`
	SMTP        email.Config             `koanf:"smtp" doc:"The SMTP server through which alerts and jobs send email."`
	Backup      backup.Config            `koanf:"backup" doc:"Automatic backups."`
	Portal      portal.Config            `koanf:"portal" doc:"The web portal."`
	Auth        access.Config            `koanf:"auth" doc:"Authentication: users, roles and tokens."`
	Audit       audit.Config             `koanf:"audit" doc:"The audit log."`
	Outgoing    outgoing.Config          `koanf:"outgoing" doc:"Outgoing requests to user-supplied addresses: webhooks, HTTP jobs, alerts and health checks."`
	Secrets     seal.Config              `koanf:"secrets" doc:"Cluster keys, which encrypt secrets in the Raft log, the state file and backups."`
	OIDC        oidc.Config              `koanf:"auth.oidc" doc:"Single sign-on with an OpenID Connect provider."`
	Telemetry   telemetry.Config         `koanf:"telemetry" doc:"Logging and tracing."`
}

// Node is the section [node].
type Node struct {
	ID        string `koanf:"id" doc:"Node ID, unique in the cluster and never reused for another node: 1 to 63 characters of a-z, 0-9, -, _ and ., starting with a letter or digit. Required in cluster mode; local is reserved for LocalSwitch."`
	DataDir   string `koanf:"data_dir" doc:"Data directory, which holds the state file and the Raft log. In LocalSwitch, empty means a temporary directory that is removed on exit."`
	Advertise string `koanf:"advertise" doc:"Host name or IP address, without a port, at which clients and other nodes reach this node. If empty, the hosts of the listen addresses are used."`
}

// Services is the section [services].
type Services struct {
	Numgen     bool `koanf:"numgen" doc:"Enable ID generators."`
	Warehouse  bool `koanf:"warehouse" doc:"Enable the key-value store, areas and the configuration centre."`
	Naming     bool `koanf:"naming" doc:"Enable service discovery."`
	MQ         bool `koanf:"mq" doc:"Enable messaging."`
	Scheduling bool `koanf:"scheduling" doc:"Enable jobs."`
	Hosts      bool `koanf:"hosts" doc:"Enable hosts, commands and apps."`
	Pipelines  bool `koanf:"pipelines" doc:"Enable pipelines."`
	Traces     bool `koanf:"traces" doc:"Enable traces, span metrics and logs."`
	Alerts     bool `koanf:"alerts" doc:"Enable alert rules."`
	Portal     bool `koanf:"portal" doc:"Serve the web portal at /portal/ and the manual at /manual/ on the HTTP listener."`
}

// On reports whether the service with this key is enabled. It panics if the key is unknown.
func (s Services) On(key string) bool {
	v := reflect.ValueOf(s)
	for i := range v.NumField() {
		if v.Type().Field(i).Tag.Get("koanf") == key {
			return v.Field(i).Bool()
		}
	}
	panic("configs: unknown setting services." + key)
}

// Native is the section [native], which configures the client port.
type Native struct {
	Listen     string        `koanf:"listen" doc:"Address (host:port) of the client port."`
	SessionTTL time.Duration `koanf:"session_ttl" doc:"Time after which an idle client session expires. A later retry cannot be distinguished from a new request and is rejected."`
	Limits     wire.Limits   `koanf:",squash"`
}

// Cluster is the section [cluster]. It combines the settings of packages peer and raftnode.
type Cluster struct {
	Peer peer.Config     `koanf:",squash"`
	Raft raftnode.Config `koanf:",squash"`
}

// DefaultNodeID is the node ID of LocalSwitch. Cluster mode rejects it.
const DefaultNodeID = "local"

// Default returns the default configuration.
func Default() Config {
	return Config{
		Mode: ModeLocalSwitch,
		Node: Node{ID: DefaultNodeID, DataDir: "nekoq-data"},
		Services: Services{
			Numgen: true, Warehouse: true, Naming: true, MQ: true, Scheduling: true,
			Hosts: true, Pipelines: true, Traces: true, Alerts: true, Portal: true,
		},
		Doors:       doors.DefaultConfig(),
		TLS:         tlsdoor.DefaultConfig(),
		Auth:        access.DefaultConfig(),
		Audit:       audit.DefaultConfig(),
		Limits:      limits.DefaultConfig(),
		OIDC:        oidc.DefaultConfig(),
		HTTP:        httpapi.DefaultConfig(),
		Native:      Native{Listen: "127.0.0.1:9313", SessionTTL: time.Hour, Limits: wire.DefaultLimits()},
		Cluster:     Cluster{Peer: peer.DefaultConfig(), Raft: raftnode.DefaultConfig()},
		LocalSwitch: local.DefaultConfig(),
		State:       state.DefaultConfig(),
		Lease:       lease.DefaultConfig(),
		Numgen:      numgen.DefaultConfig(),
		Warehouse:   warehouse.DefaultConfig(),
		Etcd:        etcd.DefaultConfig(),
		Txn:         txn.DefaultConfig(),
		Areas:       areas.DefaultConfig(),
		Config:      config.DefaultConfig(),
		Naming:      naming.DefaultConfig(),
		DNS:         dns.DefaultConfig(),
		Consul:      consul.DefaultConfig(),
		Push:        push.DefaultConfig(),
		MQ:          mq.DefaultConfig(),
		NATS:        brokersettings.DefaultConfig(),
		MQTT:        brokersettings.Port(mqtt.DefaultConfig()),
		WebSocket:   brokersettings.WebSocket{Origins: []string{}},
		AMQP:        amqp.Config{Listen: amqp.Auto},
		Scheduling:  scheduling.DefaultConfig(),
		Hosts:       hosts.DefaultConfig(),
		Pipelines:   pipelines.DefaultConfig(),
		Traces:      traces.DefaultConfig(),
		Alerts:      alerts.DefaultConfig(),
		SMTP:        email.DefaultConfig(),
		Backup:      backup.DefaultConfig(),
		Portal:      portal.DefaultConfig(),
		Outgoing:    outgoing.DefaultConfig(),
		Secrets:     seal.DefaultConfig(),
		Telemetry:   telemetry.DefaultConfig(),
	}
}
