package mqttfilter

import (
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

func text(s string) string { return string(appendString(nil, s)) }

func packet(kind byte, body string) string {
	return string(binary.AppendUvarint([]byte{kind}, uint64(len(body)))) + body
}

func session(id, filter string) string {
	return packet(connectPacket, protocol311+"\x82\x00\x3c"+text(id)+text("user.name")) +
		packet(0x30, text("a")+strings.Repeat("\x82", 2000)) +
		packet(subscribePacket, "\x00\x01"+text(filter)+"\x01"+text("b/#")+"\x02") + packet(0xc0, "")
}

func filter(source io.Reader) ([]byte, error) {
	return io.ReadAll(&Filter{
		Source: source, MaxPacketBytes: 1000,
		BeforeSubscribe: func() error { return nil }, BeforeRelease: func(string, uint16) error { return nil },
	})
}

func TestSubscribeWaitsOnlyAfterEarlierPackets(t *testing.T) {
	var out bytes.Buffer
	want := session("a"+escape+"db", rejectedFilter)
	f := &Filter{Source: strings.NewReader(session("a.b", "$share/g/a")), MaxPacketBytes: 1000}
	var readBefore []int
	f.BeforeSubscribe = func() error {
		readBefore = append(readBefore, out.Len())
		return nil
	}

	_, err := out.ReadFrom(f)
	require.NoError(t, err)
	require.Equal(t, want, out.String())
	require.Equal(t, []int{strings.LastIndexByte(want, subscribePacket)}, readBefore)
}

func TestSubscribeNeedsAConnect(t *testing.T) {
	_, err := filter(strings.NewReader(packet(subscribePacket, "\x00\x01"+text("a")+"\x00")))
	require.ErrorIs(t, err, errMalformed)
}

func TestOversizedPacketFailsBeforeItsBody(t *testing.T) {
	_, err := filter(strings.NewReader("\x10\xff\xff\xff\x7f"))
	require.ErrorContains(t, err, "the limit is 1000")
}

func FuzzReadsOfAnySize(f *testing.F) {
	f.Add(session("a.b", "a b"))
	f.Add(session("a", "a") + packet(releasePacket, "\x00\x01") + packet(releasePacket, "\x00"))
	f.Add(session(escape, "a#"))
	f.Add(packet(0x31, text("a")+"*") + packet(0x31, "\x01") + packet(0x33, text("a/*")))
	f.Add("\x30\x80\x80\x80\x80\x00")

	f.Fuzz(func(t *testing.T, input string) {
		whole, wholeErr := filter(strings.NewReader(input))
		split, splitErr := filter(iotest.OneByteReader(strings.NewReader(input)))
		require.Equal(t, whole, split)
		require.Equal(t, wholeErr, splitErr)
	})
}
