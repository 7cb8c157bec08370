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
	Complete bool // whether it has all operations, and partitions under their root's name
	Owned    bool
	Version  publicationVersion
	Members  map[uint32]publishedTable // by the table's OID
}

// publicationVersion changes with a publication's options or owner, but not with its tables.
type publicationVersion struct {
	Altered uint32 `json:"altered"` // a transaction
	Owner   uint32 `json:"owner"`
}

type publishedTable struct {
	OID      uint32 // of the entry, so it changes if the table leaves and joins again
	From     string // as sourceTable.from
	Filtered bool   // whether it has a row filter or column list
}

// Only newer servers have the columns prqual and prattrs.
const publicationSQL = `
SELECT json_build_object('OID', p.oid, 'Complete', pubinsert AND pubupdate AND pubdelete AND pubtruncate AND pubviaroot,
	'Owned', pg_has_role(pubowner, 'USAGE'), 'Version', json_build_object('altered', p.xmin::text::int8, 'owner', pubowner::int8),
	'Members', (
		SELECT json_object_agg(prrelid, json_build_object('OID', r.oid::int8,
			'From', format('%s%I.%I', CASE WHEN relkind <> 'p' THEN 'ONLY ' END, nspname, relname),
			'Filtered', coalesce(to_jsonb(r)->>'prqual', to_jsonb(r)->>'prattrs') IS NOT NULL))
		FROM pg_publication_rel r JOIN pg_class c ON c.oid = prrelid JOIN pg_namespace n ON n.oid = relnamespace
		WHERE prpubid = p.oid))
FROM pg_publication p WHERE pubname = $1`

func (s *slot) describePublication(ctx context.Context) (p publicationState, err error) {
	rows, err := s.db.query(ctx, publicationSQL, s.publication)
	if err == nil && len(rows) > 0 {
		err = json.Unmarshal([]byte(rows[0][0]), &p)
	}
	return p, err
}

// has reports whether all rows and columns of a table are published.
func (p publicationState) has(t *sourceTable) bool {
	member, ok := p.Members[t.OID]
	return ok && !member.Filtered
}

func (p publicationState) matches(tables []*sourceTable) bool {
	return p.Complete && len(p.Members) == len(tables) && !slices.ContainsFunc(tables, func(t *sourceTable) bool { return !p.has(t) })
}

func (s *slot) publishSQL(tables []*sourceTable) string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.from()
	}
	list := ""
	if len(names) > 0 {
		list = " FOR TABLE " + strings.Join(names, ", ")
	}
	return fmt.Sprintf("DROP PUBLICATION IF EXISTS %s; CREATE PUBLICATION %[1]s%s WITH (publish_via_partition_root)", s.publication, list)
}

// publish creates the publication, unless it is as it should be.
func (s *slot) publish(ctx context.Context, tables []*sourceTable) error {
	existing, err := s.describePublication(ctx)
	if err != nil || existing.matches(tables) {
		return err
	}
	return s.execFenced(ctx, "SET LOCAL lock_timeout = 0; "+s.publishSQL(tables), s.env.Task.Epoch)
}

// execFenced runs statements in a transaction, unless a successor holds a slot, or one exists from an epoch on.
// The look at the slots comes after the statements, under their locks: a runtime that was suspended until now must
// not change the publication that a successor depends on.
func (s *slot) execFenced(ctx context.Context, sql string, epoch uint64) error {
	isLater := func(state slotState) bool { return state.Epoch >= epoch || tokenOf(state.Holder) > s.env.Task.Token }
	return s.db.use(ctx, func(conn *pgconn.PgConn) error {
		err := conn.Exec(ctx, "BEGIN; "+sql).Close()
		if err == nil {
			var slots []slotState
			if slots, err = s.listOn(ctx, conn); slices.ContainsFunc(slots, isLater) {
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

// membership is a table that joins or leaves the publication.
type membership struct {
	action string // ADD or DROP
	from   string // as sourceTable.from
}

// alterSQL locks the table against writers. Of a transaction that spans the change, the server would send only some
// rows, and not always the same ones, but a position counts them.
func (s *slot) alterSQL(m membership) string {
	return fmt.Sprintf("LOCK %s IN SHARE MODE; ALTER PUBLICATION %s %s TABLE %[1]s", m.from, s.publication, m.action)
}

// alterPublication makes each change that it can, and returns why the server has refused one of the others.
func (s *slot) alterPublication(ctx context.Context, changes []membership) (refusal, err error) {
	for _, m := range changes {
		// The first lock displaces autovacuum and blocks no writer. Writers queue up behind the second.
		sql := "SET LOCAL synchronous_commit = local; LOCK " + m.from + " IN SHARE UPDATE EXCLUSIVE MODE; SET LOCAL lock_timeout = '200ms'; "
		switch err := s.execFenced(ctx, sql+s.alterSQL(m), s.env.Task.Epoch+1); {
		case sqlState(err) == stateLockTimeout:
			refusal = fmt.Errorf("waiting for the open or prepared transactions that write to %s, to change the publication",
				strings.TrimPrefix(m.from, "ONLY "))
		case sqlState(err) != "":
			refusal = fmt.Errorf("cannot change the publication: %w. As the owner: BEGIN; %s; COMMIT", err, s.alterSQL(m))
		case err != nil:
			return nil, err
		}
	}
	return refusal, nil
}

// verifyPublication checks that the publication is still that of a position, and has had all operations ever since.
func (s *slot) verifyPublication(ctx context.Context, oid string, last publicationVersion) (publicationState, error) {
	p, err := s.describePublication(ctx)
	switch {
	case err != nil:
	case p.OID == "" || p.OID != oid:
		err = s.env.NeedsReset("publication %s was dropped, so changes may be lost", s.publication)
	case !p.Complete, p.Version.Owner == last.Owner && p.Version.Altered != last.Altered:
		err = s.env.NeedsReset("the options of publication %s were changed, so changes may be lost", s.publication)
	}
	return p, err
}
