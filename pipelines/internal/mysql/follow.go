package mysql

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	protocol "github.com/go-mysql-org/go-mysql/mysql"
	"github.com/go-mysql-org/go-mysql/replication"

	mqapi "nekoq/mq/api"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/change"
)

// mariaDBPreparedXA is the flag of a GTID event that starts an XA transaction.
const mariaDBPreparedXA = 64

// follower turns the binary log into records, on a goroutine that takes over the source's connections.
type follower struct {
	*source
	env    connector.Env
	buffer *buffer
	stop   func()
	byName map[tableName]*followedTable

	// The state of one connection.
	parser    *replication.BinlogParser
	checksums bool
	start     position
	tx        transaction
	advanced  bool

	before, after change.Row
}

// followedTable is a table of the pipeline with its latest table map.
type followedTable struct {
	*table
	tableMap []byte
	layout   *layout
}

type transaction struct {
	gtid      string // "" between transactions
	committed time.Time
	header    mqapi.Header
	records   uint64
	// explicit is set if an event ends the transaction. Otherwise it consists of one statement.
	explicit bool
	xa       bool
	tables   map[uint64]*followedTable // by the IDs of table maps; nil for other tables
}

func follow(s *source) *follower {
	f := &follower{
		source: s,
		env:    s.session.env,
		buffer: newBuffer(s.position, s.session.env.MaxRecords()),
		byName: map[tableName]*followedTable{},
	}
	for _, t := range s.tables {
		f.byName[s.fold(t.tableName)] = &followedTable{table: t}
	}

	ctx, cancel := context.WithCancel(s.ctx)
	stopped := make(chan struct{})
	context.AfterFunc(ctx, func() { f.buffer.fail(ctx.Err()) })
	f.stop = func() {
		cancel()
		<-stopped
	}
	go func() {
		defer close(stopped)
		f.buffer.fail(f.run(ctx))
	}()
	return f
}

func (s *source) fold(name tableName) tableName {
	if s.foldCase {
		return tableName{strings.ToLower(name.schema), strings.ToLower(name.name)}
	}
	return name
}

// run reconnects as long as each connection makes progress, because the server closes a connection that
// waits too long for a blocked sink.
func (f *follower) run(ctx context.Context) error {
	for {
		f.advanced = false
		err := f.stream(ctx)
		if !f.advanced || connector.IsPermanent(err) || ctx.Err() != nil {
			return err
		}
		f.env.Logger.Info("reconnecting to the binary log", "error", err)
	}
}

func (f *follower) stream(ctx context.Context) error {
	c, err := f.session.connect(ctx)
	if err != nil {
		return err
	}
	defer c.close()

	start, done, err := f.buffer.restart(func(p position) (protocol.GTIDSet, error) { return checkPosition(ctx, f.env, c, p) })
	if err != nil {
		return err
	}
	f.start, f.tx, f.parser = start, transaction{}, replication.NewBinlogParser()
	f.parser.SetFlavor(c.flavor())
	f.parser.SetVerifyChecksum(true)
	f.parser.SetRenderJSONAsMySQLText(true)
	f.parser.SetTimestampStringLocation(time.UTC)
	if err := startDump(ctx, c, done); err != nil {
		return err
	}

	return c.call(ctx, func() error {
		for {
			e, err := readEvent(c)
			if errorCode(err) == protocol.ER_MASTER_FATAL_ERROR_READING_BINLOG {
				return needsReset(f.env, "the server cannot send its binary log from the pipeline's position, probably because it was purged (%w)", err)
			}
			if err != nil {
				return fmt.Errorf("read the binary log: %w", err)
			}
			if err := f.handle(ctx, e); err != nil {
				return err
			}
		}
	})
}

func (f *follower) handle(ctx context.Context, e event) error {
	switch e.eventType() {
	case replication.FORMAT_DESCRIPTION_EVENT, replication.GTID_EVENT, replication.GTID_TAGGED_LOG_EVENT, replication.MARIADB_GTID_EVENT,
		replication.QUERY_EVENT, replication.MARIADB_QUERY_COMPRESSED_EVENT:
		return f.handleControl(e)
	case replication.XID_EVENT, replication.XA_PREPARE_LOG_EVENT:
		return f.finish()
	case replication.TABLE_MAP_EVENT:
		return f.handleTableMap(ctx, e)

	case replication.WRITE_ROWS_EVENTv1, replication.WRITE_ROWS_EVENTv2, replication.MARIADB_WRITE_ROWS_COMPRESSED_EVENT_V1:
		return f.handleRows(ctx, e, change.Insert)
	case replication.UPDATE_ROWS_EVENTv1, replication.UPDATE_ROWS_EVENTv2, replication.MARIADB_UPDATE_ROWS_COMPRESSED_EVENT_V1,
		replication.PARTIAL_UPDATE_ROWS_EVENT:
		return f.handleRows(ctx, e, change.Update)
	case replication.DELETE_ROWS_EVENTv1, replication.DELETE_ROWS_EVENTv2, replication.MARIADB_DELETE_ROWS_COMPRESSED_EVENT_V1:
		return f.handleRows(ctx, e, change.Delete)

	case replication.TRANSACTION_PAYLOAD_EVENT:
		if e.truncated() {
			return needsReset(f.env, "the transaction %s is compressed to %d bytes, and the limit is %d: turn binlog_transaction_compression off",
				f.tx.gtid, e.size(), maxEventBytes)
		}
		return unpack(e, f.checksums, func(inner event) error { return f.handle(ctx, inner) })
	case replication.EXECUTE_LOAD_QUERY_EVENT:
		return f.handleLoad(e)
	case replication.ANONYMOUS_GTID_EVENT:
		return needsReset(f.env, "the binary log has a transaction without a GTID: keep gtid_mode ON")
	case replication.INCIDENT_EVENT:
		return needsReset(f.env, "the server reports that changes are missing from its binary log")
	}
	return nil
}

func (f *follower) parse(e event) (*replication.BinlogEvent, error) {
	parsed, err := f.parser.Parse(e)
	if cause, ok := errors.AsType[*replication.EventError](err); ok {
		err = fmt.Errorf("%.60s", cause.Err) // the rest quotes rows
	}
	if err != nil {
		return nil, fmt.Errorf("cannot decode the %s of transaction %s: %w", e.eventType(), f.tx.gtid, err)
	}
	return parsed, nil
}

func (f *follower) handleControl(e event) error {
	parsed, err := f.parse(e)
	if err != nil {
		return err
	}

	committed := time.Unix(int64(parsed.Header.Timestamp), 0)
	switch e := parsed.Event.(type) {
	case *replication.FormatDescriptionEvent:
		f.checksums = e.ChecksumAlgorithm == replication.BINLOG_CHECKSUM_ALG_CRC32
	case *replication.MariadbGTIDEvent:
		return f.begin(transaction{gtid: e.GTID.String(), committed: committed, explicit: !e.IsStandalone(), xa: e.Flags&mariaDBPreparedXA != 0})
	case *replication.GTIDEvent:
		return f.begin(mysqlTransaction(e, committed))
	case *replication.GtidTaggedLogEvent:
		return f.begin(mysqlTransaction(&e.GTIDEvent, committed))
	case *replication.QueryEvent:
		return f.handleStatement(string(e.Schema), string(e.Query))
	}
	return nil
}

func mysqlTransaction(e *replication.GTIDEvent, committed time.Time) transaction {
	gtid := formatUUID(e.SID) + ":"
	if tag := e.Tag.String(); tag != "" {
		gtid += tag + ":"
	}
	if e.OriginalCommitTimestamp != 0 {
		committed = e.OriginalCommitTime()
	}
	return transaction{gtid: gtid + strconv.FormatInt(e.GNO, 10), committed: committed}
}

func (f *follower) begin(tx transaction) error {
	if err := f.finish(); err != nil {
		return err
	}
	f.tx = tx
	f.tx.header, f.tx.tables = change.Time(tx.committed), map[uint64]*followedTable{}
	return nil
}

func (f *follower) finish() error {
	gtid := f.tx.gtid
	if gtid == "" {
		return nil
	}
	if gtid == f.start.Open {
		f.start.Open = ""
	}
	f.tx, f.advanced = transaction{}, true
	return f.buffer.finish(gtid)
}

// emit passes on the transaction's next record, unless it precedes the starting position.
func (f *follower) emit(build func(id string) connector.Record, bad error) error {
	f.tx.records++
	switch {
	case f.start.Open == "":
	case f.start.Open != f.tx.gtid:
		return needsReset(f.env, "the pipeline stopped inside transaction %s, but this server has %s before it", f.start.Open, f.tx.gtid)
	case f.tx.records <= f.start.Records:
		return nil
	}

	f.advanced = true
	return f.buffer.add(checked(build(f.tx.gtid+":"+strconv.FormatUint(f.tx.records, 10)), bad), &f.tx)
}

func (f *follower) emitChange(t *change.Table, op change.Op, before, after *change.Row, bad error) error {
	return f.emit(func(id string) connector.Record { return t.Record(op, id, before, after, f.tx.header) }, bad)
}

// handleTableMap decodes only the table maps of the pipeline's tables, so others cannot fail it.
func (f *follower) handleTableMap(ctx context.Context, e event) error {
	if f.tx.gtid == "" {
		return errors.New("the binary log has rows outside a transaction")
	}
	t := f.byName[f.fold(e.tableName())]
	if f.tx.tables[e.tableID()] = t; t == nil {
		return nil
	}
	parsed, err := f.parse(e)
	if err != nil {
		return err
	}

	body := e.body()
	if f.checksums {
		body = body[:len(body)-replication.BinlogChecksumLength]
	}
	if !bytes.Equal(body, t.tableMap) {
		if t.layout, err = f.newLayout(ctx, t, parsed.Event.(*replication.TableMapEvent)); err != nil {
			t.tableMap = nil
			return err
		}
		t.tableMap = body
	}
	return nil
}

var (
	errXA      = errors.New("the change belongs to an XA transaction, which is logged before it is known to commit; XA is not supported")
	errPartial = errors.New("the change was logged incompletely: keep binlog_row_image=FULL and binlog_row_value_options empty in all sessions")
)

func (f *follower) handleRows(ctx context.Context, e event, op change.Op) error {
	t, ok := f.tx.tables[e.tableID()]
	if !ok && len(e.body()) > 16 { // an event without rows may end a statement
		return fmt.Errorf("the transaction %s has rows without a table map", f.tx.gtid)
	}
	if t == nil {
		return nil
	}
	if e.truncated() {
		return f.emitChange(t.layout.changes, op, nil, nil,
			fmt.Errorf("the change has %d bytes, and the limit is %d", e.size(), api.MaxRecordBytes))
	}
	parsed, err := f.parse(e)
	if err != nil {
		return err
	}

	rows := parsed.Event.(*replication.RowsEvent)
	for i := 0; i < len(rows.Rows); i++ {
		var before, after *change.Row
		var badBefore, badAfter error
		if op != change.Insert {
			before = &f.before
			if badBefore, err = f.encodeImage(ctx, t.layout, before, rows, i); err != nil {
				return err
			}
		}
		if op == change.Update {
			i++
		}
		if op != change.Delete {
			after = &f.after
			if badAfter, err = f.encodeImage(ctx, t.layout, after, rows, i); err != nil {
				return err
			}
		}
		if err := f.emitRow(t.layout, op, before, after, cmp.Or(badAfter, badBefore)); err != nil {
			return err
		}
	}
	return nil
}

func (f *follower) encodeImage(ctx context.Context, l *layout, row *change.Row, rows *replication.RowsEvent, i int) (bad, err error) {
	values := rows.Rows[i]
	partial := len(rows.SkippedColumns[i]) > 0
	bad, err = f.encoder.encodeRow(ctx, row, l.columns, func(column int) any {
		v := values[l.indexes[column]]
		if _, ok := v.(*replication.JsonDiff); ok {
			v, partial = nil, true
		}
		if normalize := l.normalize[column]; normalize != nil && v != nil {
			return normalize(v)
		}
		return v
	})

	switch {
	case partial:
		bad = errPartial
	case f.tx.xa:
		bad = errXA
	}
	return bad, err
}

// emitRow turns an update of the primary key into a delete and an insert.
func (f *follower) emitRow(l *layout, op change.Op, before, after *change.Row, bad error) error {
	differs := func(column int) bool { return !bytes.Equal(before.Value(column), after.Value(column)) }
	if op != change.Update || bad == errPartial || !slices.ContainsFunc(l.key, differs) {
		return f.emitChange(l.changes, op, before, after, bad)
	}
	err := f.emit(func(id string) connector.Record {
		r := l.changes.Record(change.Delete, id, before, nil, f.tx.header)
		change.MarkKeyChange(&r)
		return r
	}, bad)
	if err != nil {
		return err
	}
	return f.emitChange(l.changes, change.Insert, nil, after, bad)
}
