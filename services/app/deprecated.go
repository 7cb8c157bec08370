// Package app is the former import path of [nekoq/server].
//
// Deprecated: Use nekoq/server.
package app

import (
	"context"
	"io"
	_ "unsafe" // for go:linkname

	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/backup/api"
)

// Version is the variable that [server.Version] returns. Package server defines it under this name.
//
// Deprecated: Use [server.Version].
//
//go:linkname Version
var Version string

// Deprecated: Use the types of the same names in nekoq/server.
type (
	App      = server.App
	Deps     = server.Deps
	Extra    = server.Extra
	LogEntry = server.LogEntry
	Survivor = server.Survivor
)

// Deprecated: Use [server.New].
func New(cfg configs.Config, deps Deps) (*App, error) {
	return server.New(cfg, deps)
}

// Deprecated: Use [server.Find].
func Find[T any](a *App) T {
	return server.Find[T](a)
}

// Deprecated: Use [server.VerifyBackup].
func VerifyBackup(ctx context.Context, in io.Reader, scratch string, log io.Writer, report func(done, total int64)) (*api.Checked, error) {
	return server.VerifyBackup(ctx, in, scratch, log, report)
}

// Deprecated: Use [server.RestoreBackup].
func RestoreBackup(
	ctx context.Context, in io.Reader, dataDir string, log io.Writer, report func(done, total int64),
) (*api.Restored, error) {
	return server.RestoreBackup(ctx, in, dataDir, log, report)
}

// Deprecated: Use [server.LookAtSurvivor].
func LookAtSurvivor(cfg configs.Config, log io.Writer) (*Survivor, error) {
	return server.LookAtSurvivor(cfg, log)
}

// Deprecated: Use [server.Recover].
func Recover(ctx context.Context, cfg configs.Config, log io.Writer) (revision uint64, err error) {
	return server.Recover(ctx, cfg, log)
}

// Deprecated: Use [server.SkipEntry].
func SkipEntry(cfg configs.Config, log io.Writer, index uint64, confirm func(*LogEntry) bool) (*LogEntry, error) {
	return server.SkipEntry(cfg, log, index, confirm)
}
