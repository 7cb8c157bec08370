package nats

import (
	"cmp"
	"context"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/cmd/nekoq/internal/migrate"
	"nekoq/internal/natsserver"
)

func (*source) Open(ctx context.Context, run *migrate.Run) error {
	t, err := openTarget(ctx, run)
	if err != nil {
		return err
	}
	records, err := tracked[copyRecord](run, typeCopy)
	if err != nil {
		return err
	}

	// A stream opens before its sources, which may keep no message that nobody is interested in.
	names := sortedKeys(records)
	slices.SortStableFunc(names, func(a, b string) int {
		return cmp.Compare(len(records[b].Config.Sources), len(records[a].Config.Sources))
	})

	var opened []*stream
	for _, name := range names {
		s, err := t.stream(ctx, name)
		if err != nil {
			return err
		}
		if s == nil {
			run.Report.Leave("stream", name, "its verified copy has vanished, as a memory stream does in a restart; restore it from the source")
			continue
		}

		if err := t.open(ctx, s, records[name].Config); err != nil {
			return err
		}
		opened = append(opened, s)
	}
	return t.makeDurable(ctx, opened)
}

// open ends the staging of a stream. Each mark is removed last, so that a repetition finishes the work, but
// overwrites nothing that a client has configured since.
func (t *target) open(ctx context.Context, s *stream, config server.StreamConfig) error {
	for _, c := range s.consumers {
		original, wasStaged := unstageConsumer(*c.Config)
		if isPausedByMigration(&original) { // a client has updated the consumer, which keeps only the pause
			original.PauseUntil = nil
		}

		if isPausedByMigration(c.Config) {
			if err := t.write.pause(ctx, c, original.PauseUntil); err != nil {
				return err
			}
		}
		if wasStaged {
			req := server.CreateConsumerRequest{Stream: c.Stream, Config: original, Action: server.ActionUpdate}
			if err := t.write.call(ctx, "CONSUMER.CREATE."+consumerName(c), req, nil); err != nil {
				return err
			}
		}
	}

	if !isStaged(&s.Config) {
		return nil
	}
	delete(config.Metadata, natsserver.PositionsKey)
	return t.write.call(ctx, "STREAM.UPDATE."+config.Name, config, nil)
}
