package record

import (
	"encoding/binary"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"
)

// Fields is a struct that declares what of it is stored.
type Fields interface {
	// Fields hands each field to c, always in the same order. It must do so alike when
	// c writes and when it reads; it may look at a field only after having handed it over.
	Fields(c *Codec)
}

// Pointer is *T with Fields. It is there for type inference.
type Pointer[T any] interface {
	*T
	Fields
}

// Encode gives the bytes of a struct.
func Encode(v Fields) []byte { return Append(make([]byte, 0, 64), v) }

// Append appends the bytes of a struct, for one whose size the caller knows.
func Append(b []byte, v Fields) []byte {
	c := Codec{out: b, writing: true}
	v.Fields(&c)
	return c.out
}

// Decode reads a struct. Its byte slices are slices of b.
func Decode[T any, P Pointer[T]](b []byte) (T, error) {
	var v T
	c := Codec{in: Reader{b: b}}
	P(&v).Fields(&c)

	if c.in.why == "" && c.in.Len() == 0 {
		return v, nil
	}
	return *new(T), c.decodeError((*T)(nil))
}

// decodeError returns why a record could not be read into the type that v points to.
func (c *Codec) decodeError(v any) error {
	t := reflect.TypeOf(v).Elem()
	module := strings.TrimSuffix(reflect.TypeFor[Codec]().PkgPath(), "services/record") // `make module` renames it
	return c.in.Err(strings.TrimPrefix(t.PkgPath(), module) + "." + t.Name())
}

// Codec writes the fields that it is handed, or sets them from what it reads.
type Codec struct {
	writing bool
	version uint32 // the highest that Since has seen in use
	out     []byte
	in      Reader
	shared  string // the record as text, after ShareStrings
}

// ShareStrings makes the strings that are read from here on parts of one copy of the record. That
// is for messages with many short strings: one that is kept keeps the whole copy.
func (c *Codec) ShareStrings() {
	if !c.writing {
		c.shared = string(c.in.b)
	}
}

// Writing tells the direction. Fields needs it only where what is stored is not the field
// itself.
func (c *Codec) Writing() bool { return c.writing }

// Fail notes that what was read can't be.
func (c *Codec) Fail(why string) { c.in.Fail(why) }

// Within is Reader.Within for the list or map that is handed over next. Writing has no limits.
func (c *Codec) Within(limit ListLimit) {
	if !c.writing && limit != nil {
		c.in.Within(limit)
	}
}

// Reject is Reader.Reject.
func (c *Codec) Reject(err error) { c.in.Reject(err) }

// Uint is an unsigned number.
func (c *Codec) Uint(v *uint64) { Uint(c, v) }

// Int is a signed number.
func (c *Codec) Int(v *int64) { Int(c, v) }

// Bool is true or false.
func (c *Codec) Bool(v *bool) {
	if c.writing {
		c.out = AppendBool(c.out, *v)
	} else {
		*v = c.in.Bool()
	}
}

// String is text.
func (c *Codec) String(v *string) { String(c, v) }

// Bytes are a slice of the record after reading.
func (c *Codec) Bytes(v *[]byte) {
	if c.writing {
		c.out = AppendBytes(c.out, *v)
	} else {
		*v = c.in.Bytes()
	}
}

// Time is a time in UTC, stored as Unix nanoseconds. 1970 began with the zero time.
func (c *Codec) Time(v *time.Time) {
	unix := int64(0)
	if !v.IsZero() {
		unix = v.UnixNano()
	}
	c.Int(&unix)
	if c.writing {
		return
	}
	if *v = (time.Time{}); unix != 0 {
		*v = time.Unix(0, unix).UTC()
	}
}

// Float is a number with a fraction, stored as the bits of its IEEE 754 form.
func (c *Codec) Float(v *float64) {
	bits := math.Float64bits(*v)
	c.Uint(&bits)
	*v = math.Float64frombits(bits)
}

// More is for what was added to a row after a release. It stands at the end of Fields:
//
//	if c.More(a.Owner != "") {
//		c.String(&a.Owner)
//	}
//
// The new fields are written only when they are set, which commands of a new kind alone
// may do, and read only when they are there. So rows of older programs stay as they are.
func (c *Codec) More(set bool) bool {
	if c.writing {
		return set
	}
	return c.in.Len() > 0
}

// Since is More for fields that are added to the payload of an existing kind of command. A command
// that sets them is rejected below the given cluster version; see state.Payload.
func (c *Codec) Since(version uint32, set bool) bool {
	if !c.More(set) {
		return false
	}
	c.version = max(c.version, version)
	return true
}

// Version returns the cluster version that the fields in b need, or 0 if none of them is under Since.
func Version[T any, P Pointer[T]](b []byte) (uint32, error) {
	c := Codec{in: Reader{b: b}}
	P(new(T)).Fields(&c)
	return c.version, c.decodeError((*T)(nil))
}

// Uint is an unsigned number of any type.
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

// Int is a signed number of any type.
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

// String is text of any type.
func String[T ~string](c *Codec, v *T) {
	if c.writing {
		c.out = AppendBytes(c.out, *v)
	} else {
		*v = T(c.readString())
	}
}

func (c *Codec) readString() string {
	b := c.in.Bytes()
	if c.shared == "" {
		return string(b)
	}
	return c.shared[c.in.at-len(b) : c.in.at]
}

// Struct is a struct within another. It is also what List and Optional take for one.
func Struct[T any, P Pointer[T]](c *Codec, v *T) { P(v).Fields(c) }

// firstElements is for how many elements of a list there is room at once. For more, room
// is made as they are read: a damaged number asks for no memory.
const firstElements = 1024

// List is a slice; element hands one of its elements over, such as Struct or
// (*Codec).String. An empty slice is nil after reading.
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
		*v = make([]T, 0, min(n, firstElements))
	}
	for i := 0; i < n && !c.in.Failed(); i++ {
		*v = append(*v, *new(T))
		element(c, &(*v)[i])
	}
}

// Map is a map with text as keys, stored in their order. An empty one is nil after reading.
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

	var x V // one for all, since it is on the heap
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

// StringMap is Map for values of text. It allocates nothing but the map.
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

// SortedKeys gives the keys of m in order, in the memory of buf where they fit.
func SortedKeys[V any](buf []string, m map[string]V) []string {
	keys := buf[:0]
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}

// Optional is a value that may be missing, which nil stands for.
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
