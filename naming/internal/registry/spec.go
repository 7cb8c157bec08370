package registry

import (
	"encoding/binary"
	"encoding/json"
	"math"
	"net/netip"
	"slices"

	"github.com/cespare/xxhash/v2"

	"nekoq/naming/api"
	"nekoq/services/record"
)

// An instance is kept as two texts. The head has what it shares with others, and is there
// once; the record has its id and what is left:
//
//	head    flags, times, metadata (a name, then its value or that the record has it), data,
//	        weight, version, zone, node, tags, named ports, checks as JSON
//	record  id with its length in one byte, port, addresses, the metadata and data that the head leaves out
//
// Which values are worth sharing each node decides for itself: both forms say the same.

// Times are how long a client may be silent, in tenths of a second. 0 is for ever.
type Times struct{ Unhealthy, Remove uint32 }

// never is the silence after which nothing happens.
const never = math.MaxUint32

// next gives the silence after which something happens to an instance of that status.
func (t Times) next(s Status) uint32 {
	due := uint32(never)
	if t.Unhealthy > 0 && s != Critical {
		due = t.Unhealthy
	}
	if t.Remove > 0 {
		due = min(due, t.Remove)
	}
	return due
}

const (
	flagDisabled = 1 << iota
	flagChecked
)

// Where a value stands.
const (
	inRecord = 0
	inHead   = 1
	nowhere  = 2
)

// encoded is an instance in its two texts.
type encoded struct{ head, rec string }

// encode makes the texts. isShared decides where the value of a piece of metadata stands; the
// name is "" for the service data. A head that equals likelyHead takes no new memory.
func encode(in *api.InstanceSpec, node string, times Times, likelyHead string, isShared func(name, value string) bool) (out encoded) {
	h := make([]byte, 0, 512)
	rec := append(append(make([]byte, 0, 256), byte(len(in.ID))), in.ID...)
	rec = binary.AppendUvarint(rec, uint64(in.Port))
	rec = append(rec, byte(len(in.Addresses)))
	for _, a := range in.Addresses {
		rec = appendAddress(rec, a)
	}

	flags := byte(0)
	if in.Disabled {
		flags |= flagDisabled
	}
	if len(in.Checks) > 0 {
		flags |= flagChecked
	}
	h = record.AppendUints(append(h, flags), uint64(times.Unhealthy), uint64(times.Remove), uint64(len(in.Metadata)))
	for _, name := range record.SortedKeys(make([]string, 0, 16), in.Metadata) {
		value := in.Metadata[name]
		h = record.AppendBytes(h, name)
		if isShared(name, value) {
			h = record.AppendBytes(append(h, inHead), value)
		} else {
			h = append(h, inRecord)
			rec = record.AppendBytes(rec, value)
		}
	}
	switch {
	case in.Data == "":
		h = append(h, nowhere)
	case isShared("", in.Data):
		h = record.AppendBytes(append(h, inHead), in.Data)
	default:
		h = append(h, inRecord)
		rec = record.AppendBytes(rec, in.Data)
	}

	weight := 1.0
	if in.Weight != nil {
		weight = *in.Weight
	}
	h = binary.BigEndian.AppendUint64(h, math.Float64bits(weight))
	h = record.AppendBytes(record.AppendBytes(record.AppendBytes(h, in.Version), in.Zone), node)
	h = binary.AppendUvarint(h, uint64(len(in.Tags)))
	for _, tag := range in.Tags {
		h = record.AppendBytes(h, tag)
	}
	h = binary.AppendUvarint(h, uint64(len(in.Ports)))
	for _, p := range in.Ports {
		h = binary.AppendUvarint(record.AppendBytes(h, p.Name), uint64(p.Port))
	}
	if len(in.Checks) > 0 {
		checks, _ := json.Marshal(in.Checks) // plain values
		h = record.AppendBytes(h, checks)
	}

	if string(h) == likelyHead {
		return encoded{likelyHead, string(rec)}
	}
	return encoded{string(h), string(rec)}
}

// The forms of addresses.
const (
	hostName = 0
	ipv4     = 4
	ipv6     = 6
)

func appendAddress(b []byte, text string) []byte {
	ip, err := netip.ParseAddr(text)
	switch {
	case err != nil || ip.Zone() != "" || !ip.Is4() && ip.String() != text:
		return record.AppendBytes(append(b, hostName), text)
	case ip.Is4():
		a := ip.As4()
		return append(append(b, ipv4), a[:]...)
	}
	a := ip.As16()
	return append(append(b, ipv6), a[:]...)
}

// head is the first text after reading.
type head struct {
	disabled, checked   bool
	times               Times
	metadata            []pair
	data                pair
	weight              float64
	version, zone, node string
	tags                []string
	ports               []api.Port
	checks              string
}

type pair struct {
	name, value string
	where       byte
}

// readHead reads a head. Its strings are parts of the text.
func readHead(text string) (h head, ok bool) {
	t := scanner{s: text}
	flags := t.byte()
	h.disabled, h.checked = flags&flagDisabled != 0, flags&flagChecked != 0
	h.times = Times{uint32(t.uint()), uint32(t.uint())}
	if n := t.count(); n > 0 {
		h.metadata = make([]pair, n)
		for i := range h.metadata {
			p := &h.metadata[i]
			p.name, p.where = t.text(), t.byte()
			if p.where == inHead {
				p.value = t.text()
			}
		}
	}
	if h.data.where = t.byte(); h.data.where == inHead {
		h.data.value = t.text()
	}

	h.weight = math.Float64frombits(t.fixed())
	h.version, h.zone, h.node = t.text(), t.text(), t.text()
	if n := t.count(); n > 0 {
		h.tags = make([]string, n)
		for i := range h.tags {
			h.tags[i] = t.text()
		}
	}
	if n := t.count(); n > 0 {
		h.ports = make([]api.Port, n)
		for i := range h.ports {
			h.ports[i] = api.Port{Name: t.text(), Port: int(t.uint())}
		}
	}
	if h.checked {
		h.checks = t.text()
	}
	return h, t.ended()
}

// fill sets what h and a record say of an instance. Tags and ports are shared with others.
func (h *head) fill(rec string, out *api.InstanceSpec) bool {
	t := scanner{s: rec}
	out.ID = t.take(int(t.byte()))
	out.Port = int(t.uint())
	if n := int(t.byte()); n > 0 {
		out.Addresses = make([]string, n)
		for i := range out.Addresses {
			out.Addresses[i] = t.address()
		}
	}

	if len(h.metadata) > 0 {
		out.Metadata = make(map[string]string, len(h.metadata))
		for _, p := range h.metadata {
			if p.where == inRecord {
				p.value = t.text()
			}
			out.Metadata[p.name] = p.value
		}
	}
	out.Data = h.data.value
	if h.data.where == inRecord {
		out.Data = t.text()
	}

	weight := h.weight
	out.Weight, out.Version, out.Zone, out.Tags, out.Ports, out.Disabled = &weight, h.version, h.zone, h.tags, h.ports, h.disabled
	if h.checks != "" && json.Unmarshal([]byte(h.checks), &out.Checks) != nil {
		return false
	}
	return t.ended()
}

// scanner reads the numbers and texts of package record from a string, whose parts it gives.
// After a failure all is empty.
type scanner struct {
	s   string
	at  int
	bad bool
}

func (t *scanner) ended() bool { return !t.bad && t.at == len(t.s) }

func (t *scanner) take(n int) string {
	if n < 0 || n > len(t.s)-t.at {
		t.bad, t.at = true, len(t.s)
		return ""
	}
	t.at += n
	return t.s[t.at-n : t.at]
}

func (t *scanner) byte() byte {
	if b := t.take(1); b != "" {
		return b[0]
	}
	return 0
}

func (t *scanner) uint() (v uint64) {
	for shift := uint(0); shift < 64; shift += 7 {
		c := t.byte()
		v |= uint64(c&0x7f) << shift
		if c < 0x80 {
			return v
		}
	}
	t.bad = true
	return 0
}

// count is the number of elements of a list, which take at least a byte each.
func (t *scanner) count() int {
	n := t.uint()
	if n > uint64(len(t.s)-t.at) {
		t.bad = true
		return 0
	}
	return int(n)
}

func (t *scanner) text() string { return t.take(t.count()) }

func (t *scanner) fixed() (v uint64) {
	for range 8 {
		v = v<<8 | uint64(t.byte())
	}
	return v
}

func (t *scanner) address() string {
	switch t.byte() {
	case hostName:
		return t.text()
	case ipv4:
		if b := t.take(4); b != "" {
			return netip.AddrFrom4([4]byte([]byte(b))).String()
		}
	case ipv6:
		if b := t.take(16); b != "" {
			return netip.AddrFrom16([16]byte([]byte(b))).String()
		}
	}
	t.bad = true
	return ""
}

// shares tells what a head shares, to encode another instance alike.
func (h *head) shares(name, _ string) bool {
	if name == "" {
		return h.data.where == inHead
	}
	i, ok := slices.BinarySearchFunc(h.metadata, name, func(p pair, name string) int {
		if p.name < name {
			return -1
		}
		if p.name > name {
			return 1
		}
		return 0
	})
	return ok && h.metadata[i].where == inHead
}

// sharer decides about the values of a service's instances by what was seen before.
func (r *Registry) sharer(service uint64) func(name, value string) bool {
	return func(name, value string) bool {
		return r.parts.isCommon(mix(service+xxhash.Sum64String(name), xxhash.Sum64String(value)))
	}
}
