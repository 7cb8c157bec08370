// Package api declares the operations of the ID service and their request and response types. The server
// and the Go SDK share it.
//
// [Issue] returns IDs from a named [Generator]. A client can also generate IDs locally, after leasing a
// worker number ([AcquireWorker]) or a block of numbers ([LeaseSegment]).
//
// Package client has methods for the common operations, and client.Call invokes any unary operation. The
// doc tag of a field describes it.
package api

import (
	"time"
	"unicode"
	"unicode/utf8"

	"nekoq/numgen/idgen"
	"nekoq/services/errs"
	"nekoq/services/operation"
)

// MaxName is the maximum length of a generator name, in bytes.
const MaxName = 128

const nameRule = "1 to 128 bytes of Unicode letters, digits and - _ . :, starting and ending with a letter or digit"

// CheckName validates a generator name: 1 to 128 bytes of UTF-8 letters, marks and digits of any script,
// with the separators - _ . : allowed between them. field names the request field in the error.
func CheckName(field, name string) error {
	if name == "" || len(name) > MaxName || !utf8.ValidString(name) {
		return errs.Invalid(field, name, nameRule)
	}
	for i, r := range name {
		isSeparator := r == '-' || r == '_' || r == '.' || r == ':'
		isInside := i > 0 && i < len(name)-1
		if isSeparator && isInside {
			continue
		}
		if !unicode.In(r, unicode.Letter, unicode.Digit, unicode.Mark) {
			return errs.Invalid(field, name, nameRule)
		}
	}
	return nil
}

// CheckNewName is CheckName for a new generator. It also rejects names that collide with paths of the
// REST API, where such a generator could not serve IDs.
func CheckNewName(field, name string) error {
	if err := CheckName(field, name); err != nil {
		return err
	}
	if name == "generators" || name == "workers" {
		return errs.New(errs.Forbidden, "%s: %q is reserved as a path of the REST API; choose another name", field, name).
			With(errs.Detail{Field: field, Value: name, Limit: "any name except generators and workers"})
	}
	return nil
}

// Options configures a generator. Each option applies only to some kinds of generator.
type Options struct {
	// For the kind snowflake: the epoch and the bit layout, at most 63 bits in total.
	Epoch        string `json:"epoch,omitempty" maxBytes:"64" doc:"For snowflake: the epoch from which time is counted, in RFC 3339. Default: 2018-03-21T13:30:00Z."`
	TimeBits     int    `json:"time_bits,omitempty" doc:"For snowflake: bits for the time in milliseconds, 32 to 48. Default: 41."`
	WorkerBits   int    `json:"worker_bits,omitempty" doc:"For snowflake: bits for the worker number, 1 to 16. 0 selects the default, which is 10."`
	SequenceBits int    `json:"sequence_bits,omitempty" doc:"For snowflake: bits for the sequence within a millisecond, 1 to 22. Default: 12."`
	// For the kinds segment and sequence.
	Start   int64 `json:"start,omitempty,string" doc:"For segment and sequence: the first number, 1 or more. With reset, use period_start instead. Default: 1."`
	MinStep int64 `json:"min_step,omitempty" doc:"For segment: minimum count of numbers per lease. Default: numgen.segment_min_step."`
	MaxStep int64 `json:"max_step,omitempty" doc:"For segment: maximum count of numbers per lease. Default: numgen.segment_max_step."`
	// For the kind format.
	Template string `json:"template,omitempty" maxBytes:"256" doc:"For format: the ID template, made of literals, {n:8,base=36}, dates such as {yyyyMMdd}, and {check=luhn}."`
	TimeZone string `json:"time_zone,omitempty" maxBytes:"128" doc:"For format: IANA time zone of the dates. Default: UTC."`
	Reset    string `json:"reset,omitempty" maxBytes:"64" doc:"For format over a sequence: how often the numbers restart: day, month or year. By default they never do."`
	Of       string `json:"of,omitempty" maxBytes:"64" doc:"For format: kind of the underlying numbers, whose options may also be set. Default: sequence."`
	// For the kind format with a reset.
	PeriodStart int64 `json:"period_start,omitempty,string" doc:"For format with reset: the first number of every period, 1 or more. To continue at a number in the current period only, set the next number instead. Default: 1."`
	// For the kinds segment and sequence, also in a format.
	AfterRestore string `json:"after_restore,omitempty" maxBytes:"64" doc:"For segment and sequence, also in a format: what the counter does after a restore that may have lost numbers. With jump, it skips far ahead. With wait, requests fail until the counter is set or a new reset period begins. Default: jump for a new generator; an existing one keeps its choice."`
}

// Generator is a named source of IDs.
type Generator struct {
	Name            string  `json:"name" doc:"Generator name."`
	Kind            string  `json:"kind" doc:"Kind of IDs that the generator produces."`
	Element         uint32  `json:"element" doc:"Numeric identifier of the generator: durable, unique and never reused."`
	Description     string  `json:"description,omitempty" doc:"Description of the generator."`
	Options         Options `json:"options" doc:"The generator's options, with defaults filled in."`
	CreatedRevision uint64  `json:"created_revision" doc:"Store revision at which the generator was created."`
	UpdatedRevision uint64  `json:"updated_revision" doc:"Store revision at which the generator was last changed."`
	Created         string  `json:"created" doc:"When the generator was created, in RFC 3339."`
	Next            uint64  `json:"next,omitempty,string" doc:"Only when one generator with a counter is read: its next number. For a segment, the first number that no node or client has leased."`
	Warning         string  `json:"warning,omitempty" doc:"Set if it waits after a restore, if its time bits run out within ten years, or if it has Sonyflake's split of bits. The response that creates it also warns of options that may surprise later."`
}

// CreateRequest creates a generator. Repeating it with the same kind and options changes nothing.
type CreateRequest struct {
	Name        string  `json:"name" required:"false" maxBytes:"128" doc:"Generator name: 1 to 128 bytes of Unicode letters and digits, with - _ . : allowed between them."`
	Kind        string  `json:"kind,omitempty" maxBytes:"64" doc:"Kind of IDs to generate: id128, snowflake, uuidv7, ulid, segment, sequence or format. Default: numgen.default_kind."`
	Description string  `json:"description,omitempty" maxBytes:"256" doc:"Description of the generator, up to 256 bytes."`
	Options     Options `json:"options,omitzero" required:"false" doc:"Options for the chosen kind."`
}

// UpdateRequest changes the settings of a generator that cannot cause duplicate IDs. Fields that are not set stay unchanged.
type UpdateRequest struct {
	Name         string  `json:"name,omitempty" maxBytes:"128"`
	Description  *string `json:"description,omitempty" maxBytes:"256" doc:"Description of the generator, up to 256 bytes."`
	MinStep      *int64  `json:"min_step,omitempty" doc:"For segment: minimum count of numbers per lease."`
	MaxStep      *int64  `json:"max_step,omitempty" doc:"For segment: maximum count of numbers per lease."`
	AfterRestore string  `json:"after_restore,omitempty" maxBytes:"64" doc:"For segment and sequence, also in a format: jump or wait, for later restores. It does not end a wait that has begun."`
}

// SetRequest says where the counter of a sequence or a segment continues.
type SetRequest struct {
	Name       string `json:"name,omitempty" maxBytes:"128" doc:"Generator name."`
	Next       int64  `json:"next,string" doc:"The next number, 1 or more. With reset, it applies to the current period."`
	AllowLower bool   `json:"allow_lower,omitempty" doc:"Let a sequence go back, although it can then issue numbers a second time. A segment never goes back."`
}

// SetResponse is the response to a [SetRequest].
type SetResponse struct {
	Name     string `json:"name" doc:"Generator name."`
	Next     int64  `json:"next,string" doc:"The next number."`
	Previous uint64 `json:"previous,string" doc:"The number that was next before."`
	Warning  string `json:"warning,omitempty" doc:"Names the nodes that did not confirm that they have dropped their blocks of a segment."`
}

// NameRequest names a generator to read.
type NameRequest struct {
	Name  string `json:"name" maxBytes:"128" doc:"Generator name."`
	Stale bool   `json:"stale,omitempty" doc:"Serve the request from this node's local state (stale read)."`
}

// DeleteRequest names the generator for [Delete] and [GetLeaseTerms].
type DeleteRequest struct {
	Name string `json:"name" maxBytes:"128" doc:"Generator name."`
}

// ListRequest lists generators, sorted by name.
type ListRequest struct {
	operation.Page
	Prefix string `json:"prefix,omitempty" maxBytes:"1024" doc:"Return only generators whose names start with this prefix."`
	Stale  bool   `json:"stale,omitempty" doc:"Serve the request from this node's local state (stale read)."`
}

// GeneratorList is a page of generators.
type GeneratorList struct {
	Generators []Generator `json:"generators" doc:"Generators, sorted by name."`
	operation.Next
}

// DecodeRequest splits an ID into its parts. It needs either the generator's name, or the kind and, for
// snowflake, the options of the bit layout.
type DecodeRequest struct {
	Name    string  `json:"name,omitempty" maxBytes:"128" doc:"Name of the generator that produced the ID."`
	Kind    string  `json:"kind,omitempty" maxBytes:"64" doc:"Kind of the ID, if no generator is named."`
	ID      string  `json:"id" maxBytes:"4096" doc:"The ID to decode."`
	Options Options `json:"options,omitzero" required:"false" doc:"Options for the kind, if no generator is named."`
}

// WorkersRequest lists all worker numbers that have ever been used, in ascending order.
type WorkersRequest struct {
	operation.Page
	Stale bool `json:"stale,omitempty" doc:"Serve the request from this node's local state (stale read)."`
}

// WorkerInfo describes a worker number and its lease.
type WorkerInfo struct {
	Number    int    `json:"number" doc:"Worker number."`
	Holder    string `json:"holder" doc:"Current or last holder of the worker number."`
	Held      bool   `json:"held" doc:"Whether the lease is active."`
	Token     uint64 `json:"token" doc:"Fencing token: the store revision at which the number was acquired; 0 after it is released."`
	HighWater string `json:"high_water" doc:"High-water time, in RFC 3339: no ID with this worker number has a later time."`
	Expires   string `json:"expires,omitempty" doc:"When the lease expires unless it is extended, in RFC 3339."`
}

// WorkerList is a page of worker numbers.
type WorkerList struct {
	Workers []WorkerInfo `json:"workers" doc:"All worker numbers that have ever been used."`
	operation.Next
}

// LeaseSegmentRequest leases a block of up to Step numbers from a segment generator. They are greater
// than After and than all numbers that Holder leased before. A retry with the same Nonce gets the same
// block.
type LeaseSegmentRequest struct {
	Name    string `json:"name" maxBytes:"128"`
	Element uint32 `json:"element"`
	Holder  string `json:"holder" maxBytes:"1024"`
	Step    uint64 `json:"step,string"`
	Nonce   uint64 `json:"nonce,string"`
	After   uint64 `json:"after,string"`
}

// ReturnSegmentRequest returns the unused numbers of leased blocks. Nonce must be that of Holder's latest lease.
type ReturnSegmentRequest struct {
	Name    string        `json:"name" maxBytes:"128"`
	Element uint32        `json:"element"`
	Holder  string        `json:"holder" maxBytes:"1024"`
	Nonce   uint64        `json:"nonce,string"`
	Blocks  []idgen.Block `json:"blocks" maxCount:"10000"`
}

// LeaseTerms holds what a client needs to generate IDs locally: the generator and the server's lease
// settings. The fields from Reserve to Workers are the numgen settings worker_reserve, worker_ttl,
// max_clock_drift, max_ahead, worker_idle, segment_refill and snowflake_workers.
type LeaseTerms struct {
	Generator Generator     `json:"generator"`
	Created   bool          `json:"created,omitempty"` // this request created the generator
	Reserve   time.Duration `json:"reserve_ns,string"`
	TTL       time.Duration `json:"ttl_ns,string"`
	MaxDrift  time.Duration `json:"max_drift_ns,string"`
	MaxAhead  time.Duration `json:"max_ahead_ns,string"`
	Idle      time.Duration `json:"idle_ns,string"`
	Refill    time.Duration `json:"refill_ns,string"`
	Workers   int           `json:"workers"`
}
