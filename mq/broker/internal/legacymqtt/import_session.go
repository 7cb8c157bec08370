package legacymqtt

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"nekoq/mq/broker/internal/legacymqtt/mqttfilter"
	"nekoq/mq/internal/mqtttopic"
	"nekoq/mq/internal/table/mqtttable"
)

// storedSession is a record of nats-server. Its maps have NATS patterns as keys.
type storedSession struct {
	ID        string           `json:"id"`
	Clean     bool             `json:"clean"`
	QoS       map[string]uint8 `json:"subs"`
	Consumers map[string]struct {
		Name    string `json:"durable_name"`
		Subject string `json:"filter_subject"`
	} `json:"cons"`
}

// parentSuffix marks the second consumer of a filter that ends in /#, which gets the messages of the parent.
const parentSuffix = " fwc"

func (im *importer) addSession(m *jetstream.RawStreamMsg) error {
	var s storedSession
	if json.Unmarshal(m.Data, &s) != nil || s.Clean || m.Subject != sessionsPrefix+sessionKey(s.ID) || !im.fits(s.ID) {
		return nil // nats-server would not resume it either
	}

	if im.next.To.Message == 0 {
		if err := cmp.Or(im.addSubscriptions(&s), im.addReleases(s.ID)); err != nil {
			return err
		}
		im.next.To.Message = 1
	}
	return im.addBacklog(&s)
}

func (im *importer) addSubscriptions(s *storedSession) error {
	owner, err := im.get(ownersStream, ownersPrefix+sessionKey(s.ID), 1)
	session, size := &mqtttable.ImportedSession{}, len(s.ID)
	if owner != nil {
		session.Owner, _ = url.QueryUnescape(owner.Header.Get(ownerHeader))
	}

	for _, pattern := range slices.Sorted(maps.Keys(s.QoS)) {
		filter := mqtttopic.FilterOf(pattern)
		if _, shared := mqtttopic.CutShare(filter); !shared && !strings.HasPrefix(filter, mqtttopic.QueuePrefix) && mqtttopic.IsFilter(filter) && im.fits(filter) {
			session.Subscriptions = append(session.Subscriptions, mqtttable.Change{Filter: filter, Subscription: &mqtttable.Subscription{QoS: min(s.QoS[pattern], 2)}})
			size += len(filter)
		}
	}
	im.add(mqtttable.Item{ClientID: mqttfilter.ClientID(s.ID), Session: session}, size)
	return err
}

func (im *importer) addReleases(id string) error {
	for from, seen := uint64(1), map[uint64]bool{0: true}; ; {
		m, err := im.get(releasesStream, releasesPrefix+sessionKey(id), from)
		if m == nil {
			return err
		}
		from = m.Sequence + 1

		if packetID, _ := strconv.ParseUint(m.Header.Get("Nmqtt-PubRel"), 10, 16); !seen[packetID] {
			seen[packetID] = true
			im.add(mqtttable.Item{ClientID: mqttfilter.ClientID(id), Received: uint16(packetID)}, len(id))
		}
	}
}

// cursor reads what is left for one consumer of a session.
type cursor struct {
	pattern string // in the stream
	filter  string
	qos     uint8
	head    *jetstream.RawStreamMsg
}

// addBacklog merges the messages of a session's consumers in the order of the stream.
func (im *importer) addBacklog(s *storedSession) error {
	cursors, err := im.openCursors(s)
	for err == nil {
		cursors = slices.DeleteFunc(cursors, func(c *cursor) bool { return c.head == nil })
		if len(cursors) == 0 {
			return nil
		}

		m := slices.MinFunc(cursors, func(a, b *cursor) int { return cmp.Compare(a.head.Sequence, b.head.Sequence) }).head
		subject, granted := strings.TrimPrefix(m.Subject, MessagesPrefix), uint8(0)
		for _, c := range cursors {
			if c.head.Sequence != m.Sequence || err != nil {
				continue
			}
			if mqtttopic.Matches(c.filter, mqtttopic.NameOf(subject)) {
				granted = max(granted, c.qos)
			}
			c.head, err = im.get(mqttStream, c.pattern, m.Sequence+1)
		}

		if published := m.Header.Get(mqttHeader); granted > 0 && (published == "1" || published == "2") {
			queued := publicationOf(subject, m.Data, min(granted, published[0]-'0'))
			im.add(mqtttable.Item{ClientID: mqttfilter.ClientID(s.ID), Queued: queued, Source: m.Sequence}, len(s.ID)+len(queued.Message))
		}
		if err == nil {
			im.next.To.Message = m.Sequence + 1
			err = im.flushIfFull()
		}
	}
	return err
}

func (im *importer) openCursors(s *storedSession) (cursors []*cursor, _ error) {
	for key, config := range s.Consumers {
		if im.streams[mqttStream] == nil {
			break
		}
		consumer, err := im.streams[mqttStream].PushConsumer(im.Ctx, config.Name)
		if errors.Is(err, jetstream.ErrConsumerNotFound) {
			im.Hooks.Log.Warn("mqtt: nats-server had lost the queued messages of a subscription", "client_id", mqttfilter.ClientID(s.ID), "subject", key)
			continue
		}
		if err != nil {
			return nil, unreadable(mqttStream, err)
		}

		// Its unacknowledged messages are repeated, together with any acknowledged ones among them.
		info := consumer.CachedInfo()
		done := info.Delivered.Stream
		if info.NumAckPending > 0 {
			done = info.AckFloor.Stream
		}

		pattern := key
		if parent, ok := strings.CutSuffix(key, parentSuffix); ok {
			pattern = parent + ".>"
		}
		c := &cursor{pattern: config.Subject, filter: mqtttopic.FilterOf(pattern), qos: s.QoS[pattern]}
		if c.head, err = im.get(mqttStream, c.pattern, max(done+1, im.next.To.Message)); err != nil {
			return nil, err
		}
		cursors = append(cursors, c)
	}
	return cursors, nil
}
