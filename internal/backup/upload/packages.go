package upload

import (
	"context"
	"errors"
	"io"
	"maps"
	"path"
	"sync/atomic"

	"nekoq/internal/backup/backuprepo"
	"nekoq/services/clock"
)

// packageUploader uploads a package when a release begins to use it.
type packageUploader struct {
	*term
	listed atomic.Bool // stored agrees with the store

	busy     clock.Mutex     // guards the fields below
	stored   map[string]bool // the packages in use that the store has
	revision uint64          // of the state at the last success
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
	_, revision := p.Replica.Written()
	if revision == p.revision && p.listed.Load() {
		return nil
	}
	recent, err := p.recent(ctx)
	if err == nil && !p.listed.Load() {
		err = p.list(ctx)
	}
	if err != nil {
		return err
	}

	maps.DeleteFunc(p.stored, func(hash string, _ bool) bool { return recent[hash] == 0 })
	for hash, size := range recent {
		if !p.stored[hash] {
			err = errors.Join(err, p.upload(ctx, hash, size))
		}
	}
	if err == nil {
		p.revision = revision
	}
	return err
}

func (p *packageUploader) list(ctx context.Context) error {
	p.stored = map[string]bool{}
	p.revision = 0
	for object, err := range p.Store.List(ctx, p.repo.Path("packages"), "") {
		if err != nil {
			return err
		}
		p.stored[path.Base(object.Name)] = true
	}
	p.listed.Store(true)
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
	p.stored[hash] = err == nil
	return err
}
