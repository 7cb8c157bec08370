package table

import (
	"encoding/binary"

	"nekoq/services/command"
	"nekoq/services/record"
	"nekoq/services/state"
)

// The kinds of row in Owned. A row's key is the lease, the connection, the kind and the object.
const (
	ownedQueue    byte = iota // name of an exclusive queue → nothing
	ownedConsumer             // number of a consumer → its key in AMQPConsumers
)

const clientPrefixBytes = 16

func clientPrefix(c Client) []byte {
	return binary.BigEndian.AppendUint64(leaseKey(c.Lease), c.Connection)
}

func queueKey(c Client, name string) []byte {
	return append(append(clientPrefix(c), ownedQueue), name...)
}

func consumerKey(c Client, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append(clientPrefix(c), ownedConsumer), number)
}

// applyCloseClient releases the exclusive queues and the consumers of the Client in the payload. If the
// BatchResult has More set, the command must be repeated.
func applyCloseClient(tx *state.Tx, cmd *command.Command) ([]byte, error) {
	client, err := record.Decode[Client](cmd.Payload)
	if err != nil {
		return nil, err
	}
	done, err := releaseOwned(tx, clientPrefix(client), append(clientPrefix(client), 0xff))
	return record.Encode(&BatchResult{More: !done}), err
}

// releaseClients removes a batch of the consumers and exclusive queues of an ended lease, and reports
// whether none is left.
func releaseClients(tx *state.Tx, lease uint64) (done bool, err error) {
	return releaseOwned(tx, leaseKey(lease), append(leaseKey(lease), 0xff))
}

func releaseOwned(tx *state.Tx, start, end []byte) (done bool, err error) {
	var keys [][]byte
	tx.Scan(Owned, start, end, func(key, _ []byte) bool {
		keys = append(keys, key)
		return len(keys) <= maxRowsPerCommand
	})

	for i, key := range keys {
		if i == maxRowsPerCommand || tx.OverBudget() {
			return false, nil
		}
		if key[clientPrefixBytes] == ownedQueue {
			deleteQueue(tx, string(key[clientPrefixBytes+1:]))
		} else if consumer, exists := tx.Get(Owned, key); exists { // unless it went with its queue
			if err := removeConsumer(tx, consumer); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}
