// Package mqttfilter rewrites what an MQTT client sends, where nats-server would depart from MQTT 3.1.1:
// it rejects many valid client IDs, and accepts subscriptions that can never match.
package mqttfilter

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// The first bytes of the packets that are rewritten or held up.
const (
	connectPacket   = 0x10
	releasePacket   = 0x62
	subscribePacket = 0x82
)

func isRetainedPublish(kind byte) bool { return kind&0xf1 == 0x31 }

const maxHeaderBytes, packetIDBytes = 5, 2

var errMalformed = errors.New("malformed MQTT packet")

// Filter reads the packets of one client. After an error of Source, reading can continue.
type Filter struct {
	Source io.Reader
	// MaxPacketBytes limits the packets that are rewritten. Of the others, at most the topic is buffered.
	MaxPacketBytes int
	// BeforeSubscribe is called for each SUBSCRIBE, once all earlier packets have been read from the filter.
	BeforeSubscribe func() error
	// BeforeRelease is called likewise for each PUBREL, with the client ID that the server has got.
	BeforeRelease func(clientID string, packetID uint16) error
	// OnReject, if set, gets the errors that are not from Source.
	OnReject func(error)

	in, out   bytes.Buffer
	unchanged int  // bytes of the current packet that are still to be passed on
	connected bool // a CONNECT was passed on
	clientID  string
}

func (f *Filter) Read(p []byte) (int, error) {
	for {
		err := f.process()
		if f.out.Len() > 0 { // the next call finds the error again
			defer release(&f.out, len(p))
			return f.out.Read(p)
		}
		if err != nil {
			if f.OnReject != nil {
				f.OnReject(err)
			}
			return 0, err
		}

		release(&f.in, len(p))
		n, err := f.Source.Read(p)
		if n == 0 {
			return 0, err
		}
		f.in.Write(p[:n])
	}
}

// release frees an empty buffer that is much larger than the reads.
func release(b *bytes.Buffer, readBytes int) {
	if b.Len() == 0 && b.Cap() > 4*readBytes {
		*b = bytes.Buffer{}
	}
}

// process moves as much as it can from in to out.
func (f *Filter) process() error {
	for f.in.Len() > 0 {
		if f.unchanged > 0 {
			n, _ := f.out.Write(f.in.Next(f.unchanged))
			f.unchanged -= n
			continue
		}

		data := f.in.Bytes()
		length, n := binary.Uvarint(data[1:min(len(data), maxHeaderBytes)])
		kind, size := data[0], 1+n+int(length)
		switch {
		case n == 0 && len(data) >= maxHeaderBytes:
			return errMalformed
		case n == 0:
			return nil
		case isRetainedPublish(kind):
			topic, _, ok := cutString(data[1+n : min(len(data), size)])
			if !ok && len(data) < size {
				return nil
			}
			if err := checkRetained(topic); err != nil {
				return err
			}
			f.unchanged = size
			continue
		case kind != connectPacket && kind != subscribePacket && kind != releasePacket:
			f.unchanged = size
			continue
		case size > f.MaxPacketBytes:
			return fmt.Errorf("an MQTT packet has %d bytes, and the limit is %d", size, f.MaxPacketBytes)
		case len(data) < size || f.out.Len() > 0:
			return nil
		}

		body, err := f.rewrite(kind, data[1+n:size])
		if err != nil {
			return err
		}
		f.out.Write(binary.AppendUvarint([]byte{kind}, uint64(len(body))))
		f.out.Write(body)
		f.in.Next(size)
	}
	return nil
}

func (f *Filter) rewrite(kind byte, body []byte) ([]byte, error) {
	if kind == connectPacket {
		f.connected = true
		return f.rewriteConnect(body)
	}
	if !f.connected { // the callbacks must not work for a client that has not logged in
		return nil, errMalformed
	}
	if kind == releasePacket {
		if len(body) != packetIDBytes {
			return nil, errMalformed
		}
		return body, f.BeforeRelease(f.clientID, binary.BigEndian.Uint16(body))
	}

	body, err := rewriteSubscribe(body)
	if err != nil {
		return nil, err
	}
	return body, f.BeforeSubscribe()
}
