package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"nekoq/internal/leader"
	"nekoq/services/backup/api"
	"nekoq/services/backup/archive"
	"nekoq/services/datafile"
	"nekoq/services/disk"
	"nekoq/services/errs"
)

// The names of backups in a folder say when they were due and of which cluster they are, so nothing
// else has to be remembered: who looks into the folder knows what is missing.
const (
	nameStart = "nekoq-"
	nameEnd   = ".nqb"
	nameTime  = "20060102T150405.000Z"
	partEnd   = ".part" // while it is written
)

const (
	folderPoll = 10 * time.Second
	retryAfter = 5 * time.Minute
)

// keepFolder writes a backup whenever one is due and this node is the one to do it.
func (s *Service) keepFolder() {
	var tried time.Time
	loop := leader.Loop{Clock: s.Clock, Interval: folderPoll}
	loop.Run(s.ctx, func(leader.Wakeup) leader.Next {
		now := s.Clock.Now().UTC()
		cfg := s.cfg.Load()
		switch {
		case !s.writes(cfg):
			s.noteOutcome(nil) // the node that has taken over reports its own failures
			tried = time.Time{}
		case s.cluster() != "" && now.Sub(tried).Abs() >= retryAfter: // a cluster without its ID has not formed yet
			if err := s.saveIfDue(cfg, now); err != nil && s.ctx.Err() == nil {
				tried = now
				s.Logger.Error("backup failed; retrying", "folder", cfg.Dir, "error", err, "pause", retryAfter)
			}
		}
		return leader.Wait()
	})
}

// writes tells whether this node is the one that writes into the folder.
func (s *Service) writes(cfg *Config) bool {
	if cfg.Node != "" {
		return cfg.Node == s.Replica.NodeID()
	}
	return s.Replica.IsLeader()
}

// dueAt gives the last time at which a backup was due.
func dueAt(cfg *Config, now time.Time) time.Time {
	return now.Add(-cfg.Offset).Truncate(cfg.Every).Add(cfg.Offset)
}

// saveIfDue writes a backup if the current period has no good one, or the last attempt failed. The
// first of a period may be incomplete, since it is better than none. Retries write only a complete one.
func (s *Service) saveIfDue(cfg *Config, now time.Time) error {
	own, err := s.own(cfg.Dir)
	first := err != nil || len(own) == 0 || own[0].at.Before(dueAt(cfg, now))
	if !first && s.lastFailure() == nil && cfg.accepts(describe(cfg.Dir, own[0].name)) {
		return nil
	}

	file, err := s.save(s.ctx, cfg, first || cfg.AllowIncomplete, func(int64, int64) {})
	if err == nil {
		s.Logger.Info("backup written", "file", filepath.Join(cfg.Dir, file.Name), "bytes", file.Bytes, "revision", file.Manifest.Revision)
	}
	err = cfg.outcome(file, err)
	s.noteOutcome(err)
	return err
}

// outcome returns why the result of save does not count as a success, or nil if it does.
func (c *Config) outcome(file *api.File, err error) error {
	switch {
	case err != nil:
		return err
	case file.Error != "":
		return errs.New(errs.Corrupt, "%s cannot be read: %s", file.Name, file.Error)
	case c.AllowIncomplete:
		return nil
	}
	return file.Manifest.CheckComplete()
}

func (c *Config) accepts(file *api.File) bool { return c.outcome(file, nil) == nil }

// saved is a file of this cluster in the folder.
type saved struct {
	name string
	at   time.Time
}

// cluster names the cluster in file names: by the beginning of its id, "" while that is not known.
func (s *Service) cluster() string {
	var m api.Manifest
	s.Describe(&m)
	return m.ClusterID[:min(len(m.ClusterID), 11)]
}

// own gives the backups of this cluster in the folder, the newest first.
func (s *Service) own(dir string) (list []saved, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	end := "-" + s.cluster() + nameEnd
	for _, e := range entries {
		text, begins := strings.CutPrefix(e.Name(), nameStart)
		text, ends := strings.CutSuffix(text, end)
		if !begins || !ends {
			continue
		}
		if at, err := time.Parse(nameTime, text); err == nil {
			list = append(list, saved{e.Name(), at})
		}
	}
	slices.SortFunc(list, func(a, b saved) int { return b.at.Compare(a.at) })
	return list, nil
}

// save writes a backup into the folder and removes what is too old. A file has its name only when
// it is whole and on the disk.
func (s *Service) save(ctx context.Context, cfg *Config, allowIncomplete bool, report func(done, total int64)) (*api.File, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, folderError(cfg.Dir, err)
	}
	name := nameStart + s.Clock.Now().UTC().Format(nameTime) + "-" + s.cluster() + nameEnd
	path := filepath.Join(cfg.Dir, name)
	out, err := os.OpenFile(path+partEnd, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, folderError(cfg.Dir, err)
	}

	err = s.write(ctx, s.Disk.Writer("backups", disk.Durable, out), &api.TakeRequest{AllowIncomplete: allowIncomplete}, report)
	if err == nil {
		err = out.Sync()
	}
	err = errors.Join(err, out.Close())
	if err == nil {
		err = os.Rename(out.Name(), path)
	}
	if err == nil {
		err = datafile.SyncDir(cfg.Dir)
	}
	if err != nil {
		_ = os.Remove(out.Name())
		return nil, folderError(cfg.Dir, err)
	}

	s.removeOld(cfg)
	return describe(cfg.Dir, name), nil
}

func folderError(dir string, err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e
	}
	return errs.File("the backup directory "+dir, err, "")
}

// removeOld removes the backups beyond those that are kept, and what an end of this node cut off.
// The newest complete backup always stays.
func (s *Service) removeOld(cfg *Config) {
	list, err := s.own(cfg.Dir)
	if err != nil {
		return
	}
	lastComplete := slices.IndexFunc(list, func(one saved) bool {
		file := describe(cfg.Dir, one.name)
		return file.Error == "" && file.Manifest.CheckComplete() == nil
	})
	for i, old := range list {
		if i < cfg.Keep || i == lastComplete {
			continue
		}
		if err := os.Remove(filepath.Join(cfg.Dir, old.name)); err != nil {
			s.Logger.Warn("cannot remove an old backup", "file", old.name, "error", err)
		}
	}

	parts, _ := filepath.Glob(filepath.Join(cfg.Dir, nameStart+"*-"+s.cluster()+nameEnd+partEnd))
	for _, part := range parts {
		if info, err := os.Stat(part); err == nil && s.Clock.Now().Sub(info.ModTime()) > time.Hour {
			_ = os.Remove(part)
		}
	}
}

// List tells of the folder.
func (s *Service) List(context.Context, *api.ListRequest) (*api.Backups, error) {
	cfg := s.cfg.Load()
	out := &api.Backups{Node: s.Replica.NodeID(), Dir: cfg.Dir, Files: []api.File{}}
	if cfg.Dir == "" {
		return out, nil
	}
	if f := s.lastFailure(); f != nil {
		out.Error = errs.From(f.err).Message
	}
	if s.writes(cfg) {
		next := dueAt(cfg, s.Clock.Now().UTC()).Add(cfg.Every)
		out.Next = &next
	}

	list, err := s.own(cfg.Dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, folderError(cfg.Dir, err)
	}
	for _, one := range list {
		out.Files = append(out.Files, *describe(cfg.Dir, one.name))
	}
	return out, nil
}

// describe reads the beginning of a backup.
func describe(dir, name string) *api.File {
	f := &api.File{Name: name}
	in, err := os.Open(filepath.Join(dir, name))
	if err != nil {
		f.Error = err.Error()
		return f
	}
	defer func() { _ = in.Close() }()
	if info, err := in.Stat(); err == nil {
		f.Bytes = info.Size()
	}
	r, err := archive.NewReader(in)
	if err != nil {
		f.Error = errs.From(err).Message
		return f
	}
	defer r.Close()
	f.Manifest = *r.Manifest()
	return f
}
