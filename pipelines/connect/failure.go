package connect

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"nekoq/client"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/pipelines/internal/sqlsink"
	"nekoq/services/errs"
)

// storedFailure is a permanent failure that the cluster already has.
type storedFailure struct{ error }

// sourceError is the error of a record that was bad before the steps.
type sourceError struct{ error }

func markSourceErrors(records []connector.Record) {
	for i := range records {
		if r := &records[i]; r.Err != nil {
			r.Err = sourceError{r.Err}
		}
	}
}

// recordFailure is a failure that a bad record has caused.
type recordFailure struct {
	error
	record api.BadRecord
}

// withoutRecord returns an error for the log, whose readers may lack the permission to read records.
func withoutRecord(err error) error {
	if errors.As(err, &recordFailure{}) || errors.As(err, &storedFailure{}) || connector.IsQuoting(err) {
		return errors.New("see the pipeline's status, because the reason may quote a record")
	}
	return err
}

// failOn returns the error of a pipeline without on_error that meets bad records, or nil if users have skipped them all.
func (a *attempt) failOn(bad ...connector.Record) error {
	for i := range bad {
		if r := &bad[i]; !isSkipped(&a.env.Task, r) {
			return blockedBy(r, fmt.Errorf("record %s: %w. Fix the cause and restart the pipeline, skip the record, "+
				"or set on_error to send bad records to a topic", describe(r), r.Err))
		}
	}
	return nil
}

// blockedBy makes an error permanent, and attaches a bad record as the source read it.
func blockedBy(bad *connector.Record, err error) error {
	event := cmp.Or(bad.Origin, bad).JSON()
	r := api.BadRecord{
		Fingerprint: originFingerprint(bad), Stage: api.StageSteps, Size: uint64(len(event)),
		Event: strings.ToValidUTF8(string(event[:min(len(event), api.MaxBadRecordBytes)]), "?"),
	}
	if bad.Origin != nil {
		r.Stage = api.StageSink
	} else if errors.As(bad.Err, &sourceError{}) {
		r.Stage = api.StageSource
	}
	return connector.Permanent(recordFailure{err, r})
}

// originFingerprint identifies the source's record across attempts and changes of the steps. The cluster stores it.
func originFingerprint(r *connector.Record) string {
	origin, hash := cmp.Or(r.Origin, r), sha256.New()
	if dropped, ok := errors.AsType[sqlsink.DroppedTable](r.Err); ok {
		fmt.Fprintf(hash, "table %q", dropped.Origin)
	} else {
		fmt.Fprintf(hash, "%q", origin.Attribute("id"))
		hash.Write(origin.Data)
	}
	return fmt.Sprintf("%.8x", hash.Sum(nil))
}

func isSkipped(t *api.Task, bad *connector.Record) bool {
	return len(t.Skipped) > 0 && slices.Contains(t.Skipped, originFingerprint(bad))
}

// fail stores a permanent failure, so that no other runtime tries again, and waits for a user. revision is
// that of the definition with which the attempt began.
func (t *task) fail(cause error, revision uint64) {
	request := &api.FailRequest{
		Lease: t.lease, Revision: revision, Reason: statusFormatter(t.spec.Load())(cause.Error()), NeedsReset: connector.NeedsReset(cause),
	}
	if failure, ok := errors.AsType[recordFailure](cause); ok {
		request.Record = failure.record
	}

	stored := errors.As(cause, &storedFailure{}) || t.store(request)
	t.setState(api.Failed, cause.Error())

	for !stored && t.reading.Err() == nil {
		if changed := t.idle(time.After(firstRestartDelay)); changed && !request.NeedsReset {
			return
		}
		stored = t.store(request)
	}
	t.idle(nil)
}

// store reports false if the request should be repeated.
func (t *task) store(r *api.FailRequest) bool {
	ctx, cancel := context.WithTimeout(t.writing, pollTimeout)
	defer cancel()
	_, err := client.Call(ctx, t.runtime.client, &api.Fail, r)
	return err == nil || errs.Has(err, errs.StaleToken)
}
