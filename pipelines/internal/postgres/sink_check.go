package postgres

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
)

const (
	sinkURLField   = "sink.postgres.url"
	sinkTableField = "sink.postgres.table"
)

// knownTables returns the tables that the definition names, as records name them.
func (d *rowDecoder) knownTables() (names []tableName) {
	if d.target.name != "" {
		return []tableName{d.target}
	}
	for _, text := range d.sourceTables() {
		name, err := parseTableName(text)
		if mysql := d.env.Task.Spec.Source.MySQL; mysql != nil {
			name, err = parseMySQLTableName(text, mysql.URL.Value)
		}
		if err == nil { // otherwise the source reports it
			names = append(names, name)
		}
	}
	return names
}

// parseMySQLTableName reads a name that keeps its case, may be in backticks, and defaults to the URL's database.
func parseMySQLTableName(text, sourceURL string) (tableName, error) {
	match := tableNamePattern.FindStringSubmatch(strings.ReplaceAll(text, "`", `"`))
	u, err := url.Parse(strings.TrimSpace(sourceURL))
	if match == nil || err != nil {
		return tableName{}, fmt.Errorf("%q is not a table name", text)
	}
	return tableName{schema: cmp.Or(strings.Trim(match[1], `"`), strings.TrimPrefix(u.Path, "/")), name: strings.Trim(match[2], `"`)}, nil
}

func checkSink(ctx context.Context, env connector.Env) []api.Problem {
	d, err := newRowDecoder(env)
	if err != nil {
		return []api.Problem{{Field: sinkTableField, Message: err.Error()}}
	}
	conn, err := connect(ctx, env, env.Task.Spec.Sink.Postgres.URL.Value, false)
	if err != nil {
		return []api.Problem{{Field: sinkURLField, Message: err.Error()}}
	}
	defer disconnect(conn)
	d.forget(conn)

	rows, err := query(ctx, conn, `SELECT quote_ident(current_user), current_setting('transaction_read_only'),
		to_regclass('nekoq_positions'), has_schema_privilege(current_schema(), 'CREATE')`)
	if err != nil {
		return []api.Problem{{Field: sinkURLField, Message: err.Error()}}
	}
	role, readOnly, positions, mayCreate := rows[0][0], rows[0][1] == "on", rows[0][2], rows[0][3] == "t"

	var problems []api.Problem
	if readOnly {
		problems = append(problems, api.Problem{Field: sinkURLField, Message: "the database is read-only", Fix: "Use the URL of the primary."})
	}
	if positions != "" {
		problems = append(problems, d.checkPrivileges(ctx, sinkURLField, role, positions, "SELECT,INSERT,UPDATE")...)
	} else if !mayCreate {
		problems = append(problems, api.Problem{
			Field: sinkURLField, Message: fmt.Sprintf("the role %s cannot create the table %s", role, positionsTable),
			Fix: fmt.Sprintf("%s; GRANT SELECT, INSERT, UPDATE ON %s TO %s;", createPositions, positionsTable, role),
		})
	}
	for _, name := range d.knownTables() {
		problems = append(problems, d.checkTable(ctx, role, name)...)
	}
	return problems
}

func (d *rowDecoder) checkTable(ctx context.Context, role string, name tableName) []api.Problem {
	t, err := d.table(ctx, name)
	if err != nil {
		problem := api.Problem{Field: sinkTableField, Message: err.Error()}
		if sqlState(err) == "42501" { // insufficient_privilege; only the schema's is needed so far
			problem.Fix = fmt.Sprintf("GRANT USAGE ON SCHEMA %s TO %s;", quoteIdentifier(name.schema), role)
		}
		return []api.Problem{problem}
	}

	privileges := "SELECT,INSERT,UPDATE"
	spec := &d.env.Task.Spec
	if len(d.sourceTables()) > 0 && spec.Follows() {
		privileges += ",DELETE,TRUNCATE"
	}
	problems := d.checkPrivileges(ctx, sinkTableField, role, t.name.quoted(), privileges)
	if len(t.key) == 0 && (d.target.name == "" || len(d.sourceTables()) > 0 && len(spec.Steps) == 0) {
		problems = append(problems, api.Problem{
			Field: sinkTableField, Message: fmt.Sprintf("the table %s needs a primary key to receive changes", t.name),
			Fix: fmt.Sprintf("ALTER TABLE %s ADD PRIMARY KEY (...);", t.name.quoted()),
		})
	}
	if len(d.sourceTables()) == 0 || len(spec.Steps) > 0 { // records may lack a serial column
		problems = append(problems, d.checkSequences(ctx, role, t.name)...)
	}
	if spec.Source.Postgres != nil && spec.Follows() {
		problems = append(problems, d.checkCascades(ctx, t.name, false)...)
	}
	return problems
}

// The CASE keeps the planner from applying has_sequence_privilege to a table.
const deniedSequencesSQL = `SELECT DISTINCT format('%I.%I', nspname, relname) FROM pg_attrdef a
	JOIN pg_depend d ON d.classid = 'pg_attrdef'::regclass AND d.objid = a.oid AND d.refclassid = 'pg_class'::regclass
	JOIN pg_class s ON s.oid = d.refobjid JOIN pg_namespace n ON n.oid = s.relnamespace
	WHERE a.adrelid = to_regclass($1) AND CASE WHEN s.relkind = 'S' THEN NOT has_sequence_privilege(s.oid, 'USAGE, UPDATE') END`

// checkSequences finds the sequences that the table's defaults use and the role may not advance.
func (d *rowDecoder) checkSequences(ctx context.Context, role string, table tableName) (problems []api.Problem) {
	rows, err := query(ctx, d.conn, deniedSequencesSQL, table.quoted())
	if err != nil {
		return []api.Problem{{Field: sinkTableField, Message: err.Error()}}
	}
	for _, row := range rows {
		problems = append(problems, api.Problem{
			Field:   sinkTableField,
			Message: fmt.Sprintf("the role %s lacks USAGE on the sequence %s, which a default of the table %s uses", role, row[0], table),
			Fix:     fmt.Sprintf("GRANT USAGE ON SEQUENCE %s TO %s;", row[0], role),
		})
	}
	return problems
}

const cascadesSQL = `SELECT conname, conrelid::regclass, quote_ident(session_user) FROM pg_constraint
	WHERE confrelid = to_regclass($1) AND confdeltype IN ('c', 'n', 'd') AND ($2::bool OR confupdtype IN ('c', 'n', 'd'))
	AND current_setting('session_replication_role') <> 'replica' ORDER BY conname LIMIT 1`

// checkCascades finds a foreign key whose ON DELETE action a changed key of the table would set off.
// Until a key has changed, it reports only those whose ON UPDATE action expects such changes.
func (d *rowDecoder) checkCascades(ctx context.Context, table tableName, keyChanged bool) []api.Problem {
	rows, err := query(ctx, d.conn, cascadesSQL, table.quoted(), strconv.FormatBool(keyChanged))
	if err != nil {
		return []api.Problem{{Field: sinkTableField, Message: err.Error()}}
	}
	if len(rows) == 0 {
		return nil
	}
	return []api.Problem{{
		Field: sinkTableField,
		Message: fmt.Sprintf("a changed primary key of the table %s arrives as a delete and an insert, so the foreign key %s of %s would delete or change rows that the source still has",
			table, rows[0][0], rows[0][1]),
		Fix: fmt.Sprintf("ALTER ROLE %s SET session_replication_role = replica;", rows[0][2]),
	}}
}

// allowKeyChange fails the batch instead of rejecting the delete, which would leave the row under both keys.
func (d *rowDecoder) allowKeyChange(ctx context.Context, table tableName) error {
	if problems := d.checkCascades(ctx, table, true); len(problems) > 0 {
		return problemError(problems[0])
	}
	return nil
}

func (d *rowDecoder) checkPrivileges(ctx context.Context, field, role, table, privileges string) []api.Problem {
	rows, err := query(ctx, d.conn, `SELECT string_agg(p, ', ') FROM unnest(string_to_array($2, ',')) p
		WHERE NOT has_table_privilege($1::text, p)`, table, privileges)
	if err != nil {
		return []api.Problem{{Field: field, Message: err.Error()}}
	}
	if missing := rows[0][0]; missing != "" {
		return []api.Problem{{
			Field: field, Message: fmt.Sprintf("the role %s lacks %s on the table %s", role, missing, table),
			Fix: fmt.Sprintf("GRANT %s ON %s TO %s;", missing, table, role),
		}}
	}
	return nil
}
