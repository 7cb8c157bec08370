package amqptable

import (
	"encoding/binary"
	"slices"

	"nekoq/internal/clusterversion"
	"nekoq/internal/statetable"
	"nekoq/internal/vhost"
	"nekoq/mq/internal/table/queuetable"
	"nekoq/mq/internal/table/stored"
	"nekoq/mq/internal/table/topology"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/lease/leasetable"
	"nekoq/services/record"
	"nekoq/services/state"
)

// A node's AMQP listener has one lease while it has connections. Their deliveries, consumers and
// exclusive queues depend on that lease, so the death of the node releases them. The MQTT listener has another.

// RegisterLeases declares the command and the hook for the listeners' leases. The hook also calls
// the functions in onEnded.
func RegisterLeases(reg *state.Registry, leases *leasetable.Owners, onEnded ...func(tx *state.Tx, lease uint64)) {
	leases.OnRevoke(leasetable.OwnerMQ, func(tx *state.Tx, ends []leasetable.End) error { return onLeasesEnded(tx, ends, onEnded) })
	reg.Handle(KindOpenListener, "mq_open_listener", clusterversion.AMQP, statetable.WithCommand(func(tx *state.Tx, cmd *command.Command, p OpenListener) ([]byte, error) {
		return applyOpenListener(tx, cmd, &p, leases)
	}))
	state.Payload[OpenListener](reg, KindOpenListener)
	reg.Feature("AMQP", KindOpenListener)
	reg.Unaudited("a node manages its own lease", KindOpenListener)
	reg.Essential(KindOpenListener)
}

// OpenListener is the payload of KindOpenListener. The result is a Client without a Connection.
type OpenListener struct {
	Node string
	TTL  uint64 // milliseconds
	// Protocol is "mqtt", or "" for AMQP.
	Protocol string
}

// Fields defines the stored encoding.
func (o *OpenListener) Fields(c *record.Codec) {
	c.String(&o.Node)
	c.Uint(&o.TTL)
	if c.Since(clusterversion.MQTT, o.Protocol != "") {
		c.String(&o.Protocol)
	}
}

func applyOpenListener(tx *state.Tx, cmd *command.Command, p *OpenListener, leases *leasetable.Owners) ([]byte, error) {
	grant := leasetable.Grant{TTL: p.TTL, Owner: leasetable.OwnerMQ}
	if err := leasetable.CheckGrant(tx, grant); err != nil {
		return nil, err
	}

	// The clients of a restarted node need their exclusive queues back before the old lease would expire.
	node := []byte(p.Node)
	if p.Protocol != "" {
		node = append(node, "\x00"+p.Protocol...)
	}
	if row, ok := tx.Get(Listeners, node); ok {
		if err := leases.Revoke(tx, binary.BigEndian.Uint64(row), cmd); err != nil {
			return nil, err
		}
	}

	lease := grant.Apply(tx)
	leasetable.Attach(tx, lease.ID, leasetable.OwnerMQ, node)
	tx.Put(Listeners, node, leaseKey(lease.ID))
	if p.Protocol == "" {
		declareBuiltinExchanges(tx, cmd, vhost.Default)
	}
	return record.Encode(&topology.Client{Lease: lease.ID}), nil
}

func leaseKey(lease uint64) []byte { return binary.BigEndian.AppendUint64(nil, lease) }

// ListenerNodes returns the node of each lease of an AMQP listener.
func ListenerNodes(r state.Reader) map[uint64]string {
	nodes := map[uint64]string{}
	r.Scan(Listeners, nil, nil, func(node, lease []byte) bool {
		nodes[binary.BigEndian.Uint64(lease)] = string(node)
		return true
	})
	return nodes
}

// CheckLease rejects a command of a listener whose lease has ended, because nothing would release what it acquires.
func CheckLease(r state.Reader, lease uint64) error {
	if l, ok := leasetable.Find(r, lease); !ok || l.Owner != leasetable.OwnerMQ {
		return errs.New(errs.SessionExpired, "the node lost contact with the cluster, which released its connections; connect again")
	}
	return nil
}

// onLeasesEnded releases what fits into the command, and leaves the rest to a timer.
func onLeasesEnded(tx *state.Tx, ends []leasetable.End, onEnded []func(*state.Tx, uint64)) error {
	for _, end := range ends {
		for _, hook := range onEnded {
			hook(tx, end.Lease)
		}
		if row, ok := tx.Get(Listeners, end.Keys[0]); ok && binary.BigEndian.Uint64(row) == end.Lease {
			tx.DeleteFound(Listeners, end.Keys[0])
		}

		done, err := releaseLease(tx, end.Lease)
		if err != nil {
			return err
		}
		if !done {
			tx.Put(queuetable.Due, queuetable.DueKey(stored.WallOf(tx), queuetable.DueLease, leaseKey(end.Lease)), nil)
		}
	}
	return nil
}

// FireTimer is the TimerHook for the timers of leases, unused queues and deleted virtual hosts.
func FireTimer(tx *state.Tx, kind byte, key []byte, p *queuetable.FireTimers) (done bool, err error) {
	switch kind {
	case queuetable.DueUpgrade:
		liftLegacyLimits(tx, string(key))
		return true, nil
	case queuetable.DueQueue:
		return expireQueue(tx, key, p)
	case queuetable.DueVirtualHost:
		return clearVirtualHost(tx, string(key)), nil
	}
	return releaseLease(tx, binary.BigEndian.Uint64(key))
}

// releaseLease releases a batch of what depended on an ended lease, and reports whether nothing is left.
// Deliveries come first, so that the next single active consumer starts with the oldest message.
func releaseLease(tx *state.Tx, lease uint64) (done bool, err error) {
	if done, err = queuetable.ReleaseHolds(tx, lease); !done || err != nil {
		return done, err
	}
	return releaseOwned(tx, leaseKey(lease))
}

// The kinds of row in Owned. A row's key is the lease, the connection, the kind and the object.
const (
	ownedQueue    byte = iota // name of an exclusive queue → nothing
	ownedConsumer             // number of a consumer → its key in AMQPConsumers
)

const clientPrefixBytes = 16

func clientPrefix(c topology.Client) []byte {
	return binary.BigEndian.AppendUint64(leaseKey(c.Lease), c.Connection)
}

func queueKey(c topology.Client, name string) []byte {
	return append(append(clientPrefix(c), ownedQueue), name...)
}

func consumerKey(c topology.Client, number uint64) []byte {
	return binary.BigEndian.AppendUint64(append(clientPrefix(c), ownedConsumer), number)
}

// OtherOwners returns the deadlines of the leases besides own that have exclusive queues or consumers. That of an
// ended lease is 0. A positive lag selects the leases that end that many milliseconds before own.
func OtherOwners(r state.Reader, own, lag uint64) map[uint64]uint64 {
	rows := r.Cursor(Owned, nil, nil)
	defer rows.Close()

	reference, _ := leasetable.Find(r, own)
	deadlines := map[uint64]uint64{}
	for key, _, ok := rows.Next(); ok; key, _, ok = rows.Next() {
		id := binary.BigEndian.Uint64(key)
		if lease, _ := leasetable.Find(r, id); id != own && (lag == 0 || lease.Deadline+lag < reference.Deadline) {
			deadlines[id] = lease.Deadline
		}
		rows.Seek(leaseKey(id + 1))
	}
	return deadlines
}

// applyCloseClient releases the exclusive queues and the consumers of the Client in the payload. If the
// BatchResult has More set, the command must be repeated.
func applyCloseClient(tx *state.Tx, client topology.Client) ([]byte, error) {
	done, err := releaseOwned(tx, clientPrefix(client))
	return record.Encode(&queuetable.BatchResult{More: !done}), err
}

// releaseOwned removes a batch of the consumers and exclusive queues of a lease or a connection, and reports
// whether none is left.
func releaseOwned(tx *state.Tx, prefix []byte) (done bool, err error) {
	keys, more := stored.FirstKeys(tx, Owned, prefix, slices.Concat(prefix, []byte{0xff}), queuetable.MaxRowsPerCommand)
	for _, key := range keys {
		if tx.OverBudget() {
			return false, nil
		}
		if key[clientPrefixBytes] == ownedQueue {
			DeleteQueue(tx, string(key[clientPrefixBytes+1:]))
		} else if consumer, exists := tx.Get(Owned, key); exists { // unless it went with its queue
			if err := removeConsumer(tx, consumer); err != nil {
				return false, err
			}
		}
	}
	return !more, nil
}
