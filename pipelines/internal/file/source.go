package file

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"nekoq/internal/sleep"
	"nekoq/pipelines/api"
	"nekoq/pipelines/connector"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// Source reads the files that a pattern matches.
var Source = connector.SourceDriver{Open: openSource, Check: checkSource}

const (
	sourceField = "source.file.path"

	pollInterval = 250 * time.Millisecond
	// rotationGrace is how long a file stays open after it was renamed or removed and last changed.
	// Its writer may not have opened the next file yet.
	rotationGrace = 10 * time.Second
)

// source works in rounds: it scans for files, then reads each up to the size that it had. So a busy
// file does not starve the others, and a rotated file is finished before its successor.
type source struct {
	env         connector.Env
	pattern     string
	poll, grace time.Duration

	files    []*reader // in the order in which they were found
	position []byte    // the last one returned

	copying atomic.Bool
	behind  atomic.Pointer[time.Time] // when the file being read was changed
}

func newSource(env connector.Env) (*source, error) {
	spec := env.Task.Spec.Source.File
	if err := checkPath(env.Dir, sourceField, spec.Path); err != nil {
		return nil, err
	}

	pattern := path.Clean(spec.Path)
	if _, err := path.Match(pattern, ""); err != nil || strings.Contains(pattern, "**") {
		return nil, errs.Invalid(sourceField, spec.Path, "a pattern with *, ? and [a-z], each within one directory level")
	}
	return &source{env: env, pattern: pattern, poll: pollInterval, grace: rotationGrace}, nil
}

func openSource(ctx context.Context, env connector.Env, position []byte) (connector.Source, error) {
	s, err := newSource(env)
	if err != nil {
		return nil, err
	}

	if len(position) > 0 {
		err = s.resume(position)
	} else {
		err = s.begin(ctx)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// begin finds the starting position.
func (s *source) begin(ctx context.Context) error {
	spec := &s.env.Task.Spec
	if err := s.scan(); err != nil {
		return err
	}
	if len(s.files) == 0 && !spec.Follows() {
		return fmt.Errorf("no file in the runtime's directory matches %s", s.pattern)
	}
	if spec.Copies() {
		s.copying.Store(true)
		return nil
	}

	// Only reading finds the line number, and the end of the last complete record.
	for _, r := range s.files {
		for r.pending && ctx.Err() == nil {
			if _, err := r.read(api.MaxBatchRecords); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// resume finds the file of each mark: by its inode, which survives a rename, or else by its name,
// which survives a copy to another machine. Either way it must have the bytes that were read.
func (s *source) resume(position []byte) error {
	marks, err := decodePosition(position)
	if err != nil {
		return err
	}
	matches, err := glob(s.env.Dir, s.pattern)
	if err != nil {
		return err
	}

	found := make([]*reader, len(marks))
	claim := func(candidates []match, fits func(*mark, match) bool) {
		for i := range marks {
			for _, m := range candidates {
				if err == nil && found[i] == nil && fits(&marks[i], m) && s.readerOf(m) == nil {
					found[i], err = s.reopen(marks[i], m)
				}
			}
		}
	}
	sameInode := func(k *mark, m match) bool { return k.Inode == inodeOf(m.info) }
	sameName := func(k *mark, m match) bool { return k.Name == xxh3.HashString(m.name) }

	claim(matches, sameInode)
	if slices.Contains(found, nil) {
		claim(s.neighbours(), sameInode)
		claim(matches, sameName)
	}

	// A file that has a mark's name but not its bytes was truncated or replaced.
	for i, k := range marks {
		if found[i] == nil {
			marks[i].At, marks[i].Generation = progress{}, nextGeneration(marks, k.Origin)
		}
	}
	if claim(matches, sameName); err != nil {
		return err
	}

	s.files, s.position = slices.DeleteFunc(found, func(r *reader) bool { return r == nil }), position
	if lost := len(marks) - len(s.files); lost > 0 {
		s.env.Logger.Warn("files of the stored position no longer exist", "pattern", s.pattern, "files", lost)
	}
	return s.scan()
}

// neighbours returns the files in the pattern's directories, where rotation may have left one.
func (s *source) neighbours() (files []match) {
	names, _ := expand(s.env.Dir, path.Join(path.Dir(s.pattern), "*")) // a directory may not be listable
	for _, name := range names {
		if info, err := s.env.Dir.Stat(name); err == nil && info.Mode().IsRegular() {
			files = append(files, match{name, info})
		}
	}
	return files
}

// reopen tracks a file if it continues a mark.
func (s *source) reopen(k mark, m match) (*reader, error) {
	r, err := s.open(k, m.name)
	if err != nil {
		return nil, err
	}
	if held, err := k.At.holds(r.file); !held || err != nil {
		r.file.Close()
		return nil, err
	}
	s.files = append(s.files, r)
	return r, nil
}

func (s *source) open(k mark, name string) (*reader, error) {
	f, info, err := openRegular(s.env.Dir, name, os.O_RDONLY)
	if err != nil {
		return nil, err
	}

	r := &reader{mark: k, task: &s.env.Task, file: f, info: info, pending: true, active: time.Now(), final: !s.env.Task.Spec.Follows()}
	r.Inode = inodeOf(info)
	r.rename(name)
	return r, nil
}

func (s *source) readerOf(m match) *reader {
	inode := inodeOf(m.info)
	for _, r := range s.files {
		if r.Inode == inode && os.SameFile(r.info, m.info) {
			return r
		}
	}
	return nil
}

func nextGeneration(marks []mark, origin uint64) (next uint32) {
	for _, k := range marks {
		if k.Origin == origin {
			next = max(next, k.Generation+1)
		}
	}
	return next
}

// scan starts a round: it opens new files, notes which have changed, and closes those that are gone.
func (s *source) scan() error {
	matches, err := glob(s.env.Dir, s.pattern)
	if err != nil {
		return err
	}

	now := time.Now()
	for _, m := range matches {
		if r := s.readerOf(m); r == nil {
			err = s.add(m.name)
		} else if !r.active.Equal(now) { // else this is a second link to it
			r.rename(m.name)
			r.active, r.final = now, !s.env.Task.Spec.Follows()
		}
		if err != nil && !isAbsent(err) {
			return err
		}
	}

	for _, r := range s.files {
		info, err := r.file.Stat()
		if err != nil {
			return err
		}
		if info.Size() != r.info.Size() || !info.ModTime().Equal(r.info.ModTime()) {
			r.info, r.pending, r.active = info, true, now
		}
	}

	s.files = slices.DeleteFunc(s.files, func(r *reader) bool {
		switch {
		case now.Sub(r.active) <= s.grace:
		case !r.final:
			r.final, r.pending = true, true
		case !r.pending:
			r.file.Close()
			return true
		}
		return false
	})
	return nil
}

func (s *source) add(name string) error {
	if len(s.files) == maxOpenFiles {
		return nil // until files that are gone have been closed
	}

	origin := xxh3.HashString(name)
	r, err := s.open(mark{
		Origin:     origin,
		Generation: nextGeneration(s.marks(), origin),
		Format:     formatOf(s.env.Task.Spec.Source.File, name),
	}, name)
	if err != nil {
		return err
	}
	s.files = append(s.files, r)
	return nil
}

func (s *source) marks() []mark {
	marks := make([]mark, len(s.files))
	for i, r := range s.files {
		marks[i] = r.mark
	}
	return marks
}

func (s *source) Read(ctx context.Context) (connector.Batch, error) {
	if s.position == nil {
		return s.batch(nil), nil
	}

	for scanned := false; ; scanned = true {
		if records, err := s.readRound(ctx); err != nil {
			return connector.Batch{}, err
		} else if len(records) > 0 || !bytes.Equal(s.position, encodePosition(s.marks())) {
			return s.batch(records), nil
		}

		s.copying.Store(false)
		s.behind.Store(nil)
		if !s.env.Task.Spec.Follows() {
			return connector.Batch{}, io.EOF
		}
		if scanned && !sleep.For(ctx, s.poll) {
			return connector.Batch{}, ctx.Err()
		}
		if err := s.scan(); err != nil {
			return connector.Batch{}, err
		}
	}
}

// readRound returns the next records of the round, or none at its end.
func (s *source) readRound(ctx context.Context) ([]connector.Record, error) {
	for _, r := range s.files {
		for r.pending && ctx.Err() == nil {
			s.behind.Store(new(r.info.ModTime()))
			if records, err := r.read(s.env.MaxRecords()); len(records) > 0 || err != nil {
				return records, err
			}
		}
	}
	return nil, ctx.Err()
}

func (s *source) batch(records []connector.Record) connector.Batch {
	s.position = encodePosition(s.marks())
	return connector.Batch{Records: records, Position: s.position}
}

func (*source) Committed([]byte) {}

// Progress reports the age of the file that is being read as the lag, since lines have no time.
func (s *source) Progress() api.Progress {
	p := api.Progress{Copying: s.copying.Load()}
	if changed := s.behind.Load(); changed != nil && !p.Copying {
		p.Lag = operation.Duration(max(time.Since(*changed), 0))
	}
	return p
}

func (s *source) Close() error {
	for _, r := range s.files {
		r.file.Close()
	}
	return nil
}

// checkSource opens each file and reads its header.
func checkSource(_ context.Context, env connector.Env) (problems []api.Problem) {
	s, err := newSource(env)
	if err == nil {
		defer s.Close()
		err = s.scan()
	}
	if err != nil {
		return []api.Problem{{Field: sourceField, Message: err.Error()}}
	}
	if len(s.files) == 0 {
		fix := "Use a path relative to the runtime's directory."
		if env.Task.Spec.Follows() {
			fix += " If the path is right, the pipeline waits for the first file."
		}
		return []api.Problem{{Field: sourceField, Message: "no file matches " + s.pattern, Fix: fix}}
	}

	for _, r := range s.files {
		if _, err := r.start(); err != nil {
			problems = append(problems, api.Problem{Field: sourceField, Message: r.name + ": " + err.Error()})
		}
	}
	return problems
}
