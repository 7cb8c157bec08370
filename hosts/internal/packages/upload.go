package packages

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/hosts/internal/table"
	"nekoq/internal/ascii"
	"nekoq/services/auth"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// findTimeout bounds the search for an interrupted upload on other nodes.
const findTimeout = 2 * time.Second

func (s *Service) upload(ctx context.Context, q *api.PackagePart) (*api.Upload, error) {
	if err := checkPart(q); err != nil {
		return nil, err
	}
	name, pkg := uploadName(q.PackageRef), api.Package{Hash: q.Hash, Size: q.Size}
	complete := &api.Upload{Node: s.Nodes.Self(), Offset: q.Size, Complete: true}

	// Parts that continue an upload need no read of the state.
	offset, declared := s.uploads.progress(name)
	if len(q.Data) == 0 || declared != q.Size {
		switch known, err := s.begin(ctx, q, offset); {
		case err != nil:
			return nil, err
		case known:
			return complete, nil
		}
	}
	if len(q.Data) == 0 && q.Node == "" {
		if other := s.findElsewhere(ctx, q.PackageRef); other.Offset > offset && other.Offset <= q.Size {
			return &other, nil
		}
	}

	offset, err := s.receive(name, auth.FromContext(ctx).Name, q)
	if err != nil || offset < q.Size {
		return &api.Upload{Node: s.Nodes.Self(), Offset: offset}, err
	}

	if err := s.replicate(ctx, pkg, true); err != nil {
		return nil, err
	}
	if err := s.putRow(ctx, q); err != nil {
		return nil, err
	}
	s.uploads.removeIf(func(other string, _ time.Time) bool { return other == name })
	return complete, nil
}

func checkPart(q *api.PackagePart) error {
	switch {
	case q.Size > api.MaxPackageBytes:
		return errs.New(errs.TooLarge, "size: the package has %d bytes; the limit is %d (1 GiB)", q.Size, api.MaxPackageBytes)
	case q.Area != "" && !ascii.IsAlnumOr(q.Area, "._-"): // a manifest may create the area after the upload
		return errs.Invalid("area", q.Area, "the name of an area")
	case q.Size < 1:
		return errs.Invalid("size", q.Size, "the size of the whole package, 1 byte to 1 GiB")
	case q.Offset < 0 || q.Offset > q.Size-int64(len(q.Data)):
		return errs.Invalid("offset", q.Offset, fmt.Sprintf("a position from which %d bytes fit into the size of %d", len(q.Data), q.Size))
	}
	return checkRef(q.PackageRef)
}

// begin reports whether the app has the package already. If not, it checks that the rest of it fits.
func (s *Service) begin(ctx context.Context, q *api.PackagePart, offset int64) (known bool, err error) {
	pkg := api.Package{Hash: q.Hash, Size: q.Size}

	var row table.Package
	err = s.Read(ctx, replica.Linearizable, func(view *state.View) (err error) {
		if row, err = table.GetPackageRow(view, q.AppRef.String(), q.Hash); errs.Has(err, errs.NotFound) {
			return table.CheckPackageQuota(view, s.Areas().Levels, s.putCommand(q))
		}
		return err
	})
	if err != nil {
		return false, err
	}

	if row.Hash != "" && row.Size != q.Size {
		return false, errs.Invalid("size", q.Size, fmt.Sprintf("%d, the size of the package with this hash", row.Size))
	}
	// A row can outlive its file, as after a restore. The bytes are then uploaded again.
	if row.Hash == "" || s.ensure(ctx, pkg, "", false) != nil {
		if ctx.Err() != nil {
			return false, errs.From(ctx.Err())
		}
		return false, s.checkRoom(auth.FromContext(ctx).Name, q.Size-offset)
	}

	if err := s.replicate(ctx, pkg, false); err != nil {
		return false, err
	}
	if s.Clock.Now().Sub(row.Uploaded) < s.opts.Grace/2 {
		return true, nil
	}
	return true, s.putRow(ctx, q) // so that it is not collected before the release that follows
}

func (s *Service) putRow(ctx context.Context, q *api.PackagePart) error {
	return s.Submit(ctx, table.KindPutPackage, s.putCommand(q))
}

func (s *Service) putCommand(q *api.PackagePart) *table.PutPackage {
	return &table.PutPackage{Hash: q.Hash, App: q.AppRef.String(), Size: q.Size, MaxTotalBytes: s.opts.MaxTotalBytes}
}

// receive appends what is new in a part, and returns how many bytes have arrived. With the last one the
// file moves into the store.
func (s *Service) receive(name, owner string, q *api.PackagePart) (offset int64, err error) {
	u := s.uploads.acquire(name, q.Size)
	defer s.uploads.release(name, u)

	pkg := api.Package{Hash: q.Hash, Size: q.Size}
	if u.stored = u.stored && s.store.keep(pkg); u.stored {
		return q.Size, nil
	}
	if err := u.file.load(); err != nil {
		return 0, s.store.fileError(err)
	}

	if seen := u.file.size - q.Offset; seen >= 0 && seen < int64(len(q.Data)) {
		data := q.Data[seen:]
		if err := s.uploads.grow(u, owner, int64(len(data)), s.opts.MaxTotalBytes); err != nil {
			return 0, err
		}
		if u.file.size == 0 {
			s.maintenanceDue.Notify()
		}
		if err := s.write(owner, u.file, data); err != nil {
			return 0, err
		}
		s.metrics.uploaded.Add(float64(len(data)))
	}
	if u.file.size < q.Size {
		return u.file.size, nil
	}

	err = u.file.commit(pkg)
	if errors.Is(err, errMismatch) {
		return 0, errs.New(errs.InvalidArgument,
			"hash: the uploaded bytes do not match the SHA-256 %s and the size %d, and were discarded; check both, and upload again",
			q.Hash, q.Size)
	}
	u.stored = err == nil
	return q.Size, s.store.fileError(err)
}

// findElsewhere returns the other voter that holds most of an upload.
func (s *Service) findElsewhere(ctx context.Context, ref api.PackageRef) (best api.Upload) {
	ctx, cancel := context.WithTimeout(platform.AsNode(ctx), findTimeout)
	defer cancel()

	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, node := range s.otherVoters() {
		wg.Go(func() {
			found, err := operation.CallNode(ctx, s.Nodes, node, &api.FindUpload,
				&api.FindUploadRequest{PackageRef: ref, OnNode: operation.OnNode{Node: node}})
			mu.Lock()
			defer mu.Unlock()
			if err == nil && found.Offset > best.Offset {
				best = *found
			}
		})
	}
	wg.Wait()
	return best
}

func (s *Service) findUpload(_ context.Context, q *api.FindUploadRequest) (*api.Upload, error) {
	offset, _ := s.uploads.progress(uploadName(q.PackageRef))
	return &api.Upload{Node: s.Nodes.Self(), Offset: offset}, nil
}
