package postgres

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"nekoq/pipelines/connector"
)

// publicationState describes the publication. Its OID is empty if it does not exist.
type publicationState struct {
	OID      string
	Complete bool     // whether it has all operations, and partitions under their root's name
	Tables   []string // those without a row filter or column list, as SQL
}

// Only newer servers have the columns prqual and prattrs.
const publicationSQL = `
SELECT json_build_object('OID', p.oid, 'Complete', pubinsert AND pubupdate AND pubdelete AND pubtruncate AND pubviaroot, 'Tables', (
	SELECT json_agg(format('"%s"."%s"', replace(nspname, '"', '""'), replace(relname, '"', '""')))
	FROM pg_publication_rel r JOIN pg_class c ON c.oid = prrelid JOIN pg_namespace n ON n.oid = relnamespace
	WHERE prpubid = p.oid AND to_jsonb(r)->>'prqual' IS NULL AND to_jsonb(r)->>'prattrs' IS NULL))
FROM pg_publication p WHERE pubname = $1`

func (s *slot) describePublication(ctx context.Context) (p publicationState, err error) {
	rows, err := s.db.query(ctx, publicationSQL, s.publication)
	if err == nil && len(rows) > 0 {
		err = json.Unmarshal([]byte(rows[0][0]), &p)
	}
	return p, err
}

// missing returns a table whose changes the publication lacks, or nil.
func (p publicationState) missing(tables []*sourceTable) *sourceTable {
	for _, t := range tables {
		if !p.Complete || !slices.Contains(p.Tables, t.name.quoted()) {
			return t
		}
	}
	return nil
}

func (p publicationState) matches(tables []*sourceTable) bool {
	return len(p.Tables) == len(tables) && p.missing(tables) == nil
}

func (s *slot) publishSQL(tables []*sourceTable) string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.from()
	}
	return fmt.Sprintf("DROP PUBLICATION IF EXISTS %s; CREATE PUBLICATION %[1]s FOR TABLE %s WITH (publish_via_partition_root)",
		s.publication, strings.Join(names, ", "))
}

// publish creates the publication, unless it is as it should be.
func (s *slot) publish(ctx context.Context, tables []*sourceTable) error {
	existing, err := s.describePublication(ctx)
	if err != nil || existing.matches(tables) {
		return err
	}

	// The look at the slots comes after the change, under its locks: a runtime that was suspended
	// until now must not replace the publication that a successor's slot depends on.
	return s.db.use(ctx, func(conn *pgconn.PgConn) error {
		err := conn.Exec(ctx, "BEGIN; "+s.publishSQL(tables)).Close()
		if err == nil {
			var slots []slotState
			slots, err = s.listOn(ctx, conn)
			if slices.ContainsFunc(slots, func(state slotState) bool { return state.Epoch >= s.env.Task.Epoch }) {
				err = connector.ErrFenced
			}
		}
		if err != nil {
			_ = conn.Exec(ctx, "ROLLBACK").Close()
			return err
		}
		return conn.Exec(ctx, "COMMIT").Close()
	})
}

// verifyPublication checks that the publication is still the one of a position, and has all tables.
func (s *slot) verifyPublication(ctx context.Context, at position, tables []*sourceTable) error {
	p, err := s.describePublication(ctx)
	if err != nil {
		return err
	}
	if p.OID == "" || p.OID != at.Publication {
		return needsReset(s.env, "publication %s was dropped, so changes may be lost", s.publication)
	}
	t := p.missing(tables)
	if t == nil {
		return nil
	}

	// A table that was only renamed can get its name back, without any loss.
	if _, err := describeSource(ctx, s.db, t.name); err != nil {
		return err
	}
	if p, err = s.describePublication(ctx); err != nil || p.missing([]*sourceTable{t}) == nil { // it just did
		return err
	}
	return needsReset(s.env, "publication %s lacks changes of table %s, as after the table was dropped and created again",
		s.publication, t.name)
}
