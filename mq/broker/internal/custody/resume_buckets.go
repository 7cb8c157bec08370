package custody

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
)

// A watcher of a bucket or an object store reconnects after the last sequence that it has seen. If that write was
// lost, NATS has no way to tell it, and it would keep the lost value until the key is written again. The values
// therefore move beyond the skipped sequences, where every watcher finds them as its next updates.

// watchedPrefix returns the start of the subjects that the watchers of a stream read, or "" if it is no bucket or
// object store.
func watchedPrefix(config *server.StreamConfig) string {
	var prefix string
	switch kind, name, _ := strings.Cut(config.Name, "_"); kind {
	case "KV":
		prefix = "$KV." + name + "."
	case "OBJ":
		prefix = "$O." + name + ".M."
	}

	if prefix == "" || !slices.Contains(config.Subjects, prefix+">") {
		return ""
	}
	return prefix
}

// chooseReissued returns the prefix for natsserver.PlanReissue. If no message can move, obstacle says why.
//
// A bucket moves whole, although a watcher then passes through its history: expiry and readers that start at a time
// need the messages in the order of their times. The chunks of objects stay, because a mirror on another server would
// get them twice, and serve both copies as one object. But memory storage cannot hold a gap after them, and with
// a maximum age, they would keep the older descriptions behind them from expiring.
func (f *Folder) chooseReissued(config *server.StreamConfig) (prefix, obstacle string) {
	if f.storedObstacle != nil {
		if obstacle := f.storedObstacle(); obstacle != "" {
			return "", obstacle
		}
	}

	switch {
	case f.mirrors.hasOrigin(config.Name):
		return "", hasMirror
	case strings.HasPrefix(config.Name, "KV_"):
		return "", ""
	case config.Storage == server.FileStorage && config.MaxAge == 0:
		return watchedPrefix(config), ""
	default:
		return "", "it is an object store with memory storage or a TTL"
	}
}

// hasMirror is an obstacle because the mirror would take the moved messages for new ones. It would double its
// history, and give them to its own readers again.
const hasMirror = "it has a mirror"

func watcherWarning(stream, obstacle string) string {
	return fmt.Sprintf("the watchers of %s keep any values that were lost, because %s; restart them", stream, obstacle)
}

// resumeBucket is skipSequences for a stream that has watchers. prefix is that of chooseReissued.
func (f *Folder) resumeBucket(ctx context.Context, req streamHead, content io.Reader, prefix string, saved, now time.Time) (warning string, _ error) {
	name := req.Config.Name
	file, err := os.CreateTemp(f.dir, "reissue-")
	if err != nil {
		return "", err
	}
	_ = os.Remove(file.Name()) // so that not even a crash leaves it
	defer func() { _ = file.Close() }()

	// Only the end of the snapshot shows which values are current.
	if _, err := io.Copy(file, content); err != nil {
		return "", err
	}
	open := func() io.Reader { return io.NewSectionReader(file, 0, math.MaxInt64) }
	if len(req.Config.Sources) > 0 {
		req.Positions = cmp.Or(req.Positions, &natsserver.Positions{Read: map[string]uint64{}})
		if err := req.Positions.Finish(name, open()); err != nil {
			return "", err
		}
	}
	plan, state, err := natsserver.PlanReissue(name, open(), prefix)
	if err != nil {
		return "", err
	}

	// Memory storage can skip here, since no message stays before the gap.
	last, obstacle := planResume(&req.Config, &server.StreamState{LastSeq: state.LastSeq}, f.mirrors.inMemory(name), saved, now)
	if obstacle != "" {
		return f.skipSequences(ctx, req, open(), saved, now)
	}
	plan.After = last

	f.skipped[name] = true
	f.reissued[name] = plan
	req.State.LastSeq = plan.Last()
	reissued := plan.Apply(name, open)
	defer reissued.Close()
	return "", f.restore(ctx, req, reissued)
}

// passReissued moves a stream's positions in its sources past the values that it has read under their old sequences.
// A bucket would otherwise replace its own later writes with them.
func (f *Folder) passReissued(positions *natsserver.Positions) {
	for key, position := range positions.Read {
		origin, _, _ := strings.Cut(key, " ")
		positions.Read[key] = f.positionIn(origin, position)
	}
}

// positionIn returns where a reader of a restored stream continues.
func (f *Folder) positionIn(stream string, old uint64) uint64 {
	if plan := f.reissued[stream]; plan != nil {
		return plan.Position(old)
	}
	return old
}

// storedObstacle says why the messages of a stream in the store of a stopped server cannot move, or returns "". The
// positions of sources and consumers stay in their files, where a natsserver.Reissue does not reach them.
func storedObstacle(store, stream string) string {
	const isSourcing, hasDurable = "it has sources or is one", "it has a durable consumer"
	if len(natsserver.StoredConfig(store, stream).Sources) > 0 {
		return isSourcing
	}

	for _, name := range natsserver.StoredStreams(store) {
		other := natsserver.StoredConfig(store, name)
		if slices.ContainsFunc(other.Sources, func(s *jetstream.StreamSource) bool { return s.Name == stream }) {
			return isSourcing
		}
		if other.Mirror != nil && other.Mirror.External == nil && other.Mirror.Name == stream {
			return hasMirror
		}
	}

	for _, parked := range parkedHeads(store) {
		if slices.ContainsFunc(parked.Config.Sources, func(s *server.StreamSource) bool { return s.Name == stream }) {
			return isSourcing
		}
		if len(parked.Consumers) > 0 && parked.Consumers[0].Stream == stream {
			return hasDurable
		}
	}

	if natsserver.HasDurableConsumer(store, stream) {
		return hasDurable
	}
	return ""
}
