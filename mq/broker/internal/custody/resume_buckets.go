package custody

import (
	"context"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
)

// A watcher of a bucket or an object store reconnects after the last sequence that it has seen. If that write was
// lost, NATS has no way to tell it, and it would keep the lost value until the key is written again. The messages
// therefore move beyond the skipped sequences, where every watcher finds them as its next updates.
//
// All of them move, although a watcher then passes through the history of a key. Expiry and readers that start at
// a time need the messages in the order of their times, and memory storage cannot hold a gap after a message.
//
// The other readers move with them, or they would get everything twice: consumers, mirrors, and the streams that have
// the bucket as a source.

// isBucket reports whether a stream that is no mirror is a key-value bucket or an object store. One without subjects
// gets all its messages from sources.
func isBucket(name string, subjects []string) bool {
	var watched string
	switch kind, bucket, _ := strings.Cut(name, "_"); kind {
	case "KV":
		watched = "$KV." + bucket + ".>"
	case "OBJ":
		watched = "$O." + bucket + ".M.>"
	default:
		return false
	}
	return len(subjects) == 0 || slices.Contains(subjects, watched)
}

// resumeBucket is skipSequences for a stream that has watchers.
func (f *Folder) resumeBucket(ctx context.Context, req streamHead, content io.Reader, saved, now time.Time) (warning string, _ error) {
	after, ok := resumeSequence(req.State.LastSeq, saved, now)
	if !ok {
		return f.skipSequences(ctx, req, content, saved, now)
	}
	plan := &natsserver.Reissue{After: after}

	bucket, err := f.addToReissue(plan, req.Config.Name, func(file io.Writer) error {
		_, err := io.Copy(file, content)
		return err
	})
	if err != nil {
		return "", err
	}
	defer bucket.close()

	if err := f.reissueMirrors(ctx, plan, req.Config.Name); err != nil {
		return "", err
	}

	if req.Positions != nil {
		req.Positions.AsOf = plan.Position(req.Positions.AsOf)
	}
	return "", f.restoreReissued(ctx, plan, req, bucket, plan.Last())
}

// reissueMirrors completes the plan of a bucket, and applies it to the mirrors, which a backup has before their origin.
// A mirror has the same sequences as its origin, and may keep messages that the origin has removed. So the new
// sequences are known only now, and the mirrors are restored a second time.
func (f *Folder) reissueMirrors(ctx context.Context, plan *natsserver.Reissue, bucket string) error {
	api := natsserver.Over(f.temporary.conn)
	names := f.mirrors.of(bucket)
	heads := make([]streamHead, len(names))
	snapshots := make([]spooledSnapshot, len(names))

	for i, name := range names {
		keepHead := func(req *server.JSApiStreamRestoreRequest) error {
			heads[i].JSApiStreamRestoreRequest = *req
			return nil
		}
		snapshot, err := f.addToReissue(plan, name, func(file io.Writer) error {
			return takeSnapshot(ctx, natsserver.Snapshot{Conn: f.temporary.conn, Stream: name}, keepHead, file)
		})
		if err != nil {
			return streamFailure(name, err)
		}
		defer snapshot.close()
		snapshots[i] = snapshot
	}

	// All go first, so that a mirror of a mirror never meets an origin with other sequences.
	for _, name := range names {
		if err := api.Call(ctx, "STREAM.DELETE."+name, nil, nil); err != nil {
			return streamFailure(name, err)
		}
	}

	for i, head := range heads {
		if err := f.restoreReissued(ctx, plan, head, snapshots[i], plan.Position(head.State.LastSeq)); err != nil {
			return err
		}
	}
	return nil
}

// spooledSnapshot is in a temporary file, because it is read twice: for the plan, and to apply that.
type spooledSnapshot struct{ file *os.File }

func (s spooledSnapshot) open() io.Reader { return io.NewSectionReader(s.file, 0, math.MaxInt64) }
func (s spooledSnapshot) close()          { _ = s.file.Close() } // nothing reads it again

// addToReissue adds the snapshot that save writes to a plan, and keeps it for restoreReissued.
func (f *Folder) addToReissue(plan *natsserver.Reissue, stream string, save func(io.Writer) error) (spooledSnapshot, error) {
	file, err := os.CreateTemp(f.dir, "reissue-")
	if err != nil {
		return spooledSnapshot{}, err
	}
	_ = os.Remove(file.Name()) // so that not even a crash leaves it

	snapshot := spooledSnapshot{file}
	if err = save(file); err == nil {
		err = plan.Add(stream, snapshot.open())
	}
	if err != nil {
		snapshot.close()
	}
	return snapshot, err
}

// restoreReissued restores a bucket or one of its mirrors with new sequences, up to last.
func (f *Folder) restoreReissued(ctx context.Context, plan *natsserver.Reissue, req streamHead, snapshot spooledSnapshot, last uint64) error {
	name := req.Config.Name
	content, err := plan.Apply(name, snapshot.open(), last)
	if err != nil {
		return err
	}
	defer content.Close()

	f.skipped[name] = true
	f.reissued[name] = plan
	req.State.LastSeq = last
	return f.restore(ctx, req, content)
}

// passReissued moves a stream's positions in its sources past the values that it has read under their old sequences.
// A bucket would otherwise replace its own later writes with them.
func (f *Folder) passReissued(positions *natsserver.Positions) {
	for key, position := range positions.Read {
		origin, _, _ := strings.Cut(key, " ")
		positions.Read[key] = f.reissued.position(origin, position)
	}
}

// reissues has the plans of the buckets and mirrors whose messages have moved, by name.
type reissues map[string]*natsserver.Reissue

// position returns where a reader of a restored stream continues.
func (r reissues) position(stream string, old uint64) uint64 {
	if plan := r[stream]; plan != nil {
		return plan.Position(old)
	}
	return old
}
