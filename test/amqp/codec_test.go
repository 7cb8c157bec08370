package amqp_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// This codec shares no code with the server's, so a mistake there cannot cancel itself out.

// A field is NAME:TYPE. The type is s or S for a short or long string, F for a table, or the size of an
// integer in bytes. A field without a type is a bit, and _ is reserved.
const (
	methodSyntax = `10 10 connection.start major:1 minor:1 properties:F mechanisms:S locales:S
10 11 connection.start-ok properties:F mechanism:s response:S locale:s
10 30 connection.tune channel-max:2 frame-max:4 heartbeat:2
10 31 connection.tune-ok channel-max:2 frame-max:4 heartbeat:2
10 40 connection.open virtual-host:s _:s _
10 41 connection.open-ok
10 50 connection.close code:2 text:s class:2 method:2
10 51 connection.close-ok
20 10 channel.open _:s
20 11 channel.open-ok
20 20 channel.flow active
20 21 channel.flow-ok active
20 40 channel.close code:2 text:s class:2 method:2
20 41 channel.close-ok
40 10 exchange.declare _:2 exchange:s type:s passive durable auto-delete internal no-wait arguments:F
40 11 exchange.declare-ok
40 20 exchange.delete _:2 exchange:s if-unused no-wait
40 21 exchange.delete-ok
40 30 exchange.bind _:2 destination:s exchange:s key:s no-wait arguments:F
40 31 exchange.bind-ok
40 40 exchange.unbind _:2 destination:s exchange:s key:s no-wait arguments:F
40 51 exchange.unbind-ok
50 10 queue.declare _:2 queue:s passive durable exclusive auto-delete no-wait arguments:F
50 11 queue.declare-ok queue:s messages:4 consumers:4
50 20 queue.bind _:2 queue:s exchange:s key:s no-wait arguments:F
50 21 queue.bind-ok
50 30 queue.purge _:2 queue:s no-wait
50 31 queue.purge-ok messages:4
50 40 queue.delete _:2 queue:s if-unused if-empty no-wait
50 41 queue.delete-ok messages:4
50 50 queue.unbind _:2 queue:s exchange:s key:s arguments:F
50 51 queue.unbind-ok
60 10 basic.qos size:4 count:2 global
60 11 basic.qos-ok
60 20 basic.consume _:2 queue:s consumer:s no-local no-ack exclusive no-wait arguments:F
60 21 basic.consume-ok consumer:s
60 30 basic.cancel consumer:s no-wait
60 31 basic.cancel-ok consumer:s
60 40 basic.publish _:2 exchange:s key:s mandatory immediate
60 50 basic.return code:2 text:s exchange:s key:s
60 60 basic.deliver consumer:s tag:8 redelivered exchange:s key:s
60 70 basic.get _:2 queue:s no-ack
60 71 basic.get-ok tag:8 redelivered exchange:s key:s messages:4
60 72 basic.get-empty
60 80 basic.ack tag:8 multiple
60 90 basic.reject tag:8 requeue
60 110 basic.recover requeue
60 111 basic.recover-ok
60 120 basic.nack tag:8 multiple requeue
85 10 confirm.select no-wait
85 11 confirm.select-ok
90 10 tx.select
90 11 tx.select-ok
90 20 tx.commit
90 21 tx.commit-ok
90 30 tx.rollback
90 31 tx.rollback-ok`

	propertySyntax = `content-type:s content-encoding:s headers:F delivery-mode:1 priority:1 correlation-id:s
reply-to:s expiration:s message-id:s timestamp:8 type:s user-id:s app-id:s cluster-id:s`
)

type definition struct {
	id     int
	name   string
	fields []string
}

var definitions = func() (all []definition) {
	for line := range strings.Lines(methodSyntax) {
		words := strings.Fields(line)
		class, _ := strconv.Atoi(words[0])
		index, _ := strconv.Atoi(words[1])
		all = append(all, definition{class<<16 | index, words[2], words[3:]})
	}
	return all
}()

// table is a field table, or the fields of a method. An absent field reads as its zero value.
type table map[string]any

func (t table) text(name string) string  { v, _ := t[name].(string); return v }
func (t table) number(name string) int   { v, _ := t[name].(int); return v }
func (t table) flag(name string) bool    { v, _ := t[name].(bool); return v }
func (t table) nested(name string) table { v, _ := t[name].(table); return v }
func (t table) has(name string) bool     { _, ok := t[name]; return ok }

// with returns a copy of t with one field changed.
func (t table) with(name string, value any) table {
	changed := table{}
	maps.Copy(changed, t)
	changed[name] = value
	return changed
}

func (t table) String() string {
	var fields []string
	for _, name := range sortedKeys(t) {
		format := "%s=%v"
		if _, ok := t[name].(string); ok {
			format = "%s=%q"
		}
		fields = append(fields, fmt.Sprintf(format, name, t[name]))
	}
	return "{" + strings.Join(fields, " ") + "}"
}

// scalar is a value of fixed size in a table. A plain int stands for the type l.
type scalar struct {
	kind byte
	bits int
}

var scalarSizes = map[byte]int{'V': 0, 't': 1, 'b': 1, 'B': 1, 's': 2, 'u': 2, 'I': 4, 'i': 4, 'f': 4, 'D': 5, 'l': 8, 'd': 8, 'T': 8}

func (s scalar) String() string { return fmt.Sprintf("%c:%d", s.kind, s.bits) }

// method holds the arguments, the properties and the "body" in one table.
type method struct {
	name string
	table
}

func (m method) String() string          { return m.name + m.table.String() }
func (m method) is(names ...string) bool { return slices.Contains(names, m.name) }

func encodeMethod(m method) []byte {
	d := definitions[slices.IndexFunc(definitions, func(d definition) bool { return d.name == m.name })]
	b, bit := appendInt(nil, 4, d.id), 0
	for _, field := range d.fields {
		if name, kind, ok := strings.Cut(field, ":"); ok {
			b, bit = appendField(b, m.table, name, kind), 0
			continue
		}

		if bit == 0 {
			b = append(b, 0)
		}
		if m.flag(field) {
			b[len(b)-1] |= 1 << bit
		}
		bit++
	}
	return b
}

func encodeContentHeader(t table) []byte {
	var flags int
	var list []byte
	for i, field := range strings.Fields(propertySyntax) {
		if name, kind, _ := strings.Cut(field, ":"); t.has(name) {
			flags, list = flags|0x8000>>i, appendField(list, t, name, kind)
		}
	}
	b := appendInt([]byte{0, 60, 0, 0}, 8, len(t.text("body")))
	return append(appendInt(b, 2, flags), list...)
}

func appendInt(b []byte, size, n int) []byte {
	return append(b, binary.BigEndian.AppendUint64(nil, uint64(n))[8-size:]...)
}

func appendSized[T string | []byte](b []byte, prefix int, data T) []byte {
	return append(appendInt(b, prefix, len(data)), data...)
}

func appendField(b []byte, t table, name, kind string) []byte {
	switch kind {
	case "s":
		return appendSized(b, 1, t.text(name))
	case "S":
		return appendSized(b, 4, t.text(name))
	case "F":
		return append(b, encodeValue(t.nested(name))[1:]...)
	}
	return appendInt(b, int(kind[0]-'0'), t.number(name))
}

func encodeValue(value any) (b []byte) {
	switch v := value.(type) {
	case scalar:
		return appendInt([]byte{v.kind}, scalarSizes[v.kind], v.bits)
	case int:
		return encodeValue(scalar{'l', v})
	case string:
		return appendSized([]byte{'S'}, 4, v)
	case []byte:
		return appendSized([]byte{'x'}, 4, v)
	case []any:
		for _, item := range v {
			b = append(b, encodeValue(item)...)
		}
		return appendSized([]byte{'A'}, 4, b)
	case table:
		for _, name := range sortedKeys(v) {
			b = append(appendSized(b, 1, name), encodeValue(v[name])...)
		}
		return appendSized([]byte{'F'}, 4, b)
	}
	panic(fmt.Sprintf("a table cannot hold %T", value))
}

var yes, null = scalar{'t', 1}, scalar{'V', 0}

type decoder struct{ *bytes.Buffer }

func decode(b []byte) decoder { return decoder{bytes.NewBuffer(b)} }

func (d decoder) method() method {
	id := d.int(4)
	i := slices.IndexFunc(definitions, func(d definition) bool { return d.id == id })
	if i < 0 {
		return method{fmt.Sprintf("%d.%d", id>>16, id&0xffff), table{}}
	}

	m := method{definitions[i].name, table{}}
	var bits, bit int
	for _, field := range definitions[i].fields {
		if name, kind, ok := strings.Cut(field, ":"); ok {
			m.table[name], bit = d.field(kind), 0
			continue
		}

		if bit == 0 {
			bits = d.int(1)
		}
		m.table[field] = bits>>bit&1 == 1
		bit++
	}
	return m
}

// contentHeader adds the properties to t.
func (d decoder) contentHeader(t table) (bodySize int) {
	d.Next(4)
	bodySize, flags := d.int(8), d.int(2)
	for i, field := range strings.Fields(propertySyntax) {
		name, kind, _ := strings.Cut(field, ":")
		if flags&(0x8000>>i) != 0 {
			t[name] = d.field(kind)
		}
	}
	return bodySize
}

func (d decoder) int(size int) (n int) {
	for _, b := range d.Next(size) {
		n = n<<8 | int(b)
	}
	return n
}

func (d decoder) sized(prefix int) []byte { return d.Next(d.int(prefix)) }

func (d decoder) field(kind string) any {
	switch kind {
	case "s":
		return string(d.sized(1))
	case "S", "F":
		return d.value(kind[0])
	}
	return d.int(int(kind[0] - '0'))
}

func (d decoder) value(kind byte) any {
	switch kind {
	case 'S':
		return string(d.sized(4))
	case 'x':
		return d.sized(4)
	case 'A':
		var items []any
		for d := decode(d.sized(4)); d.Len() > 0; {
			items = append(items, d.value(byte(d.int(1))))
		}
		return items
	case 'F':
		t := table{}
		for d := decode(d.sized(4)); d.Len() > 0; {
			name := string(d.sized(1))
			t[name] = d.value(byte(d.int(1)))
		}
		return t
	}
	return scalar{kind, d.int(scalarSizes[kind])}
}
