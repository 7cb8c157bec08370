package etcd

import (
	"bytes"
	"context"
	"crypto/sha256"
	"hash"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"nekoq/services/access/accesstable"
	"nekoq/services/access/credentials"
	"nekoq/services/auth"
	"nekoq/services/disk"
	"nekoq/services/errs"
	"nekoq/warehouse"
	"nekoq/warehouse/etcd/internal/backend"
)

// snapshotChunkBytes is the maximum snapshot data in one message.
const snapshotChunkBytes = 64 << 10

// A slow client keeps its snapshot on the disk, so a node holds at most maxSnapshots at a time. A further
// request waits up to snapshotSlotTimeout.
const (
	maxSnapshots        = 4
	snapshotSlotTimeout = 5 * time.Second
)

// Snapshot implements etcd's Maintenance. It sends all data that is visible through the etcd API as a
// file in etcd's own format, followed by the file's SHA-256. The data is first written to an unlinked
// file in Deps.Scratch.
func (s *Door) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	ctx := stream.Context()
	acc, err := s.requireRoot(ctx, "snapshot")
	if err != nil {
		return err
	}
	s.auditRead(acc, auth.Resource{Service: "warehouse", Kind: "etcd", Name: "snapshot"})
	if err := s.acquireSnapshotSlot(ctx); err != nil {
		return err
	}
	defer func() { <-s.snapshots }()

	space := snapshotSpace{deps: &s.deps}
	defer space.release()
	f, err := backend.Create(s.deps.Scratch, space.claim)
	if err != nil {
		return snapshotError(ctx, err)
	}
	defer f.Close()

	h, err := s.writeSnapshot(ctx, f)
	if err != nil {
		return snapshotError(ctx, err)
	}
	image, err := f.Finish()
	if err != nil {
		return snapshotError(ctx, err)
	}
	defer image.Close()
	space.release()

	out := chunkWriter{stream: stream, header: h, remaining: image.Size(), sum: sha256.New()}
	if _, err := image.WriteTo(&out); err != nil {
		return snapshotError(ctx, err)
	}
	return stream.Send(&pb.SnapshotResponse{Header: h, Blob: out.sum.Sum(nil), Version: ClusterVersion})
}

// acquireSnapshotSlot waits until fewer than maxSnapshots are in progress. The caller releases the slot
// by receiving from s.snapshots.
func (s *Door) acquireSnapshotSlot(ctx context.Context) error {
	timer := s.clock.NewTimer(snapshotSlotTimeout)
	defer timer.Stop()
	select {
	case s.snapshots <- struct{}{}:
		return nil
	case <-timer.C():
		return status.Errorf(codes.ResourceExhausted,
			"etcdserver: this node is already sending %d snapshots; cancel one, or try again later", maxSnapshots)
	case <-ctx.Done():
		return grpcError(ctx, ctx.Err())
	}
}

// snapshotError converts err to a gRPC status. A lack of disk space for the snapshot does not mean that
// the store is full, so it is not reported as etcd's no-space error.
func snapshotError(ctx context.Context, err error) error {
	if errs.Has(err, errs.StorageFull) {
		return status.Error(codes.ResourceExhausted, "etcdserver: "+err.Error())
	}
	return grpcError(ctx, err)
}

// snapshotSpace holds the disk space that is claimed for the current batch of a snapshot. Each claim
// replaces the previous one.
type snapshotSpace struct {
	deps         *Deps
	releaseClaim func()
}

func (s *snapshotSpace) claim(bytes int64) (err error) {
	s.release()
	if s.deps.Room != nil {
		if err := s.deps.Room(bytes); err != nil {
			return err
		}
	}
	s.releaseClaim, err = s.deps.Disk.Claim("etcd snapshots", disk.Durable, bytes)
	return err
}

func (s *snapshotSpace) release() {
	if s.releaseClaim != nil {
		s.releaseClaim()
		s.releaseClaim = nil
	}
}

// writeSnapshot writes the key history, leases, users and roles to f, and returns a header with the
// snapshot's revision.
func (s *Door) writeSnapshot(ctx context.Context, f *backend.File) (*pb.ResponseHeader, error) {
	export, err := s.store.Export(ctx)
	if err != nil {
		return nil, err
	}
	defer export.Release()

	index, term := s.deps.Machine.Applied()
	p := backend.Position{Index: max(index, 1), Term: max(term, 1), Compacted: export.Compacted()}
	if err := f.SetPosition(p); err != nil {
		return nil, err
	}

	last := export.Compacted()
	if err := export.Changes(func(c *warehouse.Exported) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		last = max(last, c.Revision)
		return f.Put(c.Sub, keyValue(&c.KV), c.KV.Deleted)
	}); err != nil {
		return nil, err
	}

	// A restored etcd starts at the revision of the newest row. If the latest change was to a system key,
	// which is not exported, preserve its revision with a tombstone of the empty key, which no client can
	// read or watch.
	if last < export.Revision() && export.Revision() > 1 {
		if err := f.Put(0, &mvccpb.KeyValue{ModRevision: int64(export.Revision())}, true /* deleted */); err != nil {
			return nil, err
		}
	}

	export.Leases(func(l warehouse.LeaseInfo) bool {
		err = f.PutLease(l.ID, ceilSeconds(l.TTL), snapshotLeaseSeconds(l))
		return err == nil
	})
	if err != nil {
		return nil, err
	}

	if err := writeAuth(f, export); err != nil {
		return nil, err
	}
	s.warnOfLostPasswords()
	return s.header(export.Revision()), nil
}

// warnOfLostPasswords logs the users who could not log in to an etcd restored from the snapshot, because
// they have no hash that etcd can verify. The protocol has no field for a warning. Authentication stays
// enabled in the file even if root is affected, because disabling it would expose all keys.
func (s *Door) warnOfLostPasswords() {
	users := s.localAuth()
	var lost []string
	for _, name := range users.UserNames() {
		if u, _ := users.User(name); !credentials.IsForEtcd(u.Hash) && (len(u.Hash) > 0 || name == accesstable.Root) {
			lost = append(lost, name)
		}
	}

	if len(lost) > 0 {
		s.log.Warn("etcd: these users have no password in the snapshot; before restoring it into etcd, run `etcdctl user passwd` (at least for root) and save again",
			"users", lost)
	}
}

// snapshotLeaseSeconds returns the remaining TTL to store for a lease, at least 1. With 0, etcd would
// restore the full TTL of a lease whose keys are already being deleted.
func snapshotLeaseSeconds(l warehouse.LeaseInfo) int64 { return max(ceilSeconds(l.Remaining), 1) }

func writeAuth(f *backend.File, export *warehouse.Export) error {
	m, err := accesstable.ReadMeta(export.Reader())
	if err != nil {
		return err
	}
	if err := f.SetAuth(m.Enabled, m.Revision); err != nil {
		return err
	}

	if err := accesstable.EachUser(export.Reader(), func(u *accesstable.User) error {
		hash := u.Hash
		if !credentials.IsForEtcd(hash) {
			hash = nil // the user needs a new password after a restore
		}
		return f.PutUser(&authpb.User{
			Name:     []byte(u.Name),
			Password: hash,
			Roles:    u.Roles,
			Options:  &authpb.UserAddOptions{NoPassword: u.NoPassword},
		})
	}); err != nil {
		return err
	}
	return accesstable.EachRole(export.Reader(), func(r *accesstable.Role) error {
		return f.PutRole(&authpb.Role{Name: []byte(r.Name), KeyPermission: permissionsToProto(r)})
	})
}

// chunkWriter is an io.Writer that sends a snapshot in chunks and computes its checksum.
type chunkWriter struct {
	stream    pb.Maintenance_SnapshotServer
	header    *pb.ResponseHeader
	remaining int64
	sum       hash.Hash
}

func (w *chunkWriter) Write(b []byte) (n int, err error) {
	for n < len(b) {
		chunk := bytes.Clone(b[n:min(n+snapshotChunkBytes, len(b))]) // the transport retains the slice after Send
		w.sum.Write(chunk)
		w.remaining -= int64(len(chunk))
		if err := w.stream.Send(&pb.SnapshotResponse{
			Header:         w.header,
			RemainingBytes: uint64(w.remaining),
			Blob:           chunk,
			Version:        ClusterVersion,
		}); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}
