package mqtttable

import (
	"math"

	"nekoq/internal/clusterversion"
	"nekoq/services/record"
)

// FirstSpareID is the first of the packet IDs for entries whose usual one is in use. There are more of them than
// open entries.
const FirstSpareID = math.MaxUint16 + 1 - 2*MaxWindow

// assignPacketID gives an entry that is about to be opened a spare packet ID, if an entry that the client has
// never acknowledged still has its usual one [MQTT-2.2.1-4].
func assignPacketID(u *update, b *backlog, sequence uint64, e *Entry) {
	if !u.tx.AtLeastVersion(clusterversion.MQTTPacketIDs) {
		return
	}
	if b.usedIDs == nil {
		if sequence-b.Oldest < BacklogIDs {
			return
		}
		readUsedIDs(u, b, sequence)
	}

	if b.usedIDs[e.PacketID(sequence)] {
		e.ID = FirstSpareID
		for b.usedIDs[e.ID] {
			e.ID++
		}
		u.tx.Put(Entries, pairKey(b.number, sequence), record.Encode(e))
	}
	b.usedIDs[e.PacketID(sequence)] = true
}

// readUsedIDs sets b.usedIDs and b.Oldest. next is the sequence that is about to be opened.
func readUsedIDs(u *update, b *backlog, next uint64) {
	from := b.Oldest
	b.Oldest = next
	b.usedIDs = map[uint16]bool{}
	must(ScanEntries(u.tx, b.number, from, b.Opened, func(sequence uint64, e *Entry) bool {
		b.Oldest = min(b.Oldest, sequence)
		b.usedIDs[e.PacketID(sequence)] = true
		return true
	}))
	u.rows += len(b.usedIDs) / 4
}
