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
// that a step of that clock deletes nothing for good. See "The age of messages" in mq/broker/DESIGN.md.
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
	interval := time.Second
	for sleep.UntilTick(ctx, g.deps.Clock, interval) {
		began := time.Now()
		g.round(interval)
		interval = min(max(200*time.Since(began), time.Second), time.Minute).Round(time.Second)
	}
}

// Stop follows the last changes of a server that has stopped.
func (g *ExpiryGuard) Stop() { g.round(0) }

// round updates the links, and handles a step of the clock. elapsed is the running time since the last round.
func (g *ExpiryGuard) round(elapsed time.Duration) {
	linkErr := g.updateLinks()

	// A step forward sets the links aside.
	now := g.deps.Clock.Now().UTC() // without the monotonic reading
	step := now.Sub(g.stored.Seen)
	var holdErr error
	if step > state.LargeStep && exists(g.path(linksDir)) {
		withinStep := now.Add(-state.LargeStep / 2)
		holdErr = moveInto(g.path(linksDir), g.path(heldDir, withinStep.Format(stepLayout)))
	}

	// Holds do not age while the other nodes know that this clock is wrong.
	if now.Sub(g.deps.ClusterTime.Now()) > state.LargeStep {
		elapsed = 0
	}
	isBack := step < -time.Minute
	reviewErr := g.reviewHolds(elapsed, isBack)

	g.stored.Seen = now
	saveErr := g.saveIfDue(now)

	err := errors.Join(linkErr, holdErr, reviewErr, saveErr)
	if err != nil && !g.failing {
		g.deps.Logger.Warn("nats: cannot protect the streams with max_age against a wrong clock", "error", err)
	}
	g.failing = err != nil
}

// saveIfDue stores the guard's state once a minute. A node that has never had links stores nothing.
func (g *ExpiryGuard) saveIfDue(now time.Time) error {
	file := g.path(guardFile)
	if now.Sub(g.savedAt).Abs() < time.Minute || !exists(filepath.Dir(file)) {
		return nil
	}

	g.savedAt = now
	return datafile.SaveJSON(file, &g.stored)
}

// hasStepped reports whether a change that was just observed may be due to a step. Its link must then stay.
func (g *ExpiryGuard) hasStepped() bool {
	return g.deps.Clock.Now().Sub(g.stored.Seen) > state.LargeStep
}

// updateLinks makes linksDir follow the streams. After a step, it only adds files. It goes on after an error,
// so that the other streams stay protected, and returns the first.
func (g *ExpiryGuard) updateLinks() (firstErr error) {
	wanted := map[string]bool{}
	for _, store := range []string{g.path(StandaloneDir), g.path(ClusterDir)} { // the original of a move comes first
		for _, stream := range natsserver.StoredStreams(store) {
			config := natsserver.StoredConfig(store, stream)
			expires := config.MaxAge != 0 || config.AllowMsgTTL
			isLinked := wanted[g.path(linksDir, stream)]
			if expires && !isLinked {
				err := g.linkStream(store, stream, wanted)
				firstErr = cmp.Or(firstErr, err)
			}
		}
	}

	err := g.removeLinksExcept(wanted)
	return cmp.Or(firstErr, err)
}

// linkStream links all files of a stream, and adds the links and their directories to wanted.
func (g *ExpiryGuard) linkStream(store, stream string, wanted map[string]bool) (firstErr error) {
	root := g.path(linksDir)
	dir := natsserver.StreamDir(store, stream)
	for _, file := range natsserver.StreamFiles(dir) {
		link := filepath.Join(root, stream, file[len(dir):])
		err := g.link(file, link)
		firstErr = cmp.Or(firstErr, err)

		for path := link; len(path) >= len(root); path = filepath.Dir(path) {
			wanted[path] = true
		}
	}
	return firstErr
}

// removeLinksExcept removes the links of deleted files, unless the clock has stepped.
func (g *ExpiryGuard) removeLinksExcept(wanted map[string]bool) error {
	return filepath.WalkDir(g.path(linksDir), func(path string, _ fs.DirEntry, missing error) error {
		if missing != nil || wanted[path] || g.hasStepped() {
			return nil
		}
		return os.RemoveAll(path)
	})
}

// link makes a link point to the present version of a file. After a step, an existing link stays as it is.
func (g *ExpiryGuard) link(file, link string) error {
	old, err := os.Stat(link)
	hasLink := err == nil

	current, err := os.Stat(file)
	if err != nil {
		return nil // the server has just deleted it
	}
	if hasLink && os.SameFile(old, current) {
		return nil
	}

	// Link first and read the clock then, so that a version from after a step never replaces the old one.
	next := link + ".next"
	defer os.Remove(next)
	err = linkInto(file, next)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case hasLink && g.hasStepped():
		return nil
	case err != nil:
		return err
	}
	return os.Rename(next, link)
}

// reviewHolds keeps the held streams for the operator if the clock has come back, and otherwise ends their hold in time.
func (g *ExpiryGuard) reviewHolds(elapsed time.Duration, isBack bool) (err error) {
	steps, _ := os.ReadDir(g.path(heldDir)) // it usually does not exist
	held := map[string]time.Duration{}
	for _, entry := range steps {
		step := entry.Name()
		switch ran := g.stored.Held[step] + elapsed; {
		case isBack:
			prepareErr := g.prepareCopies(step)
			moveErr := moveInto(g.path(heldDir, step), g.path(expiredDir, step)) // even copies that are not prepared
			err = errors.Join(err, prepareErr, moveErr)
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

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func linkInto(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return os.Link(from, to)
}

func moveInto(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		return err
	}
	return os.Rename(from, to)
}

// Rule reports the copies in expiredDir.
func (g *ExpiryGuard) Rule() console.Rule {
	node := g.deps.NodeID
	dir := g.path(expiredDir)
	return console.Rule{Code: "streams_expired", Judge: func(context.Context) []console.Notice {
		if copies, _ := fs.Glob(os.DirFS(dir), "*/*"); len(copies) == 0 { // only a bad pattern fails
			return nil
		}
		return []console.Notice{{
			Code:     "streams_expired",
			Severity: console.Bad,
			Subject:  node,
			Link:     console.Link("cluster", node+"/log"),
			Text:     "The clock of node " + node + " was ahead, so messages of JetStream streams and buckets may have expired early",
			Remedy:   "Copies from before are in " + dir + ". Put back those that still lack messages, reset the consumers that have skipped messages (docs/reference/clocks.md), and delete that directory",
		}}
	}}
}
