package server

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"

	"nekoq/configs"
	"nekoq/server/internal/datadir"
	"nekoq/services/errs"
)

// settings holds the configuration in effect, and applies changes to a running node.
type settings struct {
	node *node

	reloading sync.Mutex // keeps settings that were read earlier from being applied later

	mu          sync.Mutex
	current     *configs.Loaded
	subscribers []func(*configs.Config)
}

func (s *settings) loaded() *configs.Loaded {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

func (s *settings) list() []configs.Setting { return s.loaded().List() }

// subscribe calls fn after every reload. It also calls fn now, in case of a reload while its service was starting.
func (s *settings) subscribe(fn func(*configs.Config)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subscribers = append(s.subscribers, fn)
	fn(&s.current.Config)
}

// checkFirstSettings rejects secrets that are variables if the node has never started. Otherwise they get only a
// warning, because an upgrade must not keep a node down.
func checkFirstSettings(cfg *configs.Config) error {
	if cfg.Node.DataDir != "" {
		if _, err := os.Stat(filepath.Join(cfg.Node.DataDir, datadir.StateFile)); !errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	return cfg.CheckSecrets(nil /* running */)
}

// apply implements App.Reload.
func (s *settings) apply(next *configs.Loaded) (applied, restart []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if err := next.CheckSecrets(&s.current.Config); err != nil {
		return nil, nil, err
	}

	// The new values must be valid together with the old values of the settings that need a restart.
	merged, applied, restart := s.current.TakeOver(next)
	if err := merged.Validate(); err != nil {
		return nil, nil, err
	}
	if err := s.node.telemetry.SetLevel(merged.Telemetry.LogLevel); err != nil {
		return nil, nil, err
	}

	s.current = merged
	s.node.http.SetConfig(merged.HTTP)
	s.node.outgoing.SetConfig(merged.Outgoing)
	s.node.inbound.Rates.SetConfig(merged.Limits)
	s.node.inbound.Requests.Resize(requestMemory(&merged.Config))
	for _, fn := range s.subscribers {
		fn(&merged.Config)
	}
	return applied, restart, nil
}

// reloadOnSIGHUP calls reload for each SIGHUP until stop is called. Closing the terminal therefore does not
// stop the node.
func (s *settings) reloadOnSIGHUP() (stop func()) {
	signals, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(signals, syscall.SIGHUP)
	go func() {
		defer close(done)
		for range signals {
			_, _ = s.reload() // it logs the outcome
		}
	}()
	return func() {
		signal.Stop(signals)
		close(signals)
		<-done
	}
}

// reload reads the server certificate, the settings and the cluster keys again, and logs the outcome.
func (s *settings) reload() (restart []string, err error) {
	s.reloading.Lock()
	defer s.reloading.Unlock()

	n := s.node
	n.certs.TLS.Reload()
	if n.deps.Settings == nil {
		return nil, nil
	}

	var applied []string
	next, err := n.deps.Settings()
	if err == nil {
		applied, restart, err = s.apply(next)
	}
	if err != nil {
		n.log.Error("SIGHUP: invalid settings, nothing was changed: " + describeSettingsError(err))
		return nil, errs.New(errs.InvalidArgument, "invalid settings, nothing was changed: %s", describeSettingsError(err))
	}

	keysErr := refreshKeys(n, &next.Config)
	n.log.Info("SIGHUP: settings reloaded", "taken_over", applied, "need_a_restart", restart)
	if keysErr != nil {
		return restart, keysErr
	}
	if err := n.certs.TLS.CheckFiles(); err != nil { // the TLS component logs it
		return restart, errs.New(errs.CodeOf(err), "the settings were reloaded, but not the TLS files: %s", errs.From(err).Message).Wrap(err)
	}
	return restart, nil
}

// refreshKeys loads the cluster keys that have been added to the setting, the key file or the key command.
func refreshKeys(n *node, cfg *configs.Config) error {
	if n.keys == nil {
		return nil // not started yet
	}
	if err := n.keys.Refresh(context.Background(), cfg.Secrets, n.dir.Secrets(), n.isCluster() && !n.certs.Insecure()); err != nil {
		n.log.Error("failed to reload the cluster keys; keeping the loaded ones", "error", err)
		return errs.New(errs.CodeOf(err), "the settings were reloaded, but not the cluster keys: %s", errs.From(err).Message).Wrap(err)
	}
	return nil
}

func describeSettingsError(err error) string {
	if problems, ok := errors.AsType[configs.Problems](err); ok {
		return problems.Error()
	}
	return errs.From(err).Message
}
