package rest

import (
	"encoding/base64"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/gin-gonic/gin"

	"nekoq/services/httpapi"
	"nekoq/warehouse/api"
)

// buffer builds a JSON object without reflection, because reading a key is a hot path.
type buffer struct{ b []byte }

var bufferPool = sync.Pool{New: func() any { return &buffer{b: make([]byte, 0, 1024)} }}

func newObjectBuffer() *buffer {
	b := bufferPool.Get().(*buffer)
	b.b = append(b.b[:0], '{')
	return b
}

// free returns the buffer to the pool, unless it has grown large.
func (b *buffer) free() {
	if cap(b.b) <= 256<<10 {
		bufferPool.Put(b)
	}
}

var jsonType = []string{"application/json"}

// send closes the object, writes it as the response, and frees the buffer.
func (b *buffer) send(c *gin.Context) {
	b.b = append(b.b, '}')
	c.Writer.Header()["Content-Type"] = jsonType
	writeBody(c, b.b)
	b.free()
}

var rawType = []string{"application/octet-stream"}

func sendRaw(c *gin.Context, value []byte) {
	c.Writer.Header()["Content-Type"] = rawType
	writeBody(c, value)
}

// eventData returns the data of a server-sent event: a JSON object whose fields fill writes.
func eventData(fill func(b *buffer)) httpapi.EventData {
	return func(dst []byte) []byte {
		b := &buffer{b: append(dst, '{')}
		fill(b)
		return append(b.b, '}')
	}
}

// maxBufferedBody is the size up to which net/http buffers a body and sets Content-Length itself, which
// saves an allocation.
const maxBufferedBody = 2048

func writeBody(c *gin.Context, body []byte) {
	if len(body) > maxBufferedBody || c.Request.Method == http.MethodHead {
		c.Writer.Header()["Content-Length"] = []string{strconv.Itoa(len(body))}
	}
	c.Writer.WriteHeader(http.StatusOK)
	_, _ = c.Writer.Write(body) // an error means that the client has disconnected
}

// name writes the name of the next field.
func (b *buffer) name(n string) {
	if b.b[len(b.b)-1] != '{' {
		b.b = append(b.b, ',')
	}
	b.b = append(b.b, '"')
	b.b = append(b.b, n...)
	b.b = append(b.b, '"', ':')
}

func (b *buffer) uint(n string, v uint64) {
	b.name(n)
	b.b = strconv.AppendUint(b.b, v, 10)
}

func (b *buffer) bool(n string, v bool) {
	b.name(n)
	b.b = strconv.AppendBool(b.b, v)
}

func (b *buffer) text(n, v string) {
	b.name(n)
	b.b = appendJSONString(b.b, v)
}

// lease writes a non-zero lease ID. It uses a string, because JSON numbers can lose 64-bit precision.
func (b *buffer) lease(id uint64) {
	if id != 0 {
		b.name("lease")
		b.b = append(strconv.AppendUint(append(b.b, '"'), id, 10), '"')
	}
}

func (b *buffer) time(n string, ns int64) {
	b.name(n)
	b.b = append(b.b, '"')
	b.b = time.Unix(0, ns).UTC().AppendFormat(b.b, time.RFC3339Nano)
	b.b = append(b.b, '"')
}

func (b *buffer) base64(n string, v []byte) {
	b.name(n)
	b.b = append(b.b, '"')
	b.b = base64.StdEncoding.AppendEncode(b.b, v)
	b.b = append(b.b, '"')
}

func (b *buffer) array(n string, count int, each func(i int)) {
	b.name(n)
	b.b = append(b.b, '[')
	for i := range count {
		if i > 0 {
			b.b = append(b.b, ',')
		}
		b.b = append(b.b, '{')
		each(i)
		b.b = append(b.b, '}')
	}
	b.b = append(b.b, ']')
}

// kvOverhead is the usual size of what kv writes beside the key, the value and the actor.
const kvOverhead = 240

// kvs writes an array of keys. It grows the buffer once, because growing in steps would copy a large page
// about five times.
func (b *buffer) kvs(n string, items []api.KV, withValue bool) {
	b.b = slices.Grow(b.b, encodedSize(items, kvOverhead, withValue))
	b.array(n, len(items), func(i int) { b.kv(&items[i], withValue) })
}

// briefOverhead is the usual size of a briefKey beside its name and its value.
const briefOverhead = 48

// briefKVs is kvs for keys of the type briefKey.
func (b *buffer) briefKVs(n string, items []api.KV, withValue bool) {
	b.b = slices.Grow(b.b, encodedSize(items, briefOverhead, withValue))
	b.array(n, len(items), func(i int) {
		b.key(items[i].Key)
		if withValue {
			b.base64("value", items[i].Value)
		}
		b.uint("mod_revision", items[i].ModRevision)
	})
}

func encodedSize(items []api.KV, overhead int, withValue bool) (size int) {
	for i := range items {
		size += overhead + len(items[i].Key) + len(items[i].Actor)
		if withValue {
			size += base64.StdEncoding.EncodedLen(len(items[i].Value))
		}
	}
	return size
}

// kv writes the fields of a key. A key that is not valid UTF-8, which other protocols can create, is also
// written in base64.
func (b *buffer) kv(kv *api.KV, withValue bool) {
	b.key(kv.Key)
	if kv.Deleted {
		b.bool("deleted", true)
	} else {
		if withValue {
			b.base64("value", kv.Value)
		}
		b.uint("create_revision", kv.CreateRevision)
	}
	b.uint("mod_revision", kv.ModRevision)
	if !kv.Deleted {
		b.uint("version", kv.Version)
		b.lease(kv.Lease)
		b.time("created", kv.Created)
	}
	b.time("modified", kv.Modified)
	b.text("actor", kv.Actor)
	b.uint("store_revision", kv.StoreRevision)
}

func (b *buffer) key(key []byte) {
	b.name("key")
	b.b = appendJSONString(b.b, string(key))
	if !utf8.Valid(key) {
		b.base64("key_base64", key)
	}
}

func (b *buffer) lag(h *api.Header) {
	if h.Stale == nil {
		return
	}
	b.name("stale")
	b.b = append(b.b, '{')
	b.uint("lag_entries", h.Stale.Entries)
	b.text("lag_age", h.Stale.Age.String())
	b.bool("leader_known", h.Stale.LeaderKnown)
	b.b = append(b.b, '}')
}

const hexDigits = "0123456789abcdef"

// appendJSONString quotes s; bytes that are not UTF-8 become the replacement
// character.
func appendJSONString(b []byte, s string) []byte {
	b = append(b, '"')
	for i := 0; i < len(s); {
		c := s[i]
		if c >= utf8.RuneSelf {
			r, n := utf8.DecodeRuneInString(s[i:])
			b = utf8.AppendRune(b, r)
			i += n
			continue
		}

		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		case c < 0x20 || c == 0x7f:
			b = append(b, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&0xf])
		default:
			b = append(b, c)
		}
		i++
	}
	return append(b, '"')
}
