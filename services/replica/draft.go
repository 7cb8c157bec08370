package replica

import (
	"cmp"
	"context"
	"errors"

	"nekoq/services/auth"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/fielddiff"
	"nekoq/services/state"
)

// Draft runs ordinary operations on a private copy of the state. Unlike the steps of Together, each sees
// what the earlier ones have written. Their commands can then be submitted as one state.KindBatch.
//
// With a draft's context, View and Submit use the copy, but Viewer.Current does not. An operation that
// supports drafts passes its other side effects to AfterCommit. A Draft is not safe for concurrent use.
type Draft struct {
	Steps    []state.Step                  // the commands that were accepted
	Writes   int                           // how many commands have changed something
	Deferred []func(context.Context) error // from AfterCommit
	Drift    []fielddiff.FieldChange       // what the last of these would change, beyond what its commands imply
	Losses   []string                      // what it would destroy, each as a clause for a warning
	Awaited  error                         // from Awaits
	Checkers Checkers                      // from SubmitChecked; whoever commits the draft must pass its steps through them

	state *state.Draft
}

// MaxBatchBytes limits the encoded steps of a batch. It leaves room for a guard in the largest command.
const MaxBatchBytes = 17 << 20

type draftKey struct{}

// WithDraft calls fn with a draft of the current state, and its context.
func WithDraft(ctx context.Context, r Viewer, fn func(context.Context, *Draft) error) error {
	return WithView(ctx, r, Linearizable, func(v *state.View) error {
		d := &Draft{state: state.NewDraft(v)}
		return fn(context.WithValue(ctx, draftKey{}, d), d)
	})
}

// DraftOf returns the draft of ctx, or nil.
func DraftOf(ctx context.Context) *Draft {
	d, _ := ctx.Value(draftKey{}).(*Draft)
	return d
}

// View returns a view of the draft. The caller must release it.
func (d *Draft) View() *state.View { return d.state.View() }

// Spent is state.Draft.Spent.
func (d *Draft) Spent() int64 { return d.state.Spent() }

// AfterCommit calls effect at once or, in a draft, leaves it to whoever commits the draft.
func AfterCommit(ctx context.Context, effect func(context.Context) error) error {
	if d := DraftOf(ctx); d != nil {
		d.Deferred = append(d.Deferred, effect)
		return nil
	}
	return effect(ctx)
}

// ErrAwaited is the cause of the errors about what no export holds: a package, or the value of a secret.
var ErrAwaited = errors.New("it has not been supplied yet")

// Awaits reports whether an operation may store a definition despite err, provided that it does not run.
// Only a draft allows that, and whoever commits it must look at Awaited. In an auth.Trial, it also allows a
// definition that refers to what the caller may not read.
func Awaits(ctx context.Context, err error) bool {
	d := DraftOf(ctx)
	if d == nil {
		return false
	}

	if trial := auth.FromContext(ctx).Trial; trial != nil && errs.Has(err, errs.Forbidden) {
		trial.Exceed()
	} else if !errors.Is(err, ErrAwaited) {
		return false
	}
	d.Awaited = err
	return true
}

func (d *Draft) submit(ctx context.Context, kind command.Kind, payload []byte) (Result, error) {
	cmd := command.Command{Kind: kind, Payload: payload}
	auth.FromContext(ctx).Sign(&cmd)
	res, steps, err := d.state.Apply(&cmd)
	if err := cmp.Or(err, res.Err); err != nil {
		return Result{}, err
	}

	d.Steps = append(d.Steps, steps...)
	if res.Changed {
		d.Writes++
	}
	return Result{Revision: res.Revision, Changed: res.Changed, Data: res.Data}, nil
}
