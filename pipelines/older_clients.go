package pipelines

import (
	"cmp"
	"context"

	"nekoq/pipelines/api"
	"nekoq/services/wire"
)

// keepDatabaseTLS gives a definition the certificates of the stored one, if the caller is a Go client or CLI that
// does not know them. It drops them when it reads a pipeline, and the database would no longer be verified.
// They are hidden as in a response, so that restoreHidden does not send them to another server.
func keepDatabaseTLS(ctx context.Context, spec, old *api.Spec) error {
	if old == nil || !wire.ClientPredates(ctx, wire.MessagesWithStartWithin) {
		return nil
	}
	shown, err := old.Clone()
	if err != nil {
		return err
	}
	hideAll(shown)

	if now, was := spec.Source.Database(), shown.Source.Database(); now != nil && was != nil {
		now.TLS = was.TLS
	}
	now, was := cmp.Or(spec.Sink.Postgres, spec.Sink.MySQL), cmp.Or(shown.Sink.Postgres, shown.Sink.MySQL)
	if now != nil && was != nil {
		now.TLS = was.TLS
	}
	return nil
}

// keepNewerOptions does the same for exclude_tables and compression. Without them, the pipeline would publish those
// tables, or its broker would reject every batch.
func keepNewerOptions(ctx context.Context, spec, old *api.Spec) {
	if old == nil || !wire.ClientPredates(ctx, wire.MessagesWithExcludeTables) {
		return
	}
	if now, was := spec.Source.Database(), old.Source.Database(); now != nil && was != nil {
		now.ExcludeTables = was.ExcludeTables
	}
	if now, was := spec.Sink.Kafka, old.Sink.Kafka; now != nil && was != nil {
		now.Compression = was.Compression
	}
}
