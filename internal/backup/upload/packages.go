package upload

import (
	"context"
	"errors"
	"io"
	"maps"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/clock"
)

// packageUploader uploads a package when a release begins to use it.
type packageUploader struct {
	*term
	listing atomic.Pointer[packageListing] // the newest one that step has not compared
	uploads sync.Map                       // the time of each upload, by hash, until a check takes it

	busy     clock.Mutex          // guards the fields below
	stored   map[string]time.Time // the packages in use that the store has, and since when; nil before the first listing
	revision uint64               // of the state at the last success
}

// packageListing is what a check has found.
type packageListing struct {
	began  time.Time
	usable map[string]bool // by hash
}

func (p *packageUploader) recent(ctx context.Context) (map[string]int64, error) {
	if source := p.Packages(); source != nil {
		return source.Recent(ctx)
	}
	return nil, nil
}

func (p *packageUploader) step(ctx context.Context) error {
	p.busy.Lock()
	defer p.busy.Unlock()
	p.forgetLost()
	_, revision := p.Replica.Written()
	if revision == p.revision && p.stored != nil {
		return nil
	}
	recent, err := p.recent(ctx)
	if err == nil && p.stored == nil {
		err = p.list(ctx)
	}
	if err != nil {
		return err
	}

	maps.DeleteFunc(p.stored, func(hash string, _ time.Time) bool { return recent[hash] == 0 })
	for hash, size := range recent {
		if _, isStored := p.stored[hash]; !isStored {
			err = errors.Join(err, p.upload(ctx, hash, size))
		}
	}
	if err == nil {
		p.revision = revision
	}
	return err
}

// forgetLost makes step upload the packages again that the last check has not found intact.
func (p *packageUploader) forgetLost() {
	listing := p.listing.Swap(nil)
	if listing == nil {
		return
	}
	for hash, since := range p.stored {
		if since.Before(listing.began) && !listing.usable[hash] {
			delete(p.stored, hash)
			p.revision = 0
		}
	}
}

func (p *packageUploader) list(ctx context.Context) error {
	objects, err := listAll(ctx, p.repo, "packages")
	if err != nil {
		return err
	}
	p.stored = map[string]time.Time{}
	for _, object := range objects {
		p.stored[path.Base(object.Name)] = time.Time{}
	}
	return nil
}

func (p *packageUploader) upload(ctx context.Context, hash string, size int64) error {
	// The stream starts first, so that no package is hashed each second while the store is down.
	err := p.repo.Stream(ctx, backuprepo.PackageName(hash), size, func(w io.Writer) error {
		if err := p.Packages().Verify(ctx, hash, size); err != nil {
			return err
		}
		file, err := p.Packages().Open(hash)
		if err != nil {
			return err
		}
		defer func() { _ = file.Close() }()
		_, err = io.Copy(w, file)
		return err
	})
	if err == nil {
		p.stored[hash] = time.Now()
		p.uploads.Store(hash, p.Clock.Now())
	}
	return err
}

// takeUploads moves the uploads since the last call into times.
func (p *packageUploader) takeUploads(times map[string]time.Time) {
	for hash, at := range p.uploads.Range {
		p.uploads.CompareAndDelete(hash, at)
		times[hash.(string)] = at.(time.Time)
	}
}
