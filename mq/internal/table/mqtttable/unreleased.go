package mqtttable

import (
	"bytes"
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"nekoq/internal/clusterversion"
	"nekoq/mq/internal/table/stored"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A device that reboots before its PUBREL uses the packet ID again, for another message. So a row of Unreleased
// has the fingerprint of its message, and only a publish with the same one is a duplicate [MQTT-4.3.3-10].
// A row from before clusterversion.MQTTPacketIDs is empty, and an imported one holds a whole Publication.

// fingerprintTag is the first byte of a fingerprint, where a Publication has the length of its message.
const fingerprintTag = 0

func fingerprint(m *Message) []byte {
	hash := xxh3.HashSeed(m.Payload, xxh3.HashString(m.Topic))
	return binary.BigEndian.AppendUint64([]byte{fingerprintTag}, hash)
}

func holdsPublication(row []byte) bool { return len(row) > 0 && row[0] != fingerprintTag }

// repeatsUnreleased reports whether a publish of QoS 2 is one that awaits its PUBREL.
func repeatsUnreleased(tx *state.Tx, from uint64, p *Publish, m *Message) bool {
	row, exists := tx.Get(Unreleased, pairKey(from, uint64(p.PacketID)))
	if !exists || !tx.AtLeastVersion(clusterversion.MQTTPacketIDs) {
		return exists
	}
	return stored.Intact(p.matchesUnreleased(row, m))
}

// IsUnreleased reports whether the applier will take a publish for a duplicate. from is the publisher's backlog.
func (p *Publish) IsUnreleased(r state.Reader, from uint64, m *Message) (bool, error) {
	if p.PacketID == 0 {
		return false, nil
	}

	row, exists := r.Get(Unreleased, pairKey(from, uint64(p.PacketID)))
	if !exists {
		return false, nil
	}
	return p.matchesUnreleased(row, m)
}

func (p *Publish) matchesUnreleased(row []byte, m *Message) (bool, error) {
	switch {
	case len(row) == 0:
		return !p.IsFirstAttempt, nil
	case holdsPublication(row):
		held, err := record.Decode[Publication](row)
		if err != nil {
			return false, err
		}
		message, err := record.Decode[Message](held.Message)
		return err == nil && bytes.Equal(fingerprint(&message), fingerprint(m)), nil
	}
	return bytes.Equal(row, fingerprint(m)), nil
}

// awaitRelease remembers a publish of QoS 2 until its PUBREL.
func awaitRelease(tx *state.Tx, from uint64, packetID uint16, m *Message) {
	key := pairKey(from, uint64(packetID))
	if !tx.AtLeastVersion(clusterversion.MQTTPacketIDs) {
		tx.Put(Unreleased, key, nil)
		return
	}

	// An imported message was acknowledged too, and the PUBREL publishes it.
	if row, _ := tx.Get(Unreleased, key); !holdsPublication(row) {
		tx.Put(Unreleased, key, fingerprint(m))
	}
}
