package apps

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"time"

	"nekoq/hosts/api"
	"nekoq/internal/backoff"
	"nekoq/internal/sleep"
)

// The pause between checks of an app that is starting doubles within these bounds.
const (
	minStartupPause = 20 * time.Millisecond
	maxStartupPause = 500 * time.Millisecond
)

// notReadyError is a failed check of an app that may still be starting. It does not count.
type notReadyError struct{ error }

// breach is a reason to restart a process that runs.
type breach struct {
	reason string
	fault  bool
}

// fileVersion changes when a file is written, replaced, created or deleted.
type fileVersion struct {
	Size     int64  `json:"size"`
	Modified int64  `json:"modified"`
	Inode    uint64 `json:"inode"`
}

func fileVersions(paths []string) []fileVersion {
	versions := make([]fileVersion, len(paths))
	for i, path := range paths {
		if info, err := os.Stat(path); err == nil {
			versions[i] = fileVersion{info.Size(), info.ModTime().UnixNano(), sysStat(info).Ino}
		}
	}
	return versions
}

// monitor starts the checks that the active release asks for.
func (a *app) monitor() {
	i, spec := a.instance, &a.Active.Spec
	ctx, cancel := context.WithCancel(a.m.ctx)
	i.checks, i.breaches, i.cancel = make(chan error), make(chan breach), cancel

	switch {
	case spec.Service != nil:
		check := a.healthCheck()
		i.monitors.Go(func() { i.checkHealth(ctx, check, spec) })
	case a.failures > 1: // without a check, a process in a crash loop must last a moment to count as healthy
		i.monitors.Go(func() {
			if sleep.For(ctx, a.m.inspect) {
				send(ctx, i.checks, nil)
			}
		})
	default:
		a.checked(nil)
	}

	if i.process != nil && (spec.Restart.Memory != "" || len(spec.Restart.OnChange) > 0) {
		i.monitors.Go(func() { i.inspect(ctx, &spec.Restart, a.m.inspect) })
	}
}

func (a *app) checkAddress(port int) string {
	return net.JoinHostPort(cmp.Or(a.m.Address, "localhost"), strconv.Itoa(port))
}

func (i *instance) stopMonitors() {
	if i.cancel != nil {
		i.cancel()
		i.monitors.Wait()
	}
}

func send[T any](ctx context.Context, c chan<- T, value T) {
	select {
	case c <- value:
	case <-ctx.Done():
	}
}

// checkHealth sends each failed check, and the first of a series of passed ones. Until a check has
// passed or update.deadline is over, the app is starting and is checked more often.
func (i *instance) checkHealth(ctx context.Context, check func(context.Context) error, spec *api.AppSpec) {
	interval := time.Duration(spec.Service.Check.Interval)
	starting, passing := true, false
	startup := backoff.Backoff{Min: minStartupPause, Max: min(maxStartupPause, interval)}
	for {
		err := check(ctx)
		if ctx.Err() != nil {
			return
		}

		starting = starting && err != nil && time.Since(i.Started) < time.Duration(spec.Update.Deadline)
		pause := interval
		if starting {
			err, pause = notReadyError{err}, startup.Next()
		}
		if err != nil || !passing {
			send(ctx, i.checks, err)
		}
		passing = err == nil

		if !sleep.For(ctx, pause) {
			return
		}
	}
}

// inspect watches the memory and the files of restart.on_change. It polls the files because inotify
// misses a swapped symbolic link on their path, and changes on network file systems.
func (i *instance) inspect(ctx context.Context, restart *api.RestartSpec, interval time.Duration) {
	limit, _ := api.ParseSize(restart.Memory) // zero without a limit
	last := i.Files
	for sleep.For(ctx, interval) {
		if limit > 0 {
			if used, above := i.process.MemoryAbove(limit); above {
				reason := fmt.Sprintf("used %d MiB of memory, more than the limit of %s", used>>20, restart.Memory)
				send(ctx, i.breaches, breach{reason: reason, fault: true})
				return
			}
		}

		// A file that is still being written has to settle first.
		now := fileVersions(restart.OnChange)
		for n := range min(len(now), len(i.Files)) {
			if now[n] != i.Files[n] && slices.Equal(now, last) {
				send(ctx, i.breaches, breach{reason: restart.OnChange[n] + " changed"})
				return
			}
		}
		last = now
	}
}
