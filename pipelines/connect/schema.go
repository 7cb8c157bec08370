package connect

import (
	"context"
	"errors"
	"fmt"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/mysql"
	"nekoq/pipelines/internal/postgres"
)

// targetSchema returns the SQL for the sink's tables. The server has checked that both ends are databases.
func targetSchema(ctx context.Context, env connector.Env) (*api.TargetSchema, error) {
	spec := &env.Task.Spec
	spec.Mode = api.ModeCopy // the source need not be ready for replication

	read, write := postgres.ReadCatalog, postgres.WriteSchema
	if spec.Source.MySQL != nil {
		read = mysql.ReadCatalog
	}
	if spec.Sink.MySQL != nil {
		write = mysql.WriteSchema
	}

	catalog, err := read(ctx, env)
	if err != nil {
		return nil, fmt.Errorf("source: %w", err)
	}
	if len(catalog.Tables) == 0 {
		return nil, errors.New("source: no table matches: create the source's tables first, or correct the patterns")
	}

	sql, err := write(ctx, env, catalog)
	if err != nil {
		return nil, fmt.Errorf("sink: %w", err)
	}
	if len(sql) > api.MaxSchemaBytes {
		return nil, fmt.Errorf("the SQL has %d bytes, and the limit is %d: split the tables among pipelines", len(sql), api.MaxSchemaBytes)
	}
	return &api.TargetSchema{SQL: sql}, nil
}
