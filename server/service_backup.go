package server

import (
	"context"
	"fmt"
	"io"
	"time"

	"nekoq/configs"
	"nekoq/hosts"
	"nekoq/internal/backup/logtail"
	"nekoq/internal/backup/objectstore"
	"nekoq/mq/broker"
	"nekoq/services/backup"
	"nekoq/services/backup/api"
	"nekoq/services/backup/rest"
	"nekoq/services/errs"
	"nekoq/services/lifecycle"
	"nekoq/services/replica"
)

// backupService takes backups of this node. VerifyBackup and RestoreBackup work without a running node.
var backupService = service{
	name: "backup",
	start: func(ctx context.Context, n *node) (running, error) {
		sources := backupSources{n}
		s := backup.New(backup.Deps{
			Replica: n.replica, Machine: n.machine, Disk: n.disk, Clock: n.clock, Logger: n.log, Describe: sources.describe,
			Streams: sources.streams, Packages: sources.packages, OutOfReach: sources.outOfReach, Nodes: n.cluster, Expected: n.isCluster(),
			FirstPromotionSeen: n.site.FirstPromotionSeen,
		}, n.cfg.Backup)
		if n.cfg.Backup.URL != "" {
			remote, err := sources.remote()
			if err != nil {
				return running{}, err
			}
			s.UploadTo(ctx, remote)
		}
		s.FencePredecessors(n.keys)

		n.scrapeMetrics.MustRegister(s.Collector())
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Backup) }, operations: s.Operations(), forms: rest.Forms(),
			attentionRules: s.Rules(), alertConditions: s.Conditions(), drain: s.Drain,
		}, nil
	},
	// The schedule starts after the listeners, because an earlier backup would miss packages and streams.
	late: func(n *node, after stages) lifecycle.Component {
		return lifecycle.Component{
			Name: "backup-schedule", Needs: append([]string{compNative}, after.listeners...),
			Start: func(context.Context) error {
				instance[*backup.Service](n).Start()
				return nil
			},
		}
	},
}

// backupSources finds the data that a backup needs beside the state.
type backupSources struct{ *node }

func (s backupSources) describe(m *api.Manifest) {
	m.ClusterID, m.NodeID, m.Software = s.cluster.displayID(), s.cfg.Node.ID, version
	m.Settings = s.cfg.InheritedSettings()
	for _, k := range s.keys.Keys() {
		m.ClusterKeys = append(m.ClusterKeys, k.ID())
	}
}

func (s backupSources) remote() (r backup.Remote, err error) {
	r = backup.Remote{ClusterID: s.cluster.id, Keys: s.keys, Machine: s.machine, Site: s.site, Memory: s.site}
	switch secrets := s.cfg.Secrets; {
	case s.dir.Temporary && secrets.Key == "" && secrets.KeyFile == "" && len(secrets.KeyCommand) == 0:
		return r, errs.Invalid("backup.url", s.cfg.Backup.URL, `"" without node.data_dir or secrets.key_file, because the key of the backups would be lost`)
	case !s.isCluster():
		id, err := s.dir.BackupID()
		if err != nil {
			return r, err
		}
		r.ClusterID = func() string { return id }
	case s.cfg.Backup.Continuous:
		r.Log = s.raft
	}

	r.EventLogs = s.followEventLogs
	r.CreatesTopic = broker.CreatesTopic
	r.DeletesTopic = broker.DeletesTopic
	r.Store, err = objectstore.Open(s.cfg.Backup.URL, s.disk)
	return r, err
}

// followEventLogs returns the reader of the event logs. The uploads start after the listeners.
func (s backupSources) followEventLogs(start logtail.Start) logtail.Reader {
	off := s.natsOff()
	if off == "" {
		return instance[*broker.Door](s.node).FollowLogs(start)
	}

	var topics []logtail.Topic
	var listedAt uint64 // a store revision
	list := func() []logtail.Topic {
		view := s.machine.View()
		if view == nil { // the node has stopped
			return topics
		}
		defer view.Release()

		if view.Revision() != listedAt {
			topics = broker.EventLogs(view)
			listedAt = view.Revision()
		}
		return topics
	}
	return logtail.NewStandIn(start, list, fmt.Errorf("the leader %s has %s; transfer the leadership to another node", s.cfg.Node.ID, off))
}

// natsOff names the setting that disables the NATS listener, or returns "".
func (s backupSources) natsOff() string {
	if s.cfg.NATS.Listen == "" {
		return `mq.nats.listen = ""`
	}
	return s.disabledBy("mq")
}

func (s backupSources) streams() backup.Streams {
	if s.natsOff() != "" {
		return nil
	}
	return s
}

func (s backupSources) ListStreams(ctx context.Context) ([]api.Stream, []string, error) {
	d := instance[*broker.Door](s.node)
	if d == nil {
		return nil, nil, errs.New(errs.Unavailable, "the NATS listener has not started yet")
	}
	return d.ListStreams(ctx)
}

func (s backupSources) SaveStream(ctx context.Context, name string, begin func([]byte) error, content io.Writer) error {
	return instance[*broker.Door](s.node).SaveStream(ctx, name, begin, content)
}

func (s backupSources) packages() backup.Packages {
	if service := instance[*hosts.Service](s.node); service != nil {
		return service.Packages()
	}
	return nil
}

// outOfReach describes the data that this node cannot back up because it does not serve it.
func (s backupSources) outOfReach(ctx context.Context, withStreams bool) (all []string, _ error) {
	node := s.cfg.Node.ID
	if off := s.disabledBy("hosts"); off != "" {
		hasPackages, err := replica.Read(ctx, s.replica, replica.Stale, hosts.HasRecentPackages)
		if err != nil {
			return nil, err
		}
		if hasPackages {
			all = append(all, fmt.Sprintf("the packages of apps, because node %s has %s", node, off))
		}
	}
	if !withStreams {
		return all, nil
	}

	if off := s.natsOff(); off != "" && (broker.HasStreams(s.dir.Path) || s.othersServeNATS(ctx)) {
		all = append(all, fmt.Sprintf("all JetStream streams, because node %s has %s", node, off))
	}
	if d := instance[*broker.Door](s.node); d != nil && d.HasUnmovedStreams() {
		all = append(all, "the JetStream streams that a node has yet to move into the cluster (streams_not_moved)")
	}
	return all, nil
}

func (s backupSources) othersServeNATS(ctx context.Context) bool {
	for _, node := range s.cluster.Others() {
		ctx, cancel := context.WithTimeout(replica.AsNode(ctx, "backup"), 2*time.Second)
		_, err := natsCluster(s).Ask(ctx, node)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}
