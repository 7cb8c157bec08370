package server

import (
	"context"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"nekoq/configs"
	"nekoq/hosts"
	"nekoq/mq/broker"
	"nekoq/services/backup"
	"nekoq/services/backup/api"
	"nekoq/services/backup/rest"
	"nekoq/services/errs"
	"nekoq/services/lease"
	"nekoq/services/lifecycle"
	"nekoq/services/peer"
	"nekoq/services/peer/trust"
	"nekoq/services/replica/raftnode"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// backupService takes backups of this node. Checking and restoring them needs no server: see
// VerifyBackup and RestoreBackup.
var backupService = service{
	name:     "backup",
	register: func(*state.Registry, parts) {},
	start: func(_ context.Context, a *App) (running, error) {
		sources := backupSources{a}
		s := backup.New(backup.Deps{
			Replica: a.replica, Machine: a.machine, Disk: a.disk, Clock: a.clock, Logger: a.log, Describe: a.describeBackup,
			Streams: sources.streams, Packages: sources.packages, OutOfReach: sources.outOfReach, Nodes: nodes{a},
		}, a.cfg.Backup)
		a.onScrape.MustRegister(s.Collector())
		return running{
			instance: s, reload: func(c *configs.Config) { s.SetConfig(c.Backup) }, operations: s.Operations(), forms: rest.Forms(),
			rules: s.Rules(), conditions: s.Conditions(), drain: s.Drain,
		}, nil
	},
}

// addBackupSchedule starts the scheduled backups after the services and listeners in needs. An earlier
// backup would miss their packages and streams.
func (a *App) addBackupSchedule(needs []string) {
	a.graph.Add(lifecycle.Component{Name: "backup-schedule", Needs: needs, Start: func(context.Context) error {
		Find[*backup.Service](a).Start()
		return nil
	}})
}

func (a *App) describeBackup(m *api.Manifest) {
	m.ClusterID, m.NodeID, m.Software = "localswitch", a.cfg.Node.ID, version
	if a.peers != nil {
		m.ClusterID = a.peers.ClusterID()
	}
	keys := Find[*seal.Keyring](a)
	if k := Find[*trust.Keeper](a); k != nil && keys == nil {
		keys = k.Keys()
	}
	if keys != nil {
		for _, k := range keys.Keys() {
			m.ClusterKeys = append(m.ClusterKeys, k.ID())
		}
	}
}

// backupFiles is what works on backups without a server.
func backupFiles(log io.Writer, report func(done, total int64)) *backup.Files {
	if report == nil {
		report = func(int64, int64) {}
	}
	of := tablesOfServices()
	return &backup.Files{
		Registry: newRegistry(services), Report: report, RestorePackage: hosts.RestorePackage,
		ServiceOf: func(table string) string { return of[table] },
		OpenStreams: func(dataDir string) (backup.StreamFolder, error) {
			f, err := broker.OpenFolder(dataDir, slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError})))
			if err != nil {
				return nil, err
			}
			return f, nil
		},
	}
}

// tablesOfServices gives the service of each table.
func tablesOfServices() map[string]string {
	of, reg := map[string]string{}, state.NewRegistry()
	note := func(service string) {
		for _, t := range reg.Tables() {
			if of[t.Name] == "" {
				of[t.Name] = service
			}
		}
	}

	note("clients")
	peer.Register(reg)
	note("cluster")
	shared := parts{}
	shared.provide(lease.Register(reg))
	note("leases")
	for _, s := range services {
		s.register(reg, shared)
		note(s.name)
	}
	return of
}

// VerifyBackup checks a backup as a whole: each byte, and that its state can be opened, which is done
// in a folder below scratch. log takes what the parts of the program say.
func VerifyBackup(ctx context.Context, in io.Reader, scratch string, log io.Writer, report func(done, total int64)) (*api.Checked, error) {
	return backupFiles(log, report).Verify(ctx, in, scratch)
}

// RestoreBackup puts a backup into an empty data folder.
func RestoreBackup(ctx context.Context, in io.Reader, dataDir string, log io.Writer, report func(done, total int64)) (*api.Restored, error) {
	return backupFiles(log, report).Restore(ctx, in, dataDir)
}

// checkFinished refuses a folder in which a restore or a recovery was cut off.
func checkFinished(dataDir string) error {
	if _, err := os.Stat(filepath.Join(dataDir, backup.Unfinished)); err == nil {
		return errs.New(errs.Conflict, "%[1]s contains an unfinished restore: run `nekoq restore FILE --data-dir %[1]s` again, or remove %[2]s to start with an empty directory", dataDir, backup.Unfinished)
	}
	if _, err := os.Stat(filepath.Join(dataDir, recoveryFile)); err == nil {
		return errs.New(errs.Conflict, "%s contains an unfinished recovery: run `nekoq cluster recover` again with the same settings", dataDir)
	}
	return nil
}

// checkNotOldCluster refuses a restored state beside the secrets of an old node. It would begin a second
// cluster with the id and the authority of the old one.
func checkNotOldCluster(dataDir string) error {
	has := func(name string) bool {
		_, err := os.Stat(filepath.Join(dataDir, name))
		return err == nil
	}

	old := trust.ClusterOf(dataDir)
	if old == "" || !has("state.db") || has(peer.IdentityFile) || has(raftnode.FolderName) {
		return nil
	}
	return errs.New(errs.Conflict, "%[1]s contains restored data and the certificates of the old cluster %[2]s: move the old nekoq.toml away and create a new cluster with `nekoq cluster init --data-dir %[1]s`, which keeps the data and the cluster key", dataDir, old)
}
