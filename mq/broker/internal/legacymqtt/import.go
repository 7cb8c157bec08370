package legacymqtt

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/mq/broker/internal/legacymqtt/mqttfilter"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/record"
)

// The streams, subjects and headers are internals of nats-server.
const (
	heldStream     = "$MQTT_qos2in" // the publishes with QoS 2 that await their PUBREL
	heldPrefix     = "$MQTT.qos2.in."
	subjectHeader  = "Nmqtt-Subject" // of a held message
	releasesStream = "$MQTT_out"     // the PUBRELs that await their PUBCOMP
	releasesPrefix = "$MQTT.out.pubrel."
	retainedPrefix = "$MQTT.rmsgs."
	retainedHeader = "Nmqtt-RFlags" // the flags of PUBLISH in hexadecimal, with a minus sign for a deletion
	closedPrefix   = "$MQTT.closed."
)

// certificatesPrefix starts the subjects under which nats-server retains a copy of each Sparkplug birth. Nothing
// would keep those current, so they are not imported.
const certificatesPrefix = retainedPrefix + "$sparkplug.certificates."

// The limits of one command.
const maxItems, maxItemBytes = 500, 1 << 20

// maxNameBytes is what the state can hold of a topic or a client ID.
const maxNameBytes = 30_000

// importer reads the streams from a position on. After its first error, it finds and stores nothing more.
type importer struct {
	*Server
	streams   map[string]jetstream.Stream
	consumers map[string]bool // of mqttStream, once they are listed

	next  mqtttable.Import // its To is the current position
	bytes int
	err   error
}

// step handles each record of a stream.
type step struct {
	closes []string // streams that must take no more messages before it
	stream string
	handle func(*jetstream.RawStreamMsg)
}

func (im *importer) run(skipped []string) error {
	for _, name := range api.MQTTStreams {
		if im.streams[name] == nil && name != ownersStream && !slices.Contains(skipped, name) { // that one exists only with authentication
			im.check(name, jetstream.ErrStreamNotFound)
		}
	}

	// The messages are closed before the retained ones, because nats-server acknowledges what it has failed to retain.
	steps := []step{
		{}, // the position is no longer zero
		{[]string{heldStream, sessionsStream, releasesStream, mqttStream, retainedStream}, retainedStream, im.addRetained},
		{nil, sessionsStream, im.addSession},
		{nil, heldStream, im.addUnreleased},
	}
	for at := &im.next.To; at.Step < uint64(len(steps)); {
		im.runStep(steps[at.Step])
		*at = mqtttable.Position{Step: at.Step + 1}
		im.next.Open = at.Step == uint64(len(steps))
		im.flush()
	}

	if im.err == nil {
		im.Hooks.Log.Info("mqtt: imported the sessions and retained messages from the streams of nats-server")
	}
	return im.err
}

// check keeps the first error, and reports whether there has been none.
func (im *importer) check(stream string, err error) bool {
	if im.err == nil && err != nil {
		im.err = fmt.Errorf("cannot read the stream %s: %w", stream, err)
	}
	return im.err == nil
}

// canUse is false for a skipped stream, and after an error.
func (im *importer) canUse(stream string) bool { return im.err == nil && im.streams[stream] != nil }

func (im *importer) runStep(s step) {
	for _, name := range s.closes {
		if im.canUse(name) {
			config := im.streams[name].CachedInfo().Config
			config.Subjects = []string{closedPrefix + name}
			_, err := im.JetStream.UpdateStream(im.Ctx, config)
			im.check(name, err)
		}
	}

	at := &im.next.To
	for m := im.get(s.stream, ">", at.Record); m != nil; m = im.get(s.stream, ">", at.Record) {
		at.Record = m.Sequence
		s.handle(m)
		at.Record = m.Sequence + 1
		at.Message = 0
		im.flushIfFull()
	}
}

// get returns the first message from a sequence on that matches a pattern, or nil.
func (im *importer) get(stream, pattern string, from uint64) *jetstream.RawStreamMsg {
	if !im.canUse(stream) {
		return nil
	}

	m, err := im.streams[stream].GetMsg(im.Ctx, max(from, 1), jetstream.WithGetMsgSubject(pattern))
	if !errors.Is(err, jetstream.ErrMsgNotFound) {
		im.check(stream, err)
	}
	return m
}

func (im *importer) add(item mqtttable.Item, size int) {
	im.next.Items = append(im.next.Items, item)
	im.bytes += size
}

func (im *importer) flushIfFull() {
	if len(im.next.Items) >= maxItems || im.bytes >= maxItemBytes {
		im.flush()
	}
}

func (im *importer) flush() {
	if im.err == nil {
		im.err = im.Hooks.submit(&im.next)
	}
	im.next.From = im.next.To
	im.next.Items = nil
	im.bytes = 0
}

func publicationOf(subject string, payload []byte, qos uint8) *mqtttable.Publication {
	return &mqtttable.Publication{Message: record.Encode(&mqtttable.Message{Topic: mqtttopic.LiteralNameOf(subject), Payload: payload}), QoS: qos}
}

func (im *importer) addRetained(m *jetstream.RawStreamMsg) {
	if strings.HasPrefix(m.Subject, certificatesPrefix) {
		return
	}

	subject, isRetained := strings.CutPrefix(m.Subject, retainedPrefix)
	flags, err := strconv.ParseUint(m.Header.Get(retainedHeader), 16, 8)
	if isRetained && err == nil && len(m.Data) > 0 && im.fits(subject) {
		im.add(mqtttable.Item{Retained: publicationOf(subject, m.Data, min(uint8(flags>>1&3), 2))}, len(subject)+len(m.Data))
	}
}

func (im *importer) fits(name string) bool {
	if len(name) > maxNameBytes {
		im.Hooks.Log.Error("mqtt: cannot import a topic or client ID of this length", "name", name[:100], "bytes", len(name), "limit", maxNameBytes)
	}
	return len(name) <= maxNameBytes
}

func (im *importer) addUnreleased(held *jetstream.RawStreamMsg) {
	id, number, _ := strings.Cut(strings.TrimPrefix(held.Subject, heldPrefix), ".")
	packetID, err := strconv.ParseUint(number, 10, 16)
	subject := held.Header.Get(subjectHeader)
	if err != nil || id == "" || subject == "" || !im.fits(id) || !im.fits(subject) {
		return
	}

	message := publicationOf(subject, held.Data, 2)
	flags := held.Header.Get(mqttHeader)
	message.Retain = flags == "25" || flags == "2d" // the QoS, and the flags of a retained PUBLISH
	im.add(mqtttable.Item{ClientID: mqttfilter.ClientID(id), Queued: message, Unreleased: uint16(packetID)}, len(id)+len(message.Message))
}
