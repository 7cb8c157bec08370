package legacymqtt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/legacymqtt/mqttfilter"
	"nekoq/mq/internal/mqttlink"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/record"
)

// The streams, subjects and headers are internals of nats-server.
const (
	heldStream     = "$MQTT_qos2in" // the publishes with QoS 2 that await their PUBREL
	heldPrefix     = "$MQTT.qos2.in."
	releasesStream = "$MQTT_out" // the PUBRELs that await their PUBCOMP
	releasesPrefix = "$MQTT.out.pubrel."
	retainedPrefix = "$MQTT.rmsgs."
	closedPrefix   = "$MQTT.closed."
)

// The limits of one command.
const maxItems, maxItemBytes = 500, 1 << 20

// maxNameBytes is what the state can hold of a topic or a client ID.
const maxNameBytes = 30_000

// importer reads the streams from a position on.
type importer struct {
	*Server
	found, skipped []string
	streams        map[string]jetstream.Stream

	next  mqtttable.Import // its To is the current position
	bytes int
}

func newImporter(b *Server, found []string, progress mqtttable.Progress) *importer {
	return &importer{
		Server: b, found: found, skipped: progress.Skipped, streams: map[string]jetstream.Stream{},
		next: mqtttable.Import{From: progress.Position, To: progress.Position},
	}
}

// step handles each record of a stream.
type step struct {
	closes []string // streams that must take no more messages before it
	stream string
	handle func(*jetstream.RawStreamMsg) error
}

func (im *importer) run() error {
	if err := im.openStreams(); err != nil {
		return err
	}

	steps := []step{
		{}, // the position is no longer zero
		{[]string{heldStream, sessionsStream, retainedStream, releasesStream}, heldStream, im.publishHeld},
		{[]string{mqttStream}, retainedStream, im.addRetained},
		{nil, sessionsStream, im.addSession},
		{nil, heldStream, im.addUnreleased},
	}
	for at := &im.next.To; at.Step < uint64(len(steps)); {
		if err := im.runStep(steps[at.Step]); err != nil {
			return err
		}
		*at = mqtttable.Position{Step: at.Step + 1}
		im.next.Open = at.Step == uint64(len(steps))
		if err := im.flush(); err != nil {
			return err
		}
	}

	im.Hooks.Log.Info("mqtt: imported the sessions and retained messages from the streams of nats-server")
	return nil
}

func (im *importer) openStreams() error {
	for _, name := range api.MQTTStreams {
		switch {
		case slices.Contains(im.found, name):
			stream, err := im.JetStream.Stream(im.Ctx, name)
			if err != nil {
				return unreadable(name, err)
			}
			im.streams[name] = stream
		case name != ownersStream && !slices.Contains(im.skipped, name): // that one exists only with authentication
			return unreadable(name, jetstream.ErrStreamNotFound)
		}
	}
	return nil
}

func unreadable(stream string, err error) error {
	return fmt.Errorf("cannot read the stream %s: %w", stream, err)
}

func (im *importer) runStep(s step) error {
	for _, name := range s.closes {
		if stream := im.streams[name]; stream != nil {
			config := stream.CachedInfo().Config
			config.Subjects = []string{closedPrefix + name}
			if _, err := im.JetStream.UpdateStream(im.Ctx, config); err != nil {
				return unreadable(name, err)
			}
		}
	}

	for at := &im.next.To; ; {
		m, err := im.get(s.stream, ">", at.Record)
		if m == nil {
			return err
		}
		at.Record = m.Sequence
		if err := s.handle(m); err != nil {
			return err
		}
		at.Record, at.Message = m.Sequence+1, 0
		if err := im.flushIfFull(); err != nil {
			return err
		}
	}
}

// get returns the first message from a sequence on that matches a pattern, or nil. A skipped stream has none.
func (im *importer) get(stream, pattern string, from uint64) (*jetstream.RawStreamMsg, error) {
	if im.streams[stream] == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(im.Ctx, requestTimeout)
	defer cancel()

	m, err := im.streams[stream].GetMsg(ctx, max(from, 1), jetstream.WithGetMsgSubject(pattern))
	if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, unreadable(stream, err)
	}
	return m, nil
}

func (im *importer) add(item mqtttable.Item, size int) {
	im.next.Items, im.bytes = append(im.next.Items, item), im.bytes+size
}

func (im *importer) flushIfFull() error {
	if len(im.next.Items) < maxItems && im.bytes < maxItemBytes {
		return nil
	}
	return im.flush()
}

func (im *importer) flush() error {
	err := im.Hooks.submit(&im.next)
	im.next.From, im.next.Items, im.bytes = im.next.To, nil, 0
	return err
}

func publicationOf(subject string, payload []byte, qos uint8) *mqtttable.Publication {
	return &mqtttable.Publication{Message: record.Encode(&mqtttable.Message{Topic: mqtttopic.NameOf(subject), Payload: payload}), QoS: qos}
}

// publishHeld does what nats-server would at the PUBREL. With the same message ID, the stream drops the
// message if the server has got that far.
func (im *importer) publishHeld(held *jetstream.RawStreamMsg) error {
	subject, flags := held.Header.Get("Nmqtt-Subject"), held.Header.Get(mqttHeader)
	if subject == "" || im.streams[mqttStream] == nil {
		return nil
	}

	m := &nats.Msg{Subject: MessagesPrefix + subject, Header: nats.Header{mqttHeader: {"2"}}, Data: held.Data}
	ack, err := im.JetStream.PublishMsg(im.Ctx, m, jetstream.WithMsgID("q2-"+strconv.FormatUint(held.Sequence, 10)))
	if err != nil {
		return unreadable(mqttStream, err)
	}
	if bits, _ := strconv.ParseUint(flags, 16, 8); len(flags) == 2 && bits&1 != 0 && len(held.Data) > 0 && len(subject) < maxNameBytes {
		im.add(mqtttable.Item{Retained: publicationOf(subject, held.Data, 2)}, len(held.Data))
	}
	if ack.Duplicate || mqtttopic.IsReserved(subject) {
		return nil
	}

	origin := mqttlink.Origin{Topic: mqtttopic.NameOf(subject), Logged: true}
	_ = im.Conn.PublishMsg(&nats.Msg{Subject: subject, Header: nats.Header{mqttlink.OriginHeader: {origin.Header()}}, Data: held.Data}) // at most once
	return nil
}

func (im *importer) addRetained(m *jetstream.RawStreamMsg) error {
	subject, isRetained := strings.CutPrefix(m.Subject, retainedPrefix)
	flags, err := strconv.ParseUint(m.Header.Get("Nmqtt-RFlags"), 16, 8) // a deletion has a minus sign
	if isRetained && err == nil && len(m.Data) > 0 && im.fits(subject) {
		im.add(mqtttable.Item{Retained: publicationOf(subject, m.Data, min(uint8(flags>>1&3), 2))}, len(subject)+len(m.Data))
	}
	return nil
}

func (im *importer) fits(name string) bool {
	if len(name) > maxNameBytes {
		im.Hooks.Log.Error("mqtt: cannot import a topic or client ID of this length", "name", name[:100], "bytes", len(name), "limit", maxNameBytes)
	}
	return len(name) <= maxNameBytes
}

func (im *importer) addUnreleased(held *jetstream.RawStreamMsg) error {
	id, number, _ := strings.Cut(strings.TrimPrefix(held.Subject, heldPrefix), ".")
	if packetID, err := strconv.ParseUint(number, 10, 16); err == nil && id != "" && im.fits(id) {
		im.add(mqtttable.Item{ClientID: mqttfilter.ClientID(id), Unreleased: uint16(packetID)}, len(id))
	}
	return nil
}
