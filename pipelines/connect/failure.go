package connect

import (
	"context"
	"errors"
	"time"

	"nekoq/client"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/errs"
)

// storedFailure is a permanent failure that the cluster already has.
type storedFailure struct{ error }

// fail stores a permanent failure, so that no other runtime tries again, and waits for a user. revision is
// that of the definition with which the attempt began.
func (t *task) fail(cause error, revision uint64) {
	request := &api.FailRequest{
		Lease: t.lease, Revision: revision, Reason: redactorOf(t.spec.Load())(cause.Error()), NeedsReset: connector.NeedsReset(cause),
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
	if t.runtime.protocol.Load() == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(t.writing, pollTimeout)
	defer cancel()
	_, err := client.Call(ctx, t.runtime.client, &api.Fail, r)
	return err == nil || errs.Has(err, errs.StaleToken)
}
