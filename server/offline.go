package server

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"

	"nekoq/configs"
	"nekoq/hosts"
	"nekoq/internal/backup/recovery"
	"nekoq/mq"
	"nekoq/mq/broker"
	"nekoq/pipelines"
	"nekoq/scheduling"
	"nekoq/server/internal/offline"
	"nekoq/services/access/accesstable"
	"nekoq/services/alerts"
	"nekoq/services/owner"
	"nekoq/services/state"
)

// Survivor describes a stopped node whose cluster may have lost its quorum.
type Survivor = recovery.Survivor

// LogEntry describes an entry of a stopped node's Raft log.
type LogEntry = recovery.LogEntry

// LookAtSurvivor describes a stopped node's data without changing it.
func LookAtSurvivor(cfg configs.Config, log io.Writer) (*Survivor, error) {
	n, err := stoppedNode(cfg, log)
	if err != nil {
		return nil, err
	}
	return n.Inspect()
}

// Recover makes a stopped node the only member of a new cluster. The node keeps its whole log, including entries
// that may never have been acknowledged. Entries that only other nodes had are lost. After a failure, call it again.
// It refuses a cluster that was handed over or replaced. LookAtSurvivor warns if a promotion cannot be ruled out.
func Recover(ctx context.Context, cfg configs.Config, log io.Writer) (revision uint64, err error) {
	n, err := stoppedNode(cfg, log)
	if err != nil {
		return 0, err
	}
	return n.Recover(ctx)
}

// SkipEntry makes a stopped node skip an entry of its log, if confirm returns true. The node applies an audit
// record in its place. The entry must be skipped on every node that has it.
func SkipEntry(cfg configs.Config, log io.Writer, index uint64, confirm func(*LogEntry) bool) (*LogEntry, error) {
	n, err := stoppedNode(cfg, log)
	if err != nil {
		return nil, err
	}
	return n.SkipEntry(index, confirm)
}

func stoppedNode(cfg configs.Config, log io.Writer) (*offline.Node, error) {
	return offline.NewNode(cfg, func() *state.Registry { return newRegistry(services) }, errorLogger(log))
}

// Recovery returns the machinery of the commands that work on backups. It logs errors to log, and passes its
// progress to report, which may be nil.
func Recovery(log io.Writer, report func(done, total int64), warnf func(format string, args ...any)) *recovery.Tool {
	return &recovery.Tool{
		Files:          *backupFiles(log, report),
		RecentPackages: hosts.RecentPackages,
		EventLogs:      broker.EventLogs,
		KnownStreams:   broker.KnownStreams,
		AreRelated:     accesstable.ShareCredentials,
		OwnedWork:      ownedWork,
		Warnf:          warnf,
	}
}

// ownedWork returns the stored work of all services.
func ownedWork(view *state.View) (all []owner.Work, err error) {
	for _, list := range []func(*state.View) ([]owner.Work, error){
		scheduling.OwnedWork, pipelines.OwnedWork, mq.OwnedWork, alerts.OwnedWork, hosts.OwnedWork,
	} {
		work, listErr := list(view)
		all = append(all, work...)
		err = errors.Join(err, listErr)
	}
	return all, err
}

// A restore skips the sequences of streams only if their folder has this method.
var _ recovery.ResumingFolder = (*broker.Folder)(nil)

func backupFiles(log io.Writer, report func(done, total int64)) *recovery.Files {
	if report == nil {
		report = func(int64, int64) {}
	}

	reg, owners := state.NewRegistry(), map[string]string{}
	registerAll(reg, services, func(owner string) {
		for _, t := range reg.Tables() {
			owners[t.Name] = cmp.Or(owners[t.Name], owner)
		}
	})
	reg.OnRestored(hosts.KeepKeysWithdrawn)

	return &recovery.Files{
		Registry: reg, Report: report, RestorePackage: hosts.RestorePackage,
		ServiceOf: func(table string) string { return owners[table] },
		OpenStreams: func(dataDir string) (recovery.StreamFolder, error) {
			f, err := broker.OpenFolder(dataDir, errorLogger(log))
			if err != nil {
				return nil, err
			}
			return f, nil
		},
	}
}

func errorLogger(w io.Writer) *slog.Logger {
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelError}))
}
