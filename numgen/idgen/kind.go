// Package idgen generates IDs from the clock, worker numbers and leased blocks. It holds the rules that
// keep IDs unique and increasing, and runs both in the server and in the Go client.
//
// A time-based ID contains a timestamp, a worker number and a slot, which counts the IDs within one
// millisecond. A [Layout] defines the bits. A [Worker] leases worker numbers together with a durable
// high-water time, the latest timestamp that it may use, and a [Stream] assigns timestamps and slots up
// to that time. A [SegmentSource] issues numbers from leased blocks. A [Template] formats a number with
// dates and check digits. Leases come from a [WorkerLeaser] or a [BlockLeaser]; the node or client that
// owns a lease is its holder.
//
// Batches of IDs are packed: each ID is 8 or 16 big-endian bytes or, if it is formatted, a length-prefixed text.
//
// Worker, Stream and SegmentSource are safe for concurrent use; Layout and Template are immutable. The
// package depends on no server code, because the Go SDK imports it.
package idgen

import (
	"slices"
	"time"
)

// Kind determines the format of IDs and how they are generated. Its values are part of the client
// protocol, so new kinds may only be appended.
type Kind uint8

const (
	ID128     Kind = 1 // 48 bits ms, 16 worker, 32 element, 32 sequence
	Snowflake Kind = 2 // 41 + 10 + 12 bits by default
	UUIDv7    Kind = 3 // RFC 9562
	ULID      Kind = 4 // monotonic
	Segment   Kind = 5 // increasing 64-bit numbers from leased blocks
	Sequence  Kind = 6 // 64-bit numbers without gaps
	Format    Kind = 7 // a template over any of the others
)

var kindNames = []string{
	ID128:     "id128",
	Snowflake: "snowflake",
	UUIDv7:    "uuidv7",
	ULID:      "ulid",
	Segment:   "segment",
	Sequence:  "sequence",
	Format:    "format",
}

// Kinds returns the names of all kinds, ordered by value.
func Kinds() []string { return slices.Clone(kindNames[1:]) }

// ParseKind returns the kind with the given name, and reports whether there is one.
func ParseKind(name string) (Kind, bool) {
	i := slices.Index(kindNames, name)
	return Kind(max(i, 0)), i > 0
}

// Behind returns the underlying kind that supplies a generator's numbers. That is the kind named by of
// for a format generator, and kind itself for all others.
func Behind(kind, of string) Kind {
	if kind == Format.String() {
		kind = of
	}
	k, _ := ParseKind(kind)
	return k
}

func (k Kind) String() string {
	if k == 0 || int(k) >= len(kindNames) {
		return "unknown"
	}
	return kindNames[k]
}

// Timed reports whether the kind is time-based, so that its IDs contain a timestamp and a worker number.
func (k Kind) Timed() bool { return k >= ID128 && k <= ULID }

// Wide reports whether IDs of the kind have 128 bits.
func (k Kind) Wide() bool { return k == ID128 || k == UUIDv7 || k == ULID }

// Size returns the size of one packed ID in bytes. It is 0 for Format, whose IDs are length-prefixed texts.
func (k Kind) Size() int {
	switch {
	case k.Wide():
		return 16
	case k == Format:
		return 0
	}
	return 8
}

// EpochMS is NekoQ's epoch, 2018-03-21T13:30:00Z, in Unix milliseconds. It is the epoch of id128 and the
// default epoch of snowflake.
const EpochMS = 1521639000000

// Epoch is EpochMS as a time.
var Epoch = time.UnixMilli(EpochMS).UTC()

// WideWorkerBits is the width of the worker number in the 128-bit kinds.
const WideWorkerBits = 16

// firstWideWorker is the lowest worker number for layouts with 16 worker bits. Lower numbers are reserved
// for narrower layouts.
const firstWideWorker = 1024

// WorkerRange returns the range [from, to) of worker numbers for layouts with width worker bits.
func WorkerRange(width uint) (from, to int) {
	if width >= WideWorkerBits {
		return firstWideWorker, 1 << WideWorkerBits
	}
	return 0, 1 << width
}
