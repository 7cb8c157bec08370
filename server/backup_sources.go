package server

import (
	"context"
	"fmt"
	"io"
	"time"

	"nekoq/hosts"
	"nekoq/mq/broker"
	"nekoq/services/backup"
	"nekoq/services/backup/api"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// backupSources finds the data that a backup needs beside the state.
type backupSources struct{ app *App }

// natsOff names the setting that disables the NATS listener, or returns "".
func (s backupSources) natsOff() string {
	if s.app.cfg.NATS.Listen == "" {
		return `mq.nats.listen = ""`
	}
	return s.app.offReason("mq")
}

func (s backupSources) streams() backup.Streams {
	if s.natsOff() != "" {
		return nil
	}
	return s
}

func (s backupSources) ListStreams(ctx context.Context) ([]api.Stream, []string, error) {
	d := Find[*broker.Door](s.app)
	if d == nil {
		return nil, nil, errs.New(errs.Unavailable, "the NATS listener has not started yet")
	}
	return d.ListStreams(ctx)
}

func (s backupSources) SaveStream(ctx context.Context, name string, begin func([]byte) error, content io.Writer) error {
	return Find[*broker.Door](s.app).SaveStream(ctx, name, begin, content)
}

func (s backupSources) packages() backup.Packages {
	if service := Find[*hosts.Service](s.app); service != nil {
		return service.Packages()
	}
	return nil
}

// outOfReach describes the data that this node cannot back up because it does not serve it.
func (s backupSources) outOfReach(ctx context.Context, withStreams bool) (all []string, _ error) {
	node := s.app.cfg.Node.ID
	if off := s.app.offReason("hosts"); off != "" {
		view, _, err := s.app.replica.View(ctx, replica.Stale)
		if err != nil {
			return nil, err
		}
		if hosts.HasRecentPackages(view) {
			all = append(all, fmt.Sprintf("the packages of apps, because node %s has %s", node, off))
		}
		view.Release()
	}
	if !withStreams {
		return all, nil
	}

	if off := s.natsOff(); off != "" && (broker.HasStreams(s.app.dataDir) || s.othersServeNATS(ctx)) {
		all = append(all, fmt.Sprintf("all JetStream streams, because node %s has %s", node, off))
	}
	if d := Find[*broker.Door](s.app); d != nil && d.HasUnmovedStreams() {
		all = append(all, fmt.Sprintf("the JetStream streams that node %s has yet to move into the cluster", node))
	}
	return all, nil
}

func (s backupSources) othersServeNATS(ctx context.Context) bool {
	for _, node := range (nodes{s.app}).Others() {
		ctx, cancel := context.WithTimeout(replica.AsNode(ctx, "backup"), 2*time.Second)
		_, err := natsCluster{s.app}.Ask(ctx, node)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}
