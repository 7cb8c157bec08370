package registry

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"math"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// entry is an instance, or the results of its checks. There may be millions: strings that
// many share are numbers.
//
// Of two entries for one instance the greater counts, by version, claim, home, end and turn in
// this order. That rule is commutative, associative and idempotent, so it does not matter in
// what order, how often and over whom entries travel.
type entry struct {
	rec   string // its id and what no other instance has, see spec.go
	clock uint64 // with maker, its version: made by a registration, never by a heartbeat
	part  uint32 // what it has in common with others
	slot  uint32 // its client's session; of an ended one, the time of the end in tenths
	claim uint32 // raised by one when another node takes it over; ended for good: deregistered
	turn  uint32 // raised by home with each change of the status, which is the lowest 2 bits
	seq   uint32 // its last place in the ring
	maker uint16 // run that made the version
	home  uint16 // node whose word counts on whether its client lives
	kind  kind
	dead  bool
	saved bool // it goes to the disk, see saved.go
}

// kind parts instances from what stands beside them.
type kind uint8

const (
	instance kind = iota
	results       // of checks, with versions of their own
)

// gone is the claim of a deregistered instance: nothing that was said of that version counts
// against it.
const gone = math.MaxUint32

// Status is the health of an instance.
type Status uint8

// The statuses, from the best to the worst.
const (
	Passing Status = iota
	Warning
	Critical
)

func (e *entry) status() Status { return Status(e.turn & 3) }

func (e *entry) setStatus(s Status) { e.turn = (e.turn>>2+1)<<2 | uint32(s) }

// id is the instance's. Ids have at most 255 bytes.
func (e *entry) id() string { return idOf(e.rec) }

func idOf(rec string) string { return rec[1 : 1+int(rec[0])] }

// compare orders entries of one instance.
func (r *Registry) compare(a, b *entry) int {
	if c := cmp.Compare(a.clock, b.clock); c != 0 {
		return c
	}
	if a.maker != b.maker {
		return cmp.Compare(r.runs.list[a.maker], r.runs.list[b.maker])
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
	return cmp.Compare(a.turn, b.turn)
}

// keyHash names an instance over nodes.
func (s *set) keyHash(id string, k kind) uint64 {
	return mix(s.hash+uint64(k), xxhash.Sum64String(id))
}

// hashOf is what an entry adds to the digest: nothing when it is dead, since nodes forget the
// dead at different times.
func (r *Registry) hashOf(key uint64, e *entry) uint64 {
	if e.dead {
		return 0
	}
	h := mix(key, e.clock)
	h = mix(h, r.runs.list[e.maker])
	h = mix(h, xxhash.Sum64String(r.nodes.list[e.home]))
	return mix(h, uint64(e.claim)<<32|uint64(e.turn))
}

// Mix makes one hash of two, the same on every node.
func Mix(a, b uint64) uint64 { return mix(a, b) }

func mix(a, b uint64) uint64 {
	h := (a ^ b) * 0x9e3779b97f4a7c15
	h ^= h >> 29
	h *= 0xbf58476d1ce4e5b9
	return h ^ h>>32 ^ b
}

// Version names a registration.
type Version struct{ Clock, Run uint64 }

// String is the token of a registration.
func (v Version) String() string {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:], v.Clock)
	binary.BigEndian.PutUint64(b[8:], v.Run)
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// ParseVersion reads a token.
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

func (v Version) hash() uint64 { return mix(v.Clock, v.Run) }

func (r *Registry) version(e *entry) Version { return Version{e.clock, r.runs.list[e.maker]} }
