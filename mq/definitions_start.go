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

	s.startup.pending = make(chan struct{})
	settle := sync.OnceFunc(func() { close(s.startup.pending) })
	s.running.Go(func() {
		defer settle()
		for delay := 10 * time.Millisecond; sleep.For(s.stopCtx, delay); {
			err := s.importIfNew(replica.AsNode(s.stopCtx, "definitions"), text)
			switch e := errs.From(err); {
			case err == nil, s.stopCtx.Err() != nil:
				s.startup.failure.Store(nil)
				return
			case delay < 2*time.Second && e.Code != errs.InvalidArgument: // a new cluster elects and raises its version, and other nodes import too
				delay += delay / 2
			default:
				if s.startup.failure.Swap(e) == nil {
					s.log.Warn("mq: cannot import the definitions; will retry", "file", path, "error", err)
				}
				delay = 5 * time.Second
				settle()
			}
		}
	})
	return nil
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
func (s *Service) importIfNew(ctx context.Context, text []byte) error {
	digest := sha256.Sum256(text)
	loaded := &amqptable.DefinitionsLoaded{Node: s.replica.NodeID(), Digest: digest[:]}
	view, err := s.view(ctx, false /* stale */)
	if err != nil {
		return err
	}
	byNode, byCluster := loaded.IsLatest(view)
	view.Release()
	if byNode {
		return nil
	}

	if !byCluster {
		result, err := s.importDefinitionsFile(ctx, &api.ImportDefinitionsFileRequest{File: text})
		if err != nil {
			return err
		}
		s.log.Info("mq: imported the definitions", "changed", result.Changed)
		for _, warning := range result.Warnings {
			s.log.Warn("mq: a part of the definitions does not apply", "reason", warning)
		}
	}
	return replica.Step(s.replica, amqptable.KindDefinitionsLoaded, loaded)(ctx)
}

// AwaitDefinitions waits for the import of LoadDefinitions, so that clients find their users and queues.
func (s *Service) AwaitDefinitions(ctx context.Context) error {
	if s.startup.pending == nil {
		return nil
	}
	if !wake.Wait(ctx, s.startup.pending) {
		return errs.New(errs.Unavailable, "the node is importing mq.definitions_file")
	}
	return nil
}

func (s *Service) definitionsNotices(context.Context) []console.Notice {
	e := s.startup.failure.Load()
	if e == nil {
		return nil
	}
	return []console.Notice{{
		Code: "definitions_failed", Severity: console.Warn, Subject: "node " + s.replica.NodeID(), Source: api.ImportDefinitionsFile.Needs(nil)[0].Resource,
		Text: "The node cannot import mq.definitions_file: " + e.Message, Remedy: "If the file is wrong, correct it and restart the node",
		Link: "/portal/messages/vhosts",
	}}
}
