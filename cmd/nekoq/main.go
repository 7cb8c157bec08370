// Command nekoq is the server and its CLI in one binary. This package only connects the commands in
// internal/cli to package server.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"google.golang.org/grpc/grpclog"

	"nekoq/cmd/nekoq/internal/cli"
	"nekoq/cmd/nekoq/internal/cli/exit"
	"nekoq/cmd/nekoq/internal/cli/invocation"
	_ "nekoq/cmd/nekoq/internal/gcdelay" // acts before the initializers of the libraries
	"nekoq/cmd/nekoq/internal/reload"
	"nekoq/cmd/nekoq/internal/systemd"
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

	service, err := systemd.FromEnvironment(os.Stderr)
	if err != nil {
		fmt.Fprintln(os.Stderr, "nekoq:", invocation.ErrorMessage(err))
		return exit.Usage
	}

	env := invocation.ProcessEnv()
	env.Version = server.Version()
	env.Service = service
	env.Serve = runner{service}.serve
	env.ServeDemo = runner{service}.serveDemo
	env.Recovery = server.Recovery
	env.Inspect, env.Recover, env.SkipEntry = server.LookAtSurvivor, server.Recover, server.SkipEntry
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	return cli.Main(ctx, os.Args[1:], env)
}

// runner runs a node in this process.
type runner struct{ service *systemd.Service }

func (r runner) serve(
	ctx context.Context, loaded *configs.Loaded, load func() (*configs.Loaded, error), prepare func(context.Context, string) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	onStarted := r.beginStart(ctx)

	surviveBrokenPipes()
	proctree.KillOrphans() // of the previous process, even if their jobs never run again

	var node *server.App
	node, err := server.New(loaded.Config, server.Deps{Loaded: loaded, Settings: load, OnStarted: func() {
		_ = reload.Listen(ctx, node.ReloadFromSources) // without it, `nekoq settings reload` sends SIGHUP and says so
		onStarted()
	}})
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

// beginStart makes systemd wait until onStarted is called or ctx ends. Each component has a deadline of its own,
// which is hours for the migration of a state file.
func (r runner) beginStart(ctx context.Context) (onStarted func()) {
	r.service.HideFromChildren()
	starting, endStart := context.WithCancel(ctx)
	go r.service.ExtendTimeout(starting)

	return func() {
		endStart()
		r.service.Ready()
	}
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
