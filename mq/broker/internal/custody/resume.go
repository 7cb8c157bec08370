package custody

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/internal/resume"
	"nekoq/mq/broker/internal/mqttimport"
)

// resumeSequence returns the last sequence of a stream after a loss. Readers keep sequences as their positions, so
// the stream skips all that the original or another copy can have issued.
func resumeSequence(last uint64, saved, now time.Time) (_ uint64, ok bool) {
	return resume.Sequence(last, saved, now)
}

// issuesSequences reports whether a stream numbers new messages for its clients. A mirror takes the sequences of
// its origin. MQTT's streams are the server's own, and are read until their last sequence arrives.
func issuesSequences(name string, isMirror, isSealed bool) bool {
	return !isMirror && !isSealed && !mqttimport.IsStreamName(name)
}

// mirrors holds the configurations of mirrors by name.
type mirrors map[string]server.StreamConfig

func hasLocalOrigin(c *server.StreamConfig) bool { return c.Mirror != nil && c.Mirror.External == nil }

// inMemory returns the name of a mirror with memory storage that follows a stream, directly or not, or "".
func (m mirrors) inMemory(stream string) (found string) {
	for name, config := range m {
		if config.Storage == server.MemoryStorage && m.follows(name, stream) {
			found = max(found, name)
		}
	}
	return found
}

// of returns the names of the mirrors that follow a stream, directly or not.
func (m mirrors) of(stream string) (names []string) {
	for name := range m {
		if m.follows(name, stream) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (m mirrors) follows(mirror, stream string) bool {
	for range len(m) { // mirrors may form a cycle
		config, isMirror := m[mirror]
		if !isMirror {
			return false
		}
		if mirror = config.Mirror.Name; mirror == stream {
			return true
		}
	}
	return false
}

const isInMemory = "it has memory storage"

func hasMirrorInMemory(mirror string) string { return "its mirror " + mirror + " has memory storage" }

// planResume returns the last sequence of a restored stream. If it may issue sequences again, obstacle says why.
// Memory storage cannot hold a large gap after a message (natsserver/gap.go).
func planResume(config *server.StreamConfig, state *server.StreamState, memoryMirror string, saved, now time.Time) (last uint64, obstacle string) {
	switch {
	case config.Storage == server.MemoryStorage && state.Msgs > 0:
		return state.LastSeq, isInMemory
	case memoryMirror != "":
		return state.LastSeq, hasMirrorInMemory(memoryMirror)
	}

	last, ok := resumeSequence(state.LastSeq, saved, now)
	if !ok {
		return last, "its sequences are too high to skip enough"
	}
	return last, ""
}

func repeatWarning(stream string, last uint64, obstacle string) string {
	return fmt.Sprintf("stream %s may issue the sequences after %d again, because %s; reset the readers that are beyond that", stream, last, obstacle)
}

// ResumeStream is RestoreStream for a snapshot that may lack messages: the stream skips the sequences that may have
// been issued until now, and the watchers of a bucket get its values again. If that is impossible,
// warning says so. saved is the time of the snapshot.
func (f *Folder) ResumeStream(ctx context.Context, head []byte, content io.Reader, saved, now time.Time) (warning string, _ error) {
	req, err := parseHead(head)
	if err != nil {
		return "", err
	}
	config := &req.Config
	if hasLocalOrigin(config) {
		return f.restoreMirror(ctx, req, content)
	}
	if !issuesSequences(config.Name, config.Mirror != nil, config.Sealed) {
		return "", f.restore(ctx, req, content)
	}

	err = f.inCurrentFormat(ctx, req, content, func(content io.Reader) (err error) {
		warning, err = f.resume(ctx, req, content, saved, now)
		return err
	})
	return warning, err
}

// resume is ResumeStream for a snapshot in the current format, of a stream that issues sequences.
func (f *Folder) resume(ctx context.Context, req streamHead, content io.Reader, saved, now time.Time) (warning string, _ error) {
	if req.Config.Storage == server.MemoryStorage && len(req.Config.Sources) > 0 {
		moved, err := natsserver.MovePositionsInHeaders(req.Config.Name, content, f.reissued.position)
		if err != nil {
			return "", err
		}
		defer moved.Close()
		content = moved
	}

	if isBucket(req.Config.Name, req.Config.Subjects) {
		return f.resumeBucket(ctx, req, content, saved, now)
	}
	return f.skipSequences(ctx, req, content, saved, now)
}

// skipSequences restores a stream whose messages keep their sequences.
func (f *Folder) skipSequences(ctx context.Context, req streamHead, content io.Reader, saved, now time.Time) (warning string, _ error) {
	config := &req.Config
	skipped, err := natsserver.SkipInSnapshot(config.Name, content, func(state *server.StreamState) uint64 {
		last, obstacle := planResume(config, state, f.mirrors.inMemory(config.Name), saved, now)
		if obstacle != "" {
			warning = repeatWarning(config.Name, last, obstacle)
		}
		f.skipped[config.Name] = last > state.LastSeq
		req.State.LastSeq = last
		return last
	})
	if err != nil {
		return "", err
	}
	defer skipped.Close()
	return warning, f.restore(ctx, req, skipped)
}

// restoreMirror restores a mirror and notes it for its origin, which a backup has later. In those of the first
// releases the origin may come first, and has then skipped its sequences without regard to the mirror.
func (f *Folder) restoreMirror(ctx context.Context, req streamHead, content io.Reader) (warning string, _ error) {
	config := &req.Config
	f.mirrors[config.Name] = *config

	for origin, hasSkipped := range f.skipped {
		if !hasSkipped || !f.mirrors.follows(config.Name, origin) {
			continue
		}
		if config.Storage == server.MemoryStorage {
			config.Storage = server.FileStorage
			warning = fmt.Sprintf("mirror %s has file storage now, because memory storage cannot skip the sequences that stream %s skips", config.Name, origin)
		}
		if f.reissued[origin] != nil {
			warning = fmt.Sprintf("mirror %s gets the messages of %s twice, because the backup has them in the wrong order; create the mirror again", config.Name, origin)
		}
	}

	err := f.restore(ctx, req, content)
	if err != nil {
		delete(f.mirrors, config.Name) // a promotion may go on without it
	}
	return warning, err
}

// conversionDir is the subdirectory of the standalone directory in which a snapshot is converted.
const conversionDir = "conversion"

// inCurrentFormat passes a snapshot to use. One of an external server before 2.15 goes through another folder first.
func (f *Folder) inCurrentFormat(ctx context.Context, req streamHead, content io.Reader, use func(io.Reader) error) error {
	content, isCurrent := natsserver.PeekFormat(content)
	if isCurrent {
		return use(content)
	}

	dir := filepath.Join(f.dir, conversionDir)
	defer func() { _ = os.RemoveAll(dir) }() // nothing reads what is left
	scratch, err := OpenFolder(dir, f.log)
	if err != nil {
		return err
	}
	defer scratch.Close()
	if err := scratch.restore(ctx, req, content); err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	converted, pipe := io.Pipe()
	var saver sync.WaitGroup
	saver.Go(func() { pipe.CloseWithError(scratch.SaveStream(ctx, req.Config.Name, pipe)) })
	err = use(converted)

	cancel()
	_ = converted.Close() // it never fails
	saver.Wait()
	return err
}
