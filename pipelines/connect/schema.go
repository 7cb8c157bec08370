package connect

import (
	"context"
	"fmt"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/mysql"
	"nekoq/pipelines/internal/postgres"
)

// targetSchema returns the SQL for the sink's tables. The server has checked that both ends are databases.
func targetSchema(ctx context.Context, env connector.Env) (*api.TargetSchema, error) {
	spec := &env.Task.Spec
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
	advice := "nekoq pipeline check " + env.Task.Pipeline + " gives the reasons"
	if len(catalog.Tables) == 0 {
		return nil, fmt.Errorf("source: the patterns match no table that can be read; %s", advice)
	}

	sql, err := write(ctx, env, catalog)
	if err != nil {
		return nil, fmt.Errorf("sink: %w", err)
	}
	if catalog.Skipped > 0 { // the reasons may name parts of a secret URL
		sql = fmt.Sprintf("-- The source cannot read %d of the matching tables; %s.\n%s", catalog.Skipped, advice, sql)
	}
	if len(sql) > api.MaxSchemaBytes {
		return nil, fmt.Errorf("the SQL has %d bytes, and the limit is %d: split the tables among pipelines", len(sql), api.MaxSchemaBytes)
	}
	return &api.TargetSchema{SQL: sql}, nil
}
