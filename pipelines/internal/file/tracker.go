package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/pipelines/connector"
)

const (
	// maxFiles limits the matching files that are followed. Each is kept open and has a mark in the position.
	maxFiles = 1000
	// maxTrackedFiles includes those that were renamed or removed.
	maxTrackedFiles = 2 * maxFiles
	// minRemembered is how many rotated files are tracked after their end, to recognise their compressed copies.
	minRemembered = 32

	// rotationGrace is how long a file is followed after it was renamed or removed and last changed.
	// Its writer may not have opened the next file yet.
	rotationGrace = 10 * time.Second
	// quietTime is how long a file must be unchanged before its writer is taken to have paused.
	quietTime = 2 * time.Second
	// retryInterval is the pause after an I/O error in one file.
	retryInterval = 10 * time.Second

	// A scan is repeated if files change under it. After listAttempts, it makes do with a directory that keeps changing.
	listAttempts, scanAttempts = 3, 8
)

// tracker keeps a reader for each file, from its creation to its removal.
type tracker struct {
	env    connector.Env
	lister lister
	joiner *joiner
	drop   *dropFolder // nil unless files are moved

	files     []*reader // in the order in which they are read
	watermark int64     // see position
	// loss names bytes that were lost. It is stored until records flow again, or the errors of an outage would hide it.
	loss string

	rewritten map[fileID]uint64   // the former origin of each file that was truncated
	sightings map[fileID]sighting // of the files that are not read yet
	backlog   backlog
}

// sighting tells since when a file has been unchanged.
type sighting struct {
	info  fs.FileInfo
	since time.Time
}

// backlog describes what the latest scan has left without a reader.
type backlog struct {
	bytes    int64
	queued   int     // files of a drop folder that wait for their turn
	waits    []error // they end by themselves
	problems []error
}

func (t *tracker) restore(stored []byte) error {
	p, err := decodePosition(stored)
	if err != nil {
		return err
	}

	names := map[uint64]string{}
	for _, name := range p.names {
		names[xxh3.HashString(name)] = name
	}
	for _, k := range p.marks {
		r := &reader{mark: *k, task: &t.env.Task, joiner: t.joiner, restored: true, changed: time.Now()}
		r.name = names[k.Name]
		t.files = append(t.files, r)
	}
	t.watermark, t.loss = p.watermark, p.loss
	return nil
}

func (t *tracker) position() []byte {
	p := position{marks: make([]*mark, len(t.files)), watermark: t.watermark, loss: t.loss}
	room := maxNamesBytes
	for i, r := range t.files {
		p.marks[i] = &r.mark
		if size := len(r.name) + 2; size <= room && r.unread() > 0 {
			p.names, room = append(p.names, r.name), room-size
		}
	}
	return p.encode()
}

// update brings the readers up to date, and returns the effort of the listing.
func (t *tracker) update(ctx context.Context) (effort int, err error) {
	for attempt := 1; ; attempt++ {
		// Files are examined before they are listed, so the copy of one that is found truncated is in the listing.
		for _, r := range t.files {
			t.refresh(r)
		}
		l := t.lister.list()
		if l.stale && attempt < listAttempts {
			continue
		}

		s := scan{tracker: t, listing: l, ctx: ctx, owners: map[fileID]*reader{}, seen: map[fileID]sighting{}, undecided: l.stale}
		if err := s.run(); !errors.Is(err, errChanged) || attempt == scanAttempts {
			return l.effort(), err
		}
	}
}

func (t *tracker) refresh(r *reader) {
	if r.file == nil {
		return
	}
	switch err := r.refresh(t.watermark); {
	case errors.Is(err, errChanged):
		t.markTruncated(r)
	case err != nil: // such as a stale handle on NFS
		r.detach()
		r.restored = true
	}
}

func (t *tracker) markTruncated(r *reader) {
	r.detach()
	r.truncated, r.changed, t.rewritten[idOf(r.info)] = true, time.Now(), r.Origin
}

// report tells the user of bytes that will not be read.
func (t *tracker) report(losses ...string) {
	if len(losses) == 0 {
		return
	}
	for _, loss := range losses {
		t.env.Warn(errors.New(loss))
	}
	t.loss = strings.TrimSuffix(summarize(losses)+"; "+t.loss, "; ")
	t.loss = t.loss[:min(len(t.loss), maxLossBytes)]
}

func (t *tracker) countMatched() (n int) {
	for _, r := range t.files {
		if r.matched {
			n++
		}
	}
	return n
}

// schedule decides what the end of a file means, and whether to read it again.
func (t *tracker) schedule(r *reader) {
	if r.file == nil {
		return
	}

	end, quiet := r.end, time.Since(r.changed)
	switch {
	case t.drop != nil:
		if end != closed && quiet >= t.drop.settle && !hasWriter(r.file) {
			end = closed
		}
	case !t.env.Task.Spec.Follows(), !r.matched && quiet > rotationGrace, r.is(compressed) && (!r.matched || quiet >= quietTime):
		end = closed
	case t.joiner != nil && quiet >= t.joiner.timeout:
		end = idle
	default:
		end = growing
	}

	if end > r.end && r.problem == nil {
		r.pending = !r.is(finished | ignored)
	}
	if r.problem != nil && time.Since(r.failed) >= retryInterval && errors.As(r.problem, new(*fs.PathError)) {
		r.wake()
	}
	r.end = end
	r.set(departed, !r.matched)
	r.set(complete, t.drop != nil && end == closed)

	// A compressed file is verified from its start, which is too costly to repeat while it grows.
	if end != closed && (t.drop != nil || (r.is(compressed) && r.previous.Size != r.Size)) {
		r.pending, r.stalled = false, cmp.Or(r.stalled, time.Now())
	}
}

func (t *tracker) close() {
	for _, r := range t.files {
		if r.file == nil {
			continue
		}
		if info, err := r.file.Stat(); err == nil && isRemoved(info) && r.unread() > 0 {
			t.env.Warn(fmt.Errorf("%s was removed with %d bytes unread, which are lost unless it has a compressed copy",
				r.name, r.unread()))
		}
		r.detach()
	}
}
