package record_test

import (
	"bytes"
	"errors"
	"maps"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"nekoq/services/errs"
	"nekoq/services/record"
)

type inner struct {
	number uint16
	text   string
}

func (i *inner) Fields(c *record.Codec) {
	record.Uint(c, &i.number)
	c.String(&i.text)
}

type outer struct {
	id    uint64
	delta int64
	on    bool
	data  []byte
	names []string
	list  []inner
	maybe *inner
	owner string // was added later
}

func (o *outer) Fields(c *record.Codec) {
	c.Uint(&o.id)
	c.Int(&o.delta)
	c.Bool(&o.on)
	c.Bytes(&o.data)
	record.List(c, &o.names, (*record.Codec).String)
	record.List(c, &o.list, record.Struct)
	record.Optional(c, &o.maybe, record.Struct)
	if c.More(o.owner != "") {
		c.String(&o.owner)
	}
}

func draw(t *rapid.T) *outer {
	text := rapid.StringN(0, 9, 200)
	part := rapid.Custom(func(t *rapid.T) inner {
		return inner{number: rapid.Uint16().Draw(t, "number"), text: text.Draw(t, "text")}
	})
	o := &outer{
		id: rapid.Uint64().Draw(t, "id"), delta: rapid.Int64().Draw(t, "delta"), on: rapid.Bool().Draw(t, "on"),
		data: []byte(text.Draw(t, "data")), names: rapid.SliceOfN(text, 0, 4).Draw(t, "names"),
		list: rapid.SliceOfN(part, 0, 4).Draw(t, "list"), owner: text.Draw(t, "owner"),
	}
	if rapid.Bool().Draw(t, "maybe") {
		o.maybe = &inner{number: 7, text: "maybe"}
	}
	return o
}

// Records round-trip, and truncated or extended records are rejected.
func TestRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		in := draw(t)
		b := record.Encode(in)
		out, err := record.Decode[outer](b)
		if err != nil || !bytes.Equal(record.Encode(&out), b) {
			t.Fatalf("%+v became %+v, %v", in, out, err)
		}

		withoutOwner := *in
		withoutOwner.owner = ""
		old := len(record.Encode(&withoutOwner))
		for n := range b {
			if _, err := record.Decode[outer](b[:n]); err == nil && n != old {
				t.Fatalf("the first %d of %d bytes were taken", n, len(b))
			}
		}
		if _, err := record.Decode[outer](append(record.Encode(in), 1, 'x', 'y')); err == nil {
			t.Fatal("bytes after the record were taken")
		}
	})
}

func TestDamage(t *testing.T) {
	for name, b := range map[string][]byte{
		"longer than needed":    {0x81, 0x00},
		"number beyond 64 bits": bytes.Repeat([]byte{0xff}, 11),
		"number beyond 16 bits": {0, 0, 0, 0, 0, 1, 0x80, 0x80, 4, 0, 0},
		"a bool of 2":           {0, 0, 2, 0, 0, 0, 0},
		"bytes beyond the end":  {0, 0, 0, 9, 0},
		"a list beyond the end": {0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f},
	} {
		_, err := record.Decode[outer](b)
		d, ok := errors.AsType[*errs.Damage](err)
		if !ok || d.What != "services/record_test.outer" || !errs.Has(err, errs.Corrupt) {
			t.Errorf("%s: %v", name, err)
		}
		if _, refusal := errors.AsType[*errs.Error](err); refusal {
			t.Errorf("%s: an applier would refuse the command instead of stopping its node", name)
		}
	}
}

func TestReader(t *testing.T) {
	b := record.AppendBool(record.AppendBytes(nil, "ab"), true)
	r := record.NewReader(append(b, 0x82))
	if string(r.Bytes()) != "ab" || !r.Bool() || r.Failed() || r.Len() != 1 {
		t.Fatal("the fields before the damage are wrong")
	}
	if r.Flags(1) != 0 || r.Uint() != 0 || r.Bytes() != nil || r.Count() != 0 {
		t.Fatal("something was read after the damage")
	}
	if err := r.Err("a row"); err == nil || !strings.Contains(err.Error(), "a row cannot be read: it has flags") {
		t.Fatalf("the first failure does not stick: %v", err)
	}
}

type anyMap map[string]string

func (m *anyMap) Fields(c *record.Codec) {
	record.Map(c, (*map[string]string)(m), (*record.Codec).String)
}

type sharedMap map[string]string

func (m *sharedMap) Fields(c *record.Codec) {
	c.ShareStrings()
	c.StringMap((*map[string]string)(m))
}

// StringMap encodes, decodes and rejects exactly like Map, and shared strings outlive their record.
func TestStringMapMatchesMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		text := rapid.StringN(0, 3, 20)
		in := rapid.MapOfN(text, text, 0, 20).Draw(t, "map")
		b := record.Encode((*sharedMap)(&in))
		if want := record.Encode((*anyMap)(&in)); !bytes.Equal(b, want) {
			t.Fatalf("wrote %x, want %x", b, want)
		}

		b[rapid.IntRange(0, len(b)-1).Draw(t, "place")] ^= rapid.Byte().Draw(t, "damage")
		want, wantErr := record.Decode[anyMap](b)
		got, err := record.Decode[sharedMap](b)
		clear(b)
		if !maps.Equal(got, want) || (err == nil) != (wantErr == nil) {
			t.Fatalf("read %q, %v; want %q, %v", got, err, want, wantErr)
		}
	})
}
