package mqttimport

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/api"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
	"nekoq/services/record"
)

// The streams, subjects and headers are internals of nats-server.
const (
	sessionsStream = "$MQTT_sess"
	sessionsPrefix = "$MQTT.sess."
	retainedStream = "$MQTT_rmsgs"
	heldStream     = "$MQTT_qos2in" // the publishes with QoS 2 that await their PUBREL
	heldPrefix     = "$MQTT.qos2.in."
	subjectHeader  = "Nmqtt-Subject" // of a held message
	releasesStream = "$MQTT_out"     // the PUBRELs that await their PUBCOMP
	releasesPrefix = "$MQTT.out.pubrel."
	retainedPrefix = "$MQTT.rmsgs."
	retainedHeader = "Nmqtt-RFlags" // the flags of PUBLISH in hexadecimal, with a minus sign for a deletion
	closedPrefix   = "$MQTT.closed."
)

// NekoQ has recorded in this stream which user owns a client ID.
const (
	ownersStream = "$MQTT_owners"
	ownersPrefix = "$MQTT.owners."
	ownerHeader  = "Nekoq-Owner"
)

// certificatesPrefix starts the subjects under which nats-server retains a copy of each Sparkplug birth. Nothing
// would keep those current, so they are not imported.
const certificatesPrefix = retainedPrefix + "$sparkplug.certificates."

// The limits of one command.
const maxItems, maxItemBytes = 500, 1 << 20

// maxNameBytes is what the state can hold of a topic or a client ID.
const maxNameBytes = 30_000

// reader reads the streams from a position on. After its first error, it finds and stores nothing more.
type reader struct {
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

func (r *reader) run(skipped []string) error {
	for _, name := range api.MQTTStreams {
		if r.streams[name] == nil && name != ownersStream && !slices.Contains(skipped, name) { // that one exists only with authentication
			r.check(name, jetstream.ErrStreamNotFound)
		}
	}

	// The messages are closed before the retained ones, because nats-server acknowledges what it has failed to retain.
	steps := []step{
		{}, // the position is no longer zero
		{[]string{heldStream, sessionsStream, releasesStream, mqttStream, retainedStream}, retainedStream, r.addRetained},
		{nil, sessionsStream, r.addSession},
		{nil, heldStream, r.addUnreleased},
	}
	for at := &r.next.To; at.Step < uint64(len(steps)); {
		r.runStep(steps[at.Step])
		*at = mqtttable.Position{Step: at.Step + 1}
		r.next.Open = at.Step == uint64(len(steps))
		r.flush()
	}

	if r.err == nil {
		r.Importer.Log.Info("mqtt: imported the sessions and retained messages from the streams of nats-server")
	}
	return r.err
}

// check keeps the first error, and reports whether there has been none.
func (r *reader) check(stream string, err error) bool {
	if r.err == nil && err != nil {
		r.err = fmt.Errorf("cannot read the stream %s: %w", stream, err)
	}
	return r.err == nil
}

// canUse is false for a skipped stream, and after an error.
func (r *reader) canUse(stream string) bool { return r.err == nil && r.streams[stream] != nil }

func (r *reader) runStep(s step) {
	for _, name := range s.closes {
		if r.canUse(name) {
			config := r.streams[name].CachedInfo().Config
			config.Subjects = []string{closedPrefix + name}
			_, err := r.JetStream.UpdateStream(r.Ctx, config)
			r.check(name, err)
		}
	}

	at := &r.next.To
	for m := r.get(s.stream, ">", at.Record); m != nil; m = r.get(s.stream, ">", at.Record) {
		at.Record = m.Sequence
		s.handle(m)
		at.Record = m.Sequence + 1
		at.Message = 0
		r.flushIfFull()
	}
}

// get returns the first message from a sequence on that matches a pattern, or nil.
func (r *reader) get(stream, pattern string, from uint64) *jetstream.RawStreamMsg {
	if !r.canUse(stream) {
		return nil
	}

	m, err := r.streams[stream].GetMsg(r.Ctx, max(from, 1), jetstream.WithGetMsgSubject(pattern))
	if !errors.Is(err, jetstream.ErrMsgNotFound) {
		r.check(stream, err)
	}
	return m
}

func (r *reader) add(item mqtttable.Item, size int) {
	r.next.Items = append(r.next.Items, item)
	r.bytes += size
}

func (r *reader) flushIfFull() {
	if len(r.next.Items) >= maxItems || r.bytes >= maxItemBytes {
		r.flush()
	}
}

func (r *reader) flush() {
	if r.err == nil {
		r.err = r.Importer.submit(&r.next)
	}
	r.next.From = r.next.To
	r.next.Items = nil
	r.bytes = 0
}

func publicationOf(subject string, payload []byte, qos uint8) *mqtttable.Publication {
	return &mqtttable.Publication{Message: record.Encode(&mqtttable.Message{Topic: mqtttopic.LiteralNameOf(subject), Payload: payload}), QoS: qos}
}

func (r *reader) addRetained(m *jetstream.RawStreamMsg) {
	if strings.HasPrefix(m.Subject, certificatesPrefix) {
		return
	}

	subject, isRetained := strings.CutPrefix(m.Subject, retainedPrefix)
	flags, err := strconv.ParseUint(m.Header.Get(retainedHeader), 16, 8)
	if isRetained && err == nil && len(m.Data) > 0 && r.fits(subject) {
		r.add(mqtttable.Item{Retained: publicationOf(subject, m.Data, min(uint8(flags>>1&3), 2))}, len(subject)+len(m.Data))
	}
}

func (r *reader) fits(name string) bool {
	if len(name) > maxNameBytes {
		r.Importer.Log.Error("mqtt: cannot import a topic or client ID of this length", "name", name[:100], "bytes", len(name), "limit", maxNameBytes)
	}
	return len(name) <= maxNameBytes
}

func (r *reader) addUnreleased(held *jetstream.RawStreamMsg) {
	id, number, _ := strings.Cut(strings.TrimPrefix(held.Subject, heldPrefix), ".")
	packetID, err := strconv.ParseUint(number, 10, 16)
	subject := held.Header.Get(subjectHeader)
	if err != nil || id == "" || subject == "" || !r.fits(id) || !r.fits(subject) {
		return
	}

	message := publicationOf(subject, held.Data, 2)
	flags := held.Header.Get(mqttHeader)
	message.Retain = flags == "25" || flags == "2d" // the QoS, and the flags of a retained PUBLISH
	r.add(mqtttable.Item{ClientID: clientID(id), Queued: message, Unreleased: uint16(packetID)}, len(id)+len(message.Message))
}
