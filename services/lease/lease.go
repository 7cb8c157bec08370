// Package lease provides TTLs that survive leader changes. All services share them, for keys, locks,
// registrations, job runs and worker numbers.
//
// Deadlines refer to a replicated lease clock. This package runs the leader's loops, which advance that
// clock and expire the leases that are due. They measure only monotonic time, so a step of the wall clock
// moves no deadline. Package leasetable has the replicated state and the proof that no lease expires
// early; appliers import it instead of this package.
//
// A Service is safe for concurrent use.
package lease

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"nekoq/internal/leader"
	"nekoq/services/clock"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/replica"
	"nekoq/services/state"
)

// Register declares the tables and appliers of leases. Services that attach keys to leases take the
// result as an argument of their own Register.
func Register(reg *state.Registry) *leasetable.Owners { return leasetable.Register(reg) }

// Config is the [lease] section.
type Config struct {
	Tick            time.Duration `koanf:"tick" doc:"How often the leader advances the lease clock while leases exist. A lease never expires early. It expires late by at most 800ms plus one tick plus any time without a leader; after a keep-alive, add a quarter of its TTL, up to 1s."`
	ExpireBatch     int           `koanf:"expire_batch" doc:"Maximum number of leases that one expiry command processes. Other writes wait for about 10us per lease."`
	ExpireParallel  int           `koanf:"expire_parallel" doc:"Maximum number of concurrent expiry commands when many leases expire together."`
	ProposalTimeout time.Duration `koanf:"proposal_timeout" doc:"How long the leader waits for a lease clock or expiry command before it retries."`
}

// DefaultConfig returns the defaults. A batch of 256 leases delays other writes by about 3 ms;
// larger batches expire leases no faster, and delay writes more.
func DefaultConfig() Config {
	return Config{Tick: 200 * time.Millisecond, ExpireBatch: 256, ExpireParallel: 2, ProposalTimeout: 5 * time.Second}
}

// Validate returns an error for each invalid field, named relative to the section.
func (c Config) Validate() []error {
	var bad errs.Limits
	bad.Time("tick", c.Tick, 10*time.Millisecond, leasetable.MaxStep*time.Millisecond)
	bad.Number("expire_batch", int64(c.ExpireBatch), 1, leasetable.MaxExpire, "leases")
	bad.Number("expire_parallel", int64(c.ExpireParallel), 1, 64, "")
	bad.Time("proposal_timeout", c.ProposalTimeout, 100*time.Millisecond, time.Minute)
	return bad
}

// Deps holds the dependencies of a Service.
type Deps struct {
	Replica replica.Replica
	Clock   clock.Clock           // nil selects the system clock
	Logger  *slog.Logger          // nil discards
	Metrics prometheus.Registerer // optional
}

// Service grants, renews, revokes and expires leases.
type Service struct {
	replica    replica.Replica
	clock      clock.Clock
	log        *slog.Logger
	cfg        Config
	metrics    metrics
	lastID     atomic.Uint64 // counter for newID
	clockUsers []clockUser   // filled before the replica starts
}

// clockUser is another service that measures time with the lease clock. See TickWhile.
type clockUser struct {
	needed func(v *state.View) bool
	tables []state.TableID
}

// New creates the service and registers its leader loop, so it must be called before the replica starts.
func New(d Deps, cfg Config) (*Service, error) {
	if bad := cfg.Validate(); len(bad) > 0 {
		return nil, errors.Join(bad...)
	}
	s := &Service{replica: d.Replica, clock: d.Clock, log: d.Logger, cfg: cfg, metrics: newMetrics(d.Metrics)}
	s.clock = cmp.Or(s.clock, clock.System())
	s.log = cmp.Or(s.log, slog.New(slog.DiscardHandler))
	s.lastID.Store(rand.Uint64())
	s.replica.OnLeader("lease clock", s.runClock)
	return s, nil
}

// TickWhile keeps the lease clock running while needed returns true, even if no leases exist. While the
// clock is idle, needed is called again after one of the tables is written. TickWhile must be called
// before the replica starts.
func (s *Service) TickWhile(needed func(v *state.View) bool, tables ...state.TableID) {
	s.clockUsers = append(s.clockUsers, clockUser{needed, tables})
}

// newID returns the next lease ID. IDs count up from a random start, so that nodes are very unlikely to
// collide. Leases granted in sequence are then adjacent in the tables, and expiring them together touches
// few pages. The upper half of the ID space is reserved for IDs that appliers choose.
func (s *Service) newID() uint64 { return s.lastID.Add(1)%(1<<62-1) + 1 }

// Info describes a lease.
type Info struct {
	ID        uint64
	TTL       time.Duration // as granted
	Remaining time.Duration
	Revision  uint64 // store revision of the grant: a fencing token
	Meta      []byte
	Keys      []Key // set only if requested
}

// Key is a key that is attached to a lease.
type Key struct {
	Owner leasetable.Owner
	Key   []byte
}

// Grant creates a lease. If id is 0, the server chooses the ID.
func (s *Service) Grant(ctx context.Context, id uint64, ttl time.Duration, meta []byte) (Info, error) {
	ms, err := ttlMillis(ttl)
	if err != nil {
		return Info{}, err
	}
	if id == 0 {
		id = s.newID()
	}
	g := leasetable.Grant{ID: id, TTL: ms, Meta: meta}
	res, err := replica.Submit(ctx, s.replica, leasetable.KindGrant, g.Encode())
	if err != nil {
		return Info{}, err
	}

	l, err := leasetable.DecodeGranted(res.Data)
	granted := time.Duration(l.TTL) * time.Millisecond
	return Info{ID: l.ID, TTL: granted, Remaining: granted, Revision: l.Granted}, err
}

// Revoke ends a lease and deletes its attached keys, which may take several commands.
func (s *Service) Revoke(ctx context.Context, id uint64) (revision uint64, err error) {
	res, err := s.beginRevoke(ctx, id)
	for err == nil && leasetable.KeysLeft(res.Data) {
		revision = res.Revision
		res, err = replica.Submit(replica.Continued(ctx), s.replica, leasetable.KindRevoke, leasetable.EncodeID(id))
		if errs.Has(err, errs.LeaseNotFound) { // the leader's loop has deleted the rest
			return max(revision, res.Revision), nil
		}
	}
	return res.Revision, err
}

type revokeCheckKey struct{}

// WithRevokeCheck returns a context in which Revoke requires check to accept the very keys that it deletes.
func WithRevokeCheck(ctx context.Context, check func(state.Reader) error) context.Context {
	return context.WithValue(ctx, revokeCheckKey{}, check)
}

// beginRevoke submits the first command of a revocation, after which no key can be attached.
func (s *Service) beginRevoke(ctx context.Context, id uint64) (replica.Result, error) {
	const maxAttempts = 10 // while the lease's keys keep changing
	check, ok := ctx.Value(revokeCheckKey{}).(func(state.Reader) error)
	if !ok {
		return replica.Submit(ctx, s.replica, leasetable.KindRevoke, leasetable.EncodeID(id))
	}

	for attempt := 1; ; attempt++ {
		v, _, err := s.replica.View(ctx, replica.Linearizable)
		if err != nil {
			return replica.Result{}, err
		}
		err = check(v)
		kind, payload := leasetable.RevokeIfUnchanged(v, id)
		v.Release()
		if err != nil {
			return replica.Result{}, err
		}

		res, err := replica.Submit(ctx, s.replica, kind, payload)
		if attempt == maxAttempts || !errs.Has(err, errs.RevisionMismatch) {
			return res, err
		}
		ctx = replica.Continued(ctx) // the request ID would only return the rejection again
	}
}

// ttlMillis validates a TTL and converts it to milliseconds. It rounds up, so that a lease never expires early.
func ttlMillis(ttl time.Duration) (uint64, error) {
	if ttl < 0 {
		return 0, errs.Invalid("ttl", ttl, "1s to 9000000000s")
	}
	ms := record.Millis(ttl)
	return ms, leasetable.CheckTTL(ms)
}

// runClock is the leader loop that advances the lease clock in numbered steps. Each step adds the time
// that has elapsed since this node saw the previous step. If another node's step was applied in between,
// the measurement is discarded and restarts from now. Expiry runs in a separate goroutine, so that the
// clock loses no time however long expiry takes.
func (s *Service) runClock(ctx context.Context, term uint64) {
	stepped := leader.NewSignal()
	var wg sync.WaitGroup
	wg.Go(func() { s.runExpiry(ctx, stepped) })
	defer wg.Wait()

	var (
		idle        bool   // nothing needed the clock at the last check
		lastWritten uint64 // the result of Written at that check
	)
	tables := []state.TableID{leasetable.TableLeases, leasetable.TableClock}
	for _, user := range s.clockUsers {
		tables = append(tables, user.tables...)
	}

	step, _, _ := s.readClock(ctx)
	since := s.clock.Now() // before the ticker starts, so that the first tick is counted in full
	leader.Every(ctx, s.clock, s.cfg.Tick, func() {
		now := s.clock.Now()
		written, _ := s.replica.Written(tables...)
		if idle && written == lastWritten {
			since = now // still idle, since the tables are unchanged
			return
		}

		appliedStep, needed, err := s.readClock(ctx)
		if err != nil {
			return
		}
		idle, lastWritten = !needed, written
		if idle || appliedStep != step {
			step, since = appliedStep, now
			return
		}

		stepEnd, err := s.advance(ctx, step, since, now)
		if err != nil {
			s.logFailure(ctx, "advancing the lease clock", err)
			step, _, _ = s.readClock(ctx)
			since = s.clock.Now()
			return
		}
		step, since = step+1, stepEnd
		stepped.Notify()
	})
}

// readClock returns the last step that this node has applied, and whether any lease or clockUser needs the clock.
func (s *Service) readClock(ctx context.Context) (step uint64, needed bool, err error) {
	v, _, err := s.replica.View(ctx, replica.Stale)
	if err != nil {
		return 0, false, err
	}
	defer v.Release()
	step, _ = leasetable.Clock(v)
	needed = leasetable.Any(v)
	for _, user := range s.clockUsers {
		needed = needed || user.needed(v)
	}
	return step, needed, nil
}

// advance proposes the step after prevStep, which covers the time from since to now up to
// leasetable.MaxStep. It returns the time at which the next step begins. The remainder below a
// millisecond is carried over; otherwise leases would expire late by half a millisecond per step on
// average.
func (s *Service) advance(ctx context.Context, prevStep uint64, since, now time.Time) (time.Time, error) {
	ctx, stop := context.WithTimeout(ctx, s.cfg.ProposalTimeout)
	defer stop()
	ms := now.Sub(since).Milliseconds()
	to := since.Add(time.Duration(ms) * time.Millisecond)
	if ms > leasetable.MaxStep {
		s.metrics.lost.Add(float64(ms-leasetable.MaxStep) / 1000)
		ms, to = leasetable.MaxStep, now
	} else if ms < 0 {
		ms, to = 0, now
	}
	_, err := replica.Submit(replica.AsNode(ctx, "lease"), s.replica, leasetable.KindStep, leasetable.EncodeStep(prevStep, uint64(ms)))
	if err == nil {
		s.metrics.steps.Inc()
	}
	return to, err
}

// parallelExpiryThreshold is the number of leases that one command must expire before commands are
// proposed concurrently.
const parallelExpiryThreshold = 64

// runExpiry expires the leases that are due after each step of the lease clock.
func (s *Service) runExpiry(ctx context.Context, stepped leader.Signal) {
	loop := leader.Loop{Signal: stepped, First: leader.Wait()}
	loop.Run(ctx, func(leader.Wakeup) leader.Next {
		for more := s.anyDue(ctx); more && ctx.Err() == nil; {
			// If a few leases fill a command, their keys are large, and commands are proposed one at a time.
			expired := s.expireOnce(ctx)
			if more = expired.More; more && expired.Leases >= uint64(min(s.cfg.ExpireBatch, parallelExpiryThreshold)) {
				s.expireInParallel(ctx)
				break
			}
		}
		return leader.Wait()
	})
}

// expireInParallel keeps several expiry commands in flight, so that one is written to the log while
// another is applied. Each command is small, so other writes can interleave.
func (s *Service) expireInParallel(ctx context.Context) {
	var wg sync.WaitGroup
	for range s.cfg.ExpireParallel {
		wg.Go(func() {
			for s.expireOnce(ctx).More && ctx.Err() == nil {
			}
		})
	}
	wg.Wait()
}

func (s *Service) anyDue(ctx context.Context) bool {
	due, err := replica.Read(ctx, s.replica, replica.Stale, leasetable.Due)
	return err == nil && due
}

func (s *Service) expireOnce(ctx context.Context) leasetable.Expired {
	ctx, stop := context.WithTimeout(ctx, s.cfg.ProposalTimeout)
	defer stop()
	res, err := replica.Submit(replica.AsNode(ctx, "lease"), s.replica, leasetable.KindExpire, leasetable.EncodeExpire(s.cfg.ExpireBatch))
	if err != nil {
		s.logFailure(ctx, "expiring leases", err)
		return leasetable.Expired{}
	}
	e, err := leasetable.DecodeExpired(res.Data)
	if err != nil {
		s.logFailure(ctx, "expiring leases", err)
		return leasetable.Expired{}
	}
	s.metrics.expired.Add(float64(e.Leases))
	return e
}

func (s *Service) logFailure(ctx context.Context, action string, err error) {
	if ctx.Err() == nil && !errs.Has(err, errs.Conflict) {
		s.log.Warn("lease: "+action+" failed; retrying", "error", err)
	}
}

type metrics struct {
	steps, expired, lost prometheus.Counter
	covered, renewed     prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) metrics {
	keepAlives := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "nekoq_lease_keepalives_total", Help: "Lease keep-alives on this node, either served from local state or written to the Raft log.",
	}, []string{"by"})
	m := metrics{
		steps: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "nekoq_lease_clock_steps_total",
			Help: "Lease clock steps that this node made as leader.",
		}),
		expired: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "nekoq_lease_expired_total",
			Help: "Leases that this node expired as leader.",
		}),
		lost: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "nekoq_lease_clock_lost_seconds_total",
			Help: "Time that the lease clock skipped because a step took too long; leases expire that much later.",
		}),
		covered: keepAlives.WithLabelValues("view"),
		renewed: keepAlives.WithLabelValues("log"),
	}
	if reg != nil {
		reg.MustRegister(m.steps, m.expired, m.lost, keepAlives)
	}
	return m
}
