package upload

import (
	"cmp"
	"context"
	"time"

	"nekoq/services/errs"
)

// The activities that can fail.
const (
	uploadingLog      = "uploading the log"
	takingFull        = "uploading a full backup"
	uploadingPackages = "uploading packages"
	watchingStandby   = "checking for a promoted standby"
)

// record stores the outcome of an activity, and logs when it starts or stops failing.
func (u *Uploader) record(ctx context.Context, activity string, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch failing := u.failures[activity] != nil; {
	case ctx.Err() != nil || errs.Has(err, errs.NoLeader) || errs.Has(err, errs.ShuttingDown):
		return
	case err != nil && !failing:
		u.Logger.Warn("backup: "+activity+" failed; retrying", "error", err)
	case err == nil && failing:
		u.Logger.Info("backup: " + activity + " works again")
	}
	u.failures[activity] = err
}

// Failure returns why full backups or packages cannot be uploaded. A failure of the log shows as its lag.
func (u *Uploader) Failure() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if err := u.failures[watchingStandby]; errs.Has(err, errs.Corrupt) || errs.Has(err, errs.FailedPrecond) {
		return err // a standby may have been promoted
	}
	return cmp.Or(u.failures[takingFull], u.failures[uploadingPackages])
}

func (u *Uploader) reportLoss() {
	u.Logger.Error("backup: uploaded objects have disappeared from the store; earlier moments may be lost")
	u.lostAt.Store(new(time.Now()))
}

// LostObjects reports whether this node has missed uploaded objects within the last hour.
func (u *Uploader) LostObjects() bool {
	at := u.lostAt.Load()
	return at != nil && time.Since(*at) < time.Hour
}

// fallBehind starts the lag, unless it is running.
func (u *Uploader) fallBehind() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.behindSince = cmp.Or(u.behindSince, time.Now())
}

func (u *Uploader) setLag(lag time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.behindSince = time.Time{}
	if lag >= uploadInterval {
		u.behindSince = time.Now().Add(-lag)
	}
}
