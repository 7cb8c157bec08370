// Package backend writes files in the format of etcd's backend: the bbolt file that `etcdctl snapshot
// save` downloads, `snapshot status` inspects and `snapshot restore` turns into a data directory. The
// buckets and rows are those of etcd 3.4 to 3.7 (see etcd's server/storage/schema and
// server/storage/mvcc).
package backend

import (
	"encoding/binary"
	"io"
	"os"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

var (
	keyBucket   = []byte("key")
	metaBucket  = []byte("meta")
	leaseBucket = []byte("lease")
	authBucket  = []byte("auth")
	usersBucket = []byte("authUsers")
	rolesBucket = []byte("authRoles")

	// buckets lists all buckets that etcd creates. A restore expects them to exist.
	buckets = [...][]byte{
		keyBucket, metaBucket, leaseBucket, authBucket, usersBucket, rolesBucket,
		[]byte("alarm"), []byte("cluster"), []byte("members"), []byte("members_removed"),
	}
)

// batchBytes is the size of rows after which the transaction is committed and more disk space is reserved.
const batchBytes = 8 << 20

// File is a backend file that is being written. It is not safe for concurrent use.
type File struct {
	db           *bolt.DB
	tx           *bolt.Tx
	reserve      func(bytes int64) error
	pendingBytes int64
}

// Create creates a file in dir and unlinks it, so that Close frees its space. reserve is called before
// each batch with the disk space that the batch may need; an error from it aborts the writing.
func Create(dir string, reserve func(bytes int64) error) (*File, error) {
	if err := reserve(2 * batchBytes); err != nil {
		return nil, err
	}
	f, err := os.CreateTemp(dir, "etcd-snapshot-*")
	if err != nil {
		return nil, err
	}
	defer os.Remove(f.Name())
	_ = f.Close()

	// Nothing is synced, because the file is not used after a crash.
	db, err := bolt.Open(f.Name(), 0o600, &bolt.Options{
		NoSync:         true,
		NoGrowSync:     true,
		NoFreelistSync: true,
		FreelistType:   bolt.FreelistMapType,
	})
	if err != nil {
		return nil, err
	}

	w := &File{db: db, reserve: reserve}
	if err := w.begin(); err != nil {
		_ = w.Close()
		return nil, err
	}
	for _, name := range buckets {
		if _, err := w.tx.CreateBucketIfNotExists(name); err != nil {
			_ = w.Close()
			return nil, err
		}
	}
	return w, nil
}

func (f *File) begin() (err error) {
	f.pendingBytes = 0
	f.tx, err = f.db.Begin(true /* writable */)
	return err
}

// put adds a row, after committing the current batch if it is full. It retains key and value until their
// batch is committed.
func (f *File) put(bucket, key, value []byte) error {
	if f.pendingBytes >= batchBytes {
		if err := f.reserve(2 * batchBytes); err != nil {
			return err
		}
		if err := f.tx.Commit(); err != nil {
			return err
		}
		if err := f.begin(); err != nil {
			return err
		}
	}

	f.pendingBytes += int64(len(key) + len(value))
	b := f.tx.Bucket(bucket)
	b.FillPercent = 1 // rows arrive in key order
	return b.Put(key, value)
}

func (f *File) putMessage(bucket, key []byte, m proto.Message) error {
	v, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	return f.put(bucket, key, v)
}

// Put writes one version of a key, or its tombstone. sub is the change's position within its revision.
// Calls must be in revision order.
func (f *File) Put(sub uint32, kv *mvccpb.KeyValue, deleted bool) error {
	row := append(encodeUint64(uint64(kv.ModRevision)), '_')
	row = binary.BigEndian.AppendUint64(row, uint64(sub))
	if deleted {
		row, kv = append(row, 't'), &mvccpb.KeyValue{Key: kv.Key}
	}
	return f.putMessage(keyBucket, row, kv)
}

// encodeUint64 encodes n in big-endian order, with capacity for the rest of a revision key.
func encodeUint64(n uint64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 0, 18), n)
}

// Position holds the Raft index and term of a snapshot, and its compacted revision.
type Position struct{ Index, Term, Compacted uint64 }

// SetPosition writes p to the meta bucket.
func (f *File) SetPosition(p Position) error {
	if err := f.put(metaBucket, []byte("consistent_index"), encodeUint64(p.Index)); err != nil {
		return err
	}
	if err := f.put(metaBucket, []byte("term"), encodeUint64(p.Term)); err != nil || p.Compacted == 0 {
		return err
	}
	row := binary.BigEndian.AppendUint64(append(encodeUint64(p.Compacted), '_'), 0)
	if err := f.put(metaBucket, []byte("scheduledCompactRev"), row); err != nil {
		return err
	}
	return f.put(metaBucket, []byte("finishedCompactRev"), row)
}

// PutLease writes a lease. ttl and remaining are in seconds.
func (f *File) PutLease(id uint64, ttl, remaining int64) error {
	v := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), id)
	v = protowire.AppendVarint(protowire.AppendTag(v, 2, protowire.VarintType), uint64(ttl))
	v = protowire.AppendVarint(protowire.AppendTag(v, 3, protowire.VarintType), uint64(remaining))
	return f.put(leaseBucket, encodeUint64(id), v)
}

// SetAuth writes whether authentication is enabled, and the auth revision.
func (f *File) SetAuth(on bool, rev uint64) error {
	enabled := []byte{0}
	if on {
		enabled[0] = 1
	}
	if err := f.put(authBucket, []byte("authEnabled"), enabled); err != nil {
		return err
	}
	return f.put(authBucket, []byte("authRevision"), encodeUint64(rev))
}

// PutUser writes a user.
func (f *File) PutUser(u *authpb.User) error { return f.putMessage(usersBucket, u.Name, u) }

// PutRole writes a role.
func (f *File) PutRole(r *authpb.Role) error { return f.putMessage(rolesBucket, r.Name, r) }

// Finish commits the last batch, and returns an Image for reading the file.
func (f *File) Finish() (*Image, error) {
	err := f.tx.Commit()
	f.tx = nil
	if err != nil {
		return nil, err
	}
	tx, err := f.db.Begin(false /* writable */)
	if err != nil {
		return nil, err
	}
	return &Image{tx}, nil
}

// Close frees the file's disk space. The Image, if any, must be closed first.
func (f *File) Close() error {
	if f.tx != nil {
		_ = f.tx.Rollback()
	}
	return f.db.Close()
}

// Image is a read-only view of a finished File.
type Image struct{ tx *bolt.Tx }

// Size returns the size of the file in bytes, which is a multiple of the page size.
func (i *Image) Size() int64 { return i.tx.Size() }

// WriteTo implements io.WriterTo.
func (i *Image) WriteTo(w io.Writer) (int64, error) { return i.tx.WriteTo(w) }

// Close releases the view.
func (i *Image) Close() error { return i.tx.Rollback() }
