package custody

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/internal/natsserver"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/errs"
)

// A stream that is already in its files skips by a snapshot and a restore too. Only its messages are replaced by
// the copy's, since a new creation time would make the streams that have it as a source read all of it again.
// A bucket is copied together with its mirrors, and the positions of their readers are then moved in their files.

// resumingDir is beside the stream directories. It holds the copy of one stream.
const resumingDir = "resuming"

// ResumeStored is ResumeStream for the streams that the folder already has. It closes the folder, and may be repeated.
func (f *Folder) ResumeStored(ctx context.Context, now time.Time) (warnings []string, _ error) {
	NewParking(filepath.Dir(f.dir), new(atomic.Bool), f.log).Unpark(ctx, f.temporary.conn, true /* forMove */)
	streams := replicas.LocalStreams(f.temporary.Server, server.JSzOptions{})
	f.Close()

	for _, s := range streams {
		if hasLocalOrigin(s.Config) {
			f.mirrors[s.Name] = *s.Config
		}
	}

	for _, s := range streams {
		if !issuesSequences(s.Name, s.Config.Mirror != nil, s.Config.Sealed) {
			continue
		}

		var warning string
		if s.Config.Storage == server.MemoryStorage {
			warning = repeatWarning(s.Name, s.State.LastSeq, isInMemory)
		} else if mirror := f.mirrors.inMemory(s.Name); mirror != "" {
			warning = repeatWarning(s.Name, s.State.LastSeq, hasMirrorInMemory(mirror))
		} else {
			warning = resumeFiles(ctx, f.dir, s.Name, now)
		}

		if ctx.Err() != nil {
			return nil, errs.From(ctx.Err())
		}
		if warning != "" {
			warnings = append(warnings, warning)
		}
	}
	slices.Sort(warnings)
	return warnings, nil
}

// ResumeReplicas makes the stream replicas of a stopped node that has lost its cluster skip the sequences that only
// other replicas may have had. It logs those that cannot, fails only if ctx ends, and may be repeated.
func ResumeReplicas(ctx context.Context, dataDir string, log *slog.Logger) error {
	store := filepath.Join(dataDir, FolderName, ClusterDir)
	for _, stream := range natsserver.StoredStreams(store) {
		config := natsserver.StoredConfig(store, stream)
		if config.Replicas <= 1 || !issuesSequences(stream, config.Mirror != nil, config.Sealed) {
			continue
		}

		warning := resumeFiles(ctx, store, stream, time.Now())
		if ctx.Err() != nil {
			return errs.From(ctx.Err())
		}
		if warning != "" {
			log.Error("nats: the readers of a recovered stream need attention", "stream", stream, "error", warning)
		}
	}
	return nil
}

// resumeFiles is ResumeStream for a stream in the store of a stopped server. One that cannot be copied stays as it is.
func resumeFiles(ctx context.Context, store, stream string, now time.Time) (warning string) {
	scratch := filepath.Join(filepath.Dir(store), resumingDir)
	defer func() { _ = os.RemoveAll(scratch) }() // nothing reads what is left

	c := messageCopy{store: store, streams: copiedWith(store, stream), scratch: scratch, now: now}
	reissued, warning, err := c.run(ctx)
	if err != nil {
		return "stream " + stream + " may issue sequences again, because it cannot be copied: " + err.Error() +
			"; reset the readers that are beyond its last sequence"
	}

	if err := moveStoredReaders(store, reissued); err != nil {
		return "some readers of stream " + stream + " get its messages again, because their positions cannot be moved: " + err.Error()
	}
	return warning
}

// copiedWith returns a stored stream, followed by its mirrors if it is a bucket.
func copiedWith(store, stream string) []string {
	if !isBucket(stream, natsserver.StoredConfig(store, stream).Subjects) {
		return []string{stream}
	}

	all := mirrors{}
	for _, name := range natsserver.StoredStreams(store) {
		if origin := natsserver.StoredConfig(store, name).Mirror; origin != nil && origin.External == nil {
			all[name] = server.StreamConfig{Mirror: &server.StreamSource{Name: origin.Name}}
		}
	}
	return append([]string{stream}, all.of(stream)...)
}

// messageCopy replaces the messages of stored streams with copies that have skipped sequences.
type messageCopy struct {
	store, scratch string
	streams        []string // those of copiedWith
	now            time.Time
}

func (c *messageCopy) run(ctx context.Context) (_ reissues, warning string, _ error) {
	if err := os.RemoveAll(c.scratch); err != nil {
		return nil, "", err
	}
	from, err := c.openOriginal(ctx)
	if err != nil {
		return nil, "", err
	}
	defer from.Close()
	to, err := c.openScratch("copy")
	if err != nil {
		return nil, "", err
	}

	// The mirrors come first, as in a backup.
	for _, stream := range slices.Backward(c.streams) {
		if warning, err = c.transfer(ctx, stream, from, to); err != nil {
			break
		}
	}
	to.Close()
	if err != nil {
		return nil, "", err
	}
	if err := SyncTree(ctx, to.dir); err != nil {
		return nil, "", err
	}

	// Here the origin does: after a crash, a mirror that is ahead of it would miss messages.
	for _, stream := range c.streams {
		if err := natsserver.ReplaceMessages(to.dir, c.store, stream); err != nil {
			return nil, "", err
		}
	}
	return to.reissued, warning, nil
}

// openScratch opens a folder whose log is discarded, since it would speak of a stream that the operator does not have.
func (c *messageCopy) openScratch(name string) (*Folder, error) {
	return OpenFolder(filepath.Join(c.scratch, name), slog.New(slog.DiscardHandler))
}

// openOriginal serves the messages in streams without limits, sources or schedules, so that they stay as they are.
func (c *messageCopy) openOriginal(ctx context.Context) (*Folder, error) {
	empty, err := c.openScratch("original")
	if err != nil {
		return nil, err
	}
	for _, stream := range c.streams {
		config := withoutInputs(server.StreamConfig{Name: stream, Storage: server.FileStorage})
		err = errors.Join(err, natsserver.Over(empty.temporary.conn).Call(ctx, "STREAM.CREATE."+stream, &config, nil))
	}
	empty.Close()
	if err != nil {
		return nil, err
	}

	for _, stream := range c.streams {
		if err := natsserver.SettleMessages(c.store, stream); err != nil {
			return nil, err
		}
		if err := natsserver.LinkMessages(c.store, empty.dir, stream); err != nil {
			return nil, c.failureOf(stream, err)
		}
	}
	return c.openScratch("original")
}

// failureOf names a mirror in its error, since the warning is about its origin.
func (c *messageCopy) failureOf(stream string, err error) error {
	if stream == c.streams[0] {
		return err
	}
	return fmt.Errorf("its mirror %s: %w", stream, err)
}

// transfer pipes the snapshot of a stream from one folder into another.
func (c *messageCopy) transfer(ctx context.Context, stream string, from, to *Folder) (warning string, _ error) {
	var original jetstream.StreamInfo
	if err := natsserver.Over(from.temporary.conn).Call(ctx, "STREAM.INFO."+stream, nil, &original); err != nil {
		return "", err
	}
	head, err := json.Marshal(map[string]any{"config": c.configOfCopy(stream), "state": original.State})
	if err != nil {
		return "", err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	content, pipe := io.Pipe()
	var saver sync.WaitGroup
	var damage error
	saver.Go(func() {
		checked, endCheck := new(damageWatch).check(ctx, from.temporary.conn, &original, pipe)
		err := from.SaveStream(ctx, stream, checked)
		damage = endCheck()
		pipe.CloseWithError(err)
	})

	warning, err = to.ResumeStream(ctx, head, content, c.now /* saved */, c.now)
	_ = content.Close() // it never fails
	saver.Wait()
	if err != nil {
		return "", err
	}
	return warning, damage
}

// configOfCopy returns a stream's own configuration, by which the server indexes TTLs and schedules, adapted to
// a folder without its consumers and origins.
func (c *messageCopy) configOfCopy(stream string) jetstream.StreamConfig {
	config := natsserver.StoredConfig(c.store, stream)
	config.Retention = jetstream.LimitsPolicy
	config.Metadata = nil // it may ask for interest retention
	config.Sources = nil
	config.RePublish = nil
	config.PersistMode = jetstream.DefaultPersistMode // a failed write must fail the restore
	return config
}
