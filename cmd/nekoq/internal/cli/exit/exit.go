// Package exit defines the exit codes of the command line, which scripts rely on.
//
// It holds no state. Only the command line imports it.
package exit

import (
	"fmt"

	"nekoq/services/errs"
)

// The exit codes.
const (
	OK = iota
	Error
	Usage
	NotFound
	Conflict
	Unavailable
	Unknown
	Denied
)

// Codes documents the exit codes.
var Codes = []struct {
	Code int
	Doc  string
}{
	{OK, "Success"},
	{Error, "An error that has no specific code below"},
	{Usage, "Invalid command line, settings or argument"},
	{NotFound, "Not found"},
	{Conflict, "Conflict: already exists, revision mismatch, failed precondition, or lock held or lost"},
	{Unavailable, "Unavailable (no response, no leader, stopping or overloaded); nothing was changed"},
	{Unknown, "Outcome unknown: a write was sent but not confirmed; read before you retry"},
	{Denied, "Not authenticated, or permission denied"},
}

// Status is an error that ends the process with this exit code and no message, such as the exit
// code of a child process.
type Status int

func (s Status) Error() string { return fmt.Sprintf("command exited with code %d", int(s)) }

// Override is an error that is reported as Err is, but ends the process with another exit code.
type Override struct {
	Code int
	Err  error
}

func (o *Override) Error() string { return o.Err.Error() }

func (o *Override) Unwrap() error { return o.Err }

// For returns the exit code for an error code.
func For(code errs.Code) int {
	switch code {
	case errs.InvalidArgument, errs.UnknownField, errs.BadPageToken, errs.FutureRevision, errs.TooLarge,
		errs.DuplicateKey, errs.TooManyOps:
		return Usage
	case errs.NotFound, errs.LeaseNotFound, errs.RegisterAgain:
		return NotFound
	case errs.AlreadyExists, errs.RevisionMismatch, errs.Conflict, errs.FailedPrecond, errs.Compacted,
		errs.SessionExpired, errs.StaleToken, errs.NotLeader, errs.IdentityRefused, errs.VersionTooOld, errs.NoBinding:
		return Conflict
	case errs.NoLeader, errs.NotReady, errs.Unavailable, errs.ShuttingDown, errs.DeadlineExceeded, errs.TooManyRequests,
		errs.ServiceOff, errs.WatcherTooSlow, errs.WatchReset, errs.StorageFull, errs.ClockMovedBack:
		return Unavailable
	case errs.OutcomeUnknown:
		return Unknown
	case errs.Unauthenticated, errs.Forbidden:
		return Denied
	}
	return Error
}
