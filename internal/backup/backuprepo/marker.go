package backuprepo

import (
	"context"
	"io"

	"nekoq/services/errs"
)

const promotedMarker = "promoted"

// MarkPromoted tells the cluster that the standby with this ID takes over.
func (r *Repo) MarkPromoted(ctx context.Context, standby string) error {
	return r.put(ctx, promotedMarker, []byte(standby), nil /* scratch */)
}

// UnmarkPromoted withdraws a promotion that was not carried out.
func (r *Repo) UnmarkPromoted(ctx context.Context) error {
	return r.Store.Delete(ctx, r.Path(promotedMarker))
}

// PromotedStandby returns the ID of the standby that has taken over, or "".
func (r *Repo) PromotedStandby(ctx context.Context) (standby string, err error) {
	err = r.Read(ctx, promotedMarker, func(content io.Reader) error {
		id, err := io.ReadAll(io.LimitReader(content, 256))
		standby = string(id)
		return err
	})
	if errs.Has(err, errs.NotFound) {
		return "", nil
	}
	return standby, err
}

// IsUnreadableMarker reports whether an error of PromotedStandby means that there is a marker, which is damaged
// or needs another key.
func IsUnreadableMarker(err error) bool {
	return errs.Has(err, errs.Corrupt) || errs.Has(err, errs.FailedPrecond)
}

// hasMarker reports whether there is a marker, even one that cannot be read.
func (r *Repo) hasMarker(ctx context.Context) (bool, error) {
	standby, err := r.PromotedStandby(ctx)
	if IsUnreadableMarker(err) {
		return true, nil
	}
	return standby != "", err
}

// MarkerExists reports whether there is a marker. It needs no key, and so cannot tell whether that is authentic.
func (r *Repo) MarkerExists(ctx context.Context) (bool, error) {
	stored, err := r.Store.Get(ctx, r.Path(promotedMarker))
	if errs.Has(err, errs.NotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	_ = stored.Close()
	return true, nil
}
