// Command nekoq is the server and its CLI in one binary. This package only connects the commands in
// internal/cli to package server.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"google.golang.org/grpc/grpclog"

	"nekoq/cmd/nekoq/internal/cli"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	"nekoq/configs"
	"nekoq/internal/proctree"
	"nekoq/internal/reaper"
	"nekoq/server"
	"nekoq/services/lifecycle"
)

func main() { os.Exit(reaper.Run(run)) }

func run() int {
	proctree.TagBeforeFork()

	// grpc-gateway logs every client disconnect to standard error. Errors that matter appear in the
	// responses and in the node's own log.
	grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
	env := invocation.ProcessEnv()
	env.Version = server.Version()
	env.Serve, env.ServeDemo = serve, serveDemo
	env.Recovery = server.Recovery
	env.Inspect, env.Recover, env.SkipEntry = server.LookAtSurvivor, server.Recover, server.SkipEntry
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	return cli.Main(ctx, os.Args[1:], env)
}

func serve(
	ctx context.Context, loaded *configs.Loaded, reload func() (*configs.Loaded, error), prepare func(context.Context, string) error,
) error {
	surviveBrokenPipes()
	proctree.KillOrphans() // of the previous process, even if their jobs never run again

	node, err := server.New(loaded.Config, server.Deps{Loaded: loaded, Settings: reload})
	if err != nil {
		return err
	}
	if prepare == nil {
		return node.Run(ctx)
	}
	return runWithLast(ctx, node, lifecycle.Component{
		Name: "apply", StartTimeout: 10 * time.Minute,
		Start: func(ctx context.Context) error { return prepare(ctx, node.NativeAddr().String()) },
	})
}

// runWithLast runs a node with a further component, which starts after all others and stops first.
func runWithLast(ctx context.Context, node *server.App, last lifecycle.Component) error {
	plan, err := node.Graph().Plan()
	if err != nil {
		return err
	}
	for _, planned := range plan {
		if planned.Off == "" {
			last.Needs = append(last.Needs, planned.Name)
		}
	}

	node.Graph().Add(last)
	return node.Run(ctx)
}

// surviveBrokenPipes keeps the program running if the process that reads its log exits. Unless SIGPIPE is
// handled, Go terminates a program that writes to a broken pipe on standard error.
func surviveBrokenPipes() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }
