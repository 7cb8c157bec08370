package registry

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"math"
	"net/netip"
	"slices"

	"github.com/cespare/xxhash/v2"

	"nekoq/naming/api"
	"nekoq/services/record"
)

// An instance is stored as two binary strings. The head holds the fields that it shares with other
// instances, and is stored once. The record holds its ID and the remaining fields:
//
//	head    flags, timeouts, metadata (each name, then its value or inRecord), data,
//	        weight, version, zone, node, tags, named ports, checks as JSON
//	record  ID with a one-byte length, port, addresses, the metadata and data that the head omits
//
// Each node decides on its own which values to put in the head. Either choice decodes to the same instance.

// Timeouts holds the heartbeat timeouts after which an instance turns critical and is removed, in tenths of
// a second. Zero means never.
type Timeouts struct{ Unhealthy, Remove uint32 }

// never is a timeout that does not expire.
const never = math.MaxUint32

// nextTimeout returns the shortest timeout that would change an instance with status s.
func (t Timeouts) nextTimeout(s Status) uint32 {
	timeout := uint32(never)
	if t.Unhealthy > 0 && s != Critical {
		timeout = t.Unhealthy
	}
	if t.Remove > 0 {
		timeout = min(timeout, t.Remove)
	}
	return timeout
}

const (
	flagDisabled = 1 << iota
	flagChecked
)

// The locations of a metadata value or of the service data.
const (
	inRecord = 0
	inHead   = 1
	absent   = 2
)

// encoded is the head and the record of an instance.
type encoded struct{ head, rec string }

// encode encodes an instance. isShared reports whether a metadata value belongs in the head; the name is
// "" for the service data. If the head equals likelyHead, that string is reused to save an allocation.
func encode(in *api.InstanceSpec, node string, timeouts Timeouts, likelyHead string, isShared func(name, value string) bool) (out encoded) {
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
	h = record.AppendUints(append(h, flags), uint64(timeouts.Unhealthy), uint64(timeouts.Remove), uint64(len(in.Metadata)))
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
		h = append(h, absent)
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
		checks, _ := json.Marshal(in.Checks) // cannot fail for plain values
		h = record.AppendBytes(h, checks)
	}

	if string(h) == likelyHead {
		return encoded{likelyHead, string(rec)}
	}
	return encoded{string(h), string(rec)}
}

// The type tags of encoded addresses.
const (
	hostName = 0
	ipv4     = 4
	ipv6     = 6
)

func appendAddress(b []byte, text string) []byte {
	ip, err := netip.ParseAddr(text)
	switch {
	case err != nil || ip.Zone() != "" || (!ip.Is4() && ip.String() != text):
		return record.AppendBytes(append(b, hostName), text)
	case ip.Is4():
		a := ip.As4()
		return append(append(b, ipv4), a[:]...)
	}
	a := ip.As16()
	return append(append(b, ipv6), a[:]...)
}

// head is the decoded form of the fields that instances share.
type head struct {
	disabled, checked   bool
	timeouts            Timeouts
	metadata            []attribute
	data                attribute
	weight              float64
	version, zone, node string
	tags                []string
	ports               []api.Port
	checks              string
}

type attribute struct {
	name, value string
	location    byte
}

// readHead decodes a head. Its strings alias text.
func readHead(text string) (h head, ok bool) {
	t := scanner{s: text}
	flags := t.byte()
	h.disabled, h.checked = flags&flagDisabled != 0, flags&flagChecked != 0
	h.timeouts = Timeouts{uint32(t.uint()), uint32(t.uint())}
	if n := t.count(); n > 0 {
		h.metadata = make([]attribute, n)
		for i := range h.metadata {
			p := &h.metadata[i]
			p.name, p.location = t.text(), t.byte()
			if p.location == inHead {
				p.value = t.text()
			}
		}
	}
	if h.data.location = t.byte(); h.data.location == inHead {
		h.data.value = t.text()
	}

	h.weight = math.Float64frombits(t.fixed64())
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
	return h, t.done()
}

// decodeInstance fills out from h and a record. Tags and ports alias h.
func (h *head) decodeInstance(rec string, out *api.InstanceSpec) {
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
			if p.location == inRecord {
				p.value = t.text()
			}
			out.Metadata[p.name] = p.value
		}
	}
	out.Data = h.data.value
	if h.data.location == inRecord {
		out.Data = t.text()
	}

	out.Weight, out.Version, out.Zone, out.Tags, out.Ports, out.Disabled = new(h.weight), h.version, h.zone, h.tags, h.ports, h.disabled
	if h.checks != "" {
		_ = json.Unmarshal([]byte(h.checks), &out.Checks) // encode wrote them
	}
}

// scanner decodes the integers and strings of package record from a string, without copying. Reads past
// the end set failed and return zero values.
type scanner struct {
	s      string
	pos    int
	failed bool
}

func (t *scanner) done() bool { return !t.failed && t.pos == len(t.s) }

func (t *scanner) take(n int) string {
	if n < 0 || n > len(t.s)-t.pos {
		t.failed, t.pos = true, len(t.s)
		return ""
	}
	t.pos += n
	return t.s[t.pos-n : t.pos]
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
	t.failed = true
	return 0
}

// count reads the length of a list, and checks that at least one byte remains for each element.
func (t *scanner) count() int {
	n := t.uint()
	if n > uint64(len(t.s)-t.pos) {
		t.failed = true
		return 0
	}
	return int(n)
}

func (t *scanner) text() string { return t.take(t.count()) }

func (t *scanner) fixed64() (v uint64) {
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
	t.failed = true
	return ""
}

// shares reports whether the named value is stored in h. Pass it to encode to get the same layout as h.
func (h *head) shares(name, _ string) bool {
	if name == "" {
		return h.data.location == inHead
	}
	i, ok := slices.BinarySearchFunc(h.metadata, name, func(p attribute, name string) int { return cmp.Compare(p.name, name) })
	return ok && h.metadata[i].location == inHead
}

// sharingPolicy returns an isShared function for encode that shares the values already seen in the service.
func (r *Registry) sharingPolicy(service uint64) func(name, value string) bool {
	return func(name, value string) bool {
		return r.heads.isCommon(Mix(service+xxhash.Sum64String(name), xxhash.Sum64String(value)))
	}
}
