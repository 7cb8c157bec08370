package peer

import (
	"log/slog"
	"sync"
	"time"

	"nekoq/internal/clustertime"
	"nekoq/services/clock"
)

// env is what all parts of a Service are given: the node's name, its settings, its clocks and its telemetry.
type env struct {
	nodeID   string
	cfg      *Config
	clock    clock.Clock        // steady, for intervals only
	time     *clustertime.Clock // for times that are stored or shown
	log      *slog.Logger
	logLimit *logLimiter
	metrics  *metrics
}

func newEnv(nodeID string, cfg Config, clusterTime *clustertime.Clock, log *slog.Logger) env {
	return env{
		nodeID:   nodeID,
		cfg:      &cfg,
		clock:    clusterTime.Steady,
		time:     clusterTime,
		log:      log.With("component", "peer"),
		logLimit: &logLimiter{clock: clusterTime.Steady},
		metrics:  newMetrics(),
	}
}

// maxLogKeys bounds the memory of a logLimiter, which forgets all keys once it has more.
const maxLogKeys = 1024

// logLimiter keeps a recurring error from flooding the log.
type logLimiter struct {
	clock clock.Clock

	mu     sync.Mutex
	logged map[string]time.Time // when each key was last allowed
}

// allow returns true about once a minute for each key.
func (l *logLimiter) allow(key string) bool {
	now := l.clock.Now()

	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logged == nil || len(l.logged) > maxLogKeys {
		l.logged = map[string]time.Time{}
	}
	if t, ok := l.logged[key]; ok && now.Sub(t) < time.Minute {
		return false
	}
	l.logged[key] = now
	return true
}
