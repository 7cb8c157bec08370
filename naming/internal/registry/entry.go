package registry

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"math"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// entry is an instance, or the results of its checks. A dead entry is a tombstone. There may be millions
// of entries, so shared strings are replaced by numbers.
//
// Of two entries for the same instance the greater one wins, compared by version, claim, home, dead and
// statusWord in that order. This merge is commutative, associative and idempotent, so entries may be
// delivered in any order, repeatedly and through any node.
type entry struct {
	rec        string // the ID and the unshared fields; see spec.go
	clock      uint64 // with run, the version; set by a registration, never by a heartbeat
	head       uint32 // number of the shared fields in Registry.heads
	slot       uint32 // the client's session; in a tombstone, the time of death in tenths of a second
	claim      uint32 // number of takeovers by a new home node, or claimDeregistered
	statusWord uint32 // the status in the low 2 bits, below a counter of the home node's status changes
	seq        uint32 // position of the entry's latest change in the change log
	run        uint16 // number of the run that created the version
	home       uint16 // number of the node that decides whether the client is alive
	kind       kind
	dead       bool
	saved      bool // the entry is written to disk; see saved.go
}

// kind distinguishes an instance from its check results.
type kind uint8

const (
	kindInstance kind = iota
	kindResults       // check results, versioned separately from their instance
)

// claimDeregistered is the claim of a deregistered instance. It is the highest claim, so the tombstone
// wins against every live entry of the same version.
const claimDeregistered = math.MaxUint32

// Status is the health of an instance.
type Status uint8

// The statuses, from the best to the worst.
const (
	Passing Status = iota
	Warning
	Critical
)

func (e *entry) status() Status { return Status(e.statusWord & 3) }

func (e *entry) setStatus(s Status) { e.statusWord = (e.statusWord>>2+1)<<2 | uint32(s) }

// id returns the instance ID, which has at most 255 bytes.
func (e *entry) id() string { return idOf(e.rec) }

func idOf(rec string) string { return rec[1 : 1+int(rec[0])] }

// compare orders two entries for the same instance. The greater one wins a merge.
func (r *Registry) compare(a, b *entry) int {
	if c := cmp.Compare(a.clock, b.clock); c != 0 {
		return c
	}
	if a.run != b.run {
		return cmp.Compare(r.runs.list[a.run], r.runs.list[b.run])
	}

	if c := cmp.Compare(a.claim, b.claim); c != 0 {
		return c
	}
	if a.home != b.home {
		return strings.Compare(r.nodes.list[a.home], r.nodes.list[b.home])
	}

	if a.dead != b.dead {
		if a.dead {
			return 1
		}
		return -1
	}
	return cmp.Compare(a.statusWord, b.statusWord)
}

// keyHash identifies an entry by a hash that is the same on all nodes.
func (s *set) keyHash(id string, k kind) uint64 {
	return Mix(s.hash+uint64(k), xxhash.Sum64String(id))
}

// digestHash returns an entry's contribution to the digest. It is 0 for a tombstone, because nodes drop
// tombstones at different times.
func (r *Registry) digestHash(key uint64, e *entry) uint64 {
	if e.dead {
		return 0
	}
	h := Mix(key, e.clock)
	h = Mix(h, r.runs.list[e.run])
	h = Mix(h, xxhash.Sum64String(r.nodes.list[e.home]))
	return Mix(h, uint64(e.claim)<<32|uint64(e.statusWord))
}

// Mix combines two hashes. The result is the same on every node.
func Mix(a, b uint64) uint64 {
	h := (a ^ b) * 0x9e3779b97f4a7c15
	h ^= h >> 29
	h *= 0xbf58476d1ce4e5b9
	return h ^ h>>32 ^ b
}

// Version identifies a registration by its hybrid logical clock and the Options.Run of the node that accepted it.
type Version struct{ Clock, Run uint64 }

// String encodes v as the registration token that clients receive.
func (v Version) String() string {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], v.Clock)
	binary.BigEndian.PutUint64(b[8:], v.Run)
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// ParseVersion decodes a registration token.
func ParseVersion(token string) (Version, bool) {
	var b [18]byte
	if len(token) != 22 {
		return Version{}, false
	}
	n, err := base64.RawURLEncoding.Decode(b[:], []byte(token))
	if err != nil || n != 16 {
		return Version{}, false
	}
	return Version{binary.BigEndian.Uint64(b[:]), binary.BigEndian.Uint64(b[8:])}, true
}

func (v Version) hash() uint64 { return Mix(v.Clock, v.Run) }

func (r *Registry) version(e *entry) Version { return Version{e.clock, r.runs.list[e.run]} }
