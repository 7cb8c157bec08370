package migrate

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"nekoq/client"
	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
	"nekoq/services/errs"
	"nekoq/services/migration/api"
	"nekoq/services/operation"
)

// Mode is what one run does.
type Mode int

// The modes. Each but the first has a flag.
const (
	Copy Mode = iota
	DryRun
	Follow
	Verify
	CutOver
	Abort
)

// Limits of one request that tracks objects.
const (
	trackCount = 1000
	trackBytes = 512 << 10
)

// Object is something that a migration tracks.
type Object = api.MigrationObject

// Run is one run of the command. Its methods are safe for concurrent use, but reading Record is not while
// a Commit runs.
type Run struct {
	Client       *client.Client
	System       string
	Address      string // of the source, without credentials
	Mode         Mode
	AllowPartial bool
	AllowRisk    bool
	AllowOpen    bool      // accepts a NekoQ without authentication in place of client certificates
	Listener     *Listener // nil skips its inspection
	// Patience is how long a run that does not follow waits for NekoQ during an outage.
	Patience time.Duration
	// Notef prints a line for the operator.
	Notef func(format string, args ...any)
	// ShowReport is called before a step that runs until it is stopped, and after each pass of Follow.
	ShowReport func()

	Report *Report
	// Source is the identity of the source, also before the migration has begun.
	Source string
	// Record is nil until the migration from this source has begun.
	Record *api.Migration
	// Pause is how long neither side took writes, after a cut-over.
	Pause time.Duration

	commitMu sync.Mutex // held during a batch
	batch    uint64

	mu       sync.Mutex
	tracked  map[string]map[string][]byte // by type and name
	lastLine string
	lastShow time.Time
}

// Commit sends req as one batch, after it has filled in fence, which is the Fence of req. During an outage of
// NekoQ, the batch is retried with the same fence.
func Commit[Q, A any](ctx context.Context, r *Run, op *operation.Call[Q, A], req *Q, fence *api.Fence) (*A, error) {
	r.commitMu.Lock()
	defer r.commitMu.Unlock()

	r.batch++ // also after a failed batch, which can then no longer take effect
	*fence = api.Fence{System: r.System, Token: r.Record.Token, Batch: r.batch}
	return Call(ctx, r, op, req)
}

// Retry repeats an idempotent request during an outage: without end in the mode Follow, and otherwise for Patience.
func (r *Run) Retry(ctx context.Context, request func() error) error {
	delay := backoff.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	for start := time.Now(); ; {
		err := request()
		if !isOutage(err) || ctx.Err() != nil || (r.Mode != Follow && time.Since(start) >= r.Patience) {
			return err
		}

		r.Progress("retrying: %s", errs.From(err).Message)
		if !sleep.For(ctx, delay.Next()) {
			return err
		}
	}
}

// Fetch is Retry for a request with a result.
func Fetch[T any](ctx context.Context, r *Run, request func() (T, error)) (result T, err error) {
	err = r.Retry(ctx, func() (err error) {
		result, err = request()
		return err
	})
	return result, err
}

// Call sends an idempotent request to NekoQ, and retries it as Retry does.
func Call[Q, A any](ctx context.Context, r *Run, op *operation.Call[Q, A], req *Q) (*A, error) {
	return Fetch(ctx, r, func() (*A, error) { return client.Call(ctx, r.Client, op, req) })
}

func isOutage(err error) bool {
	if err == nil || errs.Has(err, errs.StorageFull) || errs.Has(err, errs.ServiceOff) {
		return false
	}
	return errs.From(err).Retryable() || errs.Has(err, errs.OutcomeUnknown) || errs.Has(err, errs.SessionExpired)
}

// Track stores objects in the migration's record, or removes those that have Deleted set.
func (r *Run) Track(ctx context.Context, objects ...Object) error {
	for _, batch := range Split(objects, trackCount, trackBytes, func(o *Object) int { return len(o.Name) + len(o.Data) }) {
		if err := r.update(ctx, api.UpdateRequest{Objects: batch}); err != nil {
			return err
		}
		r.remember(batch)
	}
	return nil
}

// Split divides a list into batches of up to maxCount items. A batch also ends once it has reached maxBytes.
func Split[T any](list []T, maxCount, maxBytes int, size func(*T) int) (batches [][]T) {
	for len(list) > 0 {
		n := 0
		for bytes := 0; n < min(len(list), maxCount) && bytes < maxBytes; n++ {
			bytes += size(&list[n])
		}
		batches, list = append(batches, list[:n]), list[n:]
	}
	return batches
}

// Untrack removes objects of one type from the migration's record.
func (r *Run) Untrack(ctx context.Context, objectType string, names ...string) error {
	objects := make([]Object, len(names))
	for i, name := range names {
		objects[i] = Object{Type: objectType, Name: name, Deleted: true}
	}
	return r.Track(ctx, objects...)
}

// Tracked returns a copy of the data of the tracked objects of one type, by name. It works while NekoQ is down.
func (r *Run) Tracked(objectType string) map[string][]byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.tracked[objectType])
}

func (r *Run) remember(objects []Object) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, o := range objects {
		if r.tracked[o.Type] == nil {
			r.tracked[o.Type] = map[string][]byte{}
		}
		if o.Deleted {
			delete(r.tracked[o.Type], o.Name)
		} else {
			r.tracked[o.Type][o.Name] = o.Data
		}
	}
}

// Progress prints a line, unless it repeats the one before or follows it within a second.
func (r *Run) Progress(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.lastShow) < time.Second {
		return
	}

	if line := fmt.Sprintf(format, args...); line != r.lastLine {
		r.lastLine, r.lastShow = line, time.Now()
		r.Notef("%s", line)
	}
}

// Lag shows how far the copy is behind the source, in a unit such as "revisions".
func (r *Run) Lag(behind int64, unit string) {
	if r.Mode == Follow {
		r.Progress("following; lag: %d %s", behind, unit)
	}
}

// Begin starts the migration from the source with an identity, or takes it over from another process.
func (r *Run) Begin(ctx context.Context, source string) error {
	record, err := client.Call(ctx, r.Client, &api.Begin, &api.BeginRequest{System: r.System, Source: source, Address: r.Address})
	if err != nil {
		return err
	}
	r.Source = source
	return r.use(ctx, record)
}

// use sets Record, which may be nil, and loads its objects.
func (r *Run) use(ctx context.Context, record *api.Migration) error {
	r.Record, r.tracked = record, map[string]map[string][]byte{}
	if record == nil {
		return nil
	}

	for req := (api.ObjectsRequest{System: r.System}); ; {
		page, err := client.Call(ctx, r.Client, &api.Objects, &req)
		if err != nil {
			return err
		}
		r.remember(page.Objects)
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			return nil
		}
	}
}

// ReadRecord returns the system's record as NekoQ has it now, or nil.
func (r *Run) ReadRecord(ctx context.Context) (*api.Migration, error) {
	list, err := client.Call(ctx, r.Client, &api.List, &operation.Empty{})
	if err != nil {
		return nil, err
	}

	for _, m := range list.Migrations {
		if m.System == r.System {
			return &m, nil
		}
	}
	return nil, nil
}

// SetPhase moves the migration to its next phase. Sources leave that to Execute.
func (r *Run) SetPhase(ctx context.Context, phase string) error {
	err := r.update(ctx, api.UpdateRequest{Phase: phase})
	if err == nil {
		r.Record.Phase = phase
	}
	return err
}

func (r *Run) update(ctx context.Context, req api.UpdateRequest) error {
	_, err := Commit(ctx, r, &api.Update, &req, &req.Fence)
	return err
}

func (r *Run) phase() string {
	if r.Record == nil {
		return ""
	}
	return r.Record.Phase
}

// IgnoreNotFound returns err, unless it says that something does not exist.
func IgnoreNotFound(err error) error {
	if errs.Has(err, errs.NotFound) {
		return nil
	}
	return err
}
