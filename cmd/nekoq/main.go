// Command nekoq is the server and its command line in one binary. It owns
// nothing but the wiring: the words are in internal/cli, the node in package server.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"google.golang.org/grpc/grpclog"

	"nekoq/cmd/nekoq/internal/cli"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/configs"
	"nekoq/server"
)

func main() {
	// The JSON gateway's library tells standard error of every client that goes away. What
	// matters is in the answers, and in our own log.
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
	env := invocation.ProcessEnv()
	env.Version = server.Version()
	env.Serve, env.Verify, env.Restore = serve, server.VerifyBackup, server.RestoreBackup
	env.Inspect = func(cfg configs.Config, log io.Writer) (*invocation.Survivor, error) {
		s, err := server.LookAtSurvivor(cfg, log)
		return (*invocation.Survivor)(s), err
	}
	env.Recover = server.Recover
	env.SkipEntry = func(cfg configs.Config, log io.Writer, index uint64, confirm func(*invocation.LogEntry) bool) (*invocation.LogEntry, error) {
		e, err := server.SkipEntry(cfg, log, index, func(e *server.LogEntry) bool { return confirm((*invocation.LogEntry)(e)) })
		return (*invocation.LogEntry)(e), err
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	os.Exit(cli.Main(ctx, os.Args[1:], env))
}

func serve(ctx context.Context, loaded *configs.Loaded, again func() (*configs.Loaded, error)) error {
	// Whoever reads the log may go. Go ends a program that writes to a broken standard error,
	// unless it asks for this signal.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

	node, err := server.New(loaded.Config, server.Deps{Loaded: loaded, Settings: again})
	if err != nil {
		return err
	}
	return node.Run(ctx)
}
