package record

import (
	"bytes"
	"encoding/binary"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Fields is implemented by structs that can be stored as records.
type Fields interface {
	// Fields passes each stored field to c. It serves for both encoding and decoding, and must use the
	// same order for both. It may inspect a field only after passing it to c.
	Fields(c *Codec)
}

// Pointer constrains *T to implement Fields, in a form that allows type inference.
type Pointer[T any] interface {
	*T
	Fields
}

// Encode returns the encoding of v.
func Encode(v Fields) []byte { return Append(make([]byte, 0, 64), v) }

// Append appends the encoding of v to b. It lets a caller that knows the size preallocate.
func Append(b []byte, v Fields) []byte {
	c := Codec{out: b, writing: true}
	v.Fields(&c)
	return c.out
}

// Decode decodes b as a T. Byte slices in the result point into b.
func Decode[T any, P Pointer[T]](b []byte) (T, error) {
	var v T
	c := Codec{in: Reader{b: b}}
	P(&v).Fields(&c)

	if c.in.failure == "" && c.in.Len() == 0 {
		return v, nil
	}
	return *new(T), c.decodeError((*T)(nil))
}

// Encoder encodes many records without the allocation that each call of Append makes.
type Encoder struct{ codec Codec }

// Append appends the encoding of v to b.
func (e *Encoder) Append(b []byte, v Fields) []byte {
	e.codec.out, e.codec.writing = b, true
	v.Fields(&e.codec)
	return e.codec.out
}

// Decoder decodes many similar records. It allocates nothing for a record that equals the previous one,
// nor for a string that equals the previous string.
type Decoder[T any, P Pointer[T]] struct {
	codec Codec
	value T
}

// Decode is like the function Decode, but the results may share memory with each other, and b must not
// change afterwards.
func (d *Decoder[T, P]) Decode(b []byte) (T, error) {
	c := &d.codec
	if len(b) == 0 || !bytes.Equal(b, c.in.b) {
		c.in, c.shared, d.value = Reader{b: b}, "", *new(T)
		P(&d.value).Fields(c)
	}

	if c.in.failure == "" && c.in.Len() == 0 {
		return d.value, nil
	}
	return *new(T), c.decodeError((*T)(nil))
}

// decodeError returns the decoding error, if any, labelled with the type that v points to.
func (c *Codec) decodeError(v any) error {
	t := reflect.TypeOf(v).Elem()
	module := strings.TrimSuffix(reflect.TypeFor[Codec]().PkgPath(), "services/record") // `make module` renames it
	return c.in.Err(strings.TrimPrefix(t.PkgPath(), module) + "." + t.Name())
}

// Codec either encodes or decodes the fields that are passed to it.
type Codec struct {
	writing bool
	version uint32 // the highest version passed to Since or Tagged for fields that are present
	out     []byte
	in      Reader
	shared  string // a copy of the record, set by ShareStrings
	last    string // the string decoded last
}

// ShareStrings makes all strings decoded from now on substrings of one copy of the record. That saves
// allocations in messages with many short strings, but retaining any of them retains the whole copy.
func (c *Codec) ShareStrings() {
	if !c.writing {
		c.shared = string(c.in.b)
	}
}

// Writing reports whether c is encoding. A Fields method needs it only if a field is stored in a converted form.
func (c *Codec) Writing() bool { return c.writing }

// Fail marks the record being decoded as damaged.
func (c *Codec) Fail(reason string) { c.in.Fail(reason) }

// Within applies Reader.Within to the next list or map. It has no effect when encoding.
func (c *Codec) Within(limit ListLimit) {
	if !c.writing && limit != nil {
		c.in.Within(limit)
	}
}

// Reject aborts decoding with err; see Reader.Reject.
func (c *Codec) Reject(err error) { c.in.Reject(err) }

// Uint encodes or decodes an unsigned integer.
func (c *Codec) Uint(v *uint64) { Uint(c, v) }

// Int encodes or decodes a signed integer.
func (c *Codec) Int(v *int64) { Int(c, v) }

// Bool encodes or decodes a bool.
func (c *Codec) Bool(v *bool) {
	if c.writing {
		c.out = AppendBool(c.out, *v)
	} else {
		*v = c.in.Bool()
	}
}

// OptionalBool encodes or decodes an option that is true, false or unset.
func (c *Codec) OptionalBool(v **bool) { Optional(c, v, (*Codec).Bool) }

// String encodes or decodes a string.
func (c *Codec) String(v *string) { String(c, v) }

// Bytes encodes or decodes a byte slice. A decoded slice points into the record.
func (c *Codec) Bytes(v *[]byte) {
	if c.writing {
		c.out = AppendBytes(c.out, *v)
	} else {
		*v = c.in.Bytes()
	}
}

// Time encodes a time as Unix nanoseconds, or decodes it in UTC. The zero time is stored as 0, so the
// Unix epoch also decodes as the zero time.
func (c *Codec) Time(v *time.Time) {
	unix := int64(0)
	if !v.IsZero() {
		unix = v.UnixNano()
	}
	c.Int(&unix)
	if c.writing {
		return
	}
	*v = (time.Time{})
	if unix != 0 {
		*v = time.Unix(0, unix).UTC()
	}
}

// Float encodes or decodes a float as its IEEE 754 bits.
func (c *Codec) Float(v *float64) {
	bits := math.Float64bits(*v)
	c.Uint(&bits)
	*v = math.Float64frombits(bits)
}

// More reports whether untagged optional fields are present. Released formats use it; a new field uses Tagged.
//
//	if c.More(a.Owner != "") {
//		c.String(&a.Owner)
//	}
//
// The fields are encoded only if set is true, which it must also be if those of a later More are set.
func (c *Codec) More(set bool) bool {
	if c.writing {
		return set
	}
	return c.in.Len() > 0 && !c.in.hasPrefix(tagMarker)
}

// Since is More for the payload of a command. A command that sets the fields is rejected below the given
// cluster version; see state.Payload.
func (c *Codec) Since(version uint32, set bool) bool {
	if !c.More(set) {
		return false
	}
	c.version = max(c.version, version)
	return true
}

// Version returns the cluster version that the fields in b need, or 0 if none of them is tagged or under Since.
func Version[T any, P Pointer[T]](b []byte) (uint32, error) {
	c := Codec{in: Reader{b: b}}
	P(new(T)).Fields(&c)
	return c.version, c.decodeError((*T)(nil))
}

// Uint encodes or decodes an unsigned integer of any size.
func Uint[T ~uint8 | ~uint16 | ~uint32 | ~uint64](c *Codec, v *T) {
	if c.writing {
		c.out = binary.AppendUvarint(c.out, uint64(*v))
		return
	}
	u := c.in.Uint()
	if *v = T(u); uint64(*v) != u {
		c.Fail("a number is too large for its field")
	}
}

// Int encodes or decodes a signed integer of type T.
func Int[T ~int | ~int32 | ~int64](c *Codec, v *T) {
	if c.writing {
		c.out = binary.AppendVarint(c.out, int64(*v))
		return
	}
	i := c.in.Int()
	if *v = T(i); int64(*v) != i {
		c.Fail("a number is too large for its field")
	}
}

// String encodes or decodes a value of any string type.
func String[T ~string](c *Codec, v *T) {
	if c.writing {
		c.out = AppendBytes(c.out, *v)
	} else {
		*v = T(c.readString())
	}
}

func (c *Codec) readString() string {
	if c.shared == "" {
		c.last = c.in.StringLike(c.last)
		return c.last
	}
	b := c.in.Bytes()
	return c.shared[c.in.pos-len(b) : c.in.pos]
}

// Struct encodes or decodes a nested struct. It can be passed to List and Optional.
func Struct[T any, P Pointer[T]](c *Codec, v *T) { P(v).Fields(c) }

// maxPreallocElements limits the initial capacity of a decoded list, so that a damaged length cannot
// cause a large allocation.
const maxPreallocElements = 1024

// List encodes or decodes a slice. element handles one element; examples are Struct and (*Codec).String.
// An empty slice decodes as nil.
func List[T any](c *Codec, v *[]T, element func(c *Codec, v *T)) {
	if c.writing {
		c.out = binary.AppendUvarint(c.out, uint64(len(*v)))
		for i := range *v {
			element(c, &(*v)[i])
		}
		return
	}

	*v = nil
	n := c.in.Count()
	if n > 0 {
		*v = make([]T, 0, min(n, maxPreallocElements))
	}
	for i := 0; i < n && !c.in.Failed(); i++ {
		*v = append(*v, *new(T))
		element(c, &(*v)[i])
	}
}

// Map encodes or decodes a map as its sorted keys followed by their values. An empty map decodes as nil.
func Map[V any](c *Codec, v *map[string]V, value func(c *Codec, v *V)) {
	keys := SortedKeys(make([]string, 0, len(*v)), *v)
	List(c, &keys, (*Codec).String)
	if !c.writing {
		*v = nil
		if len(keys) > 0 {
			*v = make(map[string]V, len(keys))
		}
	}
	if len(keys) == 0 {
		return
	}

	var x V // declared once, because it escapes to the heap
	for i, k := range keys {
		if i > 0 && k <= keys[i-1] {
			c.Fail("the keys of a map are out of order")
		}
		x = (*v)[k]
		value(c, &x)
		if !c.writing {
			(*v)[k] = x
		}
	}
}

// StringMap is Map for string values, with fewer allocations.
func (c *Codec) StringMap(v *map[string]string) {
	keys := make([]string, 0, 16)
	if c.writing {
		keys = SortedKeys(keys, *v)
		c.out = binary.AppendUvarint(c.out, uint64(len(keys)))
		for _, k := range keys {
			c.out = AppendBytes(c.out, k)
		}
		for _, k := range keys {
			c.out = AppendBytes(c.out, (*v)[k])
		}
		return
	}

	for i, n := 0, c.in.Count(); i < n && !c.in.Failed(); i++ {
		keys = append(keys, c.readString())
		if i > 0 && keys[i] <= keys[i-1] {
			c.Fail("the keys of a map are out of order")
		}
	}

	*v = nil
	if len(keys) > 0 {
		*v = make(map[string]string, len(keys))
	}
	for _, k := range keys {
		(*v)[k] = c.readString()
	}
}

// SortedKeys returns the sorted keys of m, reusing buf if it is large enough.
func SortedKeys[V any](buf []string, m map[string]V) []string {
	keys := buf[:0]
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// Optional encodes or decodes a pointer that may be nil.
func Optional[T any](c *Codec, v **T, value func(c *Codec, v *T)) {
	set := *v != nil
	c.Bool(&set)
	if !set {
		*v = nil
		return
	}
	if !c.writing {
		*v = new(T)
	}
	value(c, *v)
}
