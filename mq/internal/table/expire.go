package table

// expiryStep is the granularity of expiry timers in milliseconds. Times are rounded up, so that one
// command expires many messages. A take checks the exact time, so no expired message is delivered.
const expiryStep = 20

// expiryKey returns the key in Due for the expiry of a message.
func expiryKey(expires uint64, key []byte) []byte {
	return dueKey((expires+expiryStep-1)/expiryStep*expiryStep, dueMessage, key)
}

// expire dead-letters a message whose TTL has passed, wherever it is in its group. For a message in
// flight, expiry is postponed until the hold ends, so that the consumer can finish.
func (r *dueRunner) expire(key []byte) error {
	at := location{readGroup(key), readSlot(key)}
	row, present := r.tx.Get(Messages, key)
	if !present || !groupExists(r.tx, at.group) {
		return nil
	}
	entry, err := decodeEntry(row)
	if err != nil || entry.Expires == 0 || entry.Expires > r.now { // a redrive has renewed the TTL
		return err
	}

	hold, held, err := readRow[Hold](r.tx, Held, key)
	if err != nil {
		return err
	}
	if held {
		if left := hold.timeLeft(instantOf(r.tx)); left > 0 && !hold.Requeued {
			r.tx.Put(Due, expiryKey(r.now+left, key), nil)
			return nil
		}
		if hold.Final {
			return nil // the sweep dead-letters it for having used up its deliveries
		}
		workIndexOf(r.tx).dropTimer(at, &hold)
	}

	queue, count := queueOf(r.tx, at.group), r.counts.get(r.tx, at.group)
	count.Expired++
	return deadLetterMessage(r.tx, &queue, at.group, count, at.slot, &entry, "expired", r.now)
}
