package numgen

import (
	"fmt"
	"strings"
	"time"

	"nekoq/numgen/idgen"
	"nekoq/services/errs"
)

// Config is the [numgen] section.
type Config struct {
	DefaultKind      string        `koanf:"default_kind" live:"true" doc:"Kind of a generator that is created without one or on first use: id128, snowflake, uuidv7, ulid, segment or sequence."`
	AutoCreate       bool          `koanf:"auto_create" live:"true" doc:"Create a generator on first use of its name. If false, an unknown name returns not_found."`
	MaxGenerators    int           `koanf:"max_generators" live:"true" doc:"Maximum number of generators. A user who has created less than a sixteenth of it may exceed it."`
	MaxBatch         int           `koanf:"max_batch" live:"true" doc:"Maximum number of IDs in one request."`
	WorkerReserve    time.Duration `koanf:"worker_reserve" doc:"How far ahead of the clock a worker's durable high-water time is kept. ID generation continues for about this long without a leader; after a crash, ID times may run ahead by up to this much."`
	WorkerTTL        time.Duration `koanf:"worker_ttl" doc:"Time without an extension after which a worker number can be reassigned to another holder."`
	WorkerIdle       time.Duration `koanf:"worker_idle" doc:"Idle time after which a worker's high-water time is no longer extended; the next ID then costs one write."`
	MaxClockDrift    time.Duration `koanf:"max_clock_drift" doc:"Maximum backward clock step for which IDs continue from the high-water time. After a larger step, they continue under another worker number at the clock's time."`
	MaxAhead         time.Duration `koanf:"max_ahead" doc:"How far high demand may push ID times ahead of the clock before requests wait."`
	SnowflakeWorkers int           `koanf:"snowflake_workers" doc:"Maximum count of worker numbers that a node acquires for snowflake IDs when demand exceeds what one number yields per millisecond."`
	SegmentRefill    time.Duration `koanf:"segment_refill" doc:"Target lifetime of a leased segment; the step is doubled or halved to approach it."`
	SegmentMinStep   int64         `koanf:"segment_min_step" live:"true" doc:"Default minimum count of numbers that a segment generator leases at a time."`
	SegmentMaxStep   int64         `koanf:"segment_max_step" live:"true" doc:"Default maximum count of numbers that a segment generator leases at a time."`
	LeaseTimeout     time.Duration `koanf:"lease_timeout" doc:"Timeout for one write of a worker or segment lease."`
	ClientLeases     bool          `koanf:"client_leases" live:"true" doc:"Allow clients to lease worker numbers and segments, so that they can generate IDs locally."`
}

// DefaultConfig returns the default settings.
func DefaultConfig() Config {
	return Config{
		DefaultKind:      "id128",
		AutoCreate:       true,
		MaxGenerators:    100_000,
		MaxBatch:         10_000,
		WorkerReserve:    5 * time.Second,
		WorkerTTL:        time.Minute,
		WorkerIdle:       time.Minute,
		MaxClockDrift:    10 * time.Second,
		MaxAhead:         time.Second,
		SnowflakeWorkers: 4,
		SegmentRefill:    10 * time.Second,
		SegmentMinStep:   1_000,
		SegmentMaxStep:   10_000_000,
		LeaseTimeout:     5 * time.Second,
		ClientLeases:     true,
	}
}

// maxStep limits the size of a leased block, so that a mistyped step cannot exhaust the number space.
const maxStep = 1 << 40

// Validate returns an error for each invalid setting. Field paths are relative to the section.
func (c Config) Validate() []error {
	var problems errs.Limits
	kinds := idgen.Kinds()
	k, ok := idgen.ParseKind(c.DefaultKind)
	problems.Want(ok && k != idgen.Format, "default_kind", c.DefaultKind,
		"one of "+strings.Join(kinds[:len(kinds)-1], ", ")+" (a format needs a template)")
	problems.Want(c.MaxGenerators >= 1, "max_generators", c.MaxGenerators, "1 or more")
	problems.Number("max_batch", int64(c.MaxBatch), 1, 1_000_000, "")

	problems.Time("worker_reserve", c.WorkerReserve, 100*time.Millisecond, time.Hour)
	problems.Time("worker_ttl", c.WorkerTTL, time.Second, 30*24*time.Hour)
	problems.Time("worker_idle", c.WorkerIdle, 0, 30*24*time.Hour)
	problems.Time("max_clock_drift", c.MaxClockDrift, 0, 24*time.Hour)
	problems.Time("max_ahead", c.MaxAhead, 2*time.Millisecond, time.Hour)
	problems.Time("segment_refill", c.SegmentRefill, 100*time.Millisecond, 24*time.Hour)
	problems.Time("lease_timeout", c.LeaseTimeout, 10*time.Millisecond, 10*time.Minute)

	// After a crash, timestamps can start this far ahead of a correct clock.
	sum := c.WorkerReserve + c.MaxAhead
	problems.Want(c.MaxClockDrift >= sum, "max_clock_drift", c.MaxClockDrift, "at least worker_reserve + max_ahead = "+sum.String())
	problems.Want(c.WorkerTTL >= 2*c.WorkerReserve, "worker_ttl", c.WorkerTTL, "at least twice worker_reserve = "+(2*c.WorkerReserve).String())

	problems.Number("snowflake_workers", int64(c.SnowflakeWorkers), 1, 64, "")
	problems.Number("segment_max_step", c.SegmentMaxStep, 1, maxStep, "")
	problems.Want(c.SegmentMinStep >= 1 && (c.SegmentMinStep <= c.SegmentMaxStep || c.SegmentMaxStep < 1),
		"segment_min_step", c.SegmentMinStep,
		fmt.Sprintf("1 to segment_max_step = %d", c.SegmentMaxStep))
	return problems
}
