package backup

import (
	"context"
	"errors"
	"slices"
	"time"

	"nekoq/internal/backup/upload"
	"nekoq/services/auth"
	"nekoq/services/backup/api"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Remote holds what the uploads to backup.url need of the node.
type Remote = upload.Node

// UploadTo enables the uploads. Call it before the replica starts.
func (s *Service) UploadTo(ctx context.Context, r Remote) {
	s.uploader = upload.New(upload.Deps{
		Node: r, Replica: s.Replica, Nodes: s.Nodes, Clock: s.Clock, Logger: s.Logger,
		Packages: func() upload.Packages { return newPackageSet(s.Packages).source },
		Policy: func() upload.Policy {
			cfg := s.cfg.Load()
			return upload.Policy{Due: lastDueTime(cfg, s.Clock.Now()), KeepFor: cfg.KeepFor, AllowIncomplete: cfg.AllowIncomplete}
		},
		Take: func(ctx context.Context, allowIncomplete, urgent bool, sink upload.Sink) error {
			o := fileOptions{report: func(done, total int64) { console.Report(ctx, done, total) }}
			if !urgent {
				o.perSecond = s.cfg.Load().BytesPerSecond
			}
			return s.take(ctx, &api.TakeRequest{AllowIncomplete: allowIncomplete}, o, sink)
		},
	})
	s.uploader.FenceIfReplaced(ctx)
}

// routeToLeader makes a request that names no node name the leader, and reports whether that is another node.
func (s *Service) routeToLeader(on *operation.OnNode) bool {
	if on.Node == "" {
		on.Node, _ = s.Replica.Leader()
	}
	return on.Node != "" && on.Node != s.Replica.NodeID()
}

func (s *Service) mode(ctx context.Context) state.SiteMode {
	site, _ := replica.Read(ctx, s.Replica, replica.Stale, func(v *state.View) state.Site { return state.SiteOf(v) })
	return site.Mode
}

func (s *Service) status(ctx context.Context, req *api.ListRequest) (*api.Status, error) {
	if s.routeToLeader(&req.OnNode) {
		return operation.CallNode(ctx, s.Nodes, req.Node, &api.GetStatus, req)
	}

	// Only the leader knows the backups. This node would report none, and a lag of zero.
	hasStore := s.cfg.Load().URL != "" || s.cfg.Load().Dir != ""
	if req.Node == "" && hasStore {
		return nil, errs.New(errs.NoLeader, "node %s has no leader, so the status of the backups is unknown; "+
			"`nekoq backup verify` reads a URL or a file without one", s.Replica.NodeID())
	}

	// The other nodes ask every few seconds, and need only the progress.
	if s.uploader != nil && auth.FromContext(ctx).Door != "internal" {
		s.uploader.Check(ctx)
	}
	out := s.localStatus(ctx)
	if out.URL == "" && out.Dir != "" {
		list, err := s.listOnBackupNode(ctx, s.cfg.Load())
		if err != nil {
			list = &api.Backups{Error: errs.From(err).Message}
		} else {
			out.CheckedAt = new(s.Clock.Now().UTC().Truncate(time.Millisecond))
		}
		out.Error = list.Error
		out.Streams = streamAges(list)
		out.LastFull = s.cfg.Load().lastSuccess(list)
		for _, f := range slices.Backward(list.Files) {
			if f.Error == "" {
				out.Periods = append(out.Periods, api.Period{From: f.Manifest.Taken, To: f.Manifest.Taken, FullBackups: 1})
			}
		}
	}
	return out, nil
}

// localStatus returns what this node knows without asking a disk or another node.
func (s *Service) localStatus(ctx context.Context) *api.Status {
	var m api.Manifest
	s.Describe(&m)
	cfg := s.cfg.Load()
	out := &api.Status{Node: m.NodeID, ClusterID: m.ClusterID, Site: s.mode(ctx).String(), URL: cfg.URL, Dir: cfg.Dir, Periods: []api.Period{}}
	if s.uploader != nil {
		s.uploader.Describe(out)
	}
	return out
}

func (s *Service) errNoURL() error {
	return errs.New(errs.FailedPrecond, "node %s has no backup.url; set it on every node", s.Replica.NodeID())
}

func (s *Service) upload(ctx context.Context, req *api.SaveRequest) (*api.File, error) {
	switch {
	case s.routeToLeader(&req.OnNode):
		return operation.CallNode(ctx, s.Nodes, req.Node, &api.Upload, req)
	case s.uploader == nil:
		return nil, s.errNoURL()
	}
	return s.uploader.Upload(ctx, req.AllowIncomplete)
}

func (s *Service) handover(ctx context.Context, req *api.HandoverRequest) (*api.Status, error) {
	switch {
	case req.Force && !req.Undo:
		return nil, errs.Invalid("force", true, "false without undo; a standby can be promoted without a handover")
	case s.routeToLeader(&req.OnNode):
		return operation.CallNode(ctx, s.Nodes, req.Node, &api.Handover, req)
	}

	err := s.errNoURL()
	if s.uploader != nil {
		err = s.uploader.Handover(ctx, req.Undo)
	}
	if mode := s.mode(ctx); req.Undo && err != nil && mode.CheckWritable() != nil && !errors.Is(err, upload.ErrReplaced) {
		isReplaced, askErr := s.knowsOfPromotion(ctx, mode)
		if askErr != nil {
			return nil, askErr
		}
		if isReplaced {
			return nil, upload.ErrReplaced
		}
		if !req.Force {
			return nil, errs.New(errs.CodeOf(err), "%s; if the standby was not promoted, --force works without the store", errs.From(err).Message)
		}
		err = upload.SetMode(ctx, s.Replica, mode, state.SiteActive)
	}
	if err != nil {
		return nil, err
	}
	return s.localStatus(ctx), nil
}
