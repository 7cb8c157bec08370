package mysql

import (
	"context"
	"fmt"
	"strings"

	protocol "github.com/go-mysql-org/go-mysql/mysql"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/sqlsink"
)

func (t *table) sinkProblem() (_ api.Problem, found bool) {
	if problem, found := t.problem(); found || t.transactional {
		return problem, found
	}
	return api.Problem{
		Message: fmt.Sprintf("table %s uses the engine %s, which has no transactions", t, t.engine),
		Fix:     "ALTER TABLE " + t.quoted() + " ENGINE=InnoDB",
	}, true
}

func checkSink(ctx context.Context, env connector.Env) []api.Problem {
	problems, err := sinkProblems(ctx, env)
	if err != nil {
		problems = append(problems, api.Problem{Field: sinkURLField, Message: err.Error()})
	}
	return problems
}

func sinkProblems(ctx context.Context, env connector.Env) (problems []api.Problem, err error) {
	server, err := newServer(env, env.Task.Spec.Sink.MySQL.URL.Value)
	if err != nil {
		return nil, err
	}
	d, err := newRowDecoder(server)
	if err != nil {
		return nil, err
	}
	c, err := server.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()

	row, err := c.queryRow(ctx, 2, "SELECT CURRENT_USER(), @@global.read_only")
	if err != nil {
		return nil, err
	}
	account := quoteAccount(row[0])
	if row[1] != "0" && row[1] != "OFF" {
		problems = append(problems, api.Problem{Field: sinkURLField, Message: "the server is read-only", Fix: "connect to the primary"})
	}

	for _, target := range d.KnownTargets() {
		name := tableName{target.Schema, target.Table}
		t, problem, err := probeTable(ctx, c, name, true)
		if errorCode(err) == protocol.ER_NO_SUCH_TABLE {
			problem.Message = sqlsink.MissingTable(&env, name).Error()
		} else if err != nil {
			problem = accessProblem(err, name, "SELECT, INSERT, UPDATE, DELETE", account)
		}
		if problem.Message == "" && env.Task.Spec.Source.Postgres != nil {
			problem = d.collationProblem(ctx, t, sqlsink.Name{})
		}
		problem.Field = sinkTableField
		if problem.Message != "" {
			problems = append(problems, problem)
		}
	}

	positions := tableName{server.database, sqlsink.PositionsTable}
	_, problem, err := probeTable(ctx, c, positions, false)
	if errorCode(err) == protocol.ER_NO_SUCH_TABLE {
		err = c.permits(ctx, createPositions)
	}
	if err != nil {
		problem = accessProblem(err, positions, "CREATE, SELECT, INSERT, UPDATE", account)
	}
	problem.Field = sinkURLField
	if problem.Message != "" {
		problems = append(problems, problem)
	}
	return problems, nil
}

// probeTable returns a problem with a table's definition, or an error for a missing table or privilege.
func probeTable(ctx context.Context, c *conn, name tableName, deletes bool) (*table, api.Problem, error) {
	t, err := describe(ctx, c, name, nil)
	if err != nil {
		return nil, api.Problem{}, err
	}
	if problem, found := t.sinkProblem(); found {
		return t, problem, nil
	}

	key := quote(t.columns[t.key[0]].name)
	statements := []string{"INSERT INTO " + t.quoted() + " (" + key + ") VALUES (?)", "UPDATE " + t.quoted() + " SET " + key + " = ?"}
	if deletes {
		statements = append(statements, "DELETE FROM "+t.quoted())
	}
	for _, sql := range statements {
		if err := c.permits(ctx, sql); err != nil {
			return nil, api.Problem{}, err
		}
	}
	return t, api.Problem{}, nil
}

// collationProblem finds a key that would merge rows which the source keeps apart, such as "a" and "A".
func (d *rowDecoder) collationProblem(ctx context.Context, t *table, origin sqlsink.Name) api.Problem {
	for _, i := range t.key {
		if c := &t.columns[i]; c.isInsensitive() && d.comparesOtherwise(ctx, origin, c) {
			return api.Problem{
				Message: fmt.Sprintf("the key column %s of table %s is case-insensitive or accent-insensitive (%s) and differs from the source's, so rows may overwrite each other", c.name, t, c.collation),
				Fix:     fmt.Sprintf("ALTER TABLE %s MODIFY %s %s COLLATE %s_bin NOT NULL", t.quoted(), quote(c.name), c.fullType, c.charset),
			}
		}
	}
	return api.Problem{}
}

func (c *column) isInsensitive() bool {
	return c.kind == kindText && (strings.HasSuffix(c.collation, "_ci") || strings.Contains(c.collation, "_ai_"))
}

// comparesOtherwise reports whether the source is known to have another collation for a column, apart from the
// character set. It ignores the errors of the source's server, which the source reports.
func (d *rowDecoder) comparesOtherwise(ctx context.Context, origin sqlsink.Name, target *column) bool {
	spec := &d.env.Task.Spec.Source
	if spec.MySQL == nil {
		return spec.Postgres != nil
	}
	c, err := connectToSource(ctx, d.env)
	if err != nil {
		return false
	}
	defer c.close()

	t := table{tableName: tableName{origin.Schema, origin.Table}}
	if t.loadColumns(ctx, c) != nil {
		return false
	}
	i := t.find(target.name)
	return i >= 0 && (t.columns[i].kind == kindText || t.columns[i].kind == kindBytes) &&
		strings.TrimPrefix(t.columns[i].collation, t.columns[i].charset) != strings.TrimPrefix(target.collation, target.charset)
}

func connectToSource(ctx context.Context, env connector.Env) (*conn, error) {
	source, err := newServer(env, env.Task.Spec.Source.MySQL.URL.Value)
	if err != nil {
		return nil, err
	}
	return source.connect(ctx)
}

// permits prepares a statement without running it, which makes the server check privileges.
func (c *conn) permits(ctx context.Context, sql string) error {
	return c.call(ctx, func() error {
		_, err := c.prepare(sql)
		return err
	})
}
