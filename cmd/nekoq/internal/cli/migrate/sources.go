package migrate

import (
	"github.com/spf13/pflag"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/cmd/nekoq/internal/migrate/consul"
	"nekoq/cmd/nekoq/internal/migrate/etcd"
	"nekoq/cmd/nekoq/internal/migrate/nats"
	"nekoq/cmd/nekoq/internal/migrate/rabbitmq"
)

// source describes the subcommand for one system.
type source struct {
	system, short, long, example string
	sampleURL                    string
	listener                     migrate.Listener

	connect func(migrate.Options) (migrate.Source, error)
	// flags adds those that only this system has. It may be nil.
	flags func(*pflag.FlagSet, *migrate.Options)
}

var sources = []source{
	{
		system: "etcd", sampleURL: "http://etcd1:2379",
		listener: migrate.Listener{AddressSetting: "warehouse.etcd.listen", TLSSetting: "tls.etcd"},
		short:    "Migrate the keys, leases and users of etcd", connect: etcd.New,
		long: `Migrate the keys of etcd with their revisions, and its leases, users and roles. URL lists the client
URLs of all members, separated by commas. TMPDIR needs room for twice the size of etcd's database.

After --cut-over has opened NekoQ, it keeps running until etcd stops, and renews the leases of the
clients that have not switched.`,
		example: `  nekoq migrate etcd http://etcd1:2379,http://etcd2:2379,http://etcd3:2379 --follow
  nekoq migrate etcd https://etcd1:2379 --source-ca ca.pem --source-user root --cut-over`,
	},
	{
		system: "consul", sampleURL: "http://10.0.0.1:8500",
		listener: migrate.Listener{AddressSetting: "consul.listen", TLSSetting: "tls.consul"},
		connect:  consul.New,
		short:    "Migrate the keys, sessions, services and tokens of a Consul data centre",
		long: "URL is the HTTP API of a Consul server. With ACLs, --source-token must be a management token.\n" +
			"Consul cannot be frozen, so stop the programs that write keys before --cut-over.",
		example: "  nekoq migrate consul http://10.0.0.1:8500 --dry-run",
	},
	{
		system: "nats", sampleURL: "nats://nats1:4222",
		listener: migrate.Listener{AddressSetting: "mq.nats.listen", TLSSetting: "tls.nats"},
		short:    "Migrate JetStream streams, buckets and object stores from NATS",
		long: `Migrate the streams, key-value buckets, object stores and consumers of one NATS account, with their
sequences and positions. URL may list several servers of a cluster, separated by commas.`,
		example: `  nekoq migrate nats nats://nats1:4222 --dry-run
  nekoq migrate nats tls://nats1:4222 --source-creds admin.creds --cut-over`,
		connect: nats.New,
		flags: func(set *pflag.FlagSet, o *migrate.Options) {
			set.StringVar(&o.CredentialsFile, "source-creds", "", "credentials file or nkey seed file for the source (NEKOQ_SOURCE_CREDS)")
		},
	},
	{
		system: "rabbitmq", sampleURL: "http://rabbit1:15672",
		listener: migrate.Listener{AddressSetting: "mq.amqp.listen", TLSSetting: "tls.amqp"},
		short:    "Migrate the exchanges, queues, messages and users of RabbitMQ", connect: rabbitmq.New,
		long: `Migrate all virtual hosts of RabbitMQ, or the one in the URL. URL is amqp[s]://HOST[:PORT][/VHOST], or
the address of the management API, http[s]://HOST:PORT[/VHOST]. The user needs the tag administrator, and the
permission to read every queue.

Only --follow and --cut-over move messages. They take them out of RabbitMQ, and --abort does not put them back.`,
		example: `  nekoq migrate rabbitmq amqp://rabbit1 --source-user admin --follow
  nekoq migrate rabbitmq https://rabbit1:15671/shop --source-ca ca.pem --source-user admin --cut-over`,
		flags: func(set *pflag.FlagSet, o *migrate.Options) {
			set.StringVar(&o.Management, "source-management", "", "URL of the management API (default: port 15672 of the AMQP host, or 15671 with amqps)")
			set.StringVar(&o.Into, "into", "", "virtual host in NekoQ for the one in the URL (default: the same name)")
			set.BoolVar(&o.Merge, "merge", false, "allow virtual hosts that already have queues or exchanges in NekoQ, and share those of the same name")
		},
	},
}
