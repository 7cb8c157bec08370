package custody

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"nekoq/internal/natsserver"
	"nekoq/internal/sleep"
	"nekoq/mq/broker/internal/embedded"
	"nekoq/mq/broker/internal/replicas"
	"nekoq/services/clock"
	"nekoq/services/console"
	"nekoq/services/datafile"
)

const (
	// minStep is the smallest error of a clock whose effects are repaired or reported. Smaller ones pass as quickly.
	minStep = time.Minute
	// searchEvery is after how many looks the messages from the future are searched for again.
	searchEvery = 5

	callTimeout = 5 * time.Second
	stampsFile  = "stamps.json"
)

// ClockWatch repairs or reports what a wrong clock has left behind in this node's streams, once it is right
// again. See "After a wrong clock" in mq/broker/DESIGN.md.
type ClockWatch struct {
	deps ClockDeps

	seen   time.Time // the machine's clock at the last look
	latest time.Time // the latest time that it, the cluster or a message has shown
	looks  int

	stamps     map[string]stamp     // by stream
	future     map[string]futureRun // by stream
	lateTimers map[string]bool      // the streams whose timers must be set again
	notices    atomic.Pointer[[]console.Notice]
}

// ClockDeps holds the dependencies of a ClockWatch.
type ClockDeps struct {
	NodeID      string
	Folder      string // the broker's directory
	Running     embedded.Locator
	Clock       clock.Clock      // runs the looks
	ServerTime  func() time.Time // the machine's clock as nats-server reads it
	ClusterTime clock.Clock
	Logger      *slog.Logger
}

// NewClockWatch returns a watch that does not run yet.
func NewClockWatch(deps ClockDeps) *ClockWatch {
	return &ClockWatch{deps: deps, stamps: map[string]stamp{}, future: map[string]futureRun{}, lateTimers: map[string]bool{}}
}

// Run looks at the streams each second, or less often if there are many, until ctx ends.
func (w *ClockWatch) Run(ctx context.Context) {
	_ = datafile.LoadJSON(filepath.Join(w.deps.Folder, stampsFile), &w.stamps) // it may not exist
	defer w.saveStamps()

	for {
		if current := w.deps.Running.CurrentInstance(); current != nil && current.Server.JetStreamEnabled() {
			w.look(ctx, current)
		}
		pause := min(time.Second+time.Duration(len(w.stamps))*2*time.Millisecond, minStep/2)
		if !sleep.UntilTick(ctx, w.deps.Clock, pause) {
			return
		}
	}
}

// saveStamps keeps the stamps for the next start, which may be the first with the right clock.
func (w *ClockWatch) saveStamps() {
	file := filepath.Join(w.deps.Folder, stampsFile)
	var err error
	if len(w.stamps) == 0 {
		err = os.RemoveAll(file)
	} else {
		err = datafile.SaveJSON(file, w.stamps)
	}
	if err != nil {
		w.deps.Logger.Debug("nats: cannot store the latest times of the streams", "error", err)
	}
}

func (w *ClockWatch) look(ctx context.Context, current *embedded.Instance) {
	streams := replicas.LocalStreams(current.Server, server.JSzOptions{})
	w.noteStamps(streams)

	now := w.deps.ServerTime().Round(0) // without the monotonic reading
	clusterTime := w.deps.ClusterTime.Now().Round(0)
	hasSteppedBack := w.seen.Sub(now) > minStep
	wasBehind := !w.seen.IsZero() && w.latest.Sub(w.seen) > minStep
	hasCaughtUp := wasBehind && now.Sub(w.seen) > minStep // any other step forward may be wrong, so expiry gets no help
	w.seen = now
	w.latest = later(w.latest, later(now, clusterTime))

	for i := range streams {
		stream := &streams[i]
		w.latest = later(w.latest, stream.State.LastTime)
		if hasSteppedBack {
			restartAckWaits(current, stream.Name, func(natsserver.Pending) bool { return true })
		}
		if hasCaughtUp && hasTimers(stream.Config) {
			w.lateTimers[stream.Name] = true
		}
	}

	if w.looks%searchEvery == 0 || hasSteppedBack {
		w.searchFuture(ctx, current, streams, later(now, clusterTime).Add(minStep))
	}
	w.looks++
	if now.Sub(clusterTime).Abs() < minStep {
		w.resetTimers(ctx, current, streams)
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func hasTimers(c *server.StreamConfig) bool {
	return c.MaxAge > 0 || c.AllowMsgTTL || c.AllowMsgSchedules
}

// restartAckWaits tells the consumers that this server leads that some of their messages are in progress. A wait
// that began in the future would delay the redelivery until then.
func restartAckWaits(current *embedded.Instance, stream string, selects func(natsserver.Pending) bool) {
	srv := current.Server
	for _, p := range natsserver.PendingMessages(current.StoreDir, stream) {
		leads := !srv.JetStreamIsClustered() || srv.JetStreamIsConsumerLeader(server.DEFAULT_GLOBAL_ACCOUNT, stream, p.Consumer)
		if leads && selects(p) {
			_ = current.Conn.Publish(p.AckSubject(), server.AckProgress) // fails only if the connection is closed
		}
	}
}

// resetTimers updates the streams with late timers to the configuration that they have. Each replica then expires
// and sends what is due, and sets its timers again. The next look repeats what fails.
func (w *ClockWatch) resetTimers(ctx context.Context, current *embedded.Instance, streams []server.StreamDetail) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	api := natsserver.Over(current.Conn)
	failed := map[string]bool{}
	for i := range streams {
		name := streams[i].Name
		if !w.lateTimers[name] {
			continue
		}

		var info server.StreamInfo
		err := api.Call(ctx, "STREAM.INFO."+name, nil, &info)
		if err == nil {
			err = api.Call(ctx, "STREAM.UPDATE."+name, &info.Config, nil)
		}
		if err != nil {
			w.deps.Logger.Debug("nats: cannot reset the timers of a stream", "stream", name, "error", err)
			failed[name] = true
		}
	}
	w.lateTimers = failed
}
