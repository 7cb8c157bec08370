package state

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"nekoq/internal/clusterversion"
	"nekoq/services/command"
	"nekoq/services/errs"
	"nekoq/services/record"
)

// MaxClusterVersion is the newest cluster version that this binary supports.
const MaxClusterVersion uint32 = clusterversion.Latest

const systemTableName = "system"

var keyClusterVersion = []byte("cluster_version")

// registerBuiltins declares the tables and commands of this package.
func registerBuiltins(r *Registry) {
	r.Table(tableSessions, "sessions")
	r.Table(tableSystem, systemTableName)
	r.Handle(KindOpenSession, "session.open", 1, openSession)
	r.Handle(KindExpireSessions, "session.expire", 1, expireSessions)
	r.Handle(KindCloseSession, "session.close", 1, closeSession)
	r.Handle(KindClusterVersion, "cluster.version", 1, setClusterVersion)
	r.Handle(KindCheckContent, "content.check", 1, checkContent)
	r.Handle(KindSteps, "steps", 1, applySteps)
	r.Handle(KindBatch, "batch", clusterversion.Batches, applyBatchOfSteps)
	r.Handle(KindRestored, "restored", 1, applyRestored)
	r.Handle(KindSkipped, "skipped", 1, applySkipped)
	r.Audited(KindClusterVersion, KindRestored, KindSkipped)
	r.Quiet(KindClusterVersion)
	r.Unaudited("sessions only deduplicate retries", KindOpenSession, KindExpireSessions, KindCloseSession)
	r.Unaudited("it changes nothing", KindCheckContent)
	r.Unaudited("each step is audited separately", KindSteps, KindBatch)
	registerIdempotency(r)
	registerClock(r)
	registerSite(r)
	r.OnClockBack(rewindRetries)
	r.Handle(KindAbsent, "absent", clusterversion.CreateOnly, applyAbsent)
	Payload[Absent](r, KindAbsent)

	// A client needs its session and its idempotency keys for a deletion too.
	r.Essential(KindOpenSession, KindExpireSessions, KindCloseSession, KindKeepResponse, KindExpireResponses)
	r.Essential(KindClusterVersion, KindCheckContent, KindAbsent, KindClockTick, KindClockBack, KindSetSite)
	r.Unaudited("it changes nothing", KindAbsent)
}

// OpenSession returns a command that creates a client session. SessionID decodes its result, which is the
// ID in 8 big-endian bytes. A retry after a lost response may leave an unused session, which expires. At
// MaxSessions the least recently used session is evicted, and its client gets session_expired.
//
// Knowing an ID is enough to use or close the session, so IDs must not be guessable. The ID is the store
// revision XOR secret, which must be random.
func OpenSession(secret uint64) command.Command {
	return command.Command{Kind: KindOpenSession, Payload: record.AppendUints(nil, secret)}
}

// SessionID decodes the result of OpenSession.
func SessionID(data []byte) (uint64, error) {
	if len(data) != 8 {
		return 0, errs.New(errs.Internal, "invalid session ID of %d bytes", len(data))
	}
	return binary.BigEndian.Uint64(data), nil
}

// ExpireSessions returns a command that removes every session last used before cutoff. The leader
// proposes it periodically.
func ExpireSessions(cutoff time.Time) command.Command {
	return command.Command{
		Kind:    KindExpireSessions,
		Payload: record.AppendUints(nil, uint64(cutoff.UnixNano())),
	}
}

// CloseSession returns a command that removes a session. An unknown ID is ignored.
func CloseSession(id uint64) command.Command {
	return command.Command{Kind: KindCloseSession, Payload: record.AppendUints(nil, id)}
}

// SetClusterVersion returns a command that raises the cluster version, which enables the command kinds
// that require it. A node with a lower MaxClusterVersion halts, so the proposer must first check that
// every member supports v.
func SetClusterVersion(v uint32) command.Command {
	return command.Command{Kind: KindClusterVersion, Payload: record.AppendUints(nil, uint64(v))}
}

func openSession(tx *Tx, cmd *command.Command) ([]byte, error) {
	var secret uint64
	if err := record.DecodeUints("a command to open a session", cmd.Payload, &secret); err != nil {
		return nil, err
	}

	t, id := &tx.m.sessions, tx.Next()^secret
	if id == 0 || t.byID[id] != nil {
		return nil, errs.New(errs.Unavailable, "the random session ID is already in use; try again")
	}
	if len(t.byID) >= MaxSessions {
		tx.removeSession(t.leastRecentlyUsed(tx.Time()))
		tx.m.metrics.evicted.Inc()
	}

	s := &session{id: id, lastUse: tx.Time(), acked: 1}
	t.byID[s.id] = s
	t.markDirty(s)
	tx.wrote = true

	key := sessionKey(s.id)
	tx.m.hashChange(tableSessions, key, []byte{})
	return key, nil
}

func expireSessions(tx *Tx, cmd *command.Command) ([]byte, error) {
	var cutoff uint64 // Unix nanoseconds
	if err := record.DecodeUints("a command to expire sessions", cmd.Payload, &cutoff); err != nil {
		return nil, err
	}

	byID := tx.m.sessions.byID
	for _, id := range slices.Sorted(maps.Keys(byID)) {
		if byID[id].lastUse < int64(cutoff) {
			tx.removeSession(id)
		}
	}
	return nil, nil
}

func closeSession(tx *Tx, cmd *command.Command) ([]byte, error) {
	var id uint64
	if err := record.DecodeUints("a command to close a session", cmd.Payload, &id); err != nil {
		return nil, err
	}
	if tx.m.sessions.byID[id] != nil {
		tx.removeSession(id)
	}
	return nil, nil
}

// removeSession deletes a session and its row. It does not advance the revision, because sessions are
// invisible to readers.
func (tx *Tx) removeSession(id uint64) {
	sessions := &tx.m.sessions
	s := sessions.byID[id]
	sessions.addBytes(s, -s.bytes)
	s.results = nil // the list of dirty sessions may still refer to s
	delete(sessions.byID, id)

	key := sessionKey(id)
	slot := tx.m.reg.slot(tableSessions)
	if _, ok := tx.get(slot, key); ok {
		tx.active.put(slot, key, nil)
	}
	tx.m.hashChange(tableSessions, key, nil)
}

func setClusterVersion(tx *Tx, cmd *command.Command) ([]byte, error) {
	v, err := decodeVersion(cmd.Payload)
	if err != nil {
		return nil, err
	}

	switch {
	case v == tx.m.version:
		return nil, nil
	case v < tx.m.version:
		return nil, errs.New(errs.FailedPrecond, "the cluster version is %d and cannot be lowered to %d", tx.m.version, v)
	case v > MaxClusterVersion:
		// Halt instead of rejecting: newer binaries accept the command, so the nodes would diverge.
		return nil, fmt.Errorf("the cluster moved to version %d, but this binary supports versions up to %d; install a newer binary",
			v, MaxClusterVersion)
	}

	tx.raiseVersion(v, cmd.Payload)
	return nil, nil
}

// raiseVersion stores the row of a higher cluster version v, and runs the upgrade hooks on the way to it.
func (tx *Tx) raiseVersion(v uint32, row []byte) {
	note := Note{Kind: "system", Name: []byte("version"), Action: Changed, Detail: fmt.Sprintf("%d to %d", tx.m.version, v)}
	if tx.Revision() == 0 {
		note = Note{} // setting the initial version of an empty state is not an upgrade
	}
	tx.Note(note)
	tx.Put(tableSystem, keyClusterVersion, row)
	for _, hook := range tx.m.reg.upgradeHooks {
		if tx.m.version < hook.version && hook.version <= v {
			hook.run(tx)
		}
	}
	tx.m.version = v
}

// clusterVersion returns the stored cluster version. A new state is at version 1.
func clusterVersion(r Reader) uint32 {
	if b, ok := r.Get(tableSystem, keyClusterVersion); ok {
		if v, err := decodeVersion(b); err == nil {
			return v
		}
	}
	return firstVersion
}

// decodeVersion decodes the cluster version's row, which has the same format as the payload of SetClusterVersion.
func decodeVersion(b []byte) (uint32, error) {
	var v uint64
	err := record.DecodeUints("the cluster version", b, &v)
	return uint32(min(v, math.MaxUint32)), err
}
