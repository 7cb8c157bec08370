// Package connector defines what a runtime expects of sources and sinks.
//
// A connector only moves records. The runtime retries, commits positions and handles bad records.
// Errors are shown to users, so they name the way out and never contain a password.
package connector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"time"

	"nekoq/pipelines/api"
	"nekoq/services/disk"
)

// Env is what a runtime gives the connectors of one task.
type Env struct {
	// Task has a valid definition with resolved secrets. Its token is 0 in a check, a verification
	// and a cleanup.
	Task api.Task
	// Dial opens every network connection, by the rules of package outgoing. A Read or Write on it fails
	// after a long silence, so a connector that may wait longer describes its server to package silence.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Dir confines file connectors. It is nil if the runtime has no directory.
	Dir *os.Root
	// Disk is the account of the node that the runtime is built into, and otherwise nil.
	Disk *disk.Account
	// Plugins has the path of each plug-in by name.
	Plugins map[string]string
	Logger  *slog.Logger
	// SourceForeignKeys is SourceDriver.ForeignKeys of the task's source, or asks the open source. It may be nil.
	SourceForeignKeys ForeignKeyReader
	// BatchRecords lowers the number of records in a batch. See MaxRecords.
	BatchRecords int
	// OnWaiting and OnWarning receive the calls of Waiting and Warn, from any goroutine. They may be nil.
	OnWaiting func(reason string)
	OnWarning func(error)
	// SourceColumns is SourceDriver.Columns of the task's source.
	SourceColumns ColumnReader
	// SinkHasValues is SinkDriver.HasValues of the task's sink. It is nil unless that is a database.
	SinkHasValues ValueChecker
}

// ValueChecker connects to a database, and reports whether its rows already have the values of a column that the
// source has added. It fails with a MissingColumn if the table lacks the column.
type ValueChecker func(ctx context.Context, env Env, column AddedColumn) (bool, error)

// AddedColumn is a new column in a table of the source. No change is logged for the rows that the table had then.
type AddedColumn struct {
	Schema, Table, Name string
	// Value is what all those rows have, in JSON. It is nil if that is unknown, or differs between them.
	Value []byte
	Type  string // of the value, as in package change
}

// IsNull reports whether the rows have no value in the column.
func (c *AddedColumn) IsNull() bool { return string(c.Value) == "null" && c.Type == "" }

// MissingColumn reports that the sink has no place for the values of an AddedColumn.
type MissingColumn struct{ error }

// NewMissingColumn takes the name of the sink's table.
func (e *Env) NewMissingColumn(column AddedColumn, target string) MissingColumn {
	next := "restart the pipeline"
	if e.Task.Spec.OnError != nil { // the pipeline goes past the statement
		next = "run `nekoq pipeline recopy " + e.Task.Pipeline + "` for the table"
	}
	return MissingColumn{fmt.Errorf("the column %s was added to %s.%s with values, and the target's table %s lacks it; "+
		"add it there and %s, or list it in exclude_columns", column.Name, column.Schema, column.Table, target, next)}
}

// ColumnReader connects to a database, and describes a table. A missing one has no columns.
type ColumnReader func(ctx context.Context, env Env, schema, table string) ([]Column, error)

// Column says which values a database takes for equal in a column.
type Column struct {
	Name      string
	BaseType  string // without a length
	InKey     bool
	Text      bool   // it holds strings, in any format
	Caseless  bool   // no two values differ only in case or accents, as with numbers and UUIDs
	Pads      bool   // it ignores trailing spaces
	Collation string // "" if it otherwise compares bytes
}

// Waiting shows what a sink waits for as the task's reason, until it is called with "". A source uses Progress.
func (e *Env) Waiting(reason string) {
	if e.OnWaiting != nil {
		e.OnWaiting(reason)
	}
}

// Warn logs a problem that does not stop the task, and shows it as the last error.
func (e *Env) Warn(err error) {
	if e.OnWarning != nil {
		e.OnWarning(err)
	}
}

// Doubt returns the error for a finding that records may be lost, with the option that accepts it. If the
// pipeline has that option, Doubt warns instead and returns nil.
func (e *Env) Doubt(finding string, err error) error {
	if e.Task.Spec.Accepts(finding) {
		e.Warn(err)
		return nil
	}
	return fmt.Errorf("%w; to go on regardless, add `accept: [%s]` to the pipeline", err, finding)
}

// NeedsReset returns a permanent error that only a reset ends. It is for a gap whose evidence may vanish,
// as when a restored server writes past the position. If a check stays reliable, prefer Permanent.
func (e *Env) NeedsReset(format string, args ...any) error {
	return Permanent(resetNeeded{fmt.Errorf("%w; start over with `nekoq pipeline reset %s`", fmt.Errorf(format, args...), e.Task.Pipeline)})
}

// MaxRecords returns how many records a source may put into a batch. Only a copy within PostgreSQL takes more.
func (e *Env) MaxRecords() int { return cmp.Or(e.BatchRecords, api.MaxBatchRecords) }

// Batch is a run of records with the position after the last of them.
type Batch struct {
	Records []Record
	// Position has the source's own format, which later releases must still read. It is never empty,
	// and at most api.MaxPositionBytes long.
	Position []byte
	// Locate names the place of a record in the source. It is set by sources whose IDs come from users and may repeat.
	Locate func(record int) string
}

// SourceDriver is one kind of source. Only Open is required.
type SourceDriver struct {
	// Open starts after a committed position, or without one as the task's mode says. The context
	// lasts until the source is closed. In mode copy, Open changes nothing in the other system.
	Open func(ctx context.Context, env Env, position []byte) (Source, error)
	// SlowOpen tells users what Open may be waiting for, if it takes long.
	SlowOpen string
	// Check connects, changes nothing and returns what to fix.
	Check func(ctx context.Context, env Env) []api.Problem
	// Cleanup removes what Open has created in any epoch. Its error says how to do that by hand.
	Cleanup func(ctx context.Context, env Env) error
	// Retained returns the bytes of log that a stopped or failed task holds back.
	Retained func(ctx context.Context, env Env) (uint64, error)
	// Columns lets an SQL sink compare its keys with those of a database.
	Columns ColumnReader
	// ForeignKeys lets the check of an SQL sink look for those whose actions the source does not log.
	ForeignKeys ForeignKeyReader
}

// Source reads records in order. One goroutine calls Read while another calls Committed and Progress.
type Source interface {
	// Read waits until it has records or a newer position, and returns at most Env.MaxRecords
	// and about api.MaxBatchBytes without waiting for more. The batch is the caller's. Read returns
	// io.EOF alone once a copy is complete. It may go uncalled for hours while a sink is blocked.
	//
	// Opened without a position, a source first returns its starting position without records.
	Read(ctx context.Context) (Batch, error)
	// Committed reports that nothing up to a position will be requested again. It must not block.
	Committed(position []byte)
	// Progress must not block.
	Progress() api.Progress
	// Close is called after the last Read has returned.
	Close() error
}

// SinkDriver is one kind of sink. Only Open is required.
type SinkDriver struct {
	// Open connects. The context lasts until the sink is closed.
	Open func(ctx context.Context, env Env) (Sink, error)
	// Check connects, changes nothing and returns what to fix.
	Check func(ctx context.Context, env Env) []api.Problem
	// Inspect opens the sink for a verification, and changes nothing.
	Inspect func(ctx context.Context, env Env) (Inspector, error)
	// HasValues saves a database source from copying a table again.
	HasValues ValueChecker
}

// Sink writes records in order. One goroutine uses it.
type Sink interface {
	// Write returns how many records from the start of the batch are durable. After an error the
	// runtime calls it again with the rest, so it reconnects if needed. If the error is Rejected,
	// the runtime first removes those records. A batch may have no records.
	// A slow sink that is not transactional returns after each request, without an error, and is called again.
	Write(ctx context.Context, b Batch) (written int, err error)
	Close() error
}

// TransactionalSink stores the token and the position in the transaction of the records, so Write
// takes all records or none. Writing the stored position again succeeds without effect, because the
// response to a commit can be lost. Write fails with ErrRestored if the stored position is not the last one.
type TransactionalSink interface {
	Sink
	// Resume fences off all smaller tokens and returns the stored position of the task's epoch, or nil.
	Resume(ctx context.Context) ([]byte, error)
	// Skipped returns how many records of the last successful Write the target has ignored.
	Skipped() int
}

// Inspector describes a sink's content as entries: a key that names a row or event for users, and its
// content in a canonical form. The content is only valid during the call of emit.
type Inspector interface {
	// Expect emits the entries that writing the records would leave.
	Expect(ctx context.Context, records []Record, emit func(key string, content []byte)) error
	// Scan emits the entries that the sink has, each key once. It is called after Expect has seen
	// the whole source, and both may be called again.
	Scan(ctx context.Context, emit func(key string, content []byte)) error
	Close() error
}

// Rejection is a record that a sink will never accept.
type Rejection struct {
	Index int // in the batch that was passed to Write
	Err   error
}

// Rejected is the error of a Write that found bad records, in ascending order. It need not list all of them.
type Rejected []Rejection

func (r Rejected) Error() string {
	return fmt.Sprintf("the sink rejected %d records: %v", len(r), r[0].Err)
}

// Partial is the error of a Write that has made more records durable than those at the start of the batch.
type Partial struct {
	Written []int // indexes in the batch that was passed to Write
	Err     error
}

func (p Partial) Error() string { return p.Err.Error() }

// RetryAfter is the error of a Write after which the sink asks for a pause. The pause outlasts the task.
type RetryAfter struct {
	Delay    time.Duration // 0 leaves it to the runtime
	Response string        // what asked for the pause. It is stored, so it must hold no secret
	Err      error         // nil if the sink is only busy
}

func (r RetryAfter) Error() string { return "the sink responded with " + r.Response }

// ErrFenced reports that a later assignment of the task has taken over.
var ErrFenced = errors.New("another runtime has taken the task over")

// ErrRestored reports that a TransactionalSink no longer has the position that it last stored.
var ErrRestored = errors.New("the task's row in nekoq_positions has changed, so the database was restored, failed over or replaced")

type permanent struct{ error }

func (p permanent) Unwrap() error { return p.error }

// Permanent marks an error after which the task must not restart by itself, such as a bad record.
// The cluster stores it until a user restarts or changes the pipeline.
// What can be fixed in the other system, such as a missing table or privilege, is not permanent. Nil stays nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanent{err}
}

// IsPermanent reports whether Permanent has marked an error.
func IsPermanent(err error) bool { return errors.As(err, &permanent{}) }

type quoting struct{ error }

// Quoting marks an error that quotes a record, so that only the status shows it, and not the log.
func Quoting(err error) error { return quoting{err} }

// IsQuoting reports whether Quoting has marked an error.
func IsQuoting(err error) bool { return errors.As(err, &quoting{}) }

type resetNeeded struct{ error }

func (r resetNeeded) Unwrap() error { return r.error }

// NeedsReset reports whether Env.NeedsReset has made an error.
func NeedsReset(err error) bool { return errors.As(err, &resetNeeded{}) }
