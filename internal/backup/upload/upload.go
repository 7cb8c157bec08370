// Package upload keeps the backups at backup.url current.
//
// For each term, the leader runs independent loops that upload the applied log (log.go), take full backups
// (full.go), upload packages (packages.go), check the store (check.go) and prune it (prune.go). Every node watches
// for a promoted standby (replaced.go).
// None of them is on the path of a write. Their progress is in the store alone, because recording it in the log
// would cause another upload. The other nodes ask the leader for it, and keep the log that is not uploaded yet.
package upload

import (
	"context"
	"io"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"nekoq/internal/backup/backuprepo"
	"nekoq/internal/backup/logtail"
	"nekoq/internal/backup/objectstore"
	"nekoq/internal/leader"
	"nekoq/internal/wake"
	"nekoq/services/backup/api"
	"nekoq/services/clock"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/operation"
	"nekoq/services/replica"
	"nekoq/services/seal"
	"nekoq/services/state"
)

// Log is the Raft log.
type Log interface {
	// Entry returns an applied entry, without data if it has no commands. It returns compacted for a trimmed one.
	Entry(index uint64) (term uint64, data []byte, err error)
	// RetainAfter delays trimming the entries after index, within the limits of the disk.
	RetainAfter(index uint64)
}

// Site stops the node's work outside the log.
type Site interface {
	// Fence notes a promotion, and stops this node at once if the state does not say so yet.
	Fence()
	// AwaitStopped returns once the members have noticed a handover.
	AwaitStopped(ctx context.Context) error
}

// Memory keeps Site.Fence in effect across restarts, until the cluster serves again.
type Memory interface {
	// PromotionSeenAt returns the zero time unless Site.Fence is in effect.
	PromotionSeenAt() time.Time
	// FirstPromotionSeen returns the earliest PromotionSeenAt of the members that are not down.
	FirstPromotionSeen(ctx context.Context) (time.Time, error)
	ForgetPromotion()
}

// Node holds what an Uploader needs of its node.
type Node struct {
	Store     objectstore.Store
	ClusterID func() string // returns "" until the cluster has formed
	Keys      *seal.Keyring
	Machine   *state.Machine
	Log       Log // nil uploads only full backups
	Site      Site
	Memory    Memory // may be nil
	// EventLogs starts to read the event logs. It is nil on a node that does not know them.
	EventLogs func(logtail.Start) logtail.Reader
	// CreatesTopic and DeletesTopic report whether a kind of command may do so. EventLogs needs them.
	CreatesTopic, DeletesTopic func(command.Kind) bool
}

// Packages provides the packages of apps; see backup.Packages.
type Packages interface {
	Recent(ctx context.Context) (map[string]int64, error)
	Verify(ctx context.Context, hash string, size int64) error
	Open(hash string) (io.ReadCloser, error)
}

// Sink receives a full backup whose state has the log up to index. write produces its file.
type Sink func(m *api.Manifest, index uint64, write func(io.Writer) error) error

// Policy is the current schedule.
type Policy struct {
	Due             time.Time // when the last full backup was due
	KeepFor         time.Duration
	AllowIncomplete bool
}

// Deps holds the dependencies of an Uploader.
type Deps struct {
	Node
	Replica replica.Replica
	Nodes   operation.Nodes
	// Take takes a full backup without the content of packages. An urgent one has no rate limit.
	Take     func(ctx context.Context, allowIncomplete, urgent bool, sink Sink) error
	Packages func() Packages // returns nil if the node has none
	Policy   func() Policy
	Clock    clock.Clock
	Logger   *slog.Logger
}

// Uploader uploads the backups while its node leads. It is safe for concurrent use.
type Uploader struct {
	Deps
	terms    chan context.Context // the newest term that Run has not begun
	term     atomic.Pointer[term]
	newTerm  wake.Broadcast
	uploaded atomic.Uint64 // index of the last uploaded entry, as far as this node knows
	health   *health
	marker   markerWatch
}

// New returns an Uploader. Call it before the replica starts.
func New(d Deps) *Uploader {
	u := &Uploader{Deps: d, terms: make(chan context.Context), health: newHealth(d.Logger)}
	if d.Log != nil {
		d.Log.RetainAfter(0)
	}
	// The replica waits for its leader loops, so a store that hangs must not be called in one.
	d.Replica.OnLeader("backup upload", func(ctx context.Context, _ uint64) {
		select {
		case u.terms <- ctx:
		case <-ctx.Done():
		}
	})
	return u
}

const (
	uploadInterval = time.Second
	pollInterval   = 5 * time.Second
	// termTimeout is how long a request waits for the leader to begin its term.
	termTimeout = 5 * time.Second
)

// Run works until ctx ends.
func (u *Uploader) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer u.Store.Close()
	defer wg.Wait()
	u.Store.Prepare() // also on a follower, which may first lead during an outage
	wg.Go(func() { u.watchMarker(ctx) })
	if u.Log != nil {
		wg.Go(func() { leader.Every(ctx, u.Clock, pollInterval, func() { u.retainLog(ctx) }) })
	}

	for {
		select {
		case leading := <-u.terms:
			termCtx, cancel := context.WithCancel(ctx)
			context.AfterFunc(leading, cancel)
			u.lead(termCtx)
		case <-ctx.Done():
			return
		}
	}
}

// retainLog keeps the log that is not uploaded yet, in case this node leads next.
func (u *Uploader) retainLog(ctx context.Context) {
	if u.mode(ctx) == state.SiteHeld {
		u.Log.RetainAfter(math.MaxUint64)
		return
	}

	if id, _ := u.Replica.Leader(); id != "" && !u.Replica.IsLeader() {
		u.askLeader(ctx, id)
	}
	u.Log.RetainAfter(u.uploaded.Load())
}

// askLeader copies the leader's progress. Without a response, what this node knows stays as it is.
func (u *Uploader) askLeader(ctx context.Context, id string) {
	ctx, cancel := context.WithTimeout(replica.AsNode(ctx, "backup"), pollInterval)
	defer cancel()
	s, err := operation.CallNode(ctx, u.Nodes, id, &api.GetStatus, &api.ListRequest{OnNode: operation.OnNode{Node: id}})
	if err != nil {
		return
	}

	u.health.inherit(s)
	if !s.Continuous {
		u.health.fallBehind()
		u.health.record(ctx, uploadingLog, errs.New(errs.FailedPrecond, "the leader %s does not upload the log; set the same backup.url on every node", id))
		return
	}
	u.uploaded.Store(s.UploadedIndex)
	u.health.setLag(time.Duration(s.Lag))
	u.health.record(ctx, uploadingLog, nil)
}

// term is the work of one leadership.
type term struct {
	*Uploader
	started  time.Time // for durations
	began    time.Time // by the node's clock, which dates the backups
	repo     *backuprepo.Repo
	receipts *receiptStore // the store of repo
	catalog  catalog
	checker  *checker
	log      *logUploader // nil without a log
	events   eventLogUploader
	gaps     gapLedger
	packages packageUploader
	full     fullUploader
}

// lead uploads until ctx ends. A held cluster stores nothing.
func (u *Uploader) lead(ctx context.Context) {
	waiting := leader.Loop{Clock: u.Clock, Interval: uploadInterval}
	waiting.Run(ctx, func(leader.Wakeup) leader.Next {
		if u.ClusterID() == "" || u.mode(ctx) == state.SiteHeld {
			return leader.Wait()
		}
		return leader.Stop()
	})

	t := &term{Uploader: u, started: time.Now(), began: u.Clock.Now(), repo: u.repo(), receipts: newReceiptStore(u.Store)}
	t.repo.Store = t.receipts
	t.checker = newChecker(t)
	t.packages = packageUploader{term: t}
	t.full = fullUploader{term: t}
	t.events.term = t
	expiry := newPruner(t)
	u.health.beginTerm()

	var wg sync.WaitGroup
	wg.Go(func() { t.checker.run(ctx) })
	repeat := func(activity string, interval time.Duration, step func(context.Context) error) {
		loop := leader.Loop{Clock: u.Clock, Interval: interval}
		wg.Go(func() {
			loop.Run(ctx, func(leader.Wakeup) leader.Next {
				u.health.record(ctx, activity, step(ctx))
				return leader.Wait()
			})
		})
	}
	if u.Log != nil {
		t.log = &logUploader{term: t}
		defer t.log.close()
		repeat(uploadingLog, uploadInterval, t.log.keepUp)
	}
	repeat(takingFull, uploadInterval, t.full.step)
	repeat(uploadingPackages, uploadInterval, t.packages.step)
	repeat(pruning, uploadInterval, expiry.step)

	u.term.Store(t)
	u.newTerm.Notify()
	wg.Wait()
	u.term.Store(nil)
	u.health.endTerm()
}

func (u *Uploader) repo() *backuprepo.Repo {
	return &backuprepo.Repo{Store: u.Store, Cluster: u.ClusterID(), Keys: u.Keys}
}

// mode returns the cluster's mode. A state that cannot be read counts as held, so that nothing is done.
func (u *Uploader) mode(ctx context.Context) state.SiteMode {
	site, err := replica.Read(ctx, u.Replica, replica.Stale, siteOf)
	if err != nil {
		return state.SiteHeld
	}
	return site.Mode
}

// leading returns the current term, for an operation that only the leader serves.
func (u *Uploader) leading(ctx context.Context) (*term, error) {
	if u.mode(ctx) == state.SiteHeld {
		return nil, errs.New(errs.FailedPrecond, "this cluster is held and uploads nothing; run `nekoq cluster resume` first")
	}

	// A term begins a little after the election, or after the end of a hold.
	ctx, cancel := context.WithTimeout(ctx, termTimeout)
	defer cancel()
	for {
		begun := u.newTerm.Next()
		if t := u.term.Load(); t != nil {
			return t, nil
		}
		if !u.Replica.IsLeader() {
			return nil, errs.New(errs.NoLeader, "node %s does not upload backups now; only the leader does", u.Replica.NodeID())
		}
		if !wake.Wait(ctx, begun) {
			return nil, errs.New(errs.NoLeader, "node %s leads, but has not begun to upload backups yet; try again", u.Replica.NodeID())
		}
	}
}

// Describe fills in what this node knows about the uploads.
func (u *Uploader) Describe(s *api.Status) {
	s.ClusterID = u.ClusterID()
	s.Continuous = u.Log != nil
	s.UploadedIndex = u.uploaded.Load()
	if keys := u.Keys.Keys(); len(keys) > 0 {
		s.Key = keys[len(keys)-1].ID()
	}

	t := u.term.Load()
	u.health.describe(s, t != nil)
	if t == nil {
		return
	}

	t.events.describe(s)
	known := t.catalog.survey()
	isStale := !known.finishedAt.IsZero() && time.Since(known.finishedAt) > maxSurveyAge
	known.describe(s, u.health.hasWorked(listing) && !isStale)
	s.EventLogGaps = t.events.describeGaps(known.restorable().Bases, s.Periods)
	if isStale && u.health.hasWorked(listing) {
		message := textOf(listing) + " has not finished for more than " + maxSurveyAge.String()
		s.Failures = append(s.Failures, api.Failure{Step: listing, Message: message, Since: known.finishedAt.UTC()})
		s.Error = s.Failures[0].Message
	}
}
