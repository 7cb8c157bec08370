package mq

import (
	"context"
	"crypto/sha256"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/sleep"
	"nekoq/internal/wake"
	"nekoq/mq/api"
	"nekoq/mq/internal/definitions"
	"nekoq/mq/internal/table/amqptable"
	"nekoq/services/console"
	"nekoq/services/errs"
	"nekoq/services/replica"
)

// startupImport is the import of Config.DefinitionsFile.
type startupImport struct {
	node
	importFile func(context.Context, *api.ImportDefinitionsFileRequest) (*api.DefinitionsImported, error)

	pending chan struct{} // closed once it has succeeded or failed; nil without a file
	failure atomic.Pointer[errs.Error]
}

// LoadDefinitions reads Config.DefinitionsFile, and imports it in the background once the cluster takes writes.
func (s *Service) LoadDefinitions() error {
	path := s.cfg.Load().DefinitionsFile
	if path == "" {
		return nil
	}
	text, err := readDefinitions(path)
	if err != nil {
		return errs.New(errs.InvalidArgument, "mq.definitions_file: %s: %v", path, err)
	}

	s.startup.start(s.stopCtx, &s.running, path, text)
	return nil
}

// start imports the text of the file at path, in a goroutine of running.
func (im *startupImport) start(ctx context.Context, running *sync.WaitGroup, path string, text []byte) {
	im.pending = make(chan struct{})
	running.Go(func() { im.run(ctx, path, text) })
}

// run repeats the import until it succeeds or ctx ends. Clients wait only for the first, quick attempts.
func (im *startupImport) run(ctx context.Context, path string, text []byte) {
	admitClients := sync.OnceFunc(func() { close(im.pending) })
	defer admitClients()

	delay := 10 * time.Millisecond
	for sleep.For(ctx, delay) {
		err := im.importIfNew(replica.AsNode(ctx, "definitions"), text)
		if err == nil || ctx.Err() != nil {
			im.failure.Store(nil)
			return
		}

		// Early failures are expected: a new cluster elects and raises its version, and other nodes import too.
		failure := errs.From(err)
		if delay < 2*time.Second && failure.Code != errs.InvalidArgument {
			delay += delay / 2
			continue
		}

		if im.failure.Swap(failure) == nil {
			im.log.Warn("mq: cannot import the definitions; will retry", "file", path, "error", err)
		}
		delay = 5 * time.Second
		admitClients()
	}
}

func readDefinitions(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, api.MaxDefinitionsFile+1))
	if err == nil {
		_, err = definitions.Parse(text)
	}
	return text, err
}

// importIfNew skips the file with which this node last started, so that its restart during a rollout cannot undo a
// newer one. It also skips the file that another node has just imported, so that a new node undoes no later change.
func (im *startupImport) importIfNew(ctx context.Context, text []byte) error {
	digest := sha256.Sum256(text)
	loaded := &amqptable.DefinitionsLoaded{Node: im.replica.NodeID(), Digest: digest[:]}
	view, err := im.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	byNode, byCluster := loaded.IsLatest(view)
	view.Release()
	if byNode {
		return nil
	}

	if !byCluster {
		result, err := im.importFile(ctx, &api.ImportDefinitionsFileRequest{File: text})
		if err != nil {
			return err
		}
		im.log.Info("mq: imported the definitions", "changed", result.Changed)
		for _, warning := range result.Warnings {
			im.log.Warn("mq: a part of the definitions does not apply", "reason", warning)
		}
	}
	return replica.Step(im.replica, amqptable.KindDefinitionsLoaded, loaded)(ctx)
}

// AwaitDefinitions waits for the import of LoadDefinitions, so that clients find their users and queues.
func (s *Service) AwaitDefinitions(ctx context.Context) error { return s.startup.await(ctx) }

func (im *startupImport) await(ctx context.Context) error {
	if im.pending == nil {
		return nil
	}
	if !wake.Wait(ctx, im.pending) {
		return errs.New(errs.Unavailable, "the node is importing mq.definitions_file")
	}
	return nil
}

func (im *startupImport) notices(context.Context) []console.Notice {
	e := im.failure.Load()
	if e == nil {
		return nil
	}
	return []console.Notice{{
		Code:     "definitions_failed",
		Severity: console.Warn,
		Subject:  "node " + im.replica.NodeID(),
		Source:   api.ImportDefinitionsFile.Needs(nil)[0].Resource,
		Text:     "The node cannot import mq.definitions_file: " + e.Message,
		Remedy:   "If the file is wrong, correct it and restart the node",
		Link:     "/portal/messages/vhosts",
	}}
}
