package connect

import (
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/file"
	"nekoq/pipelines/internal/httpsink"
	"nekoq/pipelines/internal/kafka"
	"nekoq/pipelines/internal/mysql"
	"nekoq/pipelines/internal/plugin"
	"nekoq/pipelines/internal/postgres"
)

// driversOf returns the connectors of a definition. Queues and topics have none, because
// they are part of the commit.
func driversOf(s *api.Spec) (source connector.SourceDriver, sink connector.SinkDriver) {
	switch {
	case s.Source.MySQL != nil:
		source = mysql.Source
	case s.Source.Plugin != nil:
		source = plugin.Source
	case s.Source.File != nil:
		source = file.Source
	case s.Source.Kafka != nil:
		source = kafka.Source
	case s.Source.Postgres != nil:
		source = postgres.Source
	}

	switch {
	case s.Sink.MySQL != nil:
		sink = mysql.Sink
	case s.Sink.Plugin != nil:
		sink = plugin.Sink
	case s.Sink.Postgres != nil:
		sink = postgres.Sink
	case s.Sink.File != nil:
		sink = file.Sink
	case s.Sink.HTTP != nil:
		sink = httpsink.Sink
	case s.Sink.Kafka != nil:
		sink = kafka.Sink
	}
	return source, sink
}
