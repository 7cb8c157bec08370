package packages

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"nekoq/hosts/api"
	"nekoq/hosts/internal/platform"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/wire"
)

const (
	// replicateTimeout bounds the wait for a majority. The copies go on after it.
	replicateTimeout = 10 * time.Minute
	// stallTimeout bounds the wait for the next chunk from another node.
	stallTimeout = 20 * time.Second

	copySuffix = ".copy"
)

func (s *Service) isReadReplica(node string) bool {
	return s.IsReadReplica != nil && s.IsReadReplica(node)
}

func (s *Service) otherVoters() []string { return slices.DeleteFunc(s.Nodes.Others(), s.isReadReplica) }

// replicate returns when a majority of the voters has synced a package that this node has. Read replicas copy it later.
func (s *Service) replicate(ctx context.Context, p api.Package, verify bool) error {
	ctx, cancel := context.WithTimeout(platform.AsNode(ctx), replicateTimeout)
	defer cancel()

	others := s.otherVoters()
	needed := (len(others) + 1) / 2
	if s.isReadReplica(s.Nodes.Self()) { // its own copy does not count
		needed = len(others)/2 + 1
	}
	mayFail := len(others) - needed
	if mayFail < 0 {
		return errs.New(errs.NotReady, "this read replica does not know the voters yet; try again")
	}

	results := make(chan error, len(others))
	for _, node := range others {
		go func() {
			q := &api.ReplicateRequest{Package: p, OnNode: operation.OnNode{Node: node}, From: s.Nodes.Self(), Verify: verify}
			_, err := operation.CallNode(ctx, s.Nodes, node, &api.ReplicatePackage, q)
			results <- onNode(node, err)
		}()
	}

	var failures []error
	for needed > 0 {
		if err := <-results; err == nil {
			needed--
		} else if failures = append(failures, err); len(failures) > mayFail {
			return noMajority(ctx, failures)
		}
	}
	return nil
}

func noMajority(ctx context.Context, failures []error) error {
	if ctx.Err() != nil {
		return errs.From(ctx.Err())
	}

	code := errs.Unavailable
	if slices.ContainsFunc(failures, errs.DiskFull) {
		code = errs.StorageFull
	}
	return errs.New(code, "the package could not be stored on a majority of the nodes: %s", joinMessages(failures))
}

func onNode(node string, err error) error {
	if err == nil {
		return nil
	}
	e := errs.From(err)
	return errs.New(e.Code, "node %s: %s", node, e.Message).Wrap(err)
}

func joinMessages(failures []error) string {
	messages := make([]string, len(failures))
	for i, err := range failures {
		messages[i] = errs.From(err).Message
	}
	return strings.Join(messages, "; ")
}

func checkPackage(p api.Package) error {
	if p.Size < 1 || p.Size > api.MaxPackageBytes {
		return errs.Invalid("size", p.Size, "1 byte to 1 GiB")
	}
	return api.CheckHash("hash", p.Hash)
}

func (s *Service) serveReplicate(ctx context.Context, q *api.ReplicateRequest) (*operation.Empty, error) {
	if err := checkPackage(q.Package); err != nil {
		return nil, err
	}
	return &operation.Empty{}, s.ensure(ctx, q.Package, q.From, q.Verify)
}

// serveCopy sends only what this node has, so that nodes never wait for each other in a circle.
func (s *Service) serveCopy(_ context.Context, q *api.CopyRequest) (operation.Source[api.PackageChunk], error) {
	if err := checkPackage(q.Package); err != nil {
		return nil, err
	}
	if !s.store.has(q.Package) {
		return nil, errs.New(errs.NotFound, "it has no copy")
	}
	return s.openChunks(q.Package, 0)
}

// ensure returns when this node has a package, and copies it if necessary, preferably from the given node.
// With verify it first reads an existing copy. Callers share one copy, which goes on when they leave.
func (s *Service) ensure(ctx context.Context, p api.Package, from string, verify bool) error {
	if verify {
		if _, err, _ := s.flights.Do("verify "+p.Hash, func() (any, error) { return nil, s.verify(p.Hash) }); err != nil {
			return err
		}
	}
	if s.store.keep(p) {
		return nil
	}

	select {
	case result := <-s.flights.DoChan("copy "+p.Hash, func() (any, error) { return nil, s.copy(p, from) }):
		return result.Err
	case <-ctx.Done():
		return errs.From(ctx.Err())
	}
}

func (s *Service) verify(hash string) error {
	damaged, err := s.store.removeIfDamaged(hash)
	if damaged {
		s.metrics.damaged.Inc()
		s.Logger.Warn("this node's copy of a package is damaged and will be replaced", "hash", hash)
		s.maintenanceDue.Notify()
	}
	return s.store.fileError(err)
}

// copy gets a package from the first node that has it intact. It fails with not_found if none has.
func (s *Service) copy(p api.Package, preferred string) error {
	s.copying.RLock()
	defer s.copying.RUnlock()
	if s.store.keep(p) {
		return nil
	}

	nodes := s.Nodes.Others()
	if i := slices.Index(nodes, preferred); i > 0 {
		nodes[0], nodes[i] = nodes[i], nodes[0]
	}

	var failures []error
	for _, node := range nodes {
		switch err := s.copyFrom(node, p); {
		case s.ctx.Err() != nil:
			return errs.New(errs.ShuttingDown, "the server is stopping")
		case err == nil:
			s.maintenanceDue.Notify() // the row may never come
			return nil
		case errs.DiskFull(err):
			return err
		case errors.Is(err, errMismatch):
			s.Logger.Warn("another node sent a damaged copy of a package", "hash", p.Hash, "from", node)
		case !errs.Has(err, errs.NotFound):
			failures = append(failures, onNode(node, err))
		}
	}

	if len(failures) > 0 {
		return errs.New(errs.Unavailable, "package %s could not be copied: %s", p.Hash, joinMessages(failures))
	}
	return errs.New(errs.NotFound, "no node has an intact copy of package %s; upload it again", p.Hash)
}

// reusingNodes opens streams whose messages are valid only until the next one.
type reusingNodes struct{ operation.Nodes }

func (n reusingNodes) Stream(ctx context.Context, node string, m wire.Method, req []byte) (*wire.Stream, error) {
	s, err := n.Nodes.Stream(ctx, node, m, req)
	if err == nil {
		s.ReuseBuffers()
	}
	return s, err
}

func (s *Service) copyFrom(node string, p api.Package) error {
	if err := s.checkRoom(copyOwner, p.Size); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(s.ctx)
	defer cancel(nil)
	stall := time.AfterFunc(stallTimeout, func() { cancel(errs.New(errs.Unavailable, "it sent nothing for %s", stallTimeout)) })
	defer stall.Stop()

	chunks, err := s.openCopy(ctx, &api.CopyRequest{Package: p, OnNode: operation.OnNode{Node: node}})
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer chunks.Close()

	file := s.store.partial(p.Hash + copySuffix)
	file.discard()
	defer file.discard()
	for file.size < p.Size {
		stall.Reset(stallTimeout)
		chunk, err := chunks.Next(ctx)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}

		if err := s.write(copyOwner, file, chunk.Data); err != nil {
			return err
		}
		s.metrics.copied.Add(float64(len(chunk.Data)))
	}

	if err = file.commit(p); errors.Is(err, errMismatch) {
		return err
	}
	return s.store.fileError(err)
}
