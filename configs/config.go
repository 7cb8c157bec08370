// Package configs is the one typed configuration of a NekoQ process: every
// package's own Config in its section, loaded from four layers (defaults, TOML
// file, environment, --set), checked, and printed with the origin of each value.
//
// It owns the names of the keys and the rules between sections; what a field
// means and which values it takes is said by the package that owns it, in its
// doc tags and its Validate. A loaded configuration is a value: it is not
// changed afterwards and safe to share. services/app, services/localswitch and
// cmd import it.
package configs

import (
	"reflect"
	"time"

	"nekoq/mq"
	"nekoq/mq/broker"
	"nekoq/naming"
	"nekoq/naming/dns"
	"nekoq/naming/push"
	"nekoq/numgen"
	"nekoq/portal"
	"nekoq/scheduling"
	"nekoq/services/access"
	"nekoq/services/access/oidc"
	"nekoq/services/audit"
	"nekoq/services/backup"
	"nekoq/services/doors"
	"nekoq/services/doors/tlsdoor"
	"nekoq/services/gateway/consul"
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
	"nekoq/warehouse"
	"nekoq/warehouse/areas"
	"nekoq/warehouse/config"
	"nekoq/warehouse/etcd"
)

// The modes.
const (
	ModeLocalSwitch = "localswitch"
	ModeCluster     = "cluster"
)

// Config is everything that can be set. The doc tag of a section is its heading.
type Config struct {
	Mode     string `koanf:"mode" doc:"How the process runs: localswitch (one process, no peers, loopback only) or cluster."`
	Insecure bool   `koanf:"insecure" doc:"Start a cluster without certificates, for tests: whoever reaches a port of a node may do everything. Clusters that nekoq cluster init has made don't need it."`

	Node        Node              `koanf:"node" doc:"This process."`
	Services    Services          `koanf:"services" doc:"Which services this process serves."`
	Doors       doors.Config      `koanf:"doors" doc:"What all doors share."`
	TLS         tlsdoor.Config    `koanf:"tls" doc:"TLS on the doors for clients. Nodes have a certificate of their own for each other."`
	Limits      limits.Config     `koanf:"limits" doc:"How many requests callers may make."`
	HTTP        httpapi.Config    `koanf:"http" doc:"The HTTP door: REST, API document, metrics, health."`
	Native      Native            `koanf:"native" doc:"The native door, for the Go client and the command line."`
	Cluster     Cluster           `koanf:"cluster" doc:"Node-to-node port, membership and Raft. Used in cluster mode only, checked in either mode."`
	LocalSwitch local.Config      `koanf:"localswitch" doc:"The write queue of LocalSwitch. Not used in cluster mode, but checked in either mode."`
	State       state.Config      `koanf:"state" doc:"The state file that holds the data of all services."`
	Lease       lease.Config      `koanf:"lease" doc:"Leases: how the leader ends what has run out."`
	Numgen      numgen.Config     `koanf:"numgen" doc:"Ids."`
	Warehouse   warehouse.Config  `koanf:"warehouse" doc:"Keys and values."`
	Etcd        etcd.Config       `koanf:"warehouse.etcd" doc:"The etcd v3 door over warehouse."`
	Txn         txn.Config        `koanf:"txn" doc:"Transactions over services."`
	Areas       areas.Config      `koanf:"areas" doc:"The tree of areas. Part of the service warehouse."`
	Config      config.Config     `koanf:"config" doc:"The configuration centre. Part of the service warehouse."`
	Naming      naming.Config     `koanf:"naming" doc:"Discovery."`
	DNS         dns.Config        `koanf:"naming.dns" doc:"The DNS door of discovery."`
	Consul      consul.Config     `koanf:"consul" doc:"The door for Consul's clients, over discovery and the warehouse."`
	Push        push.Config       `koanf:"naming.push" doc:"Lists of instances over UDP."`
	MQ          mq.Config         `koanf:"mq" doc:"Messages."`
	NATS        broker.Config     `koanf:"mq.nats" doc:"The NATS door of messages."`
	MQTT        broker.Port       `koanf:"mq.mqtt" doc:"MQTT 3.1.1, a part of the NATS door."`
	WebSocket   broker.WebSocket  `koanf:"mq.websocket" doc:"NATS over WebSocket, a part of the NATS door."`
	Scheduling  scheduling.Config `koanf:"scheduling" doc:"Jobs."`
	Backup      backup.Config     `koanf:"backup" doc:"Backups that are written by themselves."`
	Portal      portal.Config     `koanf:"portal" doc:"The console for browsers."`
	Auth        access.Config     `koanf:"auth" doc:"Identities: users, roles and tokens."`
	Audit       audit.Config      `koanf:"audit" doc:"Who has changed what."`
	Outgoing    outgoing.Config   `koanf:"outgoing" doc:"Requests that the server sends to addresses that users gave: webhooks, HTTP jobs, alarms, checks."`
	Secrets     seal.Config       `koanf:"secrets" doc:"The cluster keys: what seals secrets in the log, the state file and backups."`
	OIDC        oidc.Config       `koanf:"auth.oidc" doc:"Log-in of people at an OpenID provider."`
	Telemetry   telemetry.Config  `koanf:"telemetry" doc:"Log and traces of this process."`
}

// Node is the section [node].
type Node struct {
	ID        string `koanf:"id" doc:"Name of this node, unique in the cluster and never used again for another one: 1 to 63 of a-z, 0-9, -, _ and ., beginning with a letter or digit. Cluster mode needs one of its own; local is LocalSwitch's."`
	DataDir   string `koanf:"data_dir" doc:"Folder of the state file and the log. Empty in LocalSwitch keeps everything in a temporary folder that is removed at exit."`
	Advertise string `koanf:"advertise" doc:"Host name or IP address at which others reach this node, without a port. Empty takes the hosts of the listen addresses."`
}

// Services is the section [services].
type Services struct {
	Numgen     bool `koanf:"numgen" doc:"Give out ids."`
	Warehouse  bool `koanf:"warehouse" doc:"Keep keys and values."`
	Naming     bool `koanf:"naming" doc:"Tell which instances services have."`
	MQ         bool `koanf:"mq" doc:"Move messages."`
	Scheduling bool `koanf:"scheduling" doc:"Run jobs."`
	Portal     bool `koanf:"portal" doc:"Serve the portal, the console for browsers, at /portal/ of the HTTP door."`
}

// On tells whether a service is on, by its key. An unknown one is a defect and panics.
func (s Services) On(key string) bool {
	v := reflect.ValueOf(s)
	for i := range v.NumField() {
		if v.Type().Field(i).Tag.Get("koanf") == key {
			return v.Field(i).Bool()
		}
	}
	panic("configs: there is no setting services." + key)
}

// Native is the section [native].
type Native struct {
	Listen     string        `koanf:"listen" doc:"Address (host:port) of the native door."`
	SessionTTL time.Duration `koanf:"session_ttl" doc:"Time after which a client session that nobody uses is forgotten. A retry that is older can not be told from a new request and is refused."`
	Limits     wire.Limits   `koanf:",squash"`
}

// Cluster is the section [cluster], made of the two packages behind it.
type Cluster struct {
	Peer peer.Config     `koanf:",squash"`
	Raft raftnode.Config `koanf:",squash"`
}

// DefaultNodeID is the node id of LocalSwitch; cluster mode refuses it.
const DefaultNodeID = "local"

// Default is the configuration when nothing is set.
func Default() Config {
	return Config{
		Mode:        ModeLocalSwitch,
		Node:        Node{ID: DefaultNodeID, DataDir: "nekoq-data"},
		Services:    Services{Numgen: true, Warehouse: true, Naming: true, MQ: true, Scheduling: true, Portal: true},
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
		NATS:        broker.DefaultConfig(),
		WebSocket:   broker.WebSocket{Origins: []string{}},
		Scheduling:  scheduling.DefaultConfig(),
		Backup:      backup.DefaultConfig(),
		Portal:      portal.DefaultConfig(),
		Outgoing:    outgoing.DefaultConfig(),
		Secrets:     seal.DefaultConfig(),
		Telemetry:   telemetry.DefaultConfig(),
	}
}
