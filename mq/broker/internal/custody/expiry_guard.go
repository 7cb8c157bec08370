package custody

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/datafile"
	"nekoq/services/disk"
	"nekoq/services/state"
)

// A stream's hard links pass through these directories. STEP is a time within a step of the clock.
const (
	linksDir   = "links/current" // STREAM: follows the stream's files
	heldDir    = "links/held"    // STEP/STREAM: as it was before the step
	expiredDir = "expired"       // STEP/STREAM: the step was wrong; only an operator deletes it

	guardFile  = "links/clock.json"
	stepLayout = "20060102T150405Z"
)

// ExpiryGuard keeps the files of the streams whose messages nats-server expires by the machine's clock, so
// that a step of that clock deletes nothing for good. See "The age of messages" in DESIGN.md.
type ExpiryGuard struct {
	deps ExpiryDeps

	stored struct {
		Seen time.Time                // the machine's clock at the last round
		Held map[string]time.Duration // the running time since each step
	}
	savedAt time.Time
	failing bool
}

// ExpiryDeps holds the dependencies of an ExpiryGuard.
type ExpiryDeps struct {
	NodeID      string
	Folder      string        // the broker's directory
	Disk        *disk.Account // nil means no limit
	Clock       clock.Clock   // the machine's
	ClusterTime clock.Clock
	Logger      *slog.Logger
}

// NewExpiryGuard returns a guard that is not started yet.
func NewExpiryGuard(deps ExpiryDeps) *ExpiryGuard { return &ExpiryGuard{deps: deps} }

func (g *ExpiryGuard) path(parts ...string) string {
	return filepath.Join(g.deps.Folder, filepath.Join(parts...))
}

// Start must precede the server, which expires messages while it loads them.
func (g *ExpiryGuard) Start() {
	_ = datafile.LoadJSON(g.path(guardFile), &g.stored) // without it, this start counts as a step
	g.round(0)
}

// Run repeats the round each second, or less often if that would take over 0.5 % of the time.
func (g *ExpiryGuard) Run(ctx context.Context) {
	for interval := time.Second; sleep.On(ctx, g.deps.Clock, interval); {
		began := time.Now()
		g.round(interval)
		interval = min(max(200*time.Since(began), time.Second), time.Minute)
	}
}

// Stop follows the last changes of a server that has stopped.
func (g *ExpiryGuard) Stop() { g.round(0) }

func (g *ExpiryGuard) round(elapsed time.Duration) {
	err := g.updateLinks()

	now := g.deps.Clock.Now().UTC() // without the monotonic reading
	step := now.Sub(g.stored.Seen)
	if _, missing := os.Stat(g.path(linksDir)); missing == nil && step > state.LargeStep {
		err = errors.Join(err, moveInto(g.path(linksDir), g.path(heldDir, now.Add(-state.LargeStep/2).Format(stepLayout))))
	}
	if now.Sub(g.deps.ClusterTime.Now()) > state.LargeStep {
		elapsed = 0 // the other nodes know that this clock is wrong
	}
	err = errors.Join(err, g.reviewHolds(elapsed, step < -time.Minute))

	g.stored.Seen = now
	if _, missing := os.Stat(filepath.Dir(g.path(guardFile))); missing == nil && now.Sub(g.savedAt).Abs() >= time.Minute {
		err = errors.Join(err, datafile.SaveJSON(g.path(guardFile), &g.stored))
		g.savedAt = now
	}

	if err != nil && !g.failing {
		g.deps.Logger.Warn("nats: cannot protect the streams with max_age against a wrong clock", "error", err)
	}
	g.failing = err != nil
}

// hasStepped reports whether a change that was just observed may be due to a step. Its link must then stay.
func (g *ExpiryGuard) hasStepped() bool {
	return g.deps.Clock.Now().Sub(g.stored.Seen) > state.LargeStep
}

// updateLinks makes linksDir follow the streams. After a step, it only adds files.
func (g *ExpiryGuard) updateLinks() (err error) {
	root := g.path(linksDir)
	wanted := map[string]bool{}
	for _, store := range []string{g.path(StandaloneDir), g.path(ClusterDir)} { // the original of a move comes first
		for _, stream := range natsserver.StoredStreams(store) {
			config := natsserver.StoredConfig(store, stream)
			if (config.MaxAge == 0 && !config.AllowMsgTTL) || wanted[filepath.Join(root, stream)] {
				continue
			}

			dir := natsserver.StreamDir(store, stream)
			for _, file := range natsserver.StreamFiles(dir) {
				link := filepath.Join(root, stream, file[len(dir):])
				err = cmp.Or(err, g.link(file, link))
				for ; len(link) >= len(root); link = filepath.Dir(link) {
					wanted[link] = true
				}
			}
		}
	}

	return cmp.Or(err, filepath.WalkDir(root, func(path string, _ fs.DirEntry, missing error) error {
		if missing != nil || wanted[path] || g.hasStepped() {
			return nil
		}
		return os.RemoveAll(path)
	}))
}

func (g *ExpiryGuard) link(file, link string) error {
	old, missing := os.Stat(link)
	if current, err := os.Stat(file); err != nil || (missing == nil && os.SameFile(old, current)) {
		return nil
	}

	next := link + ".next"
	defer os.Remove(next)
	err := cmp.Or(os.MkdirAll(filepath.Dir(link), 0o700), os.Link(file, next))
	if errors.Is(err, fs.ErrNotExist) || (missing == nil && g.hasStepped()) {
		return nil
	}
	return cmp.Or(err, os.Rename(next, link))
}

// reviewHolds keeps the held streams for the operator if the clock has come back, and otherwise ends their hold in time.
func (g *ExpiryGuard) reviewHolds(elapsed time.Duration, isBack bool) (err error) {
	steps, _ := os.ReadDir(g.path(heldDir)) // it usually does not exist
	held := map[string]time.Duration{}
	for _, entry := range steps {
		step := entry.Name()
		switch ran := g.stored.Held[step] + elapsed; {
		case isBack:
			err = errors.Join(err, g.prepareCopies(step), moveInto(g.path(heldDir, step), g.path(expiredDir, step)))
		case ran >= state.RetentionHold || g.deps.Disk.Room(disk.Durable) < MinFreeBytes:
			err = errors.Join(err, os.RemoveAll(g.path(heldDir, step)))
		default:
			held[step] = ran
		}
	}
	g.stored.Held = held
	return err
}

// prepareCopies makes the held streams loadable by a standalone server, and drops the empty ones.
func (g *ExpiryGuard) prepareCopies(step string) error {
	before, err := time.Parse(stepLayout, step)
	if err != nil {
		return err
	}

	streams, err := os.ReadDir(g.path(heldDir, step))
	for _, stream := range streams {
		dir := g.path(heldDir, step, stream.Name())
		if found, cutErr := natsserver.CutBack(dir, before); found || cutErr != nil {
			err = errors.Join(err, cutErr, natsserver.SetSingleReplica(dir))
		} else {
			err = errors.Join(err, os.RemoveAll(dir))
		}
	}
	return err
}

func moveInto(from, to string) error {
	return cmp.Or(os.MkdirAll(filepath.Dir(to), 0o700), os.Rename(from, to))
}

// Rule reports the copies in expiredDir.
func (g *ExpiryGuard) Rule() console.Rule {
	node, dir := g.deps.NodeID, g.path(expiredDir)
	return console.Rule{Code: "streams_expired", Judge: func(context.Context) []console.Notice {
		if copies, _ := fs.Glob(os.DirFS(dir), "*/*"); len(copies) == 0 { // only a bad pattern fails
			return nil
		}
		return []console.Notice{{
			Code: "streams_expired", Severity: console.Bad, Subject: node, Link: console.Link("cluster", node+"/log"),
			Text:   "The clock of node " + node + " was ahead, so messages of JetStream streams and buckets may have expired early",
			Remedy: "Copies from before are in " + dir + ". Put back those that you need (docs/clocks.md), and delete that directory",
		}}
	}}
}
