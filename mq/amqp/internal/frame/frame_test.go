package frame

import (
	"bytes"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"nekoq/mq/internal/content"
)

// samples returns each method once without arguments, and once for each argument with only that one set.
func samples() (all []Method) {
	for _, d := range definitions {
		all = append(all, d.new())
		for i := range reflect.TypeOf(d.new()).Elem().NumField() {
			m := d.new()
			switch field := reflect.ValueOf(m).Elem().Field(i); field.Kind() {
			case reflect.Struct:
				continue
			case reflect.Bool:
				field.SetBool(true)
			case reflect.String:
				field.SetString("text")
			case reflect.Slice:
				field.SetBytes(content.Table{}.Append("n", content.Int(1)))
			default:
				field.SetUint(0xf1f2f3f4f5f6f7f8)
			}
			all = append(all, m)
		}
	}
	return all
}

func newReader(b []byte) *Reader { return &Reader{Source: bytes.NewReader(b), MaxSize: 128 << 10} }

func nextPayload(t *testing.T, r *Reader) []byte {
	_, err := r.Next()
	require.NoError(t, err)
	payload, err := r.Payload()
	require.NoError(t, err)
	return payload
}

func requireCode(t *testing.T, want Code, err error) {
	t.Helper()
	var e *Exception
	require.ErrorAs(t, err, &e)
	require.Equal(t, want, e.Code, e.Text)
}

func TestEveryArgumentSurvivesARoundTrip(t *testing.T) {
	for _, m := range samples() {
		payload := nextPayload(t, newReader(Append(nil, 1, m, MinSize)))
		for size := range payload {
			_, err := ParseMethod(payload[:size])
			requireCode(t, FrameError, err)
		}
		_, err := ParseMethod(append(payload, 0))
		requireCode(t, FrameError, err)

		got, err := ParseMethod(payload)
		require.NoError(t, err)
		clear(payload)
		require.Equal(t, m, got)
	}
}

func TestEncoding(t *testing.T) {
	m := &BasicPublish{Exchange: "e", RoutingKey: "k", Immediate: true, Content: Content{Body: []byte("abc")}}
	require.Equal(t, "\x01\x01\x02\x00\x00\x00\x0b\x00\x3c\x00\x28\x00\x00\x01e\x01k\x02\xce"+
		"\x02\x01\x02\x00\x00\x00\x0e\x00\x3c\x00\x00\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\xce"+
		"\x03\x01\x02\x00\x00\x00\x02ab\xce"+
		"\x03\x01\x02\x00\x00\x00\x01c\xce", string(Append(nil, 0x102, m, Overhead+2)))

	buffer := make([]byte, 0, MinSize)
	// This needs inlining, which test/toolexec keeps for this package.
	require.Zero(t, testing.AllocsPerRun(10, func() { Append(buffer, 1, m, MinSize) }))
}

func TestReaderHandlesEverySizeAndSplit(t *testing.T) {
	var payloads [][]byte
	var stream []byte
	for _, size := range []int{0, 1, 1016, 1017, BufferSize - 1, BufferSize, 128 << 10, 2} {
		payloads = append(payloads, bytes.Repeat([]byte("1234567"), size)[:size])
		stream = AppendFrame(stream, TypeBody, 1, payloads[len(payloads)-1])
	}

	for _, split := range []func(io.Reader) io.Reader{iotest.OneByteReader, iotest.HalfReader, iotest.DataErrReader} {
		r := newReader(stream)
		r.Source = split(r.Source)
		for _, want := range payloads {
			require.Equal(t, string(want), string(nextPayload(t, r)))
		}
		_, err := r.Next()
		require.ErrorIs(t, err, io.EOF)
		require.Nil(t, r.large, "an idle reader holds no large buffer")
	}
}

func TestReaderResumesAfterATimeout(t *testing.T) {
	r := newReader(AppendFrame(AppendFrame(nil, TypeBody, 1, make([]byte, 5000)), TypeBody, 1, []byte("next")))
	r.Source = iotest.TimeoutReader(r.Source)
	_, err := r.Next()
	require.NoError(t, err)
	require.ErrorIs(t, r.ReadPayload(nil), iotest.ErrTimeout)
	require.Equal(t, "next", string(nextPayload(t, r)))
}

func TestReplyTextFitsAShortString(t *testing.T) {
	text := NotFound.Errorf("x%s", strings.Repeat("é", 200)).Error()
	require.Len(t, text, content.MaxShortString)
	require.True(t, utf8.ValidString(text))
}

func FuzzFrames(f *testing.F) {
	for _, m := range samples() {
		f.Add(Append(nil, 1, m, MinSize))
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		for r := newReader(stream); ; {
			h, err := r.Next()
			if err != nil {
				return
			}
			payload, err := r.Payload()
			if err != nil {
				return
			}
			require.Equal(t, stream[:h.Size+Overhead], AppendFrame(nil, h.Type, h.Channel, payload))
			stream = stream[h.Size+Overhead:]

			_, _, _ = ParseContentHeader(payload)
			if m, err := ParseMethod(payload); err == nil {
				again, err := ParseMethod(nextPayload(t, newReader(Append(nil, 1, m, MinSize))))
				require.NoError(t, err)
				require.Equal(t, m, again)
			}
		}
	})
}
