package invocation

import (
	"context"
	"slices"

	"nekoq/client"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Stored is what a command has read of the object that it creates or updates.
type Stored[T any] struct {
	// Value is zero unless Found is set. Its revision is then 0, with which a write can only create the object.
	Value T
	Found bool

	mayBeHidden bool // by the user's permissions
}

// FindStored reads a list, and returns the item that matches. A user who may not read the object can still create it.
func FindStored[Q, A, T any](
	ctx context.Context, s *State, c *client.Client, op *operation.Call[Q, A], req *Q, items func(*A) []T, matches func(T) bool,
) (Stored[T], error) {
	s.SuppressPartialListWarning = true
	list, err := client.Call(ctx, c, op, req)
	if errs.Has(err, errs.Forbidden) {
		return Stored[T]{mayBeHidden: true}, nil
	}
	if err != nil {
		return Stored[T]{}, err
	}

	if i := slices.IndexFunc(items(list), matches); i >= 0 {
		return Stored[T]{Value: items(list)[i], Found: true}, nil
	}
	part, isPartial := any(list).(interface{ IsFiltered() bool })
	return Stored[T]{mayBeHidden: isPartial && part.IsFiltered()}, nil
}

// WriteError converts the error of the write that has followed the read. If the object exists although the read did
// not find it, either the user may not read it, or another client has just created it and RunUpdate must begin again.
func (s *Stored[T]) WriteError(err error, kind, name string) error {
	exists := errs.Has(err, errs.RevisionMismatch) || errs.Has(err, errs.AlreadyExists)
	switch {
	case s.Found || !exists:
		return err
	case s.mayBeHidden:
		return errs.New(errs.Forbidden,
			"%s %q exists, and you may not read it; an update needs that permission, to keep the settings that you do not give", kind, name)
	}
	return errs.New(errs.RevisionMismatch, "%s %q was created by another client", kind, name).Wrap(err)
}
