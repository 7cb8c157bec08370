package main

import (
	"context"
	"os/signal"
	"syscall"

	"nekoq/cmd/nekoq/internal/demo"
	"nekoq/configs"
	"nekoq/server"
	"nekoq/services/lifecycle"
)

// serveDemo runs a node with the demo's shop as its last component, so that the shop stops first.
func (r runner) serveDemo(ctx context.Context, loaded *configs.Loaded) error {
	onStarted := r.beginStart(ctx)
	surviveBrokenPipes()

	// Unlike a server, the demo ends with its terminal, except under nohup.
	if !signal.Ignored(syscall.SIGHUP) {
		var stop context.CancelFunc
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}

	node, err := server.New(loaded.Config, server.Deps{Loaded: loaded, Hints: demo.Hints, OnStarted: onStarted})
	if err != nil {
		return err
	}

	var shop *demo.Shop
	return runWithLast(ctx, node, lifecycle.Component{
		Name: "demo",
		Start: func(ctx context.Context) (err error) {
			shop, err = demo.Start(ctx, node.NativeAddr().String())
			return err
		},
		Drain: func(context.Context) error {
			shop.Stop()
			return nil
		},
	})
}
